// SPDX-License-Identifier: Apache-2.0
/** SUBSCRIBE and UNSUBSCRIBE. */
import type { Buffer } from "node:buffer";
import { isDeepStrictEqual } from "node:util";
import { maxRowBytes } from "./broker_view.ts";
import { isStandIn } from "./cluster/membership.ts";
import { type SubscriptionOptions, subscriptionOptions } from "./delivery/subscription.ts";
import { requireFilter, splitShare } from "./messages/topics.ts";
import { mayRead } from "./permissions.ts";
import { NotAuthenticated, quotaError, type Rights } from "./rights.ts";
import type { Change } from "./sessions/changes.ts";
import { type Session, subscriptionBytesOf } from "./sessions/session.ts";
import { MAX_PATTERNS, WildcardPatterns } from "./sessions/wildcard_patterns.ts";
import type { State } from "./state.ts";
import { readUnsubscribe, unsuback } from "./wire/control.ts";
import type { Frame } from "./wire/framer.ts";
import { MqttError, protocolError, Reason } from "./wire/reasons.ts";
import { readSubscribe, suback, type WantedSubscription } from "./wire/subscribe.ts";

export interface Subscriber {
  readonly state: State;
  readonly session: Session;
  readonly rights: Rights;
  readonly connection: { readonly version: number; readonly name: string };
}

export interface Reply {
  readonly packet: Buffer;
  /** Whether it must wait until the log is durable. */
  readonly needsConfirmation: boolean;
}

/** The reply waits for the other masters that have the shares. */
export interface PendingReply {
  readonly joined: Promise<Reply>;
}

/** @throws MqttError if the connection must end */
export function subscribe(subscriber: Subscriber, frame: Frame): Reply | PendingReply {
  const { state, session, connection: { version } } = subscriber;
  const { packetId, wanted } = readSubscribe(frame, version);
  if (wanted.some(({ filter, noLocal }) => noLocal && splitShare(filter).group !== undefined)) {
    throw protocolError("a shared subscription can't have the option No Local");
  }
  subscriber.rights.requireUser();
  const changes: Change[] = [];
  const joining = new Map<number, Promise<MqttError | undefined>>();
  const codes = wanted.map((one, index): number => {
    try {
      requireAllowed(subscriber, one.filter);
    } catch (error) {
      if (!(error instanceof MqttError) || error instanceof NotAuthenticated) throw error;
      state.counts.refuse(`the filter ${one.filter} of ${subscriber.connection.name} is rejected`, error);
      return Reason[error.reason];
    }
    // What a member leaves unacknowledged goes to another, which QoS 2 forbids.
    const qos = splitShare(one.filter).group === undefined ? one.qos : Math.min(one.qos, 1);
    if (mayBeElsewhere(subscriber, one.filter)) {
      const options = subscriptionOptions(qos, one.id, false, one.retainAsPublished);
      joining.set(index, join(state, session, one.filter, options));
    } else changes.push(add(state, session, { ...one, qos }));
    return qos;
  });
  const reply = (changes: Change[]) => ({
    packet: suback(version, packetId, codes),
    needsConfirmation: save(subscriber, changes),
  });
  if (joining.size === 0) return reply(changes);
  const saved = reply([...changes, ["session", session.toRow()]]);
  const { outbox } = session;
  const joined = async () => {
    let isRefused = false;
    for (const [index, answer] of joining) {
      const refusal = await answer;
      if (refusal !== undefined) codes[index] = Reason[refusal.reason];
      isRefused ||= refusal !== undefined;
    }
    // The session may have ended with its connection.
    return isRefused && session.outbox === outbox ? reply([["session", session.toRow()]]) : saved;
  };
  return { joined: joined() };
}

/** Resolves with the refusal of the share's master, which leaves the session as it was. The caller saves it. */
async function join(
  { sessions }: State,
  session: Session,
  text: string,
  options: SubscriptionOptions,
): Promise<MqttError | undefined> {
  const known = session.memberships?.get(text)?.options;
  const membership = sessions.join(session, text, options);
  // Many clients repeat their subscriptions at each connect. Joining anew would repeat their unacknowledged messages.
  if (!isDeepStrictEqual(known, options)) session.attach(membership, known === undefined);
  const refusal = await membership.refusal;
  if (refusal === undefined) return undefined;
  if (known === undefined) sessions.leave(session, text);
  else membership.options = known;
  return refusal;
}

/** A stand-in was sent here by a master that has searched already. */
function mayBeElsewhere({ state, session }: Subscriber, text: string): boolean {
  if (session.memberships?.has(text)) return true;
  return splitShare(text).group !== undefined && !state.peers.isAlone && !state.shares.has(text) &&
    !isStandIn(session.clientId);
}

function requireAllowed({ state, session, rights }: Subscriber, text: string): void {
  requireFilter(text);
  const refusal = rights.refusalOfFilter(text);
  if (refusal !== undefined) throw refusal;
  if (!session.subscriptions.has(text) && !session.memberships?.has(text)) requireRoom(state, session, text);
  const topic = state.mapping.namedTopicOfFilter(splitShare(text).filter);
  if (!mayRead(state, undefined)) {
    throw new MqttError("not_authorized", "the broker is not readable (brokerPermission)");
  }
  if (!mayRead(state, topic)) throw new MqttError("not_authorized", `the topic ${topic} is not readable`);
  if (topic !== undefined && state.store.holdsBatches(topic)) {
    throw new MqttError("not_supported", "topics with queue.type=BatchCQ can't be received over MQTT");
  }
}

function requireRoom(state: State, session: Session, text: string): void {
  const { mqttMaxSubscriptions } = state.settings();
  if (session.subscriptions.size + (session.memberships?.size ?? 0) >= mqttMaxSubscriptions) {
    throw new MqttError(
      "quota_exceeded",
      `a session may have ${mqttMaxSubscriptions} subscriptions (mqttMaxSubscriptions)`,
    );
  }
  const maxBytes = maxRowBytes(state);
  if (session.subscriptionBytes + subscriptionBytesOf(text) > maxBytes) {
    throw new MqttError("quota_exceeded", `the subscriptions of a session may use ${maxBytes} bytes`);
  }
  const refusal = quotaError(state.quotas.refusal(session.username, "subscriptions"));
  if (refusal !== undefined) throw refusal;
  state.sessions.requireMemory();
  state.largeFilters.requireRoom(text, state.settings().memory);
  if (session.subscriptions.size < MAX_PATTERNS) return;
  session.patterns ??= new WildcardPatterns(session.subscriptions.values());
  session.patterns.requireRoom(text);
}

function add({ sessions, retained, owners }: State, session: Session, wanted: WantedSubscription): Change {
  const { filter, id, noLocal, retainAsPublished, retainHandling } = wanted;
  const isNew = !session.subscriptions.has(filter);
  if (isNew) session.patterns?.add(filter);
  const getsRetained = retainHandling === 0 || (retainHandling === 1 && isNew);
  const options = subscriptionOptions(wanted.qos, id, noLocal, retainAsPublished);
  const subscription = sessions.subscribe(session, filter, options);
  subscription.getsRetained = retainHandling !== 2;
  if (isNew && subscription.share?.members.size === 1 && isStandIn(session.clientId)) {
    owners.compareShare(filter);
  }
  if (getsRetained && subscription.share === undefined && retained.mayMatch(filter)) {
    session.oweRetained(subscription, retained.messagesOf(filter));
  }
  return session.changeOf(subscription);
}

/** @throws MqttError if the connection must end */
export function unsubscribe(subscriber: Subscriber, frame: Frame): Reply {
  const { state, session, connection: { version } } = subscriber;
  const { packetId, filters } = readUnsubscribe(frame, version);
  const changes = filters.map((filter): Change | undefined => {
    if (state.sessions.leave(session, filter)) return ["session", session.toRow()];
    if (session.subscriptions.has(filter)) session.patterns?.remove(filter);
    return state.sessions.unsubscribe(session, filter);
  });
  const codes = changes.map((change) => change === undefined ? Reason.no_subscription : Reason.success);
  const needsConfirmation = save(subscriber, changes.filter((change) => change !== undefined));
  return { packet: unsuback(version, packetId, codes), needsConfirmation };
}

function save({ state, session }: Subscriber, changes: Change[]): boolean {
  if (!session.isKept || changes.length === 0) return false;
  // The row that the changes refer to may be among the lost records.
  const error = state.journal.writeAll(state.journal.hasGaps ? [["session", session.toRow()]] : changes);
  if (error !== undefined) throw new MqttError("server_busy", `the session can't be saved: ${error.message}`);
  return true;
}
