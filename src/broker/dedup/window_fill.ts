// SPDX-License-Identifier: Apache-2.0
/**
 * Fills the table from the log. A master does so once, when it opens; its sends add their own entries afterwards.
 * A slave keeps following its log, to be ready for an election.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { SCHEDULE_TOPIC } from "../../store/dispatch/queue_tags.ts";
import { TIMER_TOPIC } from "../schedule/timer_request.ts";
import { LogReader, offsetBefore, type ReadLog } from "./log_reader.ts";
import type { RecentMessages } from "./recent_messages.ts";
import { type LogRange, type QueuedLog, topicRanges } from "./topic_ranges.ts";
import type { Windows } from "./windows.ts";

const logger = getLogger(["rmq", "broker"]);

/** Less of the log is read sooner than searched for the windows' records. */
const SEARCHED_FROM_BYTES = 16 << 20;

export interface FillOptions {
  store: ReadLog & QueuedLog & Pick<MessageStore, "maxPhysicalOffset">;
  clock: Clock;
  recent: RecentMessages;
  windows: Windows;
}

export class WindowFill {
  readonly #options: FillOptions;
  readonly #reader: LogReader;
  #running: Promise<void> | undefined;
  #isStopped = false;

  constructor(options: FillOptions) {
    this.#options = options;
    const { store, recent, windows } = options;
    this.#reader = new LogReader(store, (frame, bytes) => windows.addRecord(frame, bytes));
    // A failover has cut the log, and other records will take these offsets.
    if (recent.coveredOffset !== undefined && recent.coveredOffset > store.maxPhysicalOffset) recent.forget();
  }

  /** Whether a window is new, or longer than when the table was filled. */
  get isWider(): boolean {
    const { recent, windows } = this.#options;
    return [...windows.lengthsMs].some(([topic, ms]) => ms > (recent.windowsMs.get(topic) ?? 0));
  }

  /** Reads up to the end of the log as written now. Never rejects. @returns undefined if there is nothing to read */
  catchUp(): Promise<void> | undefined {
    if (this.#running !== undefined || this.#isStopped) return this.#running;
    const { store, recent, windows } = this.#options;
    if (this.isWider || windows.isEmpty) recent.forget();
    recent.windowsMs = windows.lengthsMs;
    if (windows.isEmpty || (recent.coveredOffset ?? store.minPhysicalOffset) >= store.writtenOffset) return;
    this.#running = this.#read(store.writtenOffset).finally(() => {
      this.#running = undefined;
    });
    return this.#running;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }

  async #read(endOffset: number): Promise<void> {
    const { store, recent } = this.#options;
    const isWanted = () => !this.#isStopped;
    try {
      for (const { start, end } of this.#rangesBefore(endOffset)) {
        recent.coveredOffset = Math.max(recent.coveredOffset ?? 0, start);
        while (recent.coveredOffset < end && isWanted()) {
          recent.coveredOffset = await this.#reader.read(recent.coveredOffset, end, isWanted);
        }
        if (!isWanted()) return;
      }
    } catch (error) {
      logger.error(
        "the log can't be read from offset {offset} to {endOffset}, so repeats of those messages are stored " +
          "again (dedup.window): {error}",
        { offset: recent.coveredOffset ?? store.minPhysicalOffset, endOffset, error },
      );
      recent.coveredOffset = endOffset;
    }
  }

  /** The parts of the log that may hold records that the table lacks. @throws I/O errors */
  #rangesBefore(end: number): Iterable<LogRange> {
    const { store, clock, recent: { coveredOffset, windowsMs } } = this.#options;
    if (coveredOffset !== undefined && end - coveredOffset <= SEARCHED_FROM_BYTES) {
      return [{ start: coveredOffset, end }];
    }
    // A saved table may be far older than the windows.
    const longestMs = [...windowsMs.values()].reduce((a, b) => Math.max(a, b));
    const start = Math.max(coveredOffset ?? 0, offsetBefore(store, clock.nowMs() - longestMs));
    if (end - start <= SEARCHED_FROM_BYTES) return [{ start, end }];
    return topicRanges(store, [...windowsMs.keys(), TIMER_TOPIC, SCHEDULE_TOPIC], { start, end });
  }
}
