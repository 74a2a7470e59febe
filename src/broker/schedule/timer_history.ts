// SPDX-License-Identifier: Apache-2.0
/**
 * Knows which parts of the timer topic hold only delivered messages, so that a broker that builds its wheel, as
 * a new master does, need not read them. A master learns the due times from its intake; a slave reads them in
 * the background. `rmq/timer_history.json` is a cache: without it, the whole topic is read.
 */
import { crc32 } from "node:zlib";
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { Slices } from "../../base/loop/slices.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { JsonFile } from "../state/json_file.ts";
import { DueSpans } from "./due_spans.ts";
import { dueTimeOf, timedMessage } from "./timer_copy.ts";
import { TIMER_TOPIC } from "./timer_request.ts";

const logger = getLogger(["rmq", "broker"]);

const FOLLOW_MS = 500;
const SAVE_MS = 30_000;
/** Fewer new messages are read sooner than the file is written. */
const MIN_UNSAVED_COUNT = 256;
/** The progress that the next master starts from may be a little older than this broker's. */
const KEPT_MS = 60_000;
/** The due time of a message that can't be read now; the intake decides about it. */
const UNKNOWN_MS = Number.MAX_SAFE_INTEGER;

export interface TimerHistoryOptions {
  store: Pick<MessageStore, "minOffset" | "maxOffset" | "placeInOrder" | "readMessage" | "storeTimestampOf">;
  clock: Clock;
  file: JsonFile;
  /** Messages before `queueOffset` that are due before `readTimeMs` are delivered. Undefined if unknown. */
  progress: () => { readTimeMs: number; queueOffset: number } | undefined;
}

export class TimerHistory {
  readonly #options: TimerHistoryOptions;
  #timers: Timer[] = [];
  #spans = new DueSpans();
  /** Messages from this queue offset on are unknown. */
  #end = 0;
  #savedEnd = 0;
  #following: Promise<void> | undefined;
  #saving: Promise<void> | undefined;
  #isClosed = false;

  constructor(options: TimerHistoryOptions) {
    this.#options = options;
    this.#load();
  }

  start(): void {
    const { clock } = this.#options;
    this.#timers = [
      clock.every(FOLLOW_MS, () => this.#followSoon()),
      clock.every(SAVE_MS, () => void this.#save()),
    ];
  }

  /** Ignores a message unless it is the next one. */
  add(queueOffset: number, dueMs: number): void {
    if (queueOffset !== this.#end) return;
    this.#end++;
    this.#spans.add(queueOffset, this.#end, dueMs);
  }

  /** The first offset from `queueOffset` on whose message may be due at `timeMs` or later. */
  nextDueFrom(queueOffset: number, timeMs: number): number {
    if (queueOffset >= this.#end || timeMs < this.#spans.droppedBeforeMs) return queueOffset;
    return Math.min(this.#end, this.#spans.next(queueOffset, timeMs));
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const timer of this.#timers) timer.cancel();
    await Promise.all([this.#following, this.#saving]);
    await this.#save();
  }

  #followSoon(): void {
    this.#following ??= this.#follow()
      .catch((error) => logger.debug("the timer topic can't be read now: {error}", { error }))
      .finally(() => {
        this.#following = undefined;
      });
  }

  async #follow(): Promise<void> {
    const { store, clock } = this.#options;
    const progress = this.#options.progress();
    if (progress === undefined) return;
    // After the clock was set back, messages that were dropped can count as pending again.
    if (progress.readTimeMs < this.#spans.droppedBeforeMs) {
      this.#spans = new DueSpans();
      this.#end = 0;
      this.#savedEnd = 0;
    }
    const endOffset = Math.min(progress.queueOffset, store.maxOffset(TIMER_TOPIC, 0));
    const slices = new Slices(clock);
    while (!this.#isClosed) {
      this.#end = Math.max(this.#end, store.minOffset(TIMER_TOPIC, 0));
      while (this.#end < endOffset && !slices.isOver) this.add(this.#end, this.#dueTimeAt(this.#end));
      this.#spans.dropDue(progress.readTimeMs - KEPT_MS);
      if (this.#end >= endOffset) return;
      await slices.pause();
    }
  }

  #dueTimeAt(queueOffset: number): number {
    const { store } = this.#options;
    try {
      const place = store.placeInOrder(TIMER_TOPIC, 0, queueOffset);
      const message = timedMessage(place && store.readMessage(place.physicalOffset));
      return message === undefined ? UNKNOWN_MS : dueTimeOf(message);
    } catch {
      return UNKNOWN_MS;
    }
  }

  /** Identifies the log up to a message: it may have been cut, or used by Apache, since the file was written. */
  #markAt(queueOffset: number): string | undefined {
    const { store } = this.#options;
    const place = store.placeInOrder(TIMER_TOPIC, 0, queueOffset);
    return place && `${place.physicalOffset}@${store.storeTimestampOf(TIMER_TOPIC, 0, queueOffset)}`;
  }

  #load(): void {
    try {
      const { numbers, mark, checksum } = this.#options.file.load((object) => object) ?? {};
      if (!Array.isArray(numbers) || checksum !== crc32(numbers.join())) return;
      const [end, ...spans] = numbers.map(Number);
      if (mark === undefined || mark !== this.#markAt(end - 1)) return;
      this.#spans = DueSpans.fromNumbers(spans);
      this.#end = end;
      this.#savedEnd = end;
    } catch (error) {
      logger.warn("the history of timed messages is read again: {error}", { error });
    }
  }

  #save(): Promise<void> | undefined {
    if (this.#end - this.#savedEnd < MIN_UNSAVED_COUNT) return undefined;
    this.#saving ??= this.#write()
      .catch((error) => logger.warn("can't save the history of timed messages: {error}", { error }))
      .finally(() => {
        this.#saving = undefined;
      });
    return this.#saving;
  }

  async #write(): Promise<void> {
    const end = this.#end;
    const numbers = [end, ...this.#spans.toNumbers()];
    const content = { mark: this.#markAt(end - 1), checksum: crc32(numbers.join()), numbers };
    await this.#options.file.writeInPieces([JSON.stringify(content)]);
    this.#savedEnd = Math.min(end, this.#end);
  }
}
