// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { frameSizeError, protocolError } from "./errors.ts";
import { FRAME_HEADER_BYTES, MAX_PAYLOAD_BYTES, PREFACE } from "./frames.ts";

export interface FrameSink {
  /** The payload lies in `bytes` from `start` to `end`, and is never overwritten. */
  onFrame(type: number, flags: number, streamId: number, bytes: Buffer, start: number, end: number): void;
}

/** Cuts a connection's bytes into frames. Only a frame that spans chunks is copied. */
export class FrameSplitter {
  readonly #sink: FrameSink;
  #preface: Buffer;
  /** An incomplete frame. It has the size of a frame header until that is complete. */
  #partial: Buffer | undefined;
  #partialBytes = 0;

  /** @param preface what must precede the first frame */
  constructor(sink: FrameSink, preface: Buffer = PREFACE) {
    this.#sink = sink;
    this.#preface = preface;
  }

  /**
   * Cuts the frames that begin from `at` on and before `until`.
   * @returns where to go on @throws ConnectionError
   */
  push(chunk: Buffer, at = 0, until = chunk.length): number {
    if (this.#preface.length > 0) at = this.#skipPreface(chunk);
    const end = Math.min(until, chunk.length);
    while (at < end) {
      if (this.#partial !== undefined) {
        at += this.#fill(this.#partial, chunk, at);
        continue;
      }
      const size = chunk.length - at < FRAME_HEADER_BYTES ? FRAME_HEADER_BYTES : frameBytes(chunk, at);
      if (at + size <= chunk.length) {
        this.#emit(chunk, at, at + size);
        at += size;
      } else this.#partial = Buffer.allocUnsafe(size);
    }
    return at;
  }

  #skipPreface(chunk: Buffer): number {
    const count = Math.min(chunk.length, this.#preface.length);
    if (chunk.compare(this.#preface, 0, count, 0, count) !== 0) {
      throw protocolError("the client does not speak HTTP/2");
    }
    this.#preface = count < this.#preface.length ? this.#preface.subarray(count) : NO_PREFACE;
    return count;
  }

  /** Returns the number of bytes taken from `chunk`. */
  #fill(partial: Buffer, chunk: Buffer, at: number): number {
    const count = chunk.copy(partial, this.#partialBytes, at);
    this.#partialBytes += count;
    if (this.#partialBytes < partial.length) return count;
    const size = frameBytes(partial, 0);
    if (size > partial.length) {
      this.#partial = Buffer.concat([partial], size);
    } else {
      this.#partial = undefined;
      this.#partialBytes = 0;
      this.#emit(partial, 0, size);
    }
    return count;
  }

  #emit(bytes: Buffer, at: number, end: number): void {
    this.#sink.onFrame(
      bytes[at + 3],
      bytes[at + 4],
      uint31(bytes, at + 5),
      bytes,
      at + FRAME_HEADER_BYTES,
      end,
    );
  }
}

export const NO_PREFACE = Buffer.alloc(0);

/** Reads four bytes without their first bit, which is reserved. */
export function uint31(bytes: Buffer, at: number): number {
  return (bytes[at] & 0x7f) << 24 | bytes[at + 1] << 16 | bytes[at + 2] << 8 | bytes[at + 3];
}

function frameBytes(bytes: Buffer, at: number): number {
  const length = bytes[at] << 16 | bytes[at + 1] << 8 | bytes[at + 2];
  if (length > MAX_PAYLOAD_BYTES) throw frameSizeError(`a frame exceeds ${MAX_PAYLOAD_BYTES} bytes`);
  return FRAME_HEADER_BYTES + length;
}
