// SPDX-License-Identifier: Apache-2.0
/**
 * The fixed-size entries of a queue of either kind: in files, with the newest buffered until `write`. Each
 * starts with physicalOffset 8 · size 4 · tagsCode 8; the queue defines the rest.
 */
import { Buffer } from "node:buffer";
import { SmallSet } from "../../base/collections/small_set.ts";
import { writeLong } from "../../protocol/message/record.ts";
import type { SegmentFiles } from "../files/segment_files.ts";
import { type ConsumeQueueExtension, writeTagsCode } from "./consume_queue_extension.ts";
import { queueEnd, type QueueEndOptions } from "./queue_end.ts";

const NO_MEMORY = Buffer.alloc(0);
const FIRST_ENTRIES_IN_MEMORY = 8;
/** Buffers up to this size are freed after each write. */
const FEW_ENTRIES_IN_MEMORY = 32;
/** A buffer this large is written without waiting for the timer. */
const MAX_ENTRIES_IN_MEMORY = 1024;

export interface QueueEntriesOptions {
  segments: SegmentFiles;
  entryBytes: number;
  /** Written and synced before the entries that point into it. */
  extension?: ConsumeQueueExtension | undefined;
}

export class QueueEntries {
  readonly #segments: SegmentFiles;
  readonly #entryBytes: number;
  readonly #extension: ConsumeQueueExtension | undefined;
  /** One past the last entry. */
  #end = 0;
  /** One past the last entry in the files. */
  #writtenEnd = 0;
  /** Entries from `#writtenEnd` on. */
  #memory = NO_MEMORY;
  /** Files that were changed since the last sync, by the byte offset of their start. */
  readonly #unsynced = new SmallSet<number>();
  /** Syncs that are in flight. */
  #syncCount = 0;
  #cutCount = 0;

  /** Existing files are used only after `resumeAt` or `recover`. */
  constructor({ segments, entryBytes, extension }: QueueEntriesOptions) {
    this.#segments = segments;
    this.#entryBytes = entryBytes;
    this.#extension = extension;
  }

  /** One past the last entry. */
  get end(): number {
    return this.#end;
  }

  /** One past the last entry that has been handed to the kernel. */
  get writtenEnd(): number {
    return this.#writtenEnd;
  }

  /** Index of the first entry that the files have room for; 0 without files. */
  get filesStart(): number {
    return this.#segments.minOffset / this.#entryBytes;
  }

  /** One past the last entry that the files have room for. */
  get filesEnd(): number {
    return this.#segments.endOffset / this.#entryBytes;
  }

  /** Entries that one file has room for. */
  get perFile(): number {
    return this.#segments.fileBytes / this.#entryBytes;
  }

  /** Incremented on each possible truncation or repair, to invalidate cached entries. */
  get cutCount(): number {
    return this.#cutCount;
  }

  get hasFiles(): boolean {
    return !this.#segments.isEmpty;
  }

  get directory(): string {
    return this.#segments.directory;
  }

  get isUnsynced(): boolean {
    return this.#unsynced.size > 0 || this.#end > this.#writtenEnd || this.#extension?.isUnsynced === true;
  }

  /** The unwritten entries; `makeRoom` returns the position of the next one. */
  get memory(): Buffer {
    return this.#memory;
  }

  /**
   * Makes room for one entry in `memory` and returns its position. A full buffer is written; if that fails it
   * grows, and the next periodic `write` reports the error.
   */
  makeRoom(): number {
    const at = (this.#end - this.#writtenEnd) * this.#entryBytes;
    return at < this.#memory.length ? at : this.#grow(at);
  }

  /** Appends an entry. Any further fields must already be in `memory`. */
  add(physicalOffset: number, size: number, tagsCode: number): void {
    const at = this.makeRoom();
    const memory = this.#memory;
    writeLong(memory, physicalOffset, at);
    memory.writeInt32BE(size, at + 8);
    writeTagsCode(memory, tagsCode, at + 12);
    this.#end++;
  }

  /** Appends copies of `entry` up to `end`. */
  fill(entry: Buffer, end: number): void {
    while (this.#end < end) {
      const at = this.makeRoom();
      const count = Math.min(end - this.#end, (this.#memory.length - at) / this.#entryBytes);
      this.#memory.fill(entry, at, at + count * this.#entryBytes);
      this.#end += count;
    }
  }

  /**
   * Reads up to `count` complete entries from one file and the buffer after it.
   * @param reused holds the result if it is long enough
   */
  read(index: number, count: number, reused?: Buffer): Buffer {
    const end = Math.min(index + count, this.#end);
    if (index < 0 || index >= end) return Buffer.alloc(0);
    const entryBytes = this.#entryBytes;
    const offset = index * entryBytes;
    const written = Math.max(0, Math.min(end, this.#writtenEnd) - index) * entryBytes;
    const inFile = written === 0 ? 0 : Math.min(written, this.#segments.bytesToFileEnd(offset));
    const inMemory = inFile < written ? 0 : (end - index) * entryBytes - written;
    const length = inFile + inMemory;
    const bytes = reused && reused.length >= length ? reused.subarray(0, length) : Buffer.allocUnsafe(length);
    if (inFile > 0) {
      const got = this.#segments.read(bytes.subarray(0, inFile), offset);
      if (got < inFile) return bytes.subarray(0, got - got % entryBytes);
    }
    if (inMemory > 0) {
      const from = Math.max(0, index - this.#writtenEnd) * entryBytes;
      this.#memory.copy(bytes, inFile, from, from + inMemory);
    }
    return bytes;
  }

  /** An entry's raw bytes on disk, even past the end; zeros if there is no file. */
  inFiles(index: number): Buffer {
    const bytes = Buffer.alloc(this.#entryBytes);
    this.#segments.read(bytes, index * this.#entryBytes);
    return bytes;
  }

  isUnused(index: number): boolean {
    return this.inFiles(index).every((byte) => byte === 0);
  }

  /** Whether there is no file yet for the entries in memory. */
  get lacksFile(): boolean {
    return this.#end > this.#writtenEnd && !this.#segments.has(this.#writtenEnd * this.#entryBytes);
  }

  /** Creates the missing file. @throws I/O errors */
  makeFile(): Promise<void> {
    return this.#segments.addAhead(this.#writtenEnd * this.#entryBytes);
  }

  /** Writes the entries in memory. @throws I/O errors; the entries stay in memory */
  write(): void {
    this.#extension?.write();
    const count = this.#end - this.#writtenEnd;
    if (count > 0) {
      const entries = this.#memory.subarray(0, count * this.#entryBytes);
      this.#segments.writeOn(entries, this.#writtenEnd * this.#entryBytes, this.#unsynced);
      this.#writtenEnd = this.#end;
    }
    // A quiet queue would otherwise hold its buffer for a long time.
    const isSmall = this.#memory.length <= FEW_ENTRIES_IN_MEMORY * this.#entryBytes;
    if (count === 0 || isSmall) this.#memory = NO_MEMORY;
  }

  /** Replaces damaged entries in the files; those in memory are left out. @throws I/O errors */
  overwrite(index: number, entries: Buffer): void {
    const segments = this.#segments;
    const start = index * this.#entryBytes;
    const end = Math.min(start + entries.length, this.#writtenEnd * this.#entryBytes);
    const bytes = entries.subarray(0, Math.max(0, end - start));
    this.forgetCached();
    for (let at = Math.max(start, segments.minOffset); at < end; at += segments.bytesToFileEnd(at)) {
      segments.overwrite(bytes.subarray(at - start, at - start + segments.bytesToFileEnd(at)), at);
      this.#unsynced.add(segments.startOf(at));
    }
  }

  forgetCached(): void {
    this.#cutCount++;
  }

  /** Writes and makes durable all entries, blocking. @throws I/O errors */
  syncNow(): void {
    this.write();
    this.#segments.syncFrom(this.#segments.minOffset);
    this.#unsynced.clear();
  }

  /** Syncs the written data. */
  async sync(): Promise<void> {
    this.#syncCount++;
    try {
      await this.#extension?.sync();
      await this.#segments.syncAll(this.#unsynced);
    } finally {
      this.#syncCount--;
    }
  }

  /** Treats the entries before `index` as written. */
  resumeAt(index: number): void {
    this.#cutCount++;
    this.#end = index;
    this.#writtenEnd = index;
  }

  /** Finds the end in the files (see `queueEnd`). `cutFiles` removes anything after it. */
  recover(options: Omit<QueueEndOptions, "segments" | "entryBytes">): void {
    this.resumeAt(queueEnd({ ...options, segments: this.#segments, entryBytes: this.#entryBytes }));
  }

  /**
   * Truncates the files after `recover`; durable after the next `sync`.
   * @param isClean if true, an unused entry at the end means that nothing follows
   */
  cutFiles(isClean: boolean): void {
    const { filesEnd } = this;
    if (this.#end === filesEnd || (isClean && this.isUnused(this.#end))) return;
    this.#segments.cut(this.#end * this.#entryBytes);
    this.#unsynced.add(this.#segments.startOf(Math.min(this.#end, filesEnd - 1) * this.#entryBytes));
  }

  /** Removes the entries from `index` on. @returns false, changing nothing, if `index` precedes the files */
  truncate(index: number): boolean {
    this.#cutCount++;
    if (index < this.#writtenEnd) {
      const offset = index * this.#entryBytes;
      // With no files, one may be in the middle of being created for the buffered entries.
      if (this.#segments.isEmpty || offset < this.#segments.minOffset) return false;
      this.#segments.cut(offset);
      this.#unsynced.add(this.#segments.startOf(offset));
      this.#writtenEnd = index;
    }
    this.#end = index;
    return true;
  }

  /** Discards all entries, on the disk as well. */
  clear(): void {
    this.#memory = NO_MEMORY;
    this.#unsynced.clear();
    this.#segments.removeAll();
    this.#extension?.clear();
    this.resumeAt(0);
  }

  /** Deletes leading files that hold no entry from `index` on, but never the last durable one. */
  deleteFilesBefore(index: number): void {
    const segments = this.#segments;
    // A file being synced is already missing from `#unsynced`.
    if (this.#syncCount > 0) return;
    const keptFrom = Math.min(index, this.#writtenEnd - 1) * this.#entryBytes;
    while (segments.fileCount > 1) {
      const nextStart = segments.minOffset + segments.fileBytes;
      if (nextStart > keptFrom || this.#unsynced.has(nextStart)) return;
      this.#unsynced.delete(segments.minOffset);
      segments.removeFirst();
    }
  }

  closeFiles(): void {
    this.#segments.closeFiles();
  }

  #grow(at: number): number {
    if (at >= MAX_ENTRIES_IN_MEMORY * this.#entryBytes) {
      try {
        this.write();
        return 0;
      } catch {
        // Grow the buffer instead.
      }
    }
    const larger = Buffer.alloc(
      Math.max(FIRST_ENTRIES_IN_MEMORY * this.#entryBytes, this.#memory.length * 2),
    );
    this.#memory.copy(larger);
    this.#memory = larger;
    return at;
  }
}
