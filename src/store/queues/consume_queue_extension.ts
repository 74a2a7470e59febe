// SPDX-License-Identifier: Apache-2.0
/**
 * Extra data for queue entries: which filters a message matches. An extended entry holds the address of its
 * unit instead of a tags code. A message whose extension is unreadable is still delivered.
 *
 * Unit: size 2 · tagsCode 8 · storeTimestamp 8 · bitMapBytes 2 · bitMap. Units never cross files; size -1
 * marks the unused end of a file. Only the queue knows where units start. [RMQ ConsumeQueueExt]
 */
import { Buffer } from "node:buffer";
import { SmallSet } from "../../base/collections/small_set.ts";
import { readLong, writeLong } from "../../protocol/message/record.ts";
import { isMediumError } from "../files/files.ts";
import type { SegmentFiles } from "../files/segment_files.ts";
import type { QueueExtension } from "../types.ts";

const HEAD_BYTES = 20;
/** Upper bound for units with realistic bitmap sizes. */
const LIKELY_UNIT_BYTES = 64;
const MAX_UNIT_BYTES = 32767;
/** Reserved for the end-of-file marker. */
const FILE_END_BYTES = 4;
const FILE_END = -1;
const FIRST_PENDING_BYTES = 1024;
/** A buffer this large is written without waiting for the timer. */
const MAX_PENDING_BYTES = 64 << 10;
/** Read-ahead size; access is sequential. */
const BLOCK_BYTES = 16 << 10;

/** Codes below the 32-bit hash range are extension addresses. */
const LEAST_TAGS_CODE = -0x80000000;

/** The in-memory address of the unit at `offset`. The on-disk form differs; see `writeTagsCode`. */
export function extensionAddress(offset: number): number {
  return LEAST_TAGS_CODE - 1 - offset;
}

/** The inverse of `extensionAddress`; undefined for a plain tags code. */
export function extensionOffset(tagsCode: number): number | undefined {
  return tagsCode < LEAST_TAGS_CODE ? LEAST_TAGS_CODE - 1 - tagsCode : undefined;
}

/** On disk, extension addresses count up from Java's `Long.MIN_VALUE`. */
export function writeTagsCode(target: Buffer, tagsCode: number, at: number): void {
  if (tagsCode >= LEAST_TAGS_CODE) {
    writeLong(target, tagsCode, at);
    return;
  }
  const offset = LEAST_TAGS_CODE - 1 - tagsCode;
  target.writeInt32BE(Math.floor(offset / 0x100000000) - 0x80000000, at);
  target.writeInt32BE(offset | 0, at + 4);
}

export function readTagsCode(source: Buffer, at: number): number {
  const high = source.readInt32BE(at);
  if (high >= -1) return readLong(source, at);
  return extensionAddress((high + 0x80000000) * 0x100000000 + source.readUInt32BE(at + 4));
}

export class ConsumeQueueExtension {
  /** Whether new entries are extended; otherwise the files are only read. */
  readonly isWritten: boolean;
  #segments: SegmentFiles;
  #pending: Buffer | undefined;
  #pendingBytes = 0;
  #writtenOffset = 0;
  #unsynced = new SmallSet<number>();
  #block: Buffer = Buffer.alloc(0);
  #blockOffset = 0;

  constructor(segments: SegmentFiles, isWritten: boolean) {
    this.#segments = segments;
    this.isWritten = isWritten;
    this.#writtenOffset = segments.endOffset;
  }

  get isUnsynced(): boolean {
    return this.#unsynced.size > 0 || this.#pendingBytes > 0;
  }

  get #endOffset(): number {
    return this.#writtenOffset + this.#pendingBytes;
  }

  /** Buffers a unit. @returns its address, or `tagsCode` if the unit is too large */
  put(tagsCode: number, storeTimestampMs: number, bitMap: Uint8Array | undefined): number {
    const bitMapBytes = bitMap?.length ?? 0;
    const bytes = HEAD_BYTES + bitMapBytes;
    if (bytes > Math.min(MAX_UNIT_BYTES, this.#segments.fileBytes - FILE_END_BYTES)) return tagsCode;
    const toFileEnd = this.#segments.bytesToFileEnd(this.#endOffset);
    if (bytes > toFileEnd - FILE_END_BYTES) this.#fill(toFileEnd);
    const pending = this.#room(bytes);
    const at = this.#pendingBytes;
    const offset = this.#endOffset;
    pending.writeInt16BE(bytes, at);
    writeLong(pending, tagsCode, at + 2);
    writeLong(pending, storeTimestampMs, at + 10);
    pending.writeInt16BE(bitMapBytes, at + 18);
    if (bitMap !== undefined) pending.set(bitMap, at + HEAD_BYTES);
    this.#pendingBytes = at + bytes;
    return extensionAddress(offset);
  }

  /** Undefined if the unit is missing or unreadable. */
  read(offset: number): QueueExtension | undefined {
    const head = this.#bytes(offset, HEAD_BYTES);
    if (head === undefined) return undefined;
    const bytes = head.readInt16BE(0);
    const bitMapBytes = head.readInt16BE(18);
    if (bytes !== HEAD_BYTES + bitMapBytes || bitMapBytes < 0) return undefined;
    const unit = this.#bytes(offset, bytes);
    if (unit === undefined) return undefined;
    return {
      tagsCode: readLong(unit, 2),
      storeTimestampMs: readLong(unit, 10),
      bitMap: bitMapBytes === 0 ? undefined : unit.subarray(HEAD_BYTES),
    };
  }

  /** Writes what is in memory. @throws I/O errors; it stays in memory */
  write(): void {
    if (this.#pendingBytes === 0) {
      this.#pending = undefined;
      return;
    }
    this.#segments.writeOn(
      this.#pending!.subarray(0, this.#pendingBytes),
      this.#writtenOffset,
      this.#unsynced,
    );
    this.#writtenOffset += this.#pendingBytes;
    this.#pendingBytes = 0;
  }

  /** Syncs the written data. */
  async sync(): Promise<void> {
    await this.#segments.syncAll(this.#unsynced);
  }

  /**
   * Truncates after the last unit that the queue refers to. An address that an entry may hold is never
   * reused, even if its file is gone, because the entry would get another message's data.
   * @param lastOffset offset of that unit; undefined if the final entries refer to none
   * @param queueEnd number of entries in the queue
   */
  recover(lastOffset: number | undefined, queueEnd: number): void {
    this.#forget();
    const segments = this.#segments;
    if (lastOffset === undefined || lastOffset >= segments.endOffset) {
      const least = Math.max(lastOffset === undefined ? 0 : lastOffset + 1, segments.endOffset);
      const isUnused = segments.isEmpty && lastOffset === undefined;
      if (lastOffset !== undefined) segments.removeAll();
      this.#syncAll();
      this.#writtenOffset = this.#fileStartFrom(isUnused ? queueEnd * LIKELY_UNIT_BYTES : least);
      return;
    }
    this.#writtenOffset = segments.endOffset;
    const unit = this.read(lastOffset);
    // An unreadable unit may have any length, so continue in a new file.
    if (unit === undefined && lastOffset >= segments.minOffset) return this.#syncAll();
    const end = unit === undefined
      ? segments.minOffset
      : lastOffset + HEAD_BYTES + (unit.bitMap?.length ?? 0);
    this.#forget();
    this.#writtenOffset = end;
    if (this.#isUnused(end)) return;
    segments.cut(end);
    this.#unsynced.add(segments.startOf(Math.min(end, segments.endOffset - 1)));
  }

  /** Deletes files that end at or before `offset`, except the last one. */
  deleteBefore(offset: number): void {
    while (this.#segments.fileCount > 1 && this.#segments.minOffset + this.#segments.fileBytes <= offset) {
      this.#unsynced.delete(this.#segments.minOffset);
      this.#segments.removeFirst();
    }
  }

  /** Discards everything, on the disk as well. */
  clear(): void {
    this.#forget();
    this.#unsynced.clear();
    this.#segments.removeAll();
    this.#writtenOffset = 0;
  }

  /** Marks all files as unsynced: unreferenced files must be durable before a later file is. */
  #syncAll(): void {
    this.#unsynced.clear();
    const { minOffset, endOffset, fileBytes } = this.#segments;
    for (let start = minOffset; start < endOffset; start += fileBytes) this.#unsynced.add(start);
  }

  #forget(): void {
    this.#pending = undefined;
    this.#pendingBytes = 0;
    this.#block = Buffer.alloc(0);
  }

  #fileStartFrom(offset: number): number {
    const { fileBytes } = this.#segments;
    return Math.ceil(offset / fileBytes) * fileBytes;
  }

  #isUnused(offset: number): boolean {
    const size = Buffer.alloc(2);
    this.#segments.read(size, offset);
    return size.readInt16BE(0) === 0 && this.#segments.endOffset - offset <= this.#segments.fileBytes;
  }

  #bytes(offset: number, count: number): Buffer | undefined {
    if (offset >= this.#writtenOffset) {
      const from = offset - this.#writtenOffset;
      return from + count <= this.#pendingBytes ? this.#pending!.subarray(from, from + count) : undefined;
    }
    if (offset < this.#segments.minOffset || offset + count > this.#writtenOffset) return undefined;
    const blockEnd = this.#blockOffset + this.#block.length;
    if (offset < this.#blockOffset || offset + count > blockEnd) this.#load(offset);
    const from = offset - this.#blockOffset;
    return from + count <= this.#block.length ? this.#block.subarray(from, from + count) : undefined;
  }

  #load(offset: number): void {
    const wanted = Math.min(BLOCK_BYTES + MAX_UNIT_BYTES, this.#writtenOffset - offset);
    // Allocate each time: callers may still hold slices of the previous block.
    const block = Buffer.allocUnsafe(Math.min(wanted, this.#segments.bytesToFileEnd(offset)));
    try {
      this.#block = block.subarray(0, this.#segments.read(block, offset));
    } catch (error) {
      if (!isMediumError(error)) throw error;
      // Cache the block as empty: each read of a bad sector may take seconds.
      this.#block = block.fill(0);
    }
    this.#blockOffset = offset;
  }

  #fill(bytes: number): void {
    const pending = this.#room(bytes);
    pending.fill(0, this.#pendingBytes, this.#pendingBytes + bytes);
    pending.writeInt16BE(FILE_END, this.#pendingBytes);
    this.#pendingBytes += bytes;
  }

  /** The pending buffer, with room for `bytes` more. */
  #room(bytes: number): Buffer {
    if (this.#pendingBytes >= MAX_PENDING_BYTES) {
      try {
        this.write();
      } catch {
        // The data stays buffered; the next periodic `write` reports the error.
      }
    }
    const needed = this.#pendingBytes + bytes;
    this.#pending ??= Buffer.alloc(FIRST_PENDING_BYTES);
    const { length } = this.#pending;
    if (needed <= length) return this.#pending;
    const larger = Buffer.alloc(Math.max(needed, length * 2));
    this.#pending.copy(larger, 0, 0, this.#pendingBytes);
    this.#pending = larger;
    return larger;
  }
}
