// SPDX-License-Identifier: Apache-2.0
/**
 * Finds where a queue's entries end on the disk. Entries of all kinds of queues have one size, and begin alike:
 * physicalOffset 8 · size 4 · tagsCode 8.
 */
import { Buffer } from "node:buffer";
import type { SegmentFiles } from "../files/segment_files.ts";
import { bisect } from "./bisect.ts";
import { type EntryCheck, FILLER_SIZE, isFiller, type QueueEntry, readEntry } from "./queue_entry.ts";

/** What a lost page of the file holds of entries, and a few more. */
export const NEAR_ENTRIES = 256;

export interface QueueEndOptions {
  segments: SegmentFiles;
  entryBytes: number;
  /** The end of the log, or of what is known of it. */
  physicalEnd: number;
  isInLog: EntryCheck;
  /** Whether an entry has what its kind needs beside its place; absent: any has. */
  isWhole?: (bytes: Buffer) => boolean;
}

/**
 * One past the last entry that points below `physicalEnd`, counted in entries from the start of the sequence. Entries
 * that point there must have been made durable, or written by a process that ended cleanly; others may be torn, or
 * left over from a log that was cut.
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
    for (let further = this.#entryBehind(low, end); further > low;) {
      low = this.#searchEnd(further, end);
      further = this.#entryBehind(low, end);
    }
    while (low > first && !(this.#isWhole(this.#bytesAt(low - 1)) && this.#isCredible(low - 1, first))) low--;
    return low;
  }

  /** One past the last of the entries from `low` on that point below the end, if they come first. */
  #searchEnd(low: number, high: number): number {
    return bisect(low, high, (index) => isBelow(this.#probe(index), this.#physicalEnd));
  }

  /**
   * An entry behind `low` that the log confirms: near by any, further away only by chance.
   * @returns -1 without any
   */
  #entryBehind(low: number, end: number): number {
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

  /** Where the log can't tell any more, entries must at least point further and further. */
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
