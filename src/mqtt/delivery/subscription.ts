// SPDX-License-Identifier: Apache-2.0
/** Subscriptions, and the groups that share one. */
import { setImmediate } from "node:timers";
import { atEndOfTurn } from "../../base/loop/turn.ts";
import type { Counts } from "../counts.ts";
import type { Message } from "../messages/message.ts";
import { splitShare } from "../messages/topics.ts";
import { CAUGHT_UP, Feed, type FeedContext, type FeedReader, READING } from "./feed.ts";
import type { DeferredSends } from "./filters.ts";
import { clientTextOf, isInherited, moveCountOf } from "./inherited.ts";
import type { LargeFilters } from "./large_filters.ts";
import { MessageLoader, type MessageLoaderContext } from "./loader.ts";
import type { Payloads } from "./payloads.ts";

/** The messages that one subscriber or group may handle before others get their turn. */
export const MESSAGES_PER_TURN = 1024;

export interface DeliveryContext extends FeedContext, MessageLoaderContext {
  readonly counts: Counts;
  /** The monotonic time of this turn. */
  readonly turnMs: { readonly value: number };
  readonly payloads: Payloads;
  readonly largeFilters: LargeFilters;
  /** The shares on this master, by `$share/GROUP/FILTER`. */
  readonly shares: Map<string, Share>;
}

export interface SubscriptionOptions {
  readonly qos: number;
  /** The subscription identifier; 0 for none. */
  readonly id: number;
  readonly noLocal: boolean;
  readonly retainAsPublished: boolean;
}

/** The default options for each QoS, which most subscriptions share. */
const PLAIN_OPTIONS = [0, 1, 2].map((qos) => ({ qos, id: 0, noLocal: false, retainAsPublished: false }));

export function subscriptionOptions(
  qos: number,
  id: number,
  noLocal: boolean,
  retainAsPublished: boolean,
): SubscriptionOptions {
  return id === 0 && !noLocal && !retainAsPublished
    ? PLAIN_OPTIONS[qos]
    : { qos, id, noLocal, retainAsPublished };
}

/** The sending side of a connection. */
export interface Receiver {
  readonly hasRoomForShare: boolean;
  mayReceive(message: Message): boolean;
  /** Sends one copy or skips the message, and settles it in the feeds. Needs room and the right to receive it. */
  send(subscriptions: readonly Subscription[], message: Message): void;
  /** Starts or continues to read the subscription's feed. */
  add(subscription: Subscription): void;
  /** See `FeedReader.offer`. */
  offer(subscription: Subscription, message: Message, deferredSends: DeferredSends): boolean;
  wake(): void;
}

export interface Subscriber {
  readonly clientId: string;
  readonly username: string | undefined;
  readonly isKept: boolean;
  readonly outbox: Receiver | undefined;
}

export class Subscription implements FeedReader {
  readonly feed: Feed;
  readonly share: Share | undefined;
  /** False if its SUBSCRIBE has declined retained messages. A restart forgets that. */
  getsRetained = true;
  /** Set until its retained messages are acknowledged. A restart then sends them again. */
  owesRetained = false;
  readonly #largeFilters: LargeFilters;
  #options: SubscriptionOptions;

  /** @param text the filter as the client wrote it @param position where a new feed starts */
  constructor(
    context: DeliveryContext,
    readonly subscriber: Subscriber,
    readonly text: string,
    options: SubscriptionOptions,
    position: number,
  ) {
    this.#largeFilters = context.largeFilters;
    this.#options = options;
    if (splitShare(text).group !== undefined) {
      this.share = context.shares.get(text) ?? new Share(context, text, position);
    }
    this.feed = this.share?.feed ?? new Feed(context, text, this, position);
    this.share?.members.add(this);
    context.largeFilters.add(text);
  }

  get clientId(): string {
    return this.subscriber.clientId;
  }

  get name(): string {
    return this.share?.name ?? this.clientId;
  }

  get options(): SubscriptionOptions {
    return this.#options;
  }

  get keptAs(): Subscription | undefined {
    return this.subscriber.isKept && this.#options.qos > 0 ? this : undefined;
  }

  /** Applies the options. Also call it for a new subscription, and when its session's expiry has changed. */
  update(options = this.#options): void {
    this.#options = options;
    if (this.share === undefined) this.feed.isKept = this.keptAs !== undefined;
    else this.share.update(this);
  }

  attach(): void {
    this.share?.attach(this);
    this.feed.attach();
  }

  detach(): void {
    if (this.share === undefined) this.feed.detach();
    else this.share.detach(this);
  }

  close(): void {
    this.#largeFilters.remove(this.text);
    if (this.share === undefined) this.feed.close();
    else this.share.leave(this);
  }

  offer(message: Message, deferredSends: DeferredSends): boolean {
    return this.subscriber.outbox!.offer(this, message, deferredSends);
  }

  wake(): void {
    this.subscriber.outbox?.wake();
  }

  resume(): void {
    this.subscriber.outbox?.add(this);
    this.wake();
  }
}

/** A share's message whose member has disconnected without acknowledging it. */
export interface ReturnedMessage {
  readonly member: Subscription;
  readonly packetId: number;
  readonly topic: string;
  readonly offset: number;
  readonly bytes: number;
}

/** Hands each message of one feed to one of the connected members, in turns. */
export class Share implements FeedReader {
  readonly feed: Feed;
  /** `$share/GROUP/FILTER` */
  readonly text: string;
  readonly name: string;
  readonly members = new Set<Subscription>();
  /** The members whose sessions are moving between masters. */
  readonly moving = new Set<Subscription>();
  /** The shares that hold its inherited messages. They have the same members. */
  readonly inherited = new Set<Share>();
  /** The share that clients know: this one, unless it is inherited. */
  readonly #heir: Share;
  readonly #context: DeliveryContext;
  readonly #loader: MessageLoader;
  readonly #kept = new Set<Subscription>();
  /** The member whose turn it is comes first. */
  readonly #online = new Set<Subscription>();
  /** The messages that wait for another member, by log offset. */
  readonly #returned = new Map<number, ReturnedMessage>();
  #isAwake = false;

  constructor(context: DeliveryContext, text: string, position: number) {
    this.#context = context;
    this.text = text;
    this.name = splitShare(text).group!;
    this.#loader = new MessageLoader(context, this);
    this.feed = new Feed(context, splitShare(text).filter, this, position);
    context.shares.set(text, this);
    this.#heir = context.shares.get(clientTextOf(text)) ?? this;
    if (isInherited(text)) this.#heir.inherited.add(this);
  }

  get keptAs(): Subscription | undefined {
    return this.#kept.values().next().value;
  }

  get isConnected(): boolean {
    return this.#online.size > 0;
  }

  update(member: Subscription): void {
    if (member.keptAs !== undefined && this.members.has(member)) this.#kept.add(member);
    else this.#kept.delete(member);
    this.feed.isKept = this.#kept.size > 0;
  }

  attach(member: Subscription): void {
    this.#online.add(member);
  }

  detach(member: Subscription): void {
    if (this.#online.delete(member) && this.#online.size === 0) this.feed.detach();
    // The others may have waited for this member; see `#handOut`.
    else if (this.#online.size > 0) this.wake();
  }

  leave(member: Subscription): void {
    this.detach(member);
    this.members.delete(member);
    this.moving.delete(member);
    this.update(member);
    if (this.members.size > 0) return;
    this.feed.close();
    this.#context.shares.delete(this.text);
    if (this.#heir.inherited.delete(this)) this.#wakeLater();
  }

  /** Whether older messages have yet to be handed out. */
  get #mustWait(): boolean {
    const { inherited } = this.#heir;
    return inherited.size > 0 &&
      inherited.values().some(({ text, feed }) =>
        moveCountOf(text) > moveCountOf(this.text) && !feed.isCaughtUp
      );
  }

  /** Wakes the shares that have waited for this one. */
  #wakeLater(): void {
    if (this.#heir === this) return;
    for (const share of [this.#heir, ...this.#heir.inherited]) {
      if (moveCountOf(share.text) < moveCountOf(this.text)) share.wake();
    }
  }

  /** The log offsets of the messages that members have left unacknowledged, and no other has taken. */
  get returned(): ReadonlyMap<number, unknown> {
    return this.#returned;
  }

  forgetReturned(offset: number): void {
    this.#returned.delete(offset);
  }

  /** Takes back a message for another member. */
  giveBack(returned: ReturnedMessage): void {
    this.#returned.set(returned.offset, returned);
    this.wake();
  }

  /** Takes out the messages that a member has left unacknowledged, and that no other member has got meanwhile. */
  reclaim(member: Subscription): ReturnedMessage[] {
    if (this.#returned.size === 0 || this.feed.pauseIfUnreadable()) return [];
    const own = [...this.#returned.values()].filter((returned) => returned.member === member);
    for (const { offset } of own) this.#returned.delete(offset);
    return own;
  }

  offer(message: Message): boolean {
    return this.#returned.size === 0 && !this.#mustWait && this.#handOut(message);
  }

  wake(): void {
    if (this.#isAwake) return;
    this.#isAwake = true;
    atEndOfTurn("send", () => {
      this.#isAwake = false;
      this.pump();
    });
  }

  resume(): void {
    this.wake();
  }

  /** Hands out waiting messages while a member has room. */
  pump(): void {
    const { feed } = this;
    if (feed.pauseIfUnreadable() || this.#mustWait) return;
    for (let count = 0; hasRoom(this.#online); count++) {
      if (count === MESSAGES_PER_TURN) return void setImmediate(() => this.wake());
      const returned = this.#returned.values().next().value;
      const offset = returned?.offset ?? feed.peek();
      if (offset === READING) return;
      if (offset === CAUGHT_UP) return this.#wakeLater();
      const message = this.#loader.load(offset, returned?.bytes ?? feed.peekedBytes, feed.filter.text);
      if (message === "reading") return;
      if (message === "gone") {
        this.#context.counts.skipped.unreadable++;
        feed.settle(offset);
      } else if (!this.#handOut(message)) return;
      if (!this.#returned.delete(offset)) feed.take();
    }
  }

  #handOut(message: Message): boolean {
    let denied: Set<Subscription> | undefined;
    for (const member of this.#online) {
      const outbox = member.subscriber.outbox!;
      if (!outbox.hasRoomForShare) continue;
      if (outbox.mayReceive(message)) {
        this.#online.delete(member);
        this.#online.add(member);
        outbox.send([member], message);
        return true;
      }
      if (outbox.hasRoomForShare) {
        denied ??= new Set();
        denied.add(member);
      }
    }
    if (denied === undefined || this.#mayHaveRight(denied)) return false;
    this.#context.counts.skipped.not_authorized++;
    this.feed.settle(message.stored.physicalOffset);
    return true;
  }

  /** Whether a member that is busy, or offline and of another user, may have the right that these lack. */
  #mayHaveRight(denied: ReadonlySet<Subscription>): boolean {
    if (denied.size < this.#online.size) return true;
    const users = new Set(Array.from(denied, ({ subscriber }) => subscriber.username));
    for (const { subscriber } of this.#kept) if (!users.has(subscriber.username)) return true;
    return false;
  }
}

function hasRoom(members: Iterable<Subscription>): boolean {
  for (const { subscriber } of members) if (subscriber.outbox!.hasRoomForShare) return true;
  return false;
}
