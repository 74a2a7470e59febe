// SPDX-License-Identifier: Apache-2.0
/**
 * The queue of a topic with `queue.type=BatchCQ`: each unit holds a record's log offset and its range of
 * queue offsets. Like a ConsumeQueue, it is derived from the log and written lazily.
 *
 * Units are contiguous, without fillers, so lookups use binary search. File names are byte offsets and
 * unrelated to queue offsets. [RMQ BatchConsumeQueue]
 */
import type { Buffer } from "node:buffer";
import { topicHashOf } from "../../protocol/message/java_string.ts";
import { isMediumError } from "../files/files.ts";
import type { SegmentFiles } from "../files/segment_files.ts";
import { type BatchUnit, isUnit, readUnit, UNIT_BYTES, writeUnitTail } from "./batch_unit.ts";
import { NEAR_ENTRIES } from "./queue_end.ts";
import { QueueEntries } from "./queue_entries.ts";
import type { EntryCheck, TimeBoundary } from "./queue_entry.ts";

export class BatchConsumeQueue {
  /** A unit may stand for many messages. */
  readonly isBatched = true;
  readonly topic: string;
  /** See `topicHashOf`. */
  readonly topicHash: number;
  readonly queueId: number;
  readonly extension = undefined;
  readonly entries: QueueEntries;
  /** The next offset to assign; ahead of `maxOffset` by the undispatched messages. */
  nextOffset = 0;
  #minOffset = 0;
  #maxOffset = 0;
  /** Index of the first unit whose message is still in the log. */
  #minUnit = 0;
  #lastPhysicalEnd = 0;
  #isDestroyed = false;

  constructor(topic: string, queueId: number, segments: SegmentFiles) {
    this.topic = topic;
    this.topicHash = topicHashOf(topic);
    this.queueId = queueId;
    this.entries = new QueueEntries({ segments, entryBytes: UNIT_BYTES });
  }

  /** First message that is still in the log. */
  get minOffset(): number {
    return this.#minOffset;
  }

  /** One past the last message that consumers may see. */
  get maxOffset(): number {
    return this.#maxOffset;
  }

  /** The physical end of the last unit's record; 0 if there is none. */
  get lastPhysicalEnd(): number {
    return this.#lastPhysicalEnd;
  }

  /** The last unit, unvalidated; undefined if there is none. */
  get lastUnit(): BatchUnit | undefined {
    const { end } = this.entries;
    return end > this.#minUnit ? this.#unitAt(end - 1) : undefined;
  }

  /** Whether the queue has never had a unit, so that it may start at any offset. */
  get isBlank(): boolean {
    return this.#maxOffset === 0;
  }

  /** The largest plausible gap between units. */
  get maxGap(): number {
    return this.entries.perFile;
  }

  /**
   * `queueOffset` must be at least `maxOffset`. A destroyed queue ignores records that were still in flight.
   */
  put(
    queueOffset: number,
    physicalOffset: number,
    size: number,
    tagsCode: number,
    storeTimestampMs: number,
    messageCount: number,
  ): void {
    if (this.#isDestroyed) return;
    if (this.isBlank) this.#minOffset = queueOffset;
    const at = this.entries.makeRoom();
    writeUnitTail(this.entries.memory, at, storeTimestampMs, queueOffset, messageCount);
    this.entries.add(physicalOffset, size, tagsCode);
    this.#maxOffset = queueOffset + messageCount;
    this.#lastPhysicalEnd = physicalOffset + size;
    if (this.nextOffset < this.#maxOffset) this.nextOffset = this.#maxOffset;
  }

  /**
   * Up to `count` valid units from the one holding `queueOffset`, from one file and the buffer after it.
   * @param onGap called with the offset of a unit that does not end where the next one begins
   */
  read(queueOffset: number, count: number, onGap?: (queueOffset: number) => void): BatchUnit[] {
    if (queueOffset < this.#minOffset || queueOffset >= this.#maxOffset) return [];
    const from = this.#find(queueOffset);
    // One extra unit, possibly from the next file, shows where the last one ends.
    const all = unitsIn(this.entries.read(from, count + 1));
    if (all.length <= count) all.push(this.#unitIfReadable(from + all.length));
    return all.slice(0, -1).flatMap((unit, index) => {
      if (unit === undefined || this.#isMisnumbered(all[index - 1], unit, all[index + 1])) return [];
      const room = (all[index + 1]?.baseOffset ?? this.#maxOffset) - unit.baseOffset;
      if (room !== unit.messageCount) onGap?.(unit.baseOffset);
      if (room > 0 && room < unit.messageCount) unit.messageCount = room;
      return endOf(unit) > queueOffset ? unit : [];
    });
  }

  /** The first queue offset after the units that the same `read` covers. */
  offsetAfter(queueOffset: number, count: number): number {
    const from = this.#find(queueOffset);
    const behind = from + Math.max(1, this.entries.read(from, count).length / UNIT_BYTES);
    return Math.max(this.#goodUnitFrom(behind)?.baseOffset ?? this.#maxOffset, queueOffset + 1);
  }

  /** The unit that holds message `queueOffset`; undefined outside the queue, or where the file doesn't have it. */
  entry(queueOffset: number): BatchUnit | undefined {
    const unit = this.read(queueOffset, 1)[0];
    return unit === undefined || unit.baseOffset > queueOffset ? undefined : unit;
  }

  /** All units whose records are in the log, first to last. */
  *units(): Generator<BatchUnit> {
    for (let unit = this.#realUnitFrom(this.#minUnit, this.entries.end); unit !== undefined;) {
      yield unit;
      unit = this.#realUnitFrom(unit.index + 1, this.entries.end);
    }
  }

  /**
   * By store time, which never falls along a queue. LOWER: the first message at or after the time, the queue's end
   * where there is none. UPPER: the first message of the last record at or before it, the queue's start where there is none.
   * [RMQ BatchConsumeQueue.getOffsetInQueueByTime; past the end that answers with the last record]
   */
  offsetByTime(timestampMs: number, boundary: TimeBoundary): number {
    const isBefore = boundary === "LOWER"
      ? (unit: BatchUnit) => unit.storeTimestampMs < timestampMs
      : (unit: BatchUnit) => unit.storeTimestampMs <= timestampMs;
    const found = this.#search(isBefore);
    if (boundary === "LOWER") return found.after?.baseOffset ?? this.#maxOffset;
    return found.before?.baseOffset ?? this.#minOffset;
  }

  /**
   * Truncates after the last unit below `physicalEnd` (see `queueEnd`); durable after the next sync.
   * @param isClean whether the last shutdown was clean
   */
  recover(physicalEnd: number, isClean: boolean, isInLog: EntryCheck): void {
    const entries = this.entries;
    entries.recover({ physicalEnd, isInLog, isWhole: (bytes) => isUnit(readUnit(bytes, 0)) });
    this.#minUnit = entries.filesStart;
    const last = this.lastUnit;
    this.nextOffset = last === undefined ? 0 : last.baseOffset + last.messageCount;
    this.#maxOffset = this.nextOffset;
    this.#lastPhysicalEnd = last === undefined ? 0 : last.physicalOffset + last.size;
    const first = this.#realUnitFrom(this.#minUnit, entries.end);
    // Damaged units at the start may hold any earlier offset.
    this.#minOffset = first !== undefined && first.index > this.#minUnit
      ? 0
      : first?.baseOffset ?? this.#maxOffset;
    entries.cutFiles(isClean);
  }

  /** Discards all units: the first one put may have any offset. */
  clear(): void {
    this.entries.clear();
    this.#minUnit = 0;
    this.#minOffset = 0;
    this.#maxOffset = 0;
    this.nextOffset = 0;
    this.#lastPhysicalEnd = 0;
  }

  /** Advances `minOffset` to the new start of the log. A fully expired queue keeps its end offset. */
  correctMinOffset(minPhysicalOffset: number): void {
    this.#minUnit = Math.max(this.#minUnit, this.entries.filesStart);
    const { before, after } = this.#search((unit) => unit.physicalOffset < minPhysicalOffset);
    const expiredEnd = before === undefined ? this.#minUnit : before.index + 1;
    if (after !== undefined && after.index > expiredEnd) {
      // Damaged units stay in the queue, so that a read has them rebuilt.
      this.#minUnit = expiredEnd;
      this.#minOffset = Math.min(before === undefined ? this.#minOffset : endOf(before), after.baseOffset);
      return;
    }
    const first = after && this.#goodUnitFrom(after.index);
    this.#minUnit = after?.index ?? this.entries.end;
    this.#minOffset = first?.baseOffset ?? this.#maxOffset;
  }

  /** Keeps the last durable file, which preserves the queue's offset. */
  deleteExpiredFiles(): void {
    this.entries.deleteFilesBefore(this.#minUnit);
  }

  /** Removes the queue from the disk. */
  destroy(): void {
    this.#isDestroyed = true;
    this.clear();
  }

  /**
   * Index of the unit that holds `queueOffset`, or of the next unit. A unit with a corrupt offset can attract
   * the search from either side; the search then continues past it.
   */
  #find(queueOffset: number): number {
    let low = this.#minUnit;
    let high = this.entries.end;
    let isCut = false;
    for (;;) {
      const { before, after } = this.#search((unit) => unit.baseOffset <= queueOffset, low, high);
      if (before !== undefined && this.#misleads(before)) {
        high = before.index;
        isCut = true;
      } else if (before !== undefined && before.baseOffset + before.messageCount > queueOffset) {
        return before.index;
      } else if (after !== undefined && this.#misleads(after)) low = after.index + 1;
      else if (after !== undefined) return after.index;
      else return isCut ? high + 1 : before?.index ?? low;
    }
  }

  /** Whether a unit's offset is inconsistent with its neighbours. */
  #misleads({ index }: IndexedUnit): boolean {
    const isFirst = index % this.entries.perFile === 0 || index === this.#minUnit;
    const [before, unit, after] = isFirst
      ? [undefined, ...unitsIn(this.entries.read(index, 2))]
      : unitsIn(this.entries.read(index - 1, 3));
    return unit !== undefined && this.#isMisnumbered(before, unit, after);
  }

  /** True if the unit overlaps one neighbour and is not adjacent to the other. */
  #isMisnumbered(before: BatchUnit | undefined, unit: BatchUnit, after: BatchUnit | undefined): boolean {
    if (unit.baseOffset >= this.#maxOffset) return true;
    if (before === undefined || after === undefined) return false;
    const [gapBefore, gapAfter] = [unit.baseOffset - endOf(before), after.baseOffset - endOf(unit)];
    return gapBefore !== 0 && gapAfter !== 0 && (gapBefore < 0 || gapAfter < 0);
  }

  /** Binary search for the boundary where `isBefore` becomes false. */
  #search(
    isBefore: (unit: BatchUnit) => boolean,
    low = this.#minUnit,
    high = this.entries.end,
  ): { before?: IndexedUnit | undefined; after?: IndexedUnit | undefined } {
    let before: IndexedUnit | undefined;
    let after: IndexedUnit | undefined;
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      const unit = this.#realUnitFrom(middle, high);
      if (unit !== undefined && isBefore(unit)) {
        before = unit;
        low = unit.index + 1;
      } else {
        after = unit ?? after;
        high = middle;
      }
    }
    return { before, after };
  }

  /** Like `#realUnitFrom`, but undefined on a bad sector. */
  #unitIfReadable(index: number): IndexedUnit | undefined {
    try {
      return this.#realUnitFrom(index, this.entries.end);
    } catch (error) {
      if (!isMediumError(error)) throw error;
      return undefined;
    }
  }

  /** The first unit from `index` on with a plausible offset. */
  #goodUnitFrom(index: number): IndexedUnit | undefined {
    let unit = this.#realUnitFrom(index, this.entries.end);
    while (unit !== undefined && this.#misleads(unit)) {
      unit = this.#realUnitFrom(unit.index + 1, this.entries.end);
    }
    return unit;
  }

  /** The first unit from an index on that is not damaged. */
  #realUnitFrom(index: number, end: number): IndexedUnit | undefined {
    for (let wanted = 1; index < end; wanted = NEAR_ENTRIES) {
      const bytes = this.entries.read(index, Math.min(wanted, end - index));
      for (let at = 0; at < bytes.length; at += UNIT_BYTES, index++) {
        const unit = readUnit(bytes, at);
        if (isUnit(unit)) return { ...unit, index };
      }
      if (bytes.length === 0) index++;
    }
    return undefined;
  }

  #unitAt(index: number): BatchUnit | undefined {
    const bytes = this.entries.read(index, 1);
    return bytes.length < UNIT_BYTES ? undefined : readUnit(bytes, 0);
  }
}

interface IndexedUnit extends BatchUnit {
  readonly index: number;
}

/** Invalid units are undefined. */
function unitsIn(bytes: Buffer): (BatchUnit | undefined)[] {
  return Array.from({ length: bytes.length / UNIT_BYTES }, (_, index) => {
    const unit = readUnit(bytes, index * UNIT_BYTES);
    return isUnit(unit) ? unit : undefined;
  });
}

function endOf({ baseOffset, messageCount }: BatchUnit): number {
  return baseOffset + messageCount;
}
