// SPDX-License-Identifier: Apache-2.0
/**
 * Scans the log to find its end.
 *
 * A record is valid if its lengths are consistent, its body matches its checksum, its stored offset matches
 * its position, and no sector is missing. The format cannot reveal flipped bits in header, topic or
 * properties, a stale non-zero sector in the properties, or body damage with checkCRCOnRecover=false.
 */
import { Buffer } from "node:buffer";
import { BLANK_BYTES, frameRecord, type RecordFrame } from "../../protocol/message/record.ts";
import { isRecordCrcValid } from "../../protocol/message/record_crc.ts";
import type { SegmentFiles } from "../files/segment_files.ts";
import { HEAD_BYTES, plausibleLength } from "./record_head.ts";

const BLOCK_BYTES = 4 << 20;
/** The bytes shared by the magic numbers of both record versions. */
export const MAGIC_PREFIX = Buffer.of(0xda, 0xa3, 0x20);
export const MAGIC_AT = 4;
/** The unit of atomic disk writes. */
const SECTOR_BYTES = 512;

export interface ScanOptions {
  /** Where the first record must begin. */
  startOffset: number;
  /** The scan stops at or shortly after this offset, within the same file. */
  endOffset?: number;
  checkBodyCrc: boolean;
  /** Whether each record must have a whole-record checksum. */
  requireRecordCrc?: boolean;
  /** The record before `startOffset`, reported as the last one if the scan finds none. */
  before?: { physicalOffset: number; storeTimestampMs: number } | undefined;
  onProgress?: (offset: number) => void;
  /** Records stored after this time are checked for sectors lost in a power failure. */
  mayBeTornAfterMs?: number | undefined;
}

/** Why a scan through the log ended. */
export interface ScanEnd {
  /** One past the last good record (or blank). */
  endOffset: number;
  /** Store time of the last valid record; 0 if none. */
  storeTimestampMs: number;
  /** Where the last good record begins; -1 if none. */
  lastRecordOffset: number;
  /** Why the scan stopped: "END" at the end of the files, "ZEROS" at unwritten space. */
  reason:
    | "END"
    | "ZEROS"
    | "TRUNCATED"
    | "NO_MAGIC"
    | "LENGTHS"
    | "BODY_CRC"
    | "MISPLACED"
    | "TORN"
    | "RECORD_CRC";
}

/**
 * Scans from `startOffset` to the first invalid record. A record with the wrong stored offset is stale.
 * @param onRecord its `bytes` are valid only during the call
 */
export function scanLog(
  segments: SegmentFiles,
  options: ScanOptions,
  onRecord: (frame: RecordFrame, bytes: Buffer) => void,
): ScanEnd {
  const { checkBodyCrc, mayBeTornAfterMs = Infinity, endOffset = Infinity } = options;
  let block = Buffer.allocUnsafeSlow(Math.min(BLOCK_BYTES, segments.fileBytes));
  let offset = options.startOffset;
  let storeTimestampMs = options.before?.storeTimestampMs ?? 0;
  let lastRecordOffset = options.before?.physicalOffset ?? -1;
  const ended = (endOffset: number, reason: ScanEnd["reason"]) => {
    return { endOffset, storeTimestampMs, lastRecordOffset, reason };
  };
  while (segments.has(offset) && offset < endOffset) {
    options.onProgress?.(offset);
    const fileStart = segments.startOf(offset);
    const fileEnd = fileStart + segments.fileBytes;
    const wanted = Math.min(block.length, fileEnd - offset);
    const bytes = block.subarray(0, segments.read(block.subarray(0, wanted), offset));
    const isWholeRest = offset + bytes.length >= fileEnd || bytes.length < wanted;
    let at = 0;
    for (;;) {
      const physicalOffset = offset + at;
      const frame = fileEnd - physicalOffset < BLANK_BYTES ? "BLANK" : frameRecord(bytes, at, checkBodyCrc);
      if (frame === "BLANK") {
        offset = fileEnd;
        break;
      }
      if (frame === "TRUNCATED" && !isWholeRest) {
        // The record extends past this block: read again from its start, with a larger block if necessary.
        if (at === 0) {
          const length = plausibleLength(bytes, physicalOffset);
          if (length === undefined || length > fileEnd - physicalOffset) {
            return ended(physicalOffset, "LENGTHS");
          }
          block = Buffer.allocUnsafeSlow(length + BLANK_BYTES);
        }
        offset = physicalOffset;
        break;
      }
      if (typeof frame === "string") {
        return ended(physicalOffset, isZero(bytes, at) ? "ZEROS" : frame);
      }
      if (frame.physicalOffset !== physicalOffset) return ended(physicalOffset, "MISPLACED");
      if (frame.storeTimestampMs > mayBeTornAfterMs && isTorn(frame, bytes, offset - fileStart)) {
        return ended(physicalOffset, "TORN");
      }
      if (options.requireRecordCrc && isRecordCrcValid(bytes, at, frame.totalBytes) !== true) {
        return ended(physicalOffset, "RECORD_CRC");
      }
      onRecord(frame, bytes);
      storeTimestampMs = frame.storeTimestampMs;
      lastRecordOffset = physicalOffset;
      at += frame.totalBytes;
    }
  }
  return ended(offset, "END");
}

/** Like `scanLog`, but skips damaged ranges and reports them to `onDamage`. */
export function scanPastDamage(
  segments: SegmentFiles,
  options: ScanOptions & { endOffset: number },
  onRecord: (frame: RecordFrame, bytes: Buffer) => void,
  onDamage?: (startOffset: number, endOffset: number) => void,
): void {
  for (let { startOffset } = options; startOffset < options.endOffset;) {
    const end = scanLog(segments, { ...options, startOffset }, onRecord);
    const next = end.endOffset < options.endOffset ? nextValidRecord(segments, end.endOffset) : undefined;
    if (next === undefined) return;
    onDamage?.(end.endOffset, next.physicalOffset);
    startOffset = next.physicalOffset;
  }
}

/** The record at an offset, checked; undefined if there is none. */
export function recordAt(segments: SegmentFiles, offset: number): RecordFrame | undefined {
  const head = Buffer.alloc(HEAD_BYTES);
  const length = plausibleLength(head.subarray(0, segments.read(head, offset)), offset);
  if (length === undefined || length > segments.fileBytes) return undefined;
  const bytes = Buffer.allocUnsafe(length);
  if (segments.read(bytes, offset) < length) return undefined;
  const frame = frameRecord(bytes, 0, true);
  return typeof frame === "string" ? undefined : frame;
}

/** The first whole record that begins after `offset`; undefined if there is none. */
export function nextValidRecord(segments: SegmentFiles, offset: number): RecordFrame | undefined {
  const block = Buffer.allocUnsafeSlow(Math.min(BLOCK_BYTES, segments.fileBytes));
  let from = offset + 1;
  while (segments.has(from)) {
    const bytes = block.subarray(0, segments.read(block, from));
    const fileEnd = segments.startOf(from) + segments.fileBytes;
    for (let at = bytes.indexOf(MAGIC_PREFIX); at >= 0; at = bytes.indexOf(MAGIC_PREFIX, at + 1)) {
      const frame = at < MAGIC_AT ? undefined : recordAt(segments, from + at - MAGIC_AT);
      if (frame !== undefined) return frame;
    }
    // Blocks overlap, in case the boundary splits a record's size and magic number.
    const next = from + bytes.length - MAGIC_AT - MAGIC_PREFIX.length;
    from = from + bytes.length >= fileEnd || next <= from ? fileEnd : next;
  }
  return undefined;
}

/** Properties have no checksum, but never end with a zero byte. */
export function endsWithZero({ propertiesAt, propertiesBytes }: RecordFrame, bytes: Buffer): boolean {
  return propertiesBytes > 0 && bytes[propertiesAt + propertiesBytes - 1] === 0;
}

export function isZero(bytes: Buffer, at: number): boolean {
  const end = Math.min(bytes.length, at + BLANK_BYTES);
  for (let i = at; i < end; i++) if (bytes[i] !== 0) return false;
  return true;
}

/**
 * Whether part of the topic or properties never reached the disk and reads as zeros. Topics contain no zeros.
 * Properties may, but not at their end; a sector-aligned run of zeros counts as a lost sector.
 * @param blockPosition position of `bytes` in its file
 */
function isTorn(frame: RecordFrame, bytes: Buffer, blockPosition: number): boolean {
  const { topicAt, topicBytes, propertiesAt, propertiesBytes } = frame;
  if (bytes.subarray(topicAt, topicAt + topicBytes).includes(0)) return true;
  const end = propertiesAt + propertiesBytes;
  if (endsWithZero(frame, bytes)) return true;
  let sector = propertiesAt + (SECTOR_BYTES - (blockPosition + propertiesAt) % SECTOR_BYTES) % SECTOR_BYTES;
  for (; sector < end; sector += SECTOR_BYTES) {
    if (bytes[sector] !== 0 || (sector > propertiesAt && bytes[sector - 1] === 0)) continue;
    let zerosEnd = sector;
    while (zerosEnd < end && bytes[zerosEnd] === 0) zerosEnd++;
    if ((blockPosition + zerosEnd) % SECTOR_BYTES === 0) return true;
  }
  return false;
}
