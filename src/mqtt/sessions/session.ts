// SPDX-License-Identifier: Apache-2.0
/** The state of one client id. */
import { Buffer } from "node:buffer";
import { SmallMap } from "../../base/collections/small_map.ts";
import type { RemoteMembership } from "../cluster/membership.ts";
import { type Delivery, sendingRows } from "../delivery/in_flight.ts";
import type { Outbox, SessionDeliveries } from "../delivery/outbox.ts";
import {
  type Subscriber,
  type Subscription,
  type SubscriptionOptions,
  subscriptionOptions,
} from "../delivery/subscription.ts";
import type { Message } from "../messages/message.ts";
import type { HostAddress } from "../../remoting/connection.ts";
import type { MqttError } from "../wire/reasons.ts";
import type { Change, MembershipRow, SessionRow, SubscriptionRow, WillRow } from "./changes.ts";
import { SentRetained } from "./sent_retained.ts";
import type { WildcardPatterns } from "./wildcard_patterns.ts";

/** The connection of a session. */
export interface Client {
  readonly remote: HostAddress;
  readonly version: number;
  readonly isSecure: boolean;
  readonly connectedMs: number;
  /** The user of its quotas. */
  readonly user: string | undefined;
  /** Detaches it from its session before it returns. */
  close(error: MqttError): void;
}

export class Session implements Subscriber, SessionDeliveries {
  username: string | undefined = undefined;
  expirySeconds = 0;
  keepAliveSeconds = 0;
  /** When its last connection began; undefined after a restart, unless its row has it. */
  connectedMs: number | undefined = undefined;
  /** Undefined while it is connected. */
  offlineSinceMs: number | undefined = undefined;
  will: WillRow | undefined = undefined;
  willDueMs = Infinity;
  /** The address of its last connection in this run, until its will is settled. */
  source: HostAddress | undefined = undefined;
  /** The broker, not the client, has ended its last connection. */
  wasInterrupted = false;
  /** Set while it is provisional: the masters that may have an older session of the client. */
  absentOwners: readonly string[] | undefined = undefined;
  /** It has begun for a client that would have resumed one. A master that is not known yet may have that. */
  mayHaveOlder = false;
  /** When it began, which identifies it across masters. Undefined if it began under 0.3.0 or earlier. */
  startedMs: number | undefined = undefined;
  /** While it moves between masters, it takes no client, does not expire and keeps its will. See `Departures`. */
  move: "leaving" | "yielding" | "arriving" | undefined = undefined;
  /** Whether the journal has a row of it. */
  isStored = false;
  /** The subscriptions, by the filter as the client wrote it. */
  readonly subscriptions = new SmallMap<string, Subscription>();
  /** Its subscriptions to shares on other masters, by filter. */
  memberships: Map<string, RemoteMembership> | undefined = undefined;
  /** The room that the subscriptions need in its row. */
  subscriptionBytes = 0;
  /** The wildcard patterns, counted only once the session has enough subscriptions to reach their limit. */
  patterns: WildcardPatterns | undefined = undefined;
  /** By packet id: the checksums of the QoS 2 messages that are stored but not released. */
  received: Map<number, number> | undefined = undefined;
  inFlight: Map<number, Delivery> | undefined = undefined;
  lastPacketId = 0;
  retained: Map<Subscription, Generator<Message | undefined>> | undefined = undefined;
  sentRetained: SentRetained | undefined = undefined;
  client: Client | undefined = undefined;
  outbox: Outbox | undefined = undefined;

  constructor(readonly clientId: string) {}

  get isKept(): boolean {
    return this.expirySeconds > 0;
  }

  get expiresAtMs(): number {
    return (this.offlineSinceMs ?? Infinity) + this.expirySeconds * 1000;
  }

  setMove(move: Session["move"]): void {
    this.move = move;
    for (const subscription of this.subscriptions.values()) {
      if (move === undefined) subscription.share?.moving.delete(subscription);
      else subscription.share?.moving.add(subscription);
    }
  }

  /** Replaces the retained messages that a subscription still gets. The caller saves the subscription. */
  oweRetained(subscription: Subscription, messages: Generator<Message | undefined>): void {
    this.retained ??= new Map();
    this.retained.set(subscription, messages);
    subscription.owesRetained = subscription.keptAs !== undefined;
    this.sentRetained?.delete(subscription.text);
  }

  noteSentRetained({ text, owesRetained }: Subscription, topic: string): void {
    if (!owesRetained) return;
    this.sentRetained ??= new SentRetained();
    this.sentRetained.add(text, topic);
  }

  /** Whether retained messages of a subscription are unsent or in flight. */
  hasRetainedFor(subscription: Subscription): boolean {
    const isItsRetained = ({ offset, subscriptions }: Delivery) =>
      offset < 0 && subscriptions.includes(subscription);
    return Boolean(this.retained?.has(subscription) || this.inFlight?.values().some(isItsRetained));
  }

  /** The change that saves a subscription. */
  changeOf(subscription: Subscription): Change {
    if (subscription.share?.inherited.size || this.sentRetained?.has(subscription.text)) {
      return ["session", this.toRow()];
    }
    return ["subscribe", this.clientId, subscriptionRow(subscription), subscription.owesRetained];
  }

  /** Lets a membership receive, if the session is connected. See `RemoteMembership.attach`. */
  attach(membership: RemoteMembership, isNew: boolean): void {
    if (this.client === undefined) return;
    const { remote: { host, port }, isSecure } = this.client;
    membership.attach(this.outbox!, { host, port, isSecure }, isNew);
  }

  /** A session that is not kept is stored for its will only. */
  toRow(): SessionRow {
    const { clientId, username, expirySeconds, keepAliveSeconds, will, isKept, received } = this;
    // The client then gets its time to return after the next restart.
    const countsAsConnected = this.wasInterrupted && (will !== undefined || this.source !== undefined);
    const mayHaveOlder = isKept && this.mayHaveOlder;
    const isJudgedByAge = will !== undefined || this.absentOwners !== undefined || mayHaveOlder;
    const owing = [...this.subscriptions.values()].filter(({ owesRetained }) => owesRetained);
    return {
      clientId,
      username,
      expirySeconds,
      keepAliveSeconds,
      offlineSinceMs: countsAsConnected ? undefined : this.offlineSinceMs,
      will,
      connectedMs: isJudgedByAge ? this.connectedMs : undefined,
      absentOwners: this.absentOwners,
      mayHaveOlder: mayHaveOlder || undefined,
      startedMs: this.startedMs,
      subscriptions: isKept ? Array.from(this.subscriptions.values(), subscriptionRow) : [],
      owedRetained: owing.length > 0 ? owing.map(({ text }) => text) : undefined,
      sentRetained: this.sentRetained?.toRows(),
      received: isKept && received !== undefined ? [...received] : undefined,
      sending: isKept && this.inFlight !== undefined ? sendingRows(this.inFlight) : undefined,
      memberships: isKept && this.memberships !== undefined
        ? Array.from(this.memberships.values(), membershipRow)
        : undefined,
    };
  }
}

function subscriptionRow({ text, feed, options }: Subscription): SubscriptionRow {
  const { qos, id, noLocal, retainAsPublished } = options;
  const row: SubscriptionRow = [text, feed.position, Math.min(qos, 1), id, noLocal, retainAsPublished];
  if (qos === 2) row.push(feed.sentEnd, feed.startOffset);
  return row;
}

export function optionsOfRow(
  [, , qos, id, noLocal, retainAsPublished, sentEnd]: SubscriptionRow,
): SubscriptionOptions {
  return subscriptionOptions(sentEnd === undefined ? qos : 2, id, noLocal, retainAsPublished);
}

function membershipRow({ text, options, firstMaster }: RemoteMembership): MembershipRow {
  const row: MembershipRow = [text, options.qos, options.id, options.retainAsPublished];
  if (firstMaster !== undefined) row.push(firstMaster);
  return row;
}

/** An upper bound for a subscription's size in a row: JSON doubles quotes and backslashes. */
export function subscriptionBytesOf(text: string): number {
  return Buffer.byteLength(text) * 2 + 64;
}
