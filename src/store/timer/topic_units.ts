// SPDX-License-Identifier: Apache-2.0
/**
 * Finds the soonest units of one topic. The wheel mixes all topics in its slots, so this table notes for each
 * stretch of the timer log when its topics are due. That takes about one byte of memory for each unit.
 */
import { BLOCK_UNITS, type PlacedUnit, type TimerLog } from "./timer_log.ts";
import { type TimerUnit, UNIT_BYTES } from "./timer_unit.ts";

/** Topics that share a bucket cost each other reads, and never a result. */
const BUCKET_COUNT = 64;

/** Consecutive units of one file. */
interface Stretch {
  readonly start: number;
  end: number;
  /** For each bucket, a time before which none of its units is due. */
  readonly firstDueMs: Float64Array;
  /** For each bucket, its latest slot. */
  readonly lastSlotMs: Float64Array;
}

export class TopicUnits {
  readonly #log: TimerLog;
  #stretches: Stretch[] = [];
  /** The units from before the start are read when they are first needed. */
  #unreadPosition: number;
  readonly #unreadEnd: number;

  /** @param firstPosition no earlier unit of the log is pending */
  constructor(log: TimerLog, firstPosition: number) {
    this.#log = log;
    this.#unreadPosition = firstPosition;
    this.#unreadEnd = log.endPosition;
  }

  /** @param dueMs later than the unit's slot if the message must be rolled */
  add(position: number, { topicHash, slotTimeMs }: TimerUnit, dueMs: number): void {
    let stretch = this.#stretches.at(-1);
    if (stretch?.end !== position || position - stretch.start === BLOCK_UNITS * UNIT_BYTES) {
      stretch = {
        start: position,
        end: position,
        firstDueMs: new Float64Array(BUCKET_COUNT).fill(Infinity),
        lastSlotMs: new Float64Array(BUCKET_COUNT),
      };
      this.#stretches.push(stretch);
    }
    const bucket = bucketOf(topicHash);
    stretch.end += UNIT_BYTES;
    stretch.firstDueMs[bucket] = Math.min(stretch.firstDueMs[bucket], dueMs);
    stretch.lastSlotMs[bucket] = Math.max(stretch.lastSlotMs[bucket], slotTimeMs);
  }

  /** Forgets the stretches whose slots are all before `timeMs`. */
  dropBefore(timeMs: number): void {
    this.#stretches = this.#stretches.filter(({ lastSlotMs }) => lastSlotMs.some((ms) => ms >= timeMs));
  }

  /**
   * Every unit of a topic whose slot is not before `fromMs`, and that may be due before `beforeMs()`. The caller
   * lowers that time as it finds messages, and early units come first so that it falls quickly.
   * Yields undefined after each read, where a caller may pause. @throws I/O errors
   */
  *find(topicHash: number, fromMs: number, beforeMs: () => number): Generator<PlacedUnit | undefined> {
    yield* this.#readEarlier(fromMs);
    const bucket = bucketOf(topicHash);
    const stretches = this.#stretches.filter(({ lastSlotMs }) => lastSlotMs[bucket] >= fromMs)
      .sort((a, b) => a.firstDueMs[bucket] - b.firstDueMs[bucket]);
    for (const { start, end, firstDueMs } of stretches) {
      if (firstDueMs[bucket] >= beforeMs()) return;
      const own = this.#log.readBlock(start, end).units
        .filter(({ unit }) => unit.topicHash === topicHash && unit.slotTimeMs >= fromMs)
        .sort((a, b) => a.unit.slotTimeMs - b.unit.slotTimeMs);
      for (const placed of own) {
        if (placed.unit.slotTimeMs < beforeMs()) yield placed;
      }
      yield undefined;
    }
  }

  /** Like `find`, for all topics and due times, in the order of the log. */
  *all(fromMs: number): Generator<PlacedUnit | undefined> {
    yield* this.#readEarlier(fromMs);
    const stretches = this.#stretches.filter(({ lastSlotMs }) => lastSlotMs.some((ms) => ms >= fromMs))
      .sort((a, b) => a.start - b.start);
    for (const { start, end } of stretches) {
      yield* this.#log.readBlock(start, end).units.filter(({ unit }) => unit.slotTimeMs >= fromMs);
      yield undefined;
    }
  }

  *#readEarlier(fromMs: number): Generator<undefined> {
    while (this.#unreadPosition < this.#unreadEnd) {
      const { units, nextPosition } = this.#log.readBlock(this.#unreadPosition, this.#unreadEnd);
      if (units.some(({ unit }) => unit.slotTimeMs >= fromMs)) {
        for (const { position, unit } of units) this.add(position, unit, unit.slotTimeMs);
      }
      this.#unreadPosition = nextPosition;
      yield undefined;
    }
  }
}

function bucketOf(topicHash: number): number {
  return (topicHash >>> 0) % BUCKET_COUNT;
}
