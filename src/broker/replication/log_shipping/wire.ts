// SPDX-License-Identifier: Apache-2.0
/**
 * The replication wire format. [RMQ DefaultHAConnection, DefaultHAClient]
 *
 * ```
 * slave → master   report: slaveMaxOffset 8
 * master → slave   frame:  physicalOffset 8 · bodyBytes 4 · body (log bytes; empty in a heartbeat)
 * ```
 * A body lies within one file of the log and may begin and end anywhere in a record.
 */
import { Buffer } from "node:buffer";

export const REPORT_BYTES = 8;
export const FRAME_HEAD_BYTES = 12;
/** Apache's slave has a 4 MiB buffer and hangs on a larger frame. */
export const MAX_BODY_BYTES = (4 << 20) - FRAME_HEAD_BYTES;

export function writeOffset(target: Buffer, offset: number, at: number): void {
  target.writeUInt32BE(Math.floor(offset / 0x100000000), at);
  target.writeUInt32BE(offset % 0x100000000, at + 4);
}

/** Inexact beyond the safe integer range, which no real log reaches. */
export function readOffset(source: Buffer, at: number): number {
  return source.readInt32BE(at) * 0x100000000 + source.readUInt32BE(at + 4);
}

export function writeFrameHead(target: Buffer, physicalOffset: number, bodyBytes: number, at: number): void {
  writeOffset(target, physicalOffset, at);
  target.writeInt32BE(bodyBytes, at + 8);
}

/** Extracts the latest report from a slave's stream, in which reports may be split or coalesced. */
export class ReportReader {
  #rest = Buffer.alloc(REPORT_BYTES);
  #restBytes = 0;

  /** @returns the newest complete report, if any */
  read(bytes: Buffer): number | undefined {
    const total = this.#restBytes + bytes.length;
    const wholeEnd = total - total % REPORT_BYTES;
    if (wholeEnd === 0) {
      bytes.copy(this.#rest, this.#restBytes);
      this.#restBytes = total;
      return undefined;
    }
    // Negative if the last complete report starts in the buffered remainder.
    const lastAt = wholeEnd - REPORT_BYTES - this.#restBytes;
    let report: number;
    if (lastAt < 0) {
      bytes.copy(this.#rest, this.#restBytes);
      report = readOffset(this.#rest, 0);
    } else {
      report = readOffset(bytes, lastAt);
    }
    const restAt = wholeEnd - this.#restBytes;
    this.#restBytes = total - wholeEnd;
    bytes.copy(this.#rest, 0, restAt);
    return report;
  }
}

export function encodeReport(offset: number): Buffer {
  const report = Buffer.allocUnsafe(REPORT_BYTES);
  writeOffset(report, offset, 0);
  return report;
}

/** Where the head of a frame has its fields. */
export interface HeadLayout {
  readonly bytes: number;
  offsetOf(head: Buffer): number;
  bodyBytesOf(head: Buffer): number;
}

const CLASSIC_HEAD: HeadLayout = {
  bytes: FRAME_HEAD_BYTES,
  offsetOf: (head) => readOffset(head, 0),
  bodyBytesOf: (head) => head.readInt32BE(8),
};

export interface FrameListener {
  /** Called at the start of a frame. Throw to reject it. `head` is valid only during the call. */
  onHead(physicalOffset: number, bodyBytes: number, head: Buffer): void;
  /** Called with each piece of the body. */
  onBody(physicalOffset: number, bytes: Buffer): void;
}

/** Splits the master's stream into frames. Bodies are passed on in pieces, without buffering. */
export class FrameReader {
  readonly #listener: FrameListener;
  readonly #layout: HeadLayout;
  readonly #head: Buffer;
  #headBytes = 0;
  /** The log offset of the next body byte. */
  #bodyOffset = 0;
  #bodyRest = 0;

  constructor(listener: FrameListener, layout = CLASSIC_HEAD) {
    this.#listener = listener;
    this.#layout = layout;
    this.#head = Buffer.alloc(layout.bytes);
  }

  /** @throws the listener's error, after which the reader is unusable */
  read(bytes: Buffer): void {
    for (let at = 0; at < bytes.length;) {
      at += this.#bodyRest > 0 ? this.#takeBody(bytes, at) : this.#takeHead(bytes, at);
    }
  }

  #takeBody(bytes: Buffer, at: number): number {
    const count = Math.min(this.#bodyRest, bytes.length - at);
    const offset = this.#bodyOffset;
    this.#bodyOffset += count;
    this.#bodyRest -= count;
    this.#listener.onBody(offset, bytes.subarray(at, at + count));
    return count;
  }

  #takeHead(bytes: Buffer, at: number): number {
    const count = Math.min(this.#head.length - this.#headBytes, bytes.length - at);
    bytes.copy(this.#head, this.#headBytes, at, at + count);
    this.#headBytes += count;
    if (this.#headBytes === this.#head.length) {
      this.#headBytes = 0;
      this.#bodyOffset = this.#layout.offsetOf(this.#head);
      const bodyBytes = this.#layout.bodyBytesOf(this.#head);
      this.#bodyRest = Math.max(0, bodyBytes);
      this.#listener.onHead(this.#bodyOffset, bodyBytes, this.#head);
    }
    return count;
  }
}
