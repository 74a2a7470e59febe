// SPDX-License-Identifier: Apache-2.0
/**
 * A feed holds the messages that were fetched for a queue or subscription until they are settled, and shares
 * them among its consumers on this broker. It fetches only while a consumer has credit.
 */
import { Buffer } from "node:buffer";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import { attemptAfterSilence, isLastAttempt } from "../../protocol/attempts.ts";
import type { JmsReceipt } from "../../protocol/bodies/jms_commit.ts";
import { retryDelayMs, type RetryPolicy } from "../../protocol/bodies/retry_policy.ts";
import { type Context, MESSAGE_OVERHEAD_BYTES } from "../context.ts";
import { isExpired } from "../message/from_stored.ts";
import type { Filter } from "../selector/selector.ts";
import type { Outcome } from "../wire/states.ts";

export interface UnsettledMessage {
  readonly feed: Feed;
  readonly message: ReceivedMessage;
  readonly byteCount: number;
  /** A message that comes back takes its old place. */
  readonly sequence: number;
  /** Earlier deliveries that count as attempts. */
  failedCount: number;
  /** The id of the client that has it, also in a transaction; undefined while it waits. */
  holder: string | undefined;
  /** Consumers that must not get it. */
  barred: WeakSet<Consumer> | undefined;
  /** Why it is rejected, if that is known. */
  rejection: string | undefined;
  /** From when it may be delivered, by the monotonic clock: when it last began to wait, or after its pause. */
  dueMs: number;
  /** Whether it keeps later messages from a single consumer until it is due. */
  holdsBack: boolean;
  /** The generation of consumers of which none wants it. */
  unwantedBy: number;
}

export interface Consumer {
  /** How many messages it can take now. */
  readonly room: number;
  readonly filter: Filter | undefined;
  deliver(held: UnsettledMessage): void;
}

/** The most that a pop returns. */
export const MAX_FETCH_COUNT = 32;
/** Selectors on a queue look this far past the messages that no consumer wants. */
export const MAX_WAITING = 5000;
/** The share of `amqpMaxBufferedBytes` that the waiting messages of one feed may take. */
const WAITING_SHARE = 1 / 8;
/** A group's default: one delivery and 16 retries. */
const MAX_ATTEMPTS = 17;
/**
 * For a group that has chosen none. A program that rolls back finds its message again at once, and 16 retries
 * outlast a restart of its database: they take a minute and a half.
 */
export const DEFAULT_RETRY_POLICY: RetryPolicy = {
  kind: "list",
  delaysMs: [0, 100, 200, 400, 800, 1600, 3200, 6400, 10_000],
};
/** A message that pauses for longer does not stop its queue, and loses its place in the order. */
const MAX_HOLD_BACK_MS = 10_000;
const DONE = Promise.resolve();

export abstract class Feed {
  /** Whether the feed ends with its first consumer, so that no other can take a message. */
  isExclusive = false;
  protected readonly context: Context;
  protected readonly consumers: Consumer[] = [];
  /** All messages that are not settled: waiting, with a consumer, or in a transaction. */
  protected readonly held = new Set<UnsettledMessage>();
  /** In the order of their sequence, unless `#isSorted` is false. */
  protected waiting: UnsettledMessage[] = [];
  protected maxAttempts = MAX_ATTEMPTS;
  protected retryPolicy = DEFAULT_RETRY_POLICY;
  protected isClosed = false;
  /** Messages that the subscription leaves out are settled as they arrive. */
  readonly #filter: Filter | undefined;
  #waitingBytes = 0;
  #isSorted = true;
  /** Whether the only consumer waits for a message that pauses. */
  #isHeldBack = false;
  #isDispatchPending = false;
  #lastSequence = 0;
  #generation = 0;
  #turn = 0;

  constructor(context: Context, filter: Filter | undefined) {
    this.context = context;
    this.#filter = filter;
  }

  /** Starts fetching from wherever no fetch is under way, if messages are wanted. */
  protected abstract poll(): void;

  /** Fetches without waiting for new messages. Never rejects. @returns whether it got any further */
  abstract refresh(): Promise<boolean>;

  get consumerCount(): number {
    return this.consumers.length;
  }

  /** How long a drain may search for a message that passes the selector. */
  get maxSearchMs(): number {
    return 2000;
  }

  add(consumer: Consumer): void {
    this.consumers.push(consumer);
    this.#generation++;
    this.dispatchSoon();
  }

  remove(consumer: Consumer): void {
    this.consumers.splice(this.consumers.indexOf(consumer), 1);
    this.dispatchSoon();
  }

  /** Called twice a second. */
  tick(): void {
    this.dispatch();
  }

  /** Whether acknowledging the message still keeps it from being delivered again. */
  isHolding(_held: UnsettledMessage): boolean {
    return true;
  }

  /** The master that a message was popped from, and its name there. Undefined if no group keeps it. */
  receiptOf(_held: UnsettledMessage): JmsReceipt & { address: string } | undefined {
    return undefined;
  }

  /**
   * Applies a consumer's decision.
   * @param isBlamed false if the connection was lost while the consumer worked on another message
   * @returns a promise that rejects if the decision could not be stored; the message is then redelivered
   */
  settle(held: UnsettledMessage, outcome: Outcome, isBlamed = true): Promise<void> {
    if (!this.held.has(held)) return DONE;
    const counts = this.context.counts.messagesOut;
    if (outcome === "failed") {
      counts.failed++;
      const attempt = held.failedCount + 1;
      // A message that may have been seen is always marked as redelivered.
      held.failedCount = isBlamed ? attempt : Math.max(1, attemptAfterSilence(attempt, this.maxAttempts) - 1);
    }
    const hasExpired = outcome !== "accepted" && isExpired(held.message, this.context.clock.nowMs());
    if (outcome === "accepted" || hasExpired) {
      counts[hasExpired ? "expired" : "acknowledged"]++;
      return this.#finish(held, this.acknowledge(held));
    }
    if (outcome === "rejected" || (this.isExclusive && held.barred !== undefined)) {
      return this.#finish(held, this.giveUp(held, held.rejection ?? "the consumer rejected it"));
    }
    if (outcome === "failed" && isBlamed && isLastAttempt(held.failedCount, this.maxAttempts)) {
      const limit = `the group allows ${this.maxAttempts - 1} retries (retryMaxTimes)`;
      return this.#finish(held, this.giveUp(held, `delivery ${held.failedCount} failed, and ${limit}`));
    }
    if (!this.isHolding(held)) return this.#finish(held, DONE);
    this.#isSorted = false;
    this.#enqueue(
      held,
      outcome === "failed" && isBlamed ? retryDelayMs(this.retryPolicy, held.failedCount) : 0,
    );
    this.dispatchSoon();
    return DONE;
  }

  /** Forgets all messages. */
  close(): void {
    this.isClosed = true;
    this.takeWaiting(() => true);
    for (const held of this.held) this.forget(held);
  }

  dispatchSoon(): void {
    if (this.#isDispatchPending) return;
    this.#isDispatchPending = true;
    queueMicrotask(() => this.dispatch());
  }

  /** Hands waiting messages to consumers in turn, then fetches more. */
  dispatch(): void {
    this.#isDispatchPending = false;
    if (this.isClosed) return;
    if (!this.#isSorted) this.waiting.sort((a, b) => a.sequence - b.sequence);
    this.#isSorted = true;
    const { waiting } = this;
    const nowMs = this.context.clock.nowMs();
    const monotonicMs = this.context.clock.monotonicMs();
    this.#isHeldBack = false;
    let [at, keptCount] = [0, 0];
    for (let hasRoom = this.#hasRoom(); hasRoom && at < waiting.length; at++) {
      const held = waiting[at];
      const hasExpired = isExpired(held.message, nowMs);
      const isPausing = !hasExpired && held.dueMs > monotonicMs;
      this.#isHeldBack = isPausing && this.#keepsOrder(held);
      if (this.#isHeldBack) break;
      const consumer = hasExpired || isPausing ? undefined : this.#consumerFor(held);
      if (consumer === undefined && !hasExpired) {
        waiting[keptCount++] = held;
        continue;
      }
      this.#waitingBytes -= held.byteCount;
      if (consumer === undefined) this.settle(held, "released").catch(ignore);
      else consumer.deliver(held);
      hasRoom = this.#hasRoom();
    }
    if (at > keptCount) waiting.splice(keptCount, at - keptCount);
    this.poll();
  }

  protected acknowledge(_held: UnsettledMessage): Promise<void> {
    return DONE;
  }

  /** Without a group there is no dead-letter topic. */
  protected giveUp(_held: UnsettledMessage, _cause: string): Promise<void> {
    this.context.counts.messagesOut.dropped++;
    return DONE;
  }

  /** How many messages the next fetch should ask for. */
  protected wantedCount(): number {
    const maxBytes = this.context.settings().amqpMaxBufferedBytes;
    const usedBytes = this.context.counts.bufferedBytes.out;
    if (
      this.isClosed || this.#isHeldBack || this.waiting.length >= MAX_WAITING ||
      this.#waitingBytes >= maxBytes * WAITING_SHARE
    ) return 0;
    const room = this.consumers.reduce((sum, { room }) => sum + room, 0);
    if (usedBytes < maxBytes / 2) return Math.min(MAX_FETCH_COUNT, room);
    // The second half is kept for feeds that hold nothing, so that stuck consumers don't starve the others.
    return this.held.size === 0 && usedBytes < maxBytes ? Math.min(1, room) : 0;
  }

  protected hold(message: ReceivedMessage): UnsettledMessage {
    let byteCount = MESSAGE_OVERHEAD_BYTES + message.body.length;
    for (const [name, value] of message.properties) byteCount += name.length + value.length;
    const held: UnsettledMessage = {
      feed: this,
      // A view would keep the whole response in memory.
      message: { ...message, body: Buffer.from(message.body), bornHost: NO_HOST, storeHost: NO_HOST },
      byteCount,
      sequence: ++this.#lastSequence,
      failedCount: message.reconsumeTimes,
      holder: undefined,
      barred: undefined,
      rejection: undefined,
      dueMs: 0,
      holdsBack: false,
      unwantedBy: -1,
    };
    this.held.add(held);
    this.context.counts.bufferedBytes.out += byteCount;
    return held;
  }

  /** Offers newly held messages to the consumers. */
  protected offer(arrived: readonly UnsettledMessage[]): void {
    for (const held of arrived) {
      if (this.isClosed) this.forget(held);
      else if (this.#filter?.(held.message, held.failedCount) ?? true) this.#enqueue(held);
      else this.#finish(held, this.acknowledge(held)).catch(ignore);
    }
    this.dispatch();
  }

  /** Removes messages from those that wait. They are still held. */
  protected takeWaiting(isTaken: (held: UnsettledMessage) => boolean): UnsettledMessage[] {
    const taken: UnsettledMessage[] = [];
    const kept: UnsettledMessage[] = [];
    for (const held of this.waiting) {
      if (isTaken(held)) taken.push(held);
      else kept.push(held);
    }
    this.waiting = kept;
    for (const { byteCount } of taken) this.#waitingBytes -= byteCount;
    return taken.sort((a, b) => a.sequence - b.sequence);
  }

  /** Drops a message that is not waiting. A master that has not consumed it redelivers it when its lease ends. */
  forget(held: UnsettledMessage): void {
    if (this.held.delete(held)) this.context.counts.bufferedBytes.out -= held.byteCount;
  }

  #finish(held: UnsettledMessage, stored: Promise<void>): Promise<void> {
    this.forget(held);
    this.dispatchSoon();
    return stored;
  }

  #enqueue(held: UnsettledMessage, pauseMs = 0): void {
    const { clock } = this.context;
    held.dueMs = clock.monotonicMs() + pauseMs;
    held.holdsBack = pauseMs > 0 && pauseMs <= MAX_HOLD_BACK_MS;
    // The next tick is soon enough after a long pause, or after a timer that has fired a little early.
    if (held.holdsBack) clock.after(pauseMs, () => this.dispatchSoon());
    held.unwantedBy = -1;
    held.holder = undefined;
    this.waiting.push(held);
    this.#waitingBytes += held.byteCount;
  }

  /** Several consumers have no order to keep, and one failing message must not stop them all. */
  #keepsOrder(held: UnsettledMessage): boolean {
    return held.holdsBack && this.consumers.length === 1 && isWantedBy(this.consumers[0], held);
  }

  #hasRoom(): boolean {
    return this.consumers.some(({ room }) => room > 0);
  }

  #consumerFor(held: UnsettledMessage): Consumer | undefined {
    if (held.unwantedBy === this.#generation) return undefined;
    const { consumers } = this;
    let isWanted = false;
    for (let tried = 0; tried < consumers.length; tried++) {
      const at = (this.#turn + tried) % consumers.length;
      const consumer = consumers[at];
      if (consumer.room === 0 && isWanted) continue;
      if (!isWantedBy(consumer, held)) continue;
      isWanted = true;
      if (consumer.room === 0) continue;
      this.#turn = at + 1;
      return consumer;
    }
    if (!isWanted) held.unwantedBy = this.#generation;
    return undefined;
  }
}

function isWantedBy(consumer: Consumer, held: UnsettledMessage): boolean {
  if (held.barred?.has(consumer)) return false;
  return consumer.filter?.(held.message, held.failedCount) ?? true;
}

const NO_HOST = { ip: new Uint8Array(4), port: 0 };

export function ignore(): void {}
