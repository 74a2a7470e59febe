// SPDX-License-Identifier: Apache-2.0
/** Finds, by their queues, the parts of the log that hold the records of some topics. */
import { getLogger } from "@logtape/logtape";
import { bisect } from "../../base/collections/bisect.ts";
import type { MessageStore } from "../../store/message_store.ts";

const logger = getLogger(["rmq", "broker"]);

export type QueuedLog = Pick<
  MessageStore,
  "dispatchedOffset" | "queueIdsOf" | "maxOffset" | "offsetByTime" | "placeInOrder"
>;

export interface LogRange {
  readonly start: number;
  readonly end: number;
}

/** The entries of this much of the log are sorted at a time. */
const STEP_BYTES = 512 << 10;
/** A shorter gap is read sooner than skipped. */
const MAX_GAP_BYTES = 32 << 10;

/**
 * Ranges in the order of the log, which hold every record of `topics` within `whole`. Where the queues can't
 * tell, because they lag or are damaged, a range covers the rest. Never throws.
 */
export function* topicRanges(
  log: QueuedLog,
  topics: readonly string[],
  whole: LogRange,
): Generator<LogRange> {
  const queuedEnd = Math.min(log.dispatchedOffset, whole.end);
  let doneOffset = whole.start;
  try {
    let cursors = topics.flatMap((topic) =>
      log.queueIdsOf(topic).map((queueId) => new Cursor(log, topic, queueId, whole.start))
    );
    while (doneOffset < queuedEnd) {
      cursors = cursors.filter(({ nextStart }) => nextStart < queuedEnd);
      const start = cursors.reduce((first, { nextStart }) => Math.min(first, nextStart), queuedEnd);
      const end = Math.min(start + STEP_BYTES, queuedEnd);
      const ranges = joined(cursors.flatMap((cursor) => cursor.takeBefore(end)));
      yield* ranges;
      doneOffset = Math.max(doneOffset, ranges.at(-1)?.end ?? queuedEnd);
    }
  } catch (error) {
    logger.warn("a queue can't be read, so the dedup windows are searched in the whole log: {error}", {
      error,
    });
  }
  yield { start: doneOffset, end: whole.end };
}

function joined(records: LogRange[]): LogRange[] {
  const ranges: { start: number; end: number }[] = [];
  for (const { start, end } of records.sort((a, b) => a.start - b.start)) {
    const last = ranges.at(-1);
    if (last !== undefined && start - last.end <= MAX_GAP_BYTES) last.end = end;
    else ranges.push({ start, end });
  }
  return ranges;
}

/** Goes through the entries of one queue. Every call throws if an entry is missing or unreadable. */
class Cursor {
  readonly #log: QueuedLog;
  readonly #topic: string;
  readonly #queueId: number;
  readonly #maxOffset: number;
  #queueOffset: number;
  #next: LogRange | undefined;

  /** Begins with the first record at or after `logOffset`. */
  constructor(log: QueuedLog, topic: string, queueId: number, logOffset: number) {
    this.#log = log;
    this.#topic = topic;
    this.#queueId = queueId;
    this.#maxOffset = log.maxOffset(topic, queueId);
    const firstOffset = log.offsetByTime(topic, queueId, 0, "LOWER");
    this.#queueOffset = bisect(firstOffset, this.#maxOffset, (at) => this.#recordAt(at)!.start < logOffset);
    this.#next = this.#recordAt(this.#queueOffset);
  }

  /** Infinity at the end of the queue. */
  get nextStart(): number {
    return this.#next?.start ?? Infinity;
  }

  takeBefore(logOffset: number): LogRange[] {
    const records: LogRange[] = [];
    while (this.nextStart < logOffset) {
      records.push(this.#next!);
      this.#next = this.#recordAt(++this.#queueOffset);
    }
    return records;
  }

  #recordAt(queueOffset: number): LogRange | undefined {
    if (queueOffset >= this.#maxOffset) return undefined;
    const place = this.#log.placeInOrder(this.#topic, this.#queueId, queueOffset);
    if (place === undefined) {
      throw new Error(`queue ${this.#queueId} of ${this.#topic} has no entry at ${queueOffset}`);
    }
    return { start: place.physicalOffset, end: place.physicalOffset + place.size };
  }
}
