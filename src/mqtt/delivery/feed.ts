// SPDX-License-Identifier: Apache-2.0
/**
 * A position in the messages of one filter. A feed is *live* while the router hands it each message, *behind*
 * while it reads their places from the backlog, and *offline* without a reader. It holds a bounded number of
 * places and no message, so a slow subscriber lags in the log instead of filling memory.
 */
import { getLogger } from "@logtape/logtape";
import { sleep } from "../../base/loop/clock.ts";
import { nextTurn } from "../../base/loop/slices.ts";
import type { Broker } from "../broker_view.ts";
import type { Message } from "../messages/message.ts";
import { mayReadNewMessages, type PermissionSource } from "../permissions.ts";
import type { Backlog, BacklogRead, RecordPlaces } from "./backlog.ts";
import type { DeferredSends, Filter, Filters } from "./filters.ts";
import type { PausedReaders } from "./pauses.ts";

const logger = getLogger(["rmq", "mqtt"]);

/** A live feed with this many waiting messages falls behind. */
const MAX_WAITING = 1024;
const READS_PER_TURN = 16;
export const RETRY_MS = 1000;

/** The results of `Feed.peek` that are not log offsets. */
export const CAUGHT_UP = Infinity;
export const READING = -1;

export interface FeedContext extends Pick<Broker, "store" | "clock">, PermissionSource {
  readonly filters: Filters;
  readonly backlog: Backlog;
  readonly router: { readonly offset: number };
  /** The kept feeds whose position has moved since it was saved. */
  readonly moved: Set<Feed>;
  /** The feeds that wait for read permission, or for `rmq group resume`. */
  readonly paused: Set<Feed>;
  readonly pauses: PausedReaders;
}

export interface FeedReader {
  /** The reader's client id or share name. */
  readonly name: string;
  /** Takes a new message if it can; otherwise it must `peek` once it has room. */
  offer(message: Message, deferredSends: DeferredSends): boolean;
  /** Called when `peek` can go on. */
  wake(): void;
  /** Called when messages may wait that were never offered. */
  resume(): void;
  /** A subscription of a kept session, under which the position is saved. */
  readonly keptAs: { readonly clientId: string; readonly text: string } | undefined;
}

export class Feed {
  readonly filter: Filter;
  readonly reader: FeedReader;
  /** Earlier messages came before the subscription, or, without QoS 2, were acknowledged before the broker started. */
  startOffset: number;
  /** The messages with QoS 2 before this log offset were sent, and a restart must not send them anew. */
  sentEnd = 0;
  readonly #context: FeedContext;
  #state: "offline" | "behind" | "live" = "offline";
  #isKept = false;
  /** Messages before this log offset are waiting or taken. */
  #next: number;
  /** The messages that wait in memory, from `#head` on. */
  #waiting: RecordPlaces | undefined;
  #head = 0;
  /** The offsets of taken messages that await their acknowledgement, in log order. */
  #unacknowledged: Set<number> | undefined;
  /** The queue offset in the backlog; -1 if it has to be searched. */
  #backlogAt = -1;
  /** Identifies the read in progress. */
  #reading: object | undefined;

  constructor(context: FeedContext, filter: string, reader: FeedReader, position: number) {
    this.#context = context;
    this.filter = context.filters.acquire(filter, context.store.dispatchedOffset);
    this.reader = reader;
    this.startOffset = position;
    this.#next = position;
  }

  /** Every message before this log offset is acknowledged. */
  get position(): number {
    return this.#unacknowledged?.values().next().value ?? this.unreadFrom;
  }

  /** Every message before this log offset is taken. */
  get unreadFrom(): number {
    if (this.#waiting !== undefined) return this.#waiting[this.#head];
    return this.#hasAll ? Math.max(this.#next, this.#context.router.offset) : this.#next;
  }

  /** The messages that wait in memory, and the log offset from which the backlog lists the others. */
  get unread(): { count: number; listedFrom: number | undefined } {
    const count = ((this.#waiting?.length ?? 0) - this.#head) / 2;
    return { count, listedFrom: this.#isListed && !this.#hasAll ? this.#next : undefined };
  }

  /** The log offsets of the unfinished messages that are taken, or wait in memory. */
  *offsetsInMemory(): Generator<number> {
    yield* this.#unacknowledged ?? [];
    const waiting = this.#waiting ?? [];
    for (let index = this.#head; index < waiting.length; index += 2) yield waiting[index];
  }

  get #hasAll(): boolean {
    return this.#state === "live" || this.#next >= this.filter.matchedEnd;
  }

  get #isReadable(): boolean {
    return mayReadNewMessages(this.#context, this.filter.namedTopic) &&
      !this.#context.pauses.has(this.reader.name);
  }

  get #isListed(): boolean {
    return this.#isKept || this.#state === "behind";
  }

  /** A kept feed collects messages while it is offline. */
  get isKept(): boolean {
    return this.#isKept;
  }

  set isKept(isKept: boolean) {
    this.#enter(this.#state, isKept);
  }

  attach(): void {
    if (this.#state !== "offline") return;
    if (!this.#isKept) this.#next = this.#context.store.maxPhysicalOffset;
    this.#enter(this.#isKept ? "behind" : "live");
  }

  detach(): void {
    this.#next = this.unreadFrom;
    this.#waiting = undefined;
    this.#head = 0;
    this.#context.paused.delete(this);
    this.#enter("offline");
  }

  close(): void {
    this.detach();
    this.isKept = false;
    this.#context.filters.release(this.filter);
  }

  /** The log has lost its records from `offset` on, and will assign their offsets again. */
  rewind(offset: number): void {
    this.#next = Math.min(this.#next, offset);
    this.sentEnd = Math.min(this.sentEnd, offset);
  }

  /** Moves an offline feed up to a log offset before which it has no unfinished message. */
  passEmptyLog(offset: number): void {
    if (this.#state === "offline") this.#next = Math.max(this.#next, offset);
  }

  onMessage(message: Message, deferredSends: DeferredSends): void {
    const { physicalOffset, totalBytes } = message.stored;
    if (physicalOffset < this.#next) return;
    if (
      this.#waiting === undefined && !this.pauseIfUnreadable() && this.reader.offer(message, deferredSends)
    ) {
      this.#next = physicalOffset + totalBytes;
    } else if ((this.#waiting?.length ?? 0) - this.#head < MAX_WAITING * 2) {
      this.#add(physicalOffset, totalBytes);
    } else this.#enter("behind");
  }

  /** Whether `peek` would return CAUGHT_UP, without any reading. */
  get isCaughtUp(): boolean {
    return this.#state === "live" && this.#waiting === undefined;
  }

  /** Whether the messages must wait: the reader is paused, or the broker or the filter's topic is not readable. */
  pauseIfUnreadable(): boolean {
    if (this.#isReadable) return false;
    this.#context.paused.add(this);
    return true;
  }

  resumeIfReadable(): void {
    if (!this.#isReadable) return;
    this.#context.paused.delete(this);
    this.reader.resume();
  }

  /** The log offset of the next message, CAUGHT_UP (also while paused), or READING until the reader is woken. */
  peek(): number {
    if (this.pauseIfUnreadable()) return CAUGHT_UP;
    for (let count = 0; this.#waiting === undefined; count++) {
      if (this.#state !== "behind") return CAUGHT_UP;
      if (this.#reading !== undefined) return READING;
      if (count === READS_PER_TURN) this.#await(nextTurn());
      else this.#read();
    }
    return this.#waiting[this.#head];
  }

  /** The length of the record that `peek` has returned. */
  get peekedBytes(): number {
    return this.#waiting![this.#head + 1];
  }

  /** Moves past the message that `peek` has returned. */
  take(): void {
    const waiting = this.#waiting!;
    this.#head += 2;
    if (this.#head < waiting.length && this.#head < MAX_WAITING * 2) return;
    this.#waiting = this.#head < waiting.length ? waiting.slice(this.#head) : undefined;
    this.#head = 0;
  }

  /** Keeps the position from passing a taken message until it is settled. */
  hold(offset: number): void {
    this.#unacknowledged ??= new Set();
    this.#unacknowledged.add(offset);
  }

  /** A taken message is acknowledged, or needs no acknowledgement. */
  settle(offset: number): void {
    if (this.#unacknowledged?.delete(offset) && this.#unacknowledged.size === 0) {
      this.#unacknowledged = undefined;
    }
    if (this.#isKept) this.#context.moved.add(this);
  }

  /** Finishes the first unfinished message, whether or not it is taken. */
  skip(offset: number, bytes: number): void {
    if (this.#waiting?.[this.#head] === offset) this.take();
    this.#next = Math.max(this.#next, offset + bytes);
    this.settle(offset);
  }

  #read(): void {
    const { backlog } = this.#context;
    if (this.#hasAll) return this.#enter("live");
    try {
      if (this.#backlogAt < 0) this.#backlogAt = backlog.seek(this.filter, this.#next);
      const read = backlog.read(this.filter, this.#backlogAt);
      if (read instanceof Promise) return this.#await(read);
      this.#addRead(read ?? { places: backlog.recent(this.filter), nextAt: -1 });
      if (read === undefined) this.#enter("live");
    } catch (error) {
      this.#await(Promise.reject(error));
    }
  }

  #await(work: Promise<BacklogRead | void>): void {
    const reading = work.catch((error) => {
      logger.error("can't read the MQTT backlog, will retry: {error}", { error });
      return sleep(this.#context.clock, RETRY_MS);
    });
    this.#reading = reading;
    void reading.then((read) => {
      if (this.#reading !== reading) return;
      this.#reading = undefined;
      if (read) this.#addRead(read);
      this.reader.wake();
    });
  }

  #addRead({ places, nextAt }: BacklogRead): void {
    this.#backlogAt = nextAt;
    for (let index = 0; index < places.length; index += 2) {
      if (places[index] >= this.#next) this.#add(places[index], places[index + 1]);
    }
  }

  #add(offset: number, bytes: number): void {
    this.#waiting ??= [];
    this.#waiting.push(offset, bytes);
    this.#next = offset + bytes;
  }

  #enter(state: "offline" | "behind" | "live", isKept = this.#isKept): void {
    const { filter } = this;
    filter.listedCount -= Number(this.#isListed);
    if (state !== this.#state) {
      this.#backlogAt = -1;
      this.#reading = undefined;
      filter.setLive(this, state === "live");
    }
    this.#state = state;
    this.#isKept = isKept;
    filter.listedCount += Number(this.#isListed);
  }
}
