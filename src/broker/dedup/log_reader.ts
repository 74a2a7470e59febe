// SPDX-License-Identifier: Apache-2.0
/** Reads the recent part of the log in blocks, between which the broker serves requests. */
import { Buffer } from "node:buffer";
import { nextTurn } from "../../base/loop/slices.ts";
import { BLANK_BYTES, emptyFrame, frameRecord, type RecordFrame } from "../../protocol/message/record.ts";
import { MAGIC_PREFIX } from "../../store/log/log_scan.ts";
import { plausibleLength } from "../../store/log/record_head.ts";
import type { MessageStore } from "../../store/message_store.ts";

export type ReadLog = Pick<
  MessageStore,
  "minPhysicalOffset" | "writtenOffset" | "nextLogFileOffset" | "readLog" | "recordBefore"
>;

/** The records of one block take about a millisecond to read. */
const BLOCK_BYTES = 512 << 10;
const MAGIC_AT = 4;

/** The offset of a record that is not after the first one stored at `timeMs` or later. @throws I/O errors */
export function offsetBefore(log: ReadLog, timeMs: number): number {
  let found = log.minPhysicalOffset;
  for (let low = found, high = log.writtenOffset; high - low > BLOCK_BYTES;) {
    const middle = Math.floor((low + high) / 2);
    const record = log.recordBefore(middle);
    if (record !== undefined && record.storeTimestampMs >= timeMs) high = middle;
    else {
      low = middle;
      found = record?.physicalOffset ?? found;
    }
  }
  return found;
}

export class LogReader {
  readonly #log: ReadLog;
  readonly #onRecord: (frame: RecordFrame, bytes: Buffer) => void;
  readonly #frame = emptyFrame();
  #block: Buffer | undefined;
  #wantedBytes = BLOCK_BYTES;

  /** @param onRecord its arguments are valid only during the call */
  constructor(log: ReadLog, onRecord: (frame: RecordFrame, bytes: Buffer) => void) {
    this.#log = log;
    this.#onRecord = onRecord;
  }

  /**
   * Reads one block, and skips what is damaged. One call at a time.
   * @param isWanted asked once the bytes are there
   * @returns the offset at which to go on @throws I/O errors
   */
  async read(offset: number, endOffset: number, isWanted: () => boolean): Promise<number> {
    await nextTurn();
    const log = this.#log;
    if (!isWanted()) return offset;
    if (offset < log.minPhysicalOffset) return log.minPhysicalOffset;
    if (this.#block?.length !== this.#wantedBytes) this.#block = Buffer.allocUnsafeSlow(this.#wantedBytes);
    this.#wantedBytes = BLOCK_BYTES;
    const block = this.#block;
    const count = await log.readLog(block, 0, offset, Math.min(block.length, endOffset - offset));
    if (!isWanted()) return offset;
    return count === 0 ? log.nextLogFileOffset(offset) : this.#walk(block.subarray(0, count), offset);
  }

  #walk(bytes: Buffer, offset: number): number {
    const fileEnd = this.#log.nextLogFileOffset(offset);
    for (let at = 0;;) {
      if (fileEnd - offset - at < BLANK_BYTES) return fileEnd;
      const frame = frameRecord(bytes, at, false, this.#frame);
      if (frame === "BLANK") return fileEnd;
      if (frame === "TRUNCATED" && (at > 0 || this.#makeRoom(bytes, offset))) return offset + at;
      if (typeof frame !== "string" && frame.physicalOffset === offset + at) {
        this.#onRecord(frame, bytes);
        at += frame.totalBytes;
        continue;
      }
      const magicAt = bytes.indexOf(MAGIC_PREFIX, at + MAGIC_AT + 1);
      if (magicAt < 0) return offset + Math.max(at + 1, bytes.length - BLANK_BYTES);
      at = magicAt - MAGIC_AT;
    }
  }

  /** @returns whether the first record is longer than a block, and the next read will get all of it */
  #makeRoom(bytes: Buffer, offset: number): boolean {
    const totalBytes = plausibleLength(bytes, offset) ?? 0;
    if (totalBytes <= this.#block!.length) return false;
    this.#wantedBytes = totalBytes;
    return true;
  }
}
