// SPDX-License-Identifier: Apache-2.0
/** Finds the end of a queue of either kind on disk. */
import { Buffer } from "node:buffer";
import type { SegmentFiles } from "../files/segment_files.ts";
import { bisect } from "../../base/collections/bisect.ts";
import { type EntryCheck, FILLER_SIZE, isFiller, type QueueEntry, readEntry } from "./queue_entry.ts";

/** Slightly more entries than one lost page holds. */
export const NEAR_ENTRIES = 256;

export interface QueueEndOptions {
  segments: SegmentFiles;
  entryBytes: number;
  /** The end of the log, or of its trusted part. */
  physicalEnd: number;
  isInLog: EntryCheck;
  /** Extra validation for this kind of entry. */
  isWhole?: (bytes: Buffer) => boolean;
}

/**
 * Index after the last entry that points below `physicalEnd`. Such entries must be durable or come from a
 * clean shutdown; later ones may be torn, or left over from a truncated log.
 */
export function queueEnd(options: QueueEndOptions): number {
  return new EndSearch(options).end();
}

class EndSearch {
  readonly #segments: SegmentFiles;
  readonly #entryBytes: number;
  readonly #physicalEnd: number;
  readonly #isInLog: EntryCheck;
  readonly #isWhole: (bytes: Buffer) => boolean;

  constructor({ segments, entryBytes, physicalEnd, isInLog, isWhole = () => true }: QueueEndOptions) {
    this.#segments = segments;
    this.#entryBytes = entryBytes;
    this.#physicalEnd = physicalEnd;
    this.#isInLog = isInLog;
    this.#isWhole = isWhole;
  }

  end(): number {
    const first = this.#segments.minOffset / this.#entryBytes;
    const end = this.#segments.endOffset / this.#entryBytes;
    let low = this.#searchEnd(first, end);
    // A damaged stretch in the middle looks like the end.
    for (let further = this.#entryAfter(low, end); further > low;) {
      low = this.#searchEnd(further, end);
      further = this.#entryAfter(low, end);
    }
    while (low > first && !(this.#isWhole(this.#bytesAt(low - 1)) && this.#isCredible(low - 1, first))) low--;
    return low;
  }

  /** Assumes that all entries below the end come first. */
  #searchEnd(low: number, high: number): number {
    return bisect(low, high, (index) => isBelow(this.#probe(index), this.#physicalEnd));
  }

  /**
   * An entry after `low` that the log confirms, or -1. Checks all nearby entries and samples distant ones.
   */
  #entryAfter(low: number, end: number): number {
    const entryBytes = this.#entryBytes;
    const isEntry = (entry: QueueEntry) =>
      isBelow(entry, this.#physicalEnd) && !isFiller(entry) && this.#isInLog(entry) === true;
    const near = Buffer.alloc(Math.min(NEAR_ENTRIES, end - low) * entryBytes);
    for (let at = 0; at < near.length;) {
      const offset = low * entryBytes + at;
      const wanted = Math.min(near.length - at, this.#segments.bytesToFileEnd(offset));
      this.#segments.read(near.subarray(at, at + wanted), offset);
      at += wanted;
    }
    for (let at = near.length - entryBytes; at > 0; at -= entryBytes) {
      if (isEntry(readEntry(near, at))) return low + at / entryBytes;
    }
    for (let step = NEAR_ENTRIES; low + step < end; step *= 2) {
      if (isEntry(this.#probe(low + step))) return low + step;
    }
    return -1;
  }

  /** If the message has expired, log offsets must at least increase. */
  #isCredible(index: number, first: number): boolean {
    const entry = this.#probe(index);
    const answer = isFiller(entry) ? true : this.#isInLog(entry);
    if (answer !== undefined || index === first) return answer ?? true;
    const previous = this.#probe(index - 1);
    return isFiller(previous) || entry.physicalOffset >= previous.physicalOffset + previous.size;
  }

  #probe(index: number): QueueEntry {
    return readEntry(this.#bytesAt(index), 0);
  }

  /** The entry in the file; zeros where the file has none. */
  #bytesAt(index: number): Buffer {
    const bytes = Buffer.alloc(this.#entryBytes);
    this.#segments.read(bytes, index * this.#entryBytes);
    return bytes;
  }
}

function isBelow({ physicalOffset, size }: QueueEntry, physicalEnd: number): boolean {
  if (physicalOffset < 0 || size <= 0) return false;
  return size === FILLER_SIZE || physicalOffset + size <= physicalEnd;
}
