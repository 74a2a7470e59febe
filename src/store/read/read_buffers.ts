// SPDX-License-Identifier: Apache-2.0
/**
 * Pool of read buffers. Backlog consumers read a few kilobytes thousands of times a second; allocating each
 * time would cause frequent garbage collection, which stalls producers.
 */
import { Buffer } from "node:buffer";

/** The default limit of a pull. [RMQ maxTransferBytesOnMessageInMemory] */
const MAX_POOLED_BYTES = 256 << 10;
const MIN_BYTES = 1 << 10;
/** Free buffers kept per size. */
const MAX_WAITING = 32;
const MAX_WAITING_BYTES = 2 << 20;

export class ReadBuffers {
  /** By size, a power of two. */
  readonly #waiting = new Map<number, Buffer[]>();

  /** An uninitialized buffer of at least `bytes`. */
  take(bytes: number): Buffer {
    if (bytes > MAX_POOLED_BYTES) return Buffer.allocUnsafeSlow(bytes);
    const size = Math.max(MIN_BYTES, 1 << (32 - Math.clz32(bytes - 1)));
    return this.#waiting.get(size)?.pop() ?? Buffer.allocUnsafeSlow(size);
  }

  /** Returns a buffer from `take`, which must not be used afterwards. */
  giveBack(buffer: Buffer): void {
    const size = buffer.length;
    if (size > MAX_POOLED_BYTES) return;
    const waiting = this.#waiting.get(size);
    if (waiting === undefined) this.#waiting.set(size, [buffer]);
    else if (waiting.length < Math.min(MAX_WAITING, MAX_WAITING_BYTES / size)) waiting.push(buffer);
  }
}
