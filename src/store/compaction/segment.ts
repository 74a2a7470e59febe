// SPDX-License-Identifier: Apache-2.0
/**
 * One pair of files of a compacted queue, in Apache's format. Both are named by the log file's start offset.
 * The log file holds records as the CommitLog does, with their offset in this copy; the queue file holds one
 * 46-byte unit for each. Records are synced before their units are written. [RMQ CompactionLog]
 */
import { Buffer } from "node:buffer";
import { join } from "node:path";
import { tagsCodeOf } from "../../protocol/message/java_string.ts";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import {
  BLANK_BYTES,
  frameRecord,
  MAGIC_BLANK,
  type RecordFrame,
  writeLong,
} from "../../protocol/message/record.ts";
import type { OpenFiles } from "../files/open_files.ts";
import { type BatchUnit, isUnit, readUnit, UNIT_BYTES, writeUnit } from "../queues/batch_unit.ts";
import { bisect } from "../../base/collections/bisect.ts";

export const PHYSICAL_OFFSET_AT = 28;
const UNITS_PER_READ = 1024;

export interface SegmentSizes {
  readonly logBytes: number;
  readonly queueBytes: number;
}

/** The two directories of a queue, or a segment's two files. */
export interface Pair {
  readonly log: string;
  readonly queue: string;
}

export function segmentPaths({ log, queue }: Pair, startOffset: number): Pair {
  const name = String(startOffset).padStart(20, "0");
  return { log: join(log, name), queue: join(queue, name) };
}

/** A valid record, with what compaction needs of it. */
export interface KeyedRecord {
  readonly bytes: Buffer;
  readonly frame: RecordFrame;
  /** The whole KEYS property; empty if there is none. */
  readonly key: string;
  readonly tagsCode: number;
}

/** Undefined if no valid record starts at `at`. */
export function keyedRecord(source: Buffer, at: number): KeyedRecord | undefined {
  const frame = frameRecord(source, at, true);
  if (typeof frame === "string") return undefined;
  const end = at + frame.totalBytes;
  const properties = parseProperties(source.toString("utf8", frame.propertiesAt, end));
  const key = properties.get(Property.KEYS) ?? "";
  const tagsCode = tagsCodeOf(properties.get(Property.TAGS));
  return { bytes: source.subarray(at, end), frame, key: key.trim() === "" ? "" : key, tagsCode };
}

export class Segment {
  /** Durable units. */
  count = 0;
  first: BatchUnit | undefined;
  last: BatchUnit | undefined;
  readonly #open: OpenFiles;

  constructor(
    open: OpenFiles,
    readonly paths: Pair,
    readonly startOffset: number,
    readonly sizes: SegmentSizes,
  ) {
    this.#open = open;
  }

  /** Used bytes of the log file. */
  get bytes(): number {
    return this.last === undefined ? 0 : this.last.physicalOffset + this.last.size - this.startOffset;
  }

  /** One past the last queue offset; 0 if empty. */
  get endOffset(): number {
    return this.last === undefined ? 0 : this.last.baseOffset + 1;
  }

  /** Whether this many records and bytes fit into one segment, with its end marks. */
  static holds({ logBytes, queueBytes }: SegmentSizes, count: number, bytes: number): boolean {
    return bytes + BLANK_BYTES <= logBytes && (count + 1) * UNIT_BYTES <= queueBytes;
  }

  /** The caller syncs the directories. */
  create(): void {
    this.#open.create(this.paths.queue, this.sizes.queueBytes);
    this.#open.create(this.paths.log, this.sizes.logBytes);
  }

  /** Finds the end of a segment that was closed properly. */
  load(): void {
    const capacity = Math.floor(this.sizes.queueBytes / UNIT_BYTES);
    this.#setCount(bisect(0, capacity, (index) => isUnit(this.unit(index))));
  }

  /** Finds the end of a segment that was being written in a crash, and erases what follows. */
  recover(): void {
    const capacity = Math.floor(this.sizes.queueBytes / UNIT_BYTES);
    let count = 0;
    let next = this.startOffset;
    scan: while (count < capacity) {
      for (const unit of this.units(count, Math.min(UNITS_PER_READ, capacity - count))) {
        const end = unit.physicalOffset + unit.size;
        if (!isUnit(unit) || unit.physicalOffset !== next || end > this.startOffset + this.sizes.logBytes) {
          break scan;
        }
        next = end;
        count++;
      }
    }
    // Apache does not sync records before their units.
    while (count > 0 && !this.#hasRecord(this.unit(count - 1))) count--;
    this.cut(count);
  }

  /** Keeps the first `count` records; durable on return. */
  cut(count: number): void {
    const file = this.#open.get(this.paths.queue);
    const chunk = Buffer.alloc(UNITS_PER_READ * UNIT_BYTES);
    const zeros = Buffer.alloc(chunk.length);
    // Zeroed rather than truncated: a crash must not leave a file of another size.
    for (let at = count * UNIT_BYTES; at < this.sizes.queueBytes; at += chunk.length) {
      const length = file.readAt(chunk, at);
      if (chunk.compare(zeros, 0, length, 0, length) !== 0) file.writeAt(zeros.subarray(0, length), at);
    }
    file.syncNow();
    this.#setCount(count);
  }

  unit(index: number): BatchUnit {
    return this.units(index, 1)[0];
  }

  units(from: number, count: number): BatchUnit[] {
    const bytes = Buffer.alloc(count * UNIT_BYTES);
    this.#open.get(this.paths.queue).readAt(bytes, from * UNIT_BYTES);
    return Array.from({ length: count }, (_, index) => readUnit(bytes, index * UNIT_BYTES));
  }

  /** The index of the first unit for which `isBefore` is false, or `count`. */
  search(isBefore: (unit: BatchUnit) => boolean): number {
    return bisect(0, this.count, (index) => isBefore(this.unit(index)));
  }

  /** Whether a unit lies inside the used part of the log file. */
  covers(unit: BatchUnit): boolean {
    const position = unit.physicalOffset - this.startOffset;
    return isUnit(unit) && position >= 0 && position + unit.size <= this.bytes;
  }

  /** The record of each unit, or undefined where it is damaged. Neighbours are read together. */
  async records(units: readonly BatchUnit[]): Promise<(KeyedRecord | undefined)[]> {
    const records: (KeyedRecord | undefined)[] = [];
    while (records.length < units.length) {
      const head = units[records.length];
      if (!this.covers(head)) {
        records.push(undefined);
        continue;
      }
      let length = 0;
      let end = records.length;
      while (end < units.length && units[end].physicalOffset === head.physicalOffset + length) {
        if (!this.covers(units[end])) break;
        length += units[end++].size;
      }
      const bytes = Buffer.alloc(length);
      await this.#open.readAsync(this.paths.log, bytes, head.physicalOffset - this.startOffset);
      for (const unit of units.slice(records.length, end)) {
        records.push(recordOf(unit, bytes, unit.physicalOffset - head.physicalOffset));
      }
    }
    return records;
  }

  /**
   * Appends records that fit; durable when the promise resolves. After a failure, the next call overwrites them.
   * @param requireOpen throws if the files were removed during a sync
   */
  async append(records: readonly KeyedRecord[], requireOpen: () => void): Promise<void> {
    const position = this.bytes;
    const log = Buffer.concat(records.map(({ bytes }) => bytes));
    const units = Buffer.alloc(records.length * UNIT_BYTES);
    let at = 0;
    for (const [index, { frame, tagsCode }] of records.entries()) {
      const physicalOffset = this.startOffset + position + at;
      const { totalBytes: size, storeTimestampMs, queueOffset: baseOffset } = frame;
      writeLong(log, physicalOffset, at + PHYSICAL_OFFSET_AT);
      const unit = { physicalOffset, size, tagsCode, storeTimestampMs, baseOffset, messageCount: 1 };
      writeUnit(units, index * UNIT_BYTES, unit);
      at += size;
    }
    await this.#write(this.paths.log, log, position, requireOpen);
    await this.#write(this.paths.queue, units, this.count * UNIT_BYTES, requireOpen);
    this.count += records.length;
    this.first ??= readUnit(units, 0);
    this.last = readUnit(units, units.length - UNIT_BYTES);
  }

  /** Writes the end marks, at which Apache stops reading a full segment. */
  async seal(requireOpen: () => void): Promise<void> {
    const blank = Buffer.alloc(BLANK_BYTES);
    blank.writeInt32BE(this.sizes.logBytes - this.bytes, 0);
    blank.writeInt32BE(MAGIC_BLANK, 4);
    await this.#write(this.paths.log, blank, this.bytes, requireOpen);
    const end = Buffer.alloc(UNIT_BYTES);
    const none = { size: 0, tagsCode: 0, storeTimestampMs: 0, baseOffset: 0, messageCount: 0 };
    writeUnit(end, 0, { ...none, physicalOffset: -1 });
    await this.#write(this.paths.queue, end, this.count * UNIT_BYTES, requireOpen);
  }

  close(): void {
    this.#open.close(this.paths.log);
    this.#open.close(this.paths.queue);
  }

  async #write(path: string, bytes: Buffer, position: number, requireOpen: () => void): Promise<void> {
    this.#open.get(path).writeAt(bytes, position);
    await this.#open.sync(path);
    requireOpen();
  }

  #hasRecord(unit: BatchUnit): boolean {
    const bytes = Buffer.alloc(unit.size);
    this.#open.get(this.paths.log).readAt(bytes, unit.physicalOffset - this.startOffset);
    return recordOf(unit, bytes, 0) !== undefined;
  }

  #setCount(count: number): void {
    this.count = count;
    this.first = count === 0 ? undefined : this.unit(0);
    this.last = count === 0 ? undefined : this.unit(count - 1);
  }
}

function recordOf(unit: BatchUnit, bytes: Buffer, at: number): KeyedRecord | undefined {
  const record = keyedRecord(bytes, at);
  return record?.frame.totalBytes === unit.size && record.frame.queueOffset === unit.baseOffset
    ? record
    : undefined;
}
