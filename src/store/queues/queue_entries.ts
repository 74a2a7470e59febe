// SPDX-License-Identifier: Apache-2.0
/**
 * The entries of one queue, of either kind, by their index: the first ones in files, those put last in memory until
 * `write`. All are of one size, and begin alike: physicalOffset 8 · size 4 · tagsCode 8. What follows that, and which
 * messages an entry stands for, is the queue's business.
 */
import { Buffer } from "node:buffer";
import { SmallSet } from "../../base/small_set.ts";
import { writeLong } from "../../protocol/message/record.ts";
import type { SegmentFiles } from "../files/segment_files.ts";
import { type ConsumeQueueExtension, writeTagsCode } from "./consume_queue_extension.ts";
import { queueEnd, type QueueEndOptions } from "./queue_end.ts";

const NO_MEMORY = Buffer.alloc(0);
const FIRST_ENTRIES_IN_MEMORY = 8;
/** Memory for entries is given back when they are written, unless it was filled more than this. */
const FEW_ENTRIES_IN_MEMORY = 32;
/** So many entries in memory are written at once, without waiting for the timer. */
const MAX_ENTRIES_IN_MEMORY = 1024;

export interface QueueEntriesOptions {
  segments: SegmentFiles;
  entryBytes: number;
  /** What entries point into, if they do: written and made durable before them. */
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
  /** Syncs that are under way. */
  #syncCount = 0;
  #cutCount = 0;

  /** Files that are there already count when `goOnAt` or `recover` has told how far. */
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

  /** How often entries may have been taken away. Those that were read before may be others now. */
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

  /** Entries that are not written yet; the one that is put next begins where `makeRoom` says. */
  get memory(): Buffer {
    return this.#memory;
  }

  /**
   * Sees to it that one more entry fits into `memory`. When it is full it is written; where the disk refuses that, it
   * grows, and the next timed `write` tells of the error.
   * @returns where the next entry begins in it
   */
  makeRoom(): number {
    const at = (this.#end - this.#writtenEnd) * this.#entryBytes;
    return at < this.#memory.length ? at : this.#grow(at);
  }

  /** Adds an entry behind the last one. What it has beside this must stand in its place already. */
  add(physicalOffset: number, size: number, tagsCode: number): void {
    const at = this.makeRoom();
    const memory = this.#memory;
    writeLong(memory, physicalOffset, at);
    memory.writeInt32BE(size, at + 8);
    writeTagsCode(memory, tagsCode, at + 12);
    this.#end++;
  }

  /** Adds entries, all like this one, up to `end`. */
  fill(entry: Buffer, end: number): void {
    while (this.#end < end) {
      const at = this.makeRoom();
      const count = Math.min(end - this.#end, (this.#memory.length - at) / this.#entryBytes);
      this.#memory.fill(entry, at, at + count * this.#entryBytes);
      this.#end += count;
    }
  }

  /**
   * Reads up to `count` entries from `index` on: within one file, and those in memory that follow.
   * @returns their bytes, as many as there are of whole entries; empty where there are none
   */
  read(index: number, count: number): Buffer {
    const end = Math.min(index + count, this.#end);
    if (index < 0 || index >= end) return Buffer.alloc(0);
    const entryBytes = this.#entryBytes;
    const offset = index * entryBytes;
    const written = Math.max(0, Math.min(end, this.#writtenEnd) - index) * entryBytes;
    const inFile = written === 0 ? 0 : Math.min(written, this.#segments.bytesToFileEnd(offset));
    const inMemory = inFile < written ? 0 : (end - index) * entryBytes - written;
    const bytes = Buffer.allocUnsafe(inFile + inMemory);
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

  /** What the files have in the place of an entry, whether it counts or not; zeros where they have nothing. */
  inFiles(index: number): Buffer {
    const bytes = Buffer.alloc(this.#entryBytes);
    this.#segments.read(bytes, index * this.#entryBytes);
    return bytes;
  }

  /** Whether nothing was ever written in the place of an entry. */
  isUnused(index: number): boolean {
    return this.inFiles(index).every((byte) => byte === 0);
  }

  /** Whether there is no file yet for the entries in memory. */
  get lacksFile(): boolean {
    return this.#end > this.#writtenEnd && !this.#segments.has(this.#writtenEnd * this.#entryBytes);
  }

  /** Makes it, without blocking the caller. @throws what the disk says */
  makeFile(): Promise<void> {
    return this.#segments.addAhead(this.#writtenEnd * this.#entryBytes);
  }

  /** Hands the entries in memory to the kernel. @throws what the disk says; the entries stay in memory */
  write(): void {
    this.#extension?.write();
    const count = this.#end - this.#writtenEnd;
    if (count > 0) {
      const entries = this.#memory.subarray(0, count * this.#entryBytes);
      this.#segments.writeOn(entries, this.#writtenEnd * this.#entryBytes, this.#unsynced);
      this.#writtenEnd = this.#end;
    }
    // A queue that gets few entries would keep it for long.
    const isSmall = this.#memory.length <= FEW_ENTRIES_IN_MEMORY * this.#entryBytes;
    if (count === 0 || isSmall) this.#memory = NO_MEMORY;
  }

  /** Writes and makes durable all entries, blocking. @throws what the disk says */
  syncNow(): void {
    this.write();
    this.#segments.syncFrom(this.#segments.minOffset);
    this.#unsynced.clear();
  }

  /** Makes durable what is written. */
  async sync(): Promise<void> {
    this.#syncCount++;
    try {
      await this.#extension?.sync();
      await this.#segments.syncAll(this.#unsynced);
    } finally {
      this.#syncCount--;
    }
  }

  /** Takes the entries before `index` for written; the next one is put there. */
  goOnAt(index: number): void {
    this.#cutCount++;
    this.#end = this.#writtenEnd = index;
  }

  /**
   * Finds the end in the files, and goes on there: see `queueEnd` for what may stand behind it.
   * `cutFiles` takes that away.
   */
  recover(options: Omit<QueueEndOptions, "segments" | "entryBytes">): void {
    this.goOnAt(queueEnd({ ...options, segments: this.#segments, entryBytes: this.#entryBytes }));
  }

  /**
   * Makes the files end where the entries do, when these have been found; durable after the next `sync`.
   * @param isClean true: behind the end there is nothing, or what Apache has left there
   */
  cutFiles(isClean: boolean): void {
    const { filesEnd } = this;
    if (this.#end === filesEnd || (isClean && this.isUnused(this.#end))) return;
    this.#segments.cut(this.#end * this.#entryBytes);
    this.#unsynced.add(this.#segments.startOf(Math.min(this.#end, filesEnd - 1) * this.#entryBytes));
  }

  /**
   * Takes away the entries from `index` on, which must be there.
   * @returns false where the files begin behind it, or will, so that no entry would be left; nothing is changed then
   */
  truncate(index: number): boolean {
    this.#cutCount++;
    if (index < this.#writtenEnd) {
      const offset = index * this.#entryBytes;
      // Without any, one may just be made for the entries that are in memory.
      if (this.#segments.isEmpty || offset < this.#segments.minOffset) return false;
      this.#segments.cut(offset);
      this.#unsynced.add(this.#segments.startOf(offset));
      this.#writtenEnd = index;
    }
    this.#end = index;
    return true;
  }

  /** Forgets all entries, on the disk as well. */
  clear(): void {
    this.#memory = NO_MEMORY;
    this.#unsynced.clear();
    this.#segments.removeAll();
    this.#extension?.clear();
    this.goOnAt(0);
  }

  /** Deletes leading files that hold no entry from `index` on, but never the last durable one. */
  deleteFilesBefore(index: number): void {
    const segments = this.#segments;
    // What is being synced is no longer among the unsynced.
    if (this.#syncCount > 0) return;
    const keptFrom = Math.min(index, this.#writtenEnd - 1) * this.#entryBytes;
    while (segments.fileCount > 1) {
      const nextStart = segments.minOffset + segments.fileBytes;
      if (nextStart > keptFrom || this.#unsynced.has(nextStart)) return;
      this.#unsynced.delete(segments.minOffset);
      segments.removeFirst();
    }
  }

  /** For entries that will not be asked for again. */
  closeFiles(): void {
    this.#segments.closeFiles();
  }

  #grow(at: number): number {
    if (at >= MAX_ENTRIES_IN_MEMORY * this.#entryBytes) {
      try {
        this.write();
        return 0;
      } catch {
        // goes on below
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
