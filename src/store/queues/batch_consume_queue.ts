// SPDX-License-Identifier: Apache-2.0
/**
 * A queue of inner batches (topics with `queue.type=BatchCQ`): for each record where it lies in the log, and the
 * queue offsets of the messages in it. Derived from the log as a ConsumeQueue is, and written as late.
 *
 * Units follow each other without room for what is missing, so a message is found by halving, and a queue whose
 * first messages have expired simply begins with another offset. Files are named by the byte that they begin with,
 * which says nothing of queue offsets. [RMQ BatchConsumeQueue]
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
  /** Units have none. */
  readonly extension = undefined;
  /** One for each unit. */
  readonly entries: QueueEntries;
  /** Next offset to be given to a message; runs ahead of `maxOffset` by what is not yet visible. */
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

  /** The physical end of the last unit's record; 0 where there is none. */
  get lastPhysicalEnd(): number {
    return this.#lastPhysicalEnd;
  }

  /** The last unit as it is, which tells where the queue ends; undefined without any. */
  get lastUnit(): BatchUnit | undefined {
    const { end } = this.entries;
    return end > this.#minUnit ? this.#unitAt(end - 1) : undefined;
  }

  /** Whether nothing is known of the queue, so that its first unit may have any offset. Files without units tell nothing. */
  get isYoung(): boolean {
    return this.#maxOffset === 0;
  }

  /** The longest gap between two units that is believed. */
  get maxGap(): number {
    return this.entries.perFile;
  }

  /**
   * Adds the unit of a record whose first message has `queueOffset`, which must not be before the queue's end. A
   * destroyed queue takes nothing: messages may still be on their way to it when its topic is deleted.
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
    if (this.isYoung) this.#minOffset = queueOffset;
    const at = this.entries.makeRoom();
    writeUnitTail(this.entries.memory, at, storeTimestampMs, queueOffset, messageCount);
    this.entries.add(physicalOffset, size, tagsCode);
    this.#maxOffset = queueOffset + messageCount;
    this.#lastPhysicalEnd = physicalOffset + size;
    if (this.nextOffset < this.#maxOffset) this.nextOffset = this.#maxOffset;
  }

  /**
   * The units of up to `count` records from the one that holds message `queueOffset` on: within one file, and those
   * in memory that follow. What is damaged is left out.
   */
  read(queueOffset: number, count: number): BatchUnit[] {
    if (queueOffset < this.#minOffset || queueOffset >= this.#maxOffset) return [];
    const from = this.#find(queueOffset);
    // one more, which tells where the last one ends; it may be in the next file
    const all = unitsIn(this.entries.read(from, count + 1));
    if (all.length <= count) all.push(this.#unitIfReadable(from + all.length));
    return all.slice(0, -1).flatMap((unit, index) => {
      if (unit === undefined || this.#isMisnumbered(all[index - 1], unit, all[index + 1])) return [];
      const room = (all[index + 1]?.baseOffset ?? this.#maxOffset) - unit.baseOffset;
      if (room > 0 && room < unit.messageCount) unit.messageCount = room;
      return endOf(unit) > queueOffset ? unit : [];
    });
  }

  /** The first message of the units behind those that one `read` from `queueOffset` on looks at. */
  offsetBehind(queueOffset: number, count: number): number {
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
   * Finds the end of the queue on disk: the last unit that points below `physicalEnd`. What stands behind it is cut
   * off; that is durable after the next `sync`. See `queueEnd` for what may stand there.
   * @param isClean true: behind the end there is nothing, or what Apache has left there
   */
  recover(physicalEnd: number, isClean: boolean, isInLog: EntryCheck): void {
    const entries = this.entries;
    entries.recover({ physicalEnd, isInLog, isWhole: (bytes) => isUnit(readUnit(bytes, 0)) });
    this.#minUnit = entries.filesStart;
    const last = this.lastUnit;
    this.#maxOffset = this.nextOffset = last === undefined ? 0 : last.baseOffset + last.messageCount;
    this.#lastPhysicalEnd = last === undefined ? 0 : last.physicalOffset + last.size;
    this.#minOffset = this.#realUnitFrom(this.#minUnit, entries.end)?.baseOffset ?? this.#maxOffset;
    entries.cutFiles(isClean);
  }

  /** Forgets all units: the first one put may have any offset. */
  clear(): void {
    this.entries.clear();
    this.#minUnit = 0;
    this.#minOffset = this.#maxOffset = this.nextOffset = 0;
    this.#lastPhysicalEnd = 0;
  }

  /**
   * Moves the start to the first record that is in the log, which now begins at `minPhysicalOffset`. A queue of which
   * nothing is left keeps its numbering: its start becomes its end.
   */
  correctMinOffset(minPhysicalOffset: number): void {
    this.#minUnit = Math.max(this.#minUnit, this.entries.filesStart);
    const { after } = this.#search((unit) => unit.physicalOffset < minPhysicalOffset);
    const first = after && this.#goodUnitFrom(after.index);
    this.#minUnit = after?.index ?? this.entries.end;
    this.#minOffset = first?.baseOffset ?? this.#maxOffset;
  }

  /**
   * Deletes leading files of which no unit is left, but never the last durable one: it tells how far the queue has
   * got.
   */
  deleteExpiredFiles(): void {
    this.entries.deleteFilesBefore(this.#minUnit);
  }

  /** Removes the queue from the disk. */
  destroy(): void {
    this.#isDestroyed = true;
    this.clear();
  }

  /**
   * Index of the unit that holds a message of the queue, or of the first one behind it. A unit with a wrong offset may
   * lead the search to itself, from either side: then what is wanted lies beyond it.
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

  /** Whether a unit's place among its neighbours is not the one that its offset tells. */
  #misleads({ index }: IndexedUnit): boolean {
    const isFirst = index % this.entries.perFile === 0 || index === this.#minUnit;
    const [before, unit, after] = isFirst
      ? [undefined, ...unitsIn(this.entries.read(index, 2))]
      : unitsIn(this.entries.read(index - 1, 3));
    return unit !== undefined && this.#isMisnumbered(before, unit, after);
  }

  /** One that overlaps one neighbour and does not follow, or precede, the other at once. */
  #isMisnumbered(before: BatchUnit | undefined, unit: BatchUnit, after: BatchUnit | undefined): boolean {
    if (unit.baseOffset >= this.#maxOffset) return true;
    if (before === undefined || after === undefined) return false;
    const [gapBefore, gapAfter] = [unit.baseOffset - endOf(before), after.baseOffset - endOf(unit)];
    return gapBefore !== 0 && gapAfter !== 0 && (gapBefore < 0 || gapAfter < 0);
  }

  /** Halves between the units for which `isBefore` holds, and those after them. */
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

  /** The first unit from an index on; undefined also where the disk does not give it. */
  #unitIfReadable(index: number): IndexedUnit | undefined {
    try {
      return this.#realUnitFrom(index, this.entries.end);
    } catch (error) {
      if (!isMediumError(error)) throw error;
      return undefined;
    }
  }

  /** The first unit from an index on whose offset can be believed. */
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

/** Undefined in the place of what can't be a unit. */
function unitsIn(bytes: Buffer): (BatchUnit | undefined)[] {
  return Array.from({ length: bytes.length / UNIT_BYTES }, (_, index) => {
    const unit = readUnit(bytes, index * UNIT_BYTES);
    return isUnit(unit) ? unit : undefined;
  });
}

function endOf({ baseOffset, messageCount }: BatchUnit): number {
  return baseOffset + messageCount;
}
