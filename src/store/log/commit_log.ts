// SPDX-License-Identifier: Apache-2.0
/**
 * The log of all messages, and the broker's source of truth. Records are encoded into memory
 * (`appendedOffset`), written once per event loop turn (`writtenOffset`), and synced (`flushedOffset`). These
 * watermarks only grow, except that a failed write resets `appendedOffset` to `writtenOffset` before any of
 * those records is acknowledged.
 *
 * A record never crosses a file boundary; a blank of at least eight bytes fills the rest. The tail of the log
 * is read from memory. [RMQ CommitLog]
 */
import { Buffer } from "node:buffer";
import { brokenInvariant } from "../../base/invariant.ts";
import {
  BLANK_BYTES,
  MAGIC_BLANK,
  type RecordFields,
  type RecordLengths,
  type RecordPlace,
  writeRecord,
} from "../../protocol/message/record.ts";
import { type SiblingFields, SiblingRecords } from "../../protocol/message/sibling_records.ts";
import { isMediumError } from "../files/files.ts";
import type { SegmentFiles } from "../files/segment_files.ts";
import { type LogMemory, readLastPage, restoreLastPage } from "./last_page.ts";

interface Chunk extends LogMemory {
  endOffset: number;
  /** Where the log continues: `endOffset`, or the next file's start where the chunk ends with a blank. */
  nextOffset: number;
}

const CHUNK_BYTES = 1 << 20;
/** How much of the log's end is kept in memory for readers that keep up. */
const TAIL_BYTES = 8 << 20;

export class CommitLog {
  #segments: SegmentFiles;
  #chunks: Chunk[] = [];
  #chunkBytes = 0;
  /** What precedes the first chunk in its page. */
  readonly #lastPageAtOpen: LogMemory;
  #spare: Buffer[] = [];
  #appendedOffset: number;
  #writtenOffset: number;
  /** Whether the remains of a failed write still have to be truncated. */
  #isToBeCut = false;
  /** Whether a truncation may not be durable yet. */
  #isCut = false;
  /** Offsets in flushed files that a repair has written to. */
  readonly #repaired: number[] = [];
  #flushedOffset: number;
  #hasFailedSync = false;
  #place: RecordPlace = { queueOffset: 0, physicalOffset: 0, storeTimestampMs: 0 };

  /** @param endOffset where recovery found the log's end; everything before it is taken as flushed */
  constructor(segments: SegmentFiles, endOffset: number) {
    this.#segments = segments;
    this.#lastPageAtOpen = readLastPage(segments, endOffset);
    this.#appendedOffset = endOffset;
    this.#writtenOffset = endOffset;
    this.#flushedOffset = endOffset;
  }

  /** Start of the oldest file. */
  get minOffset(): number {
    return this.#segments.minOffset;
  }

  get appendedOffset(): number {
    return this.#appendedOffset;
  }

  get writtenOffset(): number {
    return this.#writtenOffset;
  }

  get flushedOffset(): number {
    return this.#flushedOffset;
  }

  get fileBytes(): number {
    return this.#segments.fileBytes;
  }

  /** The longest record that a file can hold. */
  get maxRecordBytes(): number {
    return this.#segments.fileBytes - BLANK_BYTES;
  }

  /** An empty log may start at any file boundary. */
  get isEmpty(): boolean {
    return this.#appendedOffset === this.#segments.minOffset;
  }

  get hasFiles(): boolean {
    return !this.#segments.isEmpty;
  }

  /** Start of the file that holds `offset`. */
  fileStart(offset: number): number {
    return this.#segments.startOf(offset);
  }

  /** Start of the file after the one that holds `offset`. */
  nextFileOffset(offset: number): number {
    return this.#segments.startOf(offset) + this.#segments.fileBytes;
  }

  /**
   * Encodes a record into memory. @returns its physical offset
   * @throws I/O errors from creating or truncating a file; nothing is appended then
   */
  append(
    fields: RecordFields,
    lengths: RecordLengths,
    queueOffset: number,
    storeTimestampMs: number,
  ): number {
    this.#prepareAppend();
    const bytes = lengths.totalBytes;
    const rest = this.#segments.endOffset - this.#appendedOffset;
    if (bytes + BLANK_BYTES > rest) this.#rollFile(rest);
    const chunk = this.#chunkFor(bytes);
    const physicalOffset = this.#appendedOffset;
    const place = this.#place;
    place.queueOffset = queueOffset;
    place.physicalOffset = physicalOffset;
    place.storeTimestampMs = storeTimestampMs;
    writeRecord(chunk.buffer, physicalOffset - chunk.startOffset, fields, lengths, place);
    chunk.endOffset += bytes;
    this.#appendedOffset = chunk.endOffset;
    chunk.nextOffset = chunk.endOffset;
    return physicalOffset;
  }

  /** Call right after `append`, for a record without a whole-record checksum that has `lengths`. */
  siblingsOfLast(lengths: RecordLengths): SiblingRecords {
    const chunk = this.#chunks[this.#chunks.length - 1];
    return new SiblingRecords(
      chunk.buffer,
      chunk.endOffset - chunk.startOffset - lengths.totalBytes,
      lengths,
    );
  }

  /**
   * Appends a record of the same batch as the last one. No other call may come between them.
   * @returns its size; 0 if the chunk or the file is full, and nothing was appended
   */
  appendSibling(siblings: SiblingRecords, fields: SiblingFields, queueOffset: number): number {
    const chunk = this.#chunks[this.#chunks.length - 1];
    const bytes = siblings.measure(fields);
    const offset = this.#appendedOffset;
    const at = offset - chunk.startOffset | 0;
    if (at + bytes > chunk.buffer.length || offset + bytes + BLANK_BYTES > this.#segments.endOffset) return 0;
    siblings.write(at, bytes, fields, queueOffset, offset);
    chunk.endOffset = offset + bytes;
    this.#appendedOffset = chunk.endOffset;
    chunk.nextOffset = chunk.endOffset;
    return bytes;
  }

  /** Starts an empty log at a file boundary, for a slave whose master has deleted earlier files. */
  startAt(offset: number): void {
    if (!this.isEmpty) throw new Error("the log is not empty");
    if (offset !== this.#segments.startOf(offset)) throw new Error(`no file of the log starts at ${offset}`);
    this.#segments.restartAt(offset);
    this.#chunks.length = 0;
    this.#chunkBytes = 0;
    this.#appendedOffset = offset;
    this.#writtenOffset = offset;
    this.#flushedOffset = offset;
  }

  /**
   * Appends encoded records within one file or, with `isFiller`, the filler at its end. @throws as `append`
   */
  appendRaw(source: Buffer, from: number, to: number, isFiller = false): void {
    this.#prepareAppend();
    if (this.#appendedOffset === this.#segments.endOffset) this.#segments.add(this.#appendedOffset);
    const nextOffset = this.#appendedOffset + to - from;
    // Files read as zeros where nothing was written.
    const end = isFiller ? Math.min(to, Math.max(from + BLANK_BYTES, lastNonZero(source, from, to) + 1)) : to;
    const chunk = this.#chunkFor(end - from);
    source.copy(chunk.buffer, this.#appendedOffset - chunk.startOffset, from, end);
    chunk.endOffset += end - from;
    this.#appendedOffset = nextOffset;
    chunk.nextOffset = nextOffset;
  }

  /** Writes everything appended. @throws I/O errors; `writtenOffset` then shows the progress */
  write(): void {
    if (this.#writtenOffset === this.#appendedOffset) return;
    for (const chunk of this.#chunks) {
      if (chunk.nextOffset <= this.#writtenOffset) continue;
      const from = Math.max(chunk.startOffset, this.#writtenOffset);
      const bytes = chunk.buffer.subarray(from - chunk.startOffset, chunk.endOffset - chunk.startOffset);
      try {
        this.#segments.write(bytes, from);
      } catch (error) {
        const memory = [this.#lastPageAtOpen, ...this.#chunks];
        if (!isMediumError(error) || !restoreLastPage(this.#segments, from, memory)) throw error;
        this.#segments.write(bytes, from);
      }
      this.#writtenOffset = chunk.nextOffset;
    }
  }

  /**
   * Discards unwritten records after a failed write and truncates any partial data. The next sync makes the
   * truncation durable. @throws I/O errors; the truncation is then retried before the next append
   */
  dropUnwritten(): void {
    for (const chunk of this.#chunks) {
      if (chunk.nextOffset > this.#writtenOffset) {
        chunk.endOffset = Math.max(chunk.startOffset, this.#writtenOffset);
        chunk.nextOffset = chunk.endOffset;
      }
    }
    this.#chunks = this.#chunks.filter((chunk) => chunk.endOffset > chunk.startOffset);
    this.#chunkBytes = this.#chunks.reduce((sum, chunk) => sum + chunk.buffer.length, 0);
    this.#appendedOffset = this.#writtenOffset;
    this.#isToBeCut = true;
    this.#cut();
  }

  #prepareAppend(): void {
    if (this.#hasFailedSync) brokenInvariant("a record is appended after a failed sync");
    if (this.#isToBeCut) this.#cut();
  }

  #cut(): void {
    this.#segments.cut(this.#writtenOffset);
    this.#isToBeCut = false;
    this.#isCut = true;
  }

  /** Syncs the truncation by `dropUnwritten`, in case no later write has done so. @throws I/O errors */
  async syncCut(): Promise<void> {
    if (this.#isToBeCut) this.#cut();
    if (this.#isCut && this.#segments.has(this.#writtenOffset)) {
      await this.#segments.sync(this.#writtenOffset);
    }
    this.#isCut = false;
  }

  /** Syncs up to `endOffset`. After a failure the state of that data is unknown. */
  async sync(endOffset: number): Promise<void> {
    for (; this.#repaired.length > 0; this.#repaired.shift()) {
      if (this.#segments.has(this.#repaired[0])) await this.#segments.sync(this.#repaired[0]);
    }
    for (let offset = this.#flushedOffset; offset < endOffset; offset = this.nextFileOffset(offset)) {
      if (this.#segments.has(offset)) await this.#segments.sync(offset);
    }
  }

  /** Makes the next `sync` include the file that holds `offset`. */
  markRepaired(offset: number): void {
    this.#repaired.push(offset);
  }

  markSyncFailed(): void {
    this.#hasFailedSync = true;
  }

  markFlushed(endOffset: number): void {
    if (this.#hasFailedSync) brokenInvariant("the log counts as flushed after a failed sync");
    if (endOffset > this.#writtenOffset) {
      brokenInvariant(
        `the log counts as flushed up to ${endOffset}, but is written up to ${this.#writtenOffset}`,
      );
    }
    if (endOffset > this.#flushedOffset) this.#flushedOffset = endOffset;
  }

  /** Whether the record at `offset` is in memory, so that reading it costs no system call. */
  isInTail(offset: number): boolean {
    return this.memoryAt(offset) !== undefined;
  }

  /**
   * Copies bytes of one record into `target`, from memory or the page cache.
   * @returns false if the log does not have them
   * @throws I/O errors
   */
  copy(target: Buffer, at: number, offset: number, bytes: number): boolean {
    if (offset + bytes > this.#appendedOffset || offset < this.#segments.minOffset) return false;
    const chunk = this.memoryAt(offset);
    if (chunk === undefined) return this.#segments.read(target.subarray(at, at + bytes), offset) === bytes;
    const from = offset - chunk.startOffset;
    if (offset + bytes > chunk.endOffset) return false;
    chunk.buffer.copy(target, at, from, from + bytes);
    return true;
  }

  /** Reads bytes of one file that are written, without blocking. @returns false if the log does not have them */
  async copyAsync(target: Buffer, at: number, offset: number, bytes: number): Promise<boolean> {
    if (offset + bytes > this.#writtenOffset || offset < this.#segments.minOffset) return false;
    return await this.#segments.readAsync(target.subarray(at, at + bytes), offset) === bytes;
  }

  /** Like `copyAsync`, but at once. @returns false also if the page cache may lack some of the bytes */
  copyCached(target: Buffer, at: number, offset: number, bytes: number): boolean {
    if (this.#writtenBytes(offset, bytes) < bytes) return false;
    return this.#segments.readCached(target.subarray(at, at + bytes), offset) === bytes;
  }

  /**
   * Copies up to `bytes` contiguous written bytes. @returns the count; 0 if unavailable @throws I/O errors
   */
  readRaw(target: Buffer, at: number, offset: number, bytes: number): number {
    const count = this.#writtenBytes(offset, bytes);
    if (count <= 0) return 0;
    const chunk = this.memoryAt(offset);
    if (chunk === undefined) return this.#segments.read(target.subarray(at, at + count), offset);
    const end = Math.min(offset + count, chunk.endOffset);
    return chunk.buffer.copy(target, at, offset - chunk.startOffset, end - chunk.startOffset);
  }

  /** Like `readRaw`, but always from the file. */
  async readRawAsync(target: Buffer, at: number, offset: number, bytes: number): Promise<number> {
    const count = this.#writtenBytes(offset, bytes);
    return count <= 0 ? 0 : await this.#segments.readAsync(target.subarray(at, at + count), offset);
  }

  /** How many of `bytes` bytes from `offset` on are written and in the same file. */
  #writtenBytes(offset: number, bytes: number): number {
    if (offset < this.#segments.minOffset) return 0;
    return Math.min(bytes, this.#writtenOffset - offset, this.nextFileOffset(offset) - offset);
  }

  /** The file that holds an offset, for a message to the operator. */
  fileOf(offset: number): string {
    return this.#segments.path(this.#segments.startOf(offset));
  }

  /**
   * The oldest file, if it may be deleted. Undefined until a later file has durable data, which preserves the
   * log's offset, and while the disk is unavailable.
   */
  oldestFile(): { modifiedMs: number; startOffset: number; endOffset: number } | undefined {
    const startOffset = this.#segments.minOffset;
    const endOffset = startOffset + this.#segments.fileBytes;
    if (this.#segments.fileCount < 2 || endOffset >= this.#flushedOffset) return undefined;
    const modifiedMs = this.#segments.firstModifiedMs();
    return modifiedMs === undefined ? undefined : { modifiedMs, startOffset, endOffset };
  }

  /** Whether the oldest file was deleted externally. */
  get lacksOldestFile(): boolean {
    return this.#segments.lacksFirst;
  }

  /** @throws I/O errors */
  syncDeletions(): Promise<void> {
    return this.#segments.syncNamesAsync();
  }

  /** Deletes the oldest file asynchronously; one at a time. @throws I/O errors */
  async deleteOldestFile(): Promise<void> {
    if (this.#segments.fileCount < 2) throw new Error("the last file of the log is never deleted");
    await this.#segments.removeFirstAsync();
  }

  /** Fills the rest of the file and continues in the next one. Other writers may leave no room for a blank. */
  #rollFile(rest: number): void {
    const next = this.#segments.endOffset;
    this.#segments.add(next);
    if (rest < BLANK_BYTES) {
      this.#appendedOffset = next;
      return;
    }
    const chunk = this.#chunkFor(BLANK_BYTES);
    const at = this.#appendedOffset - chunk.startOffset;
    chunk.buffer.writeInt32BE(rest, at);
    chunk.buffer.writeInt32BE(MAGIC_BLANK, at + 4);
    chunk.endOffset += BLANK_BYTES;
    this.#appendedOffset = next;
    chunk.nextOffset = next;
  }

  /** The last chunk if it has room for `bytes` at `appendedOffset`, else a new one. */
  #chunkFor(bytes: number): Chunk {
    const last = this.#chunks[this.#chunks.length - 1];
    if (
      last !== undefined && last.endOffset === this.#appendedOffset &&
      last.endOffset - last.startOffset + bytes <= last.buffer.length &&
      last.startOffset >= this.#segments.startOf(this.#appendedOffset)
    ) return last;
    this.#dropOldChunks();
    const buffer = bytes <= CHUNK_BYTES
      ? this.#spare.pop() ?? Buffer.allocUnsafeSlow(CHUNK_BYTES)
      : Buffer.allocUnsafeSlow(bytes);
    const offset = this.#appendedOffset;
    const chunk = { buffer, startOffset: offset, endOffset: offset, nextOffset: offset };
    this.#chunks.push(chunk);
    this.#chunkBytes += buffer.length;
    return chunk;
  }

  /** Evicts written chunks that exceed the tail size. */
  #dropOldChunks(): void {
    let count = 0;
    while (
      this.#chunkBytes > TAIL_BYTES && count < this.#chunks.length &&
      this.#chunks[count].nextOffset <= this.#writtenOffset
    ) {
      const { buffer } = this.#chunks[count++];
      this.#chunkBytes -= buffer.length;
      if (buffer.length === CHUNK_BYTES && this.#spare.length < 2) this.#spare.push(buffer);
    }
    if (count > 0) this.#chunks.splice(0, count);
  }

  /** The chunk that holds `offset`, if it is in memory. Read it at once: buffers are reused. */
  memoryAt(offset: number): LogMemory | undefined {
    if (this.#chunks.length === 0 || offset < this.#chunks[0].startOffset) return undefined;
    for (let index = this.#chunks.length - 1; index >= 0; index--) {
      const chunk = this.#chunks[index];
      if (offset >= chunk.startOffset) return offset < chunk.endOffset ? chunk : undefined;
    }
    return undefined;
  }
}

/** Less than `from` if all bytes are zero. */
function lastNonZero(bytes: Buffer, from: number, to: number): number {
  let at = to - 1;
  while (at >= from && bytes[at] === 0) at--;
  return at;
}
