// SPDX-License-Identifier: Apache-2.0
/**
 * Sends a session's messages over its connection, as far as the client's receive maximum and the socket allow:
 * first those that an earlier connection left unacknowledged, then retained and inherited ones, then the feeds in log order.
 * Overlapping subscriptions get one copy of a message from the log; a shared subscription gets its own.
 */
import { Buffer } from "node:buffer";
import { setImmediate } from "node:timers";
import type { Quotas } from "../../access/quotas/quotas.ts";
import { atEndOfTurn } from "../../base/loop/turn.ts";
import { garbage } from "../../base/memory/garbage.ts";
import { MAX_MQTT_EXPIRY_SECONDS } from "../../protocol/message/bridged_fields.ts";
import type { Counts } from "../counts.ts";
import type { Message } from "../messages/message.ts";
import type { Retained } from "../messages/retained.ts";
import { matchesFilter } from "../messages/topics.ts";
import { mayRead } from "../permissions.ts";
import { NotAuthenticated, type Rights } from "../rights.ts";
import type { SessionRow } from "../sessions/changes.ts";
import type { Connect } from "../wire/connect.ts";
import { NO_BYTES, PacketType } from "../wire/framer.ts";
import type { Output } from "../wire/output.ts";
import { encodeForwarded } from "../wire/properties.ts";
import { type Publish, writeAck, writePublish } from "../wire/publish.ts";
import { MAX_PLAIN_BODY_BYTES } from "../../protocol/plain_body.ts";
import { type MqttError, Reason } from "../wire/reasons.ts";
import { CAUGHT_UP, READING } from "./feed.ts";
import type { DeferredSends } from "./filters.ts";
import type { Handshakes, WaitingConnection } from "./handshakes.ts";
import { type Delivery, sendingRow } from "./in_flight.ts";
import { moveCountOf } from "./inherited.ts";
import { MessageLoader } from "./loader.ts";
import {
  type DeliveryContext,
  MESSAGES_PER_TURN,
  type Receiver,
  type ReturnedMessage,
  type Subscription,
} from "./subscription.ts";

/** The limit for each direction of a connection. */
export const MAX_TOPIC_ALIASES = 64;
const NO_IDS: readonly number[] = [];
/** A skipped message takes no room in the socket, but reading and unpacking it takes memory and time. */
const MAX_SKIPPED_BYTES_PER_TURN = 1 << 20;

/** A share, here or on another master. */
interface Source {
  /** Sends waiting messages while there is room. */
  pump(): void;
}

export interface OutboxContext extends DeliveryContext {
  readonly handshakes: Handshakes;
  readonly retained: Pick<Retained, "get">;
}

/** The part of a session that outlives its outbox. */
export interface SessionDeliveries {
  readonly clientId: string;
  readonly isKept: boolean;
  readonly subscriptions: { readonly size: number };
  /** The unacknowledged messages by packet id, in the order of sending. */
  inFlight: Map<number, Delivery> | undefined;
  /** The next connection continues the numbering, which leaves the ids of unacknowledged messages free. */
  lastPacketId: number;
  /** The retained messages that new subscriptions still get. */
  retained: Map<Subscription, Generator<Message | undefined>> | undefined;
  /** For a retained message with QoS 2. */
  noteSentRetained(subscription: Subscription, topic: string): void;
  toRow(): SessionRow;
}

export interface OutboxOptions extends Pick<Connect, "receiveMaximum" | "maxPacketBytes" | "maxTopicAlias"> {
  readonly version: number;
  readonly output: Output;
  readonly rights: Rights;
  readonly quotas: Quotas;
  readonly connection: WaitingConnection & { revoke(error: MqttError): void; readonly closed?: boolean };
}

export class Outbox implements Receiver {
  readonly #context: OutboxContext;
  readonly #session: SessionDeliveries;
  readonly #options: OutboxOptions;
  #loader: MessageLoader | undefined;
  /** The packet ids that this connection has not sent yet. */
  #toResend: Set<number> | undefined;
  /** The subscriptions whose feeds may have waiting messages. */
  #behind: Set<Subscription> | undefined;
  #shares: Set<Source> | undefined;
  /** The callbacks that forward a PUBACK to a share on another master, by packet id. */
  #passed: Map<number, () => void> | undefined;
  /** The message that the router is offering, and the subscriptions that have taken it so far. */
  #gathering: { readonly message: Message; readonly subscriptions: Subscription[] } | undefined;
  #aliases: Map<string, number> | undefined;
  #skippedBytes = 0;
  #isHeld = true;
  /** Whether sending waits for a quota. */
  #isDelayed = false;
  #isAwake = false;
  #servesSharesFirst = false;

  /** Sends nothing before `release`. */
  constructor(context: OutboxContext, session: SessionDeliveries, options: OutboxOptions) {
    this.#context = context;
    this.#session = session;
    this.#options = options;
    if (session.inFlight !== undefined) this.#toResend = new Set(session.inFlight.keys());
  }

  get hasRoom(): boolean {
    const sentCount = (this.#session.inFlight?.size ?? 0) - (this.#toResend?.size ?? 0) +
      Number(this.#gathering !== undefined) + (this.#passed?.size ?? 0);
    return !this.#isHeld && !this.#isDelayed && sentCount < this.#options.receiveMaximum &&
      this.#options.output.hasRoom && this.#skippedBytes < MAX_SKIPPED_BYTES_PER_TURN;
  }

  /** A share's new messages must not overtake those that are sent again. */
  get hasRoomForShare(): boolean {
    return this.#toResend === undefined && this.hasRoom;
  }

  get receiveMaximum(): number {
    return this.#options.receiveMaximum;
  }

  get #hasOwnWork(): boolean {
    return this.#behind !== undefined || this.#toResend !== undefined || this.#session.retained !== undefined;
  }

  hold(): void {
    this.#isHeld = true;
  }

  release(): void {
    this.#isHeld = false;
    this.wake();
  }

  add(subscription: Subscription): void {
    subscription.attach();
    if (subscription.share !== undefined) {
      this.addSource(subscription.share);
      for (const returned of subscription.share.reclaim(subscription)) this.#resendLater(returned);
    } else if (!subscription.feed.isCaughtUp) {
      this.#behind ??= new Set();
      this.#behind.add(subscription);
    }
  }

  /** A session gets its own unacknowledged message again with the same packet id, and with DUP. [MQTT-4.4.0-1] */
  #resendLater({ member, packetId: formerId, topic, offset, bytes }: ReturnedMessage): void {
    const sentMs = this.#context.turnMs.value;
    const delivery: Delivery = {
      subscriptions: [member],
      topic,
      offset,
      bytes,
      sentMs,
      retained: undefined,
      awaits: "PUBACK",
    };
    const packetId = this.#freePacketId(formerId);
    this.#session.inFlight ??= new Map();
    this.#session.inFlight.set(packetId, delivery);
    this.#context.counts.unacknowledged++;
    this.#toResend ??= new Set();
    this.#toResend.add(packetId);
  }

  addSource(source: Source): void {
    this.#shares ??= new Set();
    this.#shares.add(source);
  }

  removeSource(source: Source): void {
    this.#shares?.delete(source);
  }

  remove(subscription: Subscription): void {
    if (subscription.share !== undefined) this.removeSource(subscription.share);
    this.#session.retained?.delete(subscription);
    this.wake();
  }

  /** Gives the unacknowledged messages of shared subscriptions to other members. */
  close(): void {
    this.#isHeld = true;
    for (const [packetId, delivery] of this.#session.inFlight ?? []) this.#giveBack(packetId, delivery);
  }

  /** False unless the message is a share's. */
  #giveBack(packetId: number, { subscriptions: [member], topic, offset, bytes }: Delivery): boolean {
    if (member?.share === undefined) return false;
    this.#forget(packetId);
    member.share.giveBack({ member, packetId, topic, offset, bytes });
    return true;
  }

  onPuback(packetId: number): void {
    const delivery = this.#session.inFlight?.get(packetId);
    if (delivery?.awaits === "PUBACK") return this.#complete(packetId, delivery);
    this.#passed?.get(packetId)?.();
    if (this.#passed?.delete(packetId)) this.wake();
  }

  onPubrec(packetId: number, isRefusal: boolean): void {
    const delivery = this.#session.inFlight?.get(packetId);
    const { output, version } = this.#options;
    if (delivery === undefined || delivery.awaits === "PUBACK") {
      if (isRefusal) return;
      writeAck(output, PacketType.PUBREL, packetId, version === 5 ? Reason.packet_id_not_found : 0);
    } else if (isRefusal) this.#complete(packetId, delivery);
    else this.#sendPubrel(packetId, delivery);
  }

  onPubcomp(packetId: number): void {
    const delivery = this.#session.inFlight?.get(packetId);
    if (delivery?.awaits === "PUBCOMP") this.#complete(packetId, delivery);
  }

  #sendPubrel(packetId: number, delivery: Delivery): void {
    if (delivery.offset >= 0) settle(delivery.subscriptions, delivery.offset);
    delivery.awaits = "PUBCOMP";
    this.#onResent(packetId);
    writeAck(this.#options.output, PacketType.PUBREL, packetId, 0);
    this.#saveStep(packetId, delivery);
  }

  /** Saves a step of QoS 2, and withholds the packet that was just written until that is durable. */
  #saveStep(packetId: number, delivery: Delivery): void {
    const session = this.#session;
    if (!session.isKept) return;
    const step = ["sending", session.clientId, sendingRow(packetId, delivery)] as const;
    this.#context.handshakes.add(session, step, this.#options.connection);
  }

  #complete(packetId: number, { awaits, subscriptions, offset }: Delivery): void {
    const session = this.#session;
    this.#forget(packetId);
    settle(subscriptions, offset);
    if (awaits !== "PUBACK" && session.isKept) {
      this.#context.handshakes.add(session, ["sent", session.clientId, packetId]);
    }
    this.wake();
  }

  #forget(packetId: number): void {
    const session = this.#session;
    session.inFlight!.delete(packetId);
    if (session.inFlight!.size === 0) session.inFlight = undefined;
    this.#onResent(packetId);
    this.#context.counts.unacknowledged--;
  }

  #onResent(packetId: number): void {
    if (this.#toResend?.delete(packetId) && this.#toResend.size === 0) this.#toResend = undefined;
  }

  offer(subscription: Subscription, message: Message, deferredSends: DeferredSends): boolean {
    if (this.#gathering?.message === message) {
      this.#gathering.subscriptions.push(subscription);
      return true;
    }
    if (!this.#hasOwnWork && this.hasRoom && this.#take(subscription, message, deferredSends)) return true;
    this.#behind ??= new Set();
    this.#behind.add(subscription);
    return false;
  }

  /** Sends a new message, but only once the session's other feeds have had it. See `#sendIfAllowed`. */
  #take(subscription: Subscription, message: Message, deferredSends: DeferredSends): boolean {
    const subscriptions = [subscription];
    if (deferredSends === undefined || this.#session.subscriptions.size === 1) {
      return this.#sendIfAllowed(subscriptions, message);
    }
    const isAllowed = this.mayReceive(message);
    if (this.#isHeld) return false;
    this.#gathering = { message, subscriptions };
    deferredSends.push(() => {
      this.#gathering = undefined;
      if (isAllowed) this.send(subscriptions, message);
      else this.#skip(subscriptions, message, "not_authorized");
      // A shared subscription may have found no room.
      this.wake();
    });
    return true;
  }

  wake(): void {
    if (this.#isAwake || !(this.#hasOwnWork || this.#shares !== undefined)) return;
    this.#isAwake = true;
    atEndOfTurn("send", () => this.#pump());
  }

  #pump(): void {
    this.#isAwake = false;
    // Taking turns keeps a backlog of one kind from starving the other.
    const sharesFirst = !this.#servesSharesFirst && this.#toResend === undefined;
    this.#servesSharesFirst = sharesFirst;
    if (sharesFirst) this.#pumpShares();
    for (let count = 0; this.hasRoom && this.#sendNext(); count++) {
      if (count < MESSAGES_PER_TURN) continue;
      setImmediate(() => this.wake());
      break;
    }
    if (!sharesFirst) this.#pumpShares();
  }

  #pumpShares(): void {
    if (this.#shares === undefined) return;
    for (const share of [...this.#shares]) {
      if (!this.hasRoom) return;
      share.pump();
      if (this.#shares.delete(share)) this.#shares.add(share);
    }
  }

  /** False if there is nothing to do until the next `wake`. */
  #sendNext(): boolean {
    if (this.#toResend !== undefined) return this.#resend(this.#toResend.values().next().value!);
    if (this.#session.retained !== undefined) return this.#sendRetained(this.#session.retained);
    return this.#behind !== undefined && this.#sendWaiting(this.#behind);
  }

  #sendWaiting(behind: Set<Subscription>): boolean {
    let earliest: Subscription[] = [];
    let offset = CAUGHT_UP;
    let moveCount = 0;
    for (const subscription of behind) {
      const next = subscription.feed.peek();
      const moreMoves = moveCountOf(subscription.text) - moveCount;
      if (next === CAUGHT_UP) behind.delete(subscription);
      else if (moreMoves === 0 && next === offset) earliest.push(subscription);
      else if (moreMoves > 0 || (moreMoves === 0 && next < offset)) {
        moveCount += moreMoves;
        earliest = [subscription];
        offset = next;
      }
    }
    if (offset === CAUGHT_UP) this.#behind = undefined;
    // A feed that is still reading may have the same message, or an earlier one.
    if (offset === CAUGHT_UP || offset === READING) return false;
    const first = earliest[0].feed;
    const message = this.#load(offset, first.peekedBytes, first.filter.text);
    if (message === "reading") return false;
    if (message === "gone") settle(earliest, offset);
    else {
      // The others get the message under another of its topics.
      earliest = earliest.filter(({ feed }) =>
        feed === first || matchesFilter(feed.filter.text, message.topic)
      );
      if (!this.#sendIfAllowed(earliest, message)) return false;
    }
    for (const { feed } of earliest) feed.take();
    return true;
  }

  #load(offset: number, bytes: number, filter: string): ReturnType<MessageLoader["load"]> {
    this.#loader ??= new MessageLoader(this.#context, this);
    const message = this.#loader.load(offset, bytes, filter);
    if (message === "gone") this.#context.counts.skipped.unreadable++;
    return message;
  }

  #resend(packetId: number): boolean {
    const delivery = this.#session.inFlight!.get(packetId)!;
    const message = this.#messageOf(delivery);
    if (message === "reading") return false;
    const isAllowed = message !== "gone" && this.mayReceive(message);
    if (this.#isHeld) return false;
    // Another member may have the right that this one has lost.
    if (message !== "gone" && !isAllowed && this.#giveBack(packetId, delivery)) return true;
    this.#onResent(packetId);
    const qos = delivery.awaits === "PUBACK" ? 1 : 2;
    if (isAllowed && this.#write(delivery.subscriptions, message, qos, packetId, true)) {
      if (qos === 2) this.#saveStep(packetId, delivery);
    } else if (qos === 1) this.#complete(packetId, delivery);
    // A message that can't be sent again gets a PUBREL too: the client may hold its id, and would drop the next one with it.
    else this.#sendPubrel(packetId, delivery);
    return true;
  }

  #messageOf({ awaits, retained, offset, bytes, topic }: Delivery): ReturnType<MessageLoader["load"]> {
    if (awaits === "PUBCOMP") return "gone";
    if (offset >= 0) return this.#load(offset, bytes, topic);
    return retained ?? this.#context.retained.get(topic) ?? "gone";
  }

  #sendRetained(all: Map<Subscription, Generator<Message | undefined>>): boolean {
    for (const [subscription, messages] of all) {
      const { done, value } = messages.next();
      if (!done) return value === undefined || this.#sendIfAllowed([subscription], value);
      all.delete(subscription);
      if (subscription.owesRetained) this.#context.moved.add(subscription.feed);
    }
    this.#session.retained = undefined;
    return true;
  }

  /** False if the message must stay in its feeds, because the user is no longer valid. */
  #sendIfAllowed(subscriptions: readonly Subscription[], message: Message): boolean {
    if (this.mayReceive(message)) this.send(subscriptions, message);
    else if (this.#isHeld) return false;
    else this.#skip(subscriptions, message, "not_authorized");
    return true;
  }

  #skip(
    subscriptions: readonly Subscription[],
    message: Message,
    reason: "expired" | "not_authorized",
  ): void {
    this.#countSkipped(reason, message.stored.totalBytes);
    settle(subscriptions, message.stored.physicalOffset);
  }

  #countSkipped(reason: keyof Counts["skipped"], byteCount: number): void {
    this.#context.counts.skipped[reason]++;
    garbage.onTraffic(byteCount);
    if (this.#skippedBytes === 0 && byteCount > 0) {
      setImmediate(() => {
        this.#skippedBytes = 0;
        this.wake();
      });
    }
    this.#skippedBytes += byteCount;
  }

  mayReceive({ topic }: Pick<Message, "topic">): boolean {
    const refusal = this.#options.rights.refusalToReceive(topic);
    if (refusal instanceof NotAuthenticated) {
      this.#isHeld = true;
      // The caller is in the middle of a feed.
      queueMicrotask(() => this.#options.connection.revoke(refusal));
    }
    return refusal === undefined;
  }

  send(matching: readonly Subscription[], message: Message): void {
    const { physicalOffset: offset, totalBytes: bytes } = message.stored;
    const { counts, clock } = this.#context;
    if (message.expiresAtMs !== Infinity && message.expiresAtMs < clock.nowMs()) {
      return this.#skip(matching, message, "expired");
    }
    // A filter that spans topics can't wait for one of them without holding up the others. Retained messages can't wait.
    const hasWaited = offset >= 0 && matching[0].feed.filter.namedTopic === message.stored.topic;
    if (!hasWaited && !mayRead(this.#context, message.stored.topic)) {
      return this.#skip(matching, message, "not_authorized");
    }
    let subscriptions = matching;
    if (matching.some(refusesOwn) && message.publisher === this.#session.clientId) {
      settle(matching.filter(refusesOwn), offset);
      subscriptions = matching.filter((subscription) => !refusesOwn(subscription));
      if (subscriptions.length === 0) return;
    }
    const qos = Math.min(message.qos, highestQosOf(subscriptions));
    if (qos === 2 && offset >= 0 && subscriptions.some(({ feed }) => offset < feed.sentEnd)) {
      return settle(subscriptions, offset);
    }
    const packetId = qos > 0 ? this.#freePacketId() : 0;
    if (!this.#write(subscriptions, message, qos, packetId, false) || packetId === 0) {
      return settle(subscriptions, offset);
    }
    const retained = offset < 0 ? message : undefined;
    const delivery: Delivery = {
      subscriptions,
      topic: message.topic,
      offset,
      bytes,
      sentMs: this.#context.turnMs.value,
      retained,
      awaits: qos === 1 ? "PUBACK" : "PUBREC",
    };
    this.#session.inFlight ??= new Map();
    this.#session.inFlight.set(packetId, delivery);
    counts.unacknowledged++;
    if (qos === 2) this.#saveStep(packetId, delivery);
    if (qos === 2 && retained !== undefined) this.#session.noteSentRetained(subscriptions[0], message.topic);
    if (retained !== undefined) return;
    for (const { feed, options } of subscriptions) {
      feed.hold(offset);
      if (qos === 2 && options.qos === 2) feed.sentEnd = offset + bytes;
    }
  }

  /**
   * Sends a message of a share on another master, which has counted it. Needs room and the right to receive it.
   * @param formerId the packet id with which an earlier connection got the message
   * @returns its packet id; 0 if no PUBACK is awaited
   */
  passOn(
    { topic, qos, retain, properties, payload }: Publish,
    subscriptionId: number,
    formerId: number | undefined,
    onPuback: () => void,
  ): number {
    const { version, output, maxPacketBytes } = this.#options;
    const packetId = qos > 0 ? this.#freePacketId(formerId) : 0;
    const fits = writePublish(output, {
      topic: Buffer.from(topic),
      payload,
      qos,
      packetId,
      retain,
      isDuplicate: packetId === formerId,
      forwarded: version === 5 ? encodeForwarded(properties ?? { user: [] }) : undefined,
      expirySeconds: properties?.expirySeconds ?? Infinity,
      subscriptionIds: subscriptionId === 0 ? NO_IDS : [subscriptionId],
      topicAlias: 0,
    }, maxPacketBytes);
    if (!fits) this.#countSkipped("too_large", payload.length);
    if (!fits && qos > 0) onPuback();
    if (!fits || qos === 0) return 0;
    this.#passed ??= new Map();
    this.#passed.set(packetId, onPuback);
    return packetId;
  }

  #freePacketId(preferredId?: number): number {
    const session = this.#session;
    let packetId = preferredId;
    while (packetId === undefined || session.inFlight?.has(packetId) || this.#passed?.has(packetId)) {
      session.lastPacketId = session.lastPacketId % 0xffff + 1;
      packetId = session.lastPacketId;
    }
    return packetId;
  }

  /** False if the client can't take the message. */
  #write(
    subscriptions: readonly Subscription[],
    message: Message,
    qos: number,
    packetId: number,
    isDuplicate: boolean,
  ): boolean {
    const { counts, clock } = this.#context;
    const { version, output, maxPacketBytes, maxTopicAlias, quotas } = this.#options;
    const { topic, expiresAtMs } = message;
    const payload = this.#context.payloads.of(message);
    if (payload === null) {
      this.#countSkipped("unreadable", MAX_PLAIN_BODY_BYTES);
      return false;
    }
    const knownAlias = this.#aliases?.get(topic);
    const aliasCount = this.#aliases?.size ?? 0;
    const topicAlias = knownAlias ??
      (aliasCount < Math.min(maxTopicAlias, MAX_TOPIC_ALIASES) ? aliasCount + 1 : 0);
    const fits = writePublish(output, {
      topic: knownAlias === undefined ? message.topicBytes : NO_BYTES,
      payload,
      qos,
      packetId,
      retain: message.stored.physicalOffset < 0 ||
        (subscriptions.some(keepsRetainFlag) && message.wasRetained),
      isDuplicate,
      forwarded: version === 5 ? message.forwarded : undefined,
      expirySeconds: expiresAtMs === Infinity ? Infinity : secondsLeft(message, clock.nowMs()),
      subscriptionIds: idsOf(subscriptions),
      topicAlias,
    }, maxPacketBytes);
    if (!fits) {
      this.#countSkipped("too_large", payload.length);
      return false;
    }
    if (topicAlias > aliasCount) {
      this.#aliases ??= new Map();
      this.#aliases.set(topic, topicAlias);
    }
    counts.sent[qos]++;
    counts.payloadBytes.out += payload.length;
    if (quotas.isActive) this.#count(message, payload.length);
    return true;
  }

  #count({ stored }: Message, byteCount: number): void {
    const { quotas } = this.#options;
    const meter = quotas.meter("consume", this.#options.rights.provenUser, stored.topic);
    if (meter === undefined) return;
    meter.add(1, byteCount);
    const { waitMs } = meter;
    if (waitMs === 0 || this.#isDelayed) return;
    this.#isDelayed = true;
    quotas.delay(meter, waitMs, () => {
      this.#isDelayed = false;
      this.wake();
    }, this.#options.connection);
  }
}

function settle(subscriptions: readonly Subscription[], offset: number): void {
  for (const { feed } of subscriptions) feed.settle(offset);
}

function highestQosOf(subscriptions: readonly Subscription[]): number {
  let qos = 0;
  for (const { options } of subscriptions) qos = Math.max(qos, options.qos);
  return qos;
}

function keepsRetainFlag({ options }: Subscription): boolean {
  return options.retainAsPublished;
}

function refusesOwn({ options }: Subscription): boolean {
  return options.noLocal;
}

/** Lists each identifier once: the filters of one SUBSCRIBE have the same identifier. */
function idsOf(subscriptions: readonly Subscription[]): readonly number[] {
  if (subscriptions.length === 1) {
    const { id } = subscriptions[0].options;
    return id === 0 ? NO_IDS : [id];
  }
  return [...new Set(subscriptions.map(({ options }) => options.id))].filter((id) => id !== 0);
}

function secondsLeft({ expiresAtMs, stored }: Message, nowMs: number): number {
  const seconds = Math.ceil((expiresAtMs - Math.max(nowMs, stored.storeTimestampMs)) / 1000);
  return Math.min(Math.max(seconds, 0), MAX_MQTT_EXPIRY_SECONDS);
}
