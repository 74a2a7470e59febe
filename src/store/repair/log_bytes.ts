// SPDX-License-Identifier: Apache-2.0
/** Finds the intact records of a log that may be damaged: this store's, or another member's. Never blocks. */
import { Buffer } from "node:buffer";
import { BLANK_BYTES, frameRecord, MAGIC_BLANK, type RecordFrame } from "../../protocol/message/record.ts";
import { isRecordCrcValid } from "../../protocol/message/record_crc.ts";
import { isMediumError } from "../files/files.ts";
import { PAGE_BYTES, pageEnd } from "../files/bad_pages.ts";
import type { SegmentFiles } from "../files/segment_files.ts";
import { endsWithZero, MAGIC_AT, MAGIC_PREFIX } from "../log/log_scan.ts";
import { HEAD_BYTES, plausibleLength } from "../log/record_head.ts";
import type { LogRange } from "../read/damage_guard.ts";

const BLOCK_BYTES = 256 << 10;
/** A longer blank is checked only this far. */
const MAX_BLANK_BYTES = 8 << 20;
/** With more unreadable pages between two records, the disk as a whole is failing. */
const MAX_BAD_PAGES = 1024;

/** Reads within one file. The result ends early where the log ends or can't be read. */
export type ReadLog = (offset: number, bytes: number) => Promise<Buffer>;

export interface LogFormat {
  readonly fileBytes: number;
  /** Off unless the broker writes whole-record checksums: a producer may have sent that of another record. */
  readonly checksRecordCrc: boolean;
}

/** Consecutive intact records, perhaps followed by the blank that ends their file. */
export interface IntactRun extends LogRange {
  readonly bytes: Buffer;
  /** Their positions refer to `bytes`. */
  readonly frames: readonly RecordFrame[];
}

/** Reads within one file, up to the first unreadable page. @throws other I/O errors */
export async function readablePrefix(
  segments: SegmentFiles,
  offset: number,
  bytes: number,
  onUnreadable: () => void,
): Promise<Buffer> {
  const target = Buffer.allocUnsafe(bytes);
  const read = (from: number, to: number) =>
    segments.probe(target.subarray(from, to), offset + from).catch((error) => {
      if (!isMediumError(error)) throw error;
      onUnreadable();
      return 0;
    });
  let filled = await read(0, bytes);
  while (filled < bytes) {
    const count = await read(filled, pageEnd(offset + filled, segments.fileBytes) - offset);
    if (count === 0) break;
    filled += count;
  }
  return target.subarray(0, filled);
}

export class LogBytes {
  readonly #format: LogFormat;

  constructor(readonly read: ReadLog, format: LogFormat) {
    this.#format = format;
  }

  fileEnd(offset: number): number {
    return offset - offset % this.#format.fileBytes + this.#format.fileBytes;
  }

  /** About a block of records that end before `limit`. The run is empty if the first one is damaged. */
  async runAt(startOffset: number, limit: number, blockBytes = BLOCK_BYTES): Promise<IntactRun> {
    const fileRest = this.fileEnd(startOffset) - startOffset;
    const maxBytes = Math.min(fileRest, limit - startOffset);
    let bytes = await this.read(startOffset, Math.min(blockBytes, maxBytes));
    const firstBytes = blankBytes(bytes, fileRest) ?? plausibleLength(bytes, startOffset) ?? 0;
    if (firstBytes > bytes.length && firstBytes <= maxBytes) bytes = await this.read(startOffset, firstBytes);
    const frames: RecordFrame[] = [];
    let at = 0;
    for (let frame; (frame = this.#intactFrame(bytes, at, startOffset + at)); at += frame.totalBytes) {
      frames.push(frame);
    }
    const endsFile = at + (blankBytes(bytes.subarray(at), fileRest - at) ?? Infinity) <= bytes.length;
    return endsFile
      ? { startOffset, endOffset: startOffset + fileRest, bytes, frames }
      : { startOffset, endOffset: startOffset + at, bytes: bytes.subarray(0, at), frames };
  }

  /** A run that begins with the record at `offset`; undefined if there is no intact one. */
  async recordAt(offset: number): Promise<IntactRun | undefined> {
    const run = await this.runAt(offset, Infinity, HEAD_BYTES);
    return run.frames.length > 0 ? run : undefined;
  }

  /** Where the first intact record of a range begins. @throws if the disk as a whole is failing */
  async firstRecordIn({ startOffset, endOffset }: LogRange): Promise<number | undefined> {
    for (let offset = startOffset, badPages = 0; offset < endOffset;) {
      const wanted = Math.min(BLOCK_BYTES, this.fileEnd(offset) - offset, endOffset + BLANK_BYTES - offset);
      const bytes = await this.read(offset, wanted);
      for (
        let at = bytes.indexOf(MAGIC_PREFIX, MAGIC_AT);
        at >= 0;
        at = bytes.indexOf(MAGIC_PREFIX, at + 1)
      ) {
        const candidate = offset + at - MAGIC_AT;
        if (candidate < endOffset && await this.recordAt(candidate)) return candidate;
      }
      if (bytes.length < wanted) {
        if (++badPages > MAX_BAD_PAGES) {
          throw new Error(`the disk returns nothing from offset ${startOffset} on`);
        }
        offset = pageEnd(offset + bytes.length, this.#format.fileBytes);
      } else {
        // Blocks overlap, in case a boundary splits a record's size and magic number.
        offset += wanted === BLOCK_BYTES ? wanted - BLANK_BYTES : wanted;
      }
    }
    return undefined;
  }

  /** Where an intact record begins shortly before `offset`, or else the start of the file. */
  async boundaryBefore(offset: number): Promise<number> {
    const fileStart = this.fileEnd(offset) - this.#format.fileBytes;
    for (let back = PAGE_BYTES; offset - back > fileStart; back *= 4) {
      const found = await this.firstRecordIn({ startOffset: offset - back, endOffset: offset });
      if (found !== undefined) return found;
    }
    return fileStart;
  }

  #intactFrame(bytes: Buffer, at: number, physicalOffset: number): RecordFrame | undefined {
    const frame = frameRecord(bytes, at, true);
    if (typeof frame === "string" || frame.physicalOffset !== physicalOffset) return undefined;
    const hasWrongCrc = this.#format.checksRecordCrc &&
      isRecordCrcValid(bytes, at, frame.totalBytes) === false;
    return hasWrongCrc || endsWithZero(frame, bytes) ? undefined : frame;
  }
}

/** How much of the blank at the start of `bytes` must be readable; undefined if there is no blank. */
function blankBytes(bytes: Buffer, fileRest: number): number | undefined {
  const isBlank = fileRest < BLANK_BYTES ||
    (bytes.length >= BLANK_BYTES && bytes.readInt32BE(0) === fileRest &&
      bytes.readInt32BE(MAGIC_AT) === MAGIC_BLANK);
  return isBlank ? Math.min(fileRest, MAX_BLANK_BYTES) : undefined;
}
