// SPDX-License-Identifier: Apache-2.0
/**
 * Reads the data files of DLedger. An entry is a header and one ordinary record, and every physical offset of the
 * store names the record. [DLedger DLedgerEntryCoder, MmapFileList]
 *
 * ```
 * 0 magic 4 · 4 size 4 · 8 index 8 · 16 term 8 · 24 own offset 8 · 32 unused checksums 12 · 44 record size 4
 * ```
 * Padding fills the rest of a file: -1, then its length.
 */
import { Buffer } from "node:buffer";
import { frameRecord, readLong, type RecordFrame } from "../../../../protocol/message/record.ts";
import type { Segment } from "../../../../store/inspect/layout.ts";
import type { StoreReader } from "../../../../store/inspect/reader.ts";
import { MAGIC_PREFIX } from "../../../../store/log/log_scan.ts";

export const HEADER_BYTES = 48;
const MAGIC = 1;
const PADDING_MAGIC = -1;
const PADDING_BYTES = 8;
const BLOCK_BYTES = 4 << 20;
/** The position of the magic number in a record. */
const RECORD_MAGIC_AT = 4;

export interface EntryHeader {
  /** The header's offset in the log. */
  readonly offset: number;
  readonly size: number;
  readonly index: number;
  readonly term: number;
}

export interface Entry extends EntryHeader {
  readonly frame: RecordFrame;
  /** Valid until the next read. */
  readonly record: Buffer;
}

/** Undefined if no entry begins at `offset`. */
export function readHeader(reader: StoreReader, file: Segment, offset: number): EntryHeader | undefined {
  const bytes = Buffer.alloc(HEADER_BYTES);
  reader.readAt(file.path, bytes, offset - file.start);
  return headerOf(bytes, offset);
}

function headerOf(bytes: Buffer, offset: number): EntryHeader | undefined {
  if (bytes.length < HEADER_BYTES || bytes.readInt32BE(0) !== MAGIC) return undefined;
  const size = bytes.readInt32BE(4);
  const isWhole = readLong(bytes, 24) === offset && size > HEADER_BYTES &&
    bytes.readInt32BE(44) === size - HEADER_BYTES;
  return isWhole ? { offset, size, index: readLong(bytes, 8), term: readLong(bytes, 16) } : undefined;
}

/** One data file, read in blocks. */
export class EntryFile {
  readonly #reader: StoreReader;
  readonly #file: Segment;
  #block = Buffer.alloc(0);
  #blockStart = 0;

  constructor(reader: StoreReader, file: Segment) {
    this.#reader = reader;
    this.#file = file;
  }

  /** Undefined unless a whole, undamaged entry begins at `offset`. */
  entryAt(offset: number): Entry | undefined {
    const header = headerOf(this.#bytesAt(offset, HEADER_BYTES), offset);
    if (header === undefined) return undefined;
    const record = this.#bytesAt(offset + HEADER_BYTES, header.size - HEADER_BYTES);
    const frame = frameRecord(record, 0, true);
    if (typeof frame === "string" || frame.totalBytes !== header.size - HEADER_BYTES) return undefined;
    // Properties have no checksum, but never end with a zero byte.
    if (frame.propertiesBytes > 0 && record.at(-1) === 0) return undefined;
    return { offset, size: header.size, index: header.index, term: header.term, frame, record };
  }

  isEmptyAt(offset: number): boolean {
    return this.#bytesAt(offset, HEADER_BYTES).every((byte) => byte === 0);
  }

  isPaddedFrom(offset: number): boolean {
    const bytes = this.#bytesAt(offset, PADDING_BYTES);
    return bytes.length === PADDING_BYTES && bytes.readInt32BE(0) === PADDING_MAGIC &&
      bytes.readInt32BE(4) === this.#end - offset;
  }

  /** Searches for the first entry from `offset` on. */
  find(offset: number): Entry | undefined {
    for (let from = offset + HEADER_BYTES + RECORD_MAGIC_AT; from < this.#end;) {
      const at = this.#bytesAt(from, BLOCK_BYTES).indexOf(MAGIC_PREFIX);
      const entry = at < 0 ? undefined : this.entryAt(from + at - RECORD_MAGIC_AT - HEADER_BYTES);
      if (entry !== undefined) return entry;
      // A magic number may lie across two blocks.
      from += at < 0 ? BLOCK_BYTES - MAGIC_PREFIX.length : at + 1;
    }
    return undefined;
  }

  get #end(): number {
    return this.#file.start + this.#file.sizeBytes;
  }

  /** Shorter at the end of the file. */
  #bytesAt(offset: number, wantedBytes: number): Buffer {
    const restBytes = Math.max(0, this.#end - offset);
    const length = Math.min(wantedBytes, restBytes);
    if (offset < this.#blockStart || offset + length > this.#blockStart + this.#block.length) {
      const block = Buffer.allocUnsafe(Math.min(Math.max(length, BLOCK_BYTES), restBytes));
      this.#block = block.subarray(0, this.#reader.readAt(this.#file.path, block, offset - this.#file.start));
      this.#blockStart = offset;
    }
    return this.#block.subarray(offset - this.#blockStart, offset - this.#blockStart + length);
  }
}
