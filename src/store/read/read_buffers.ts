// SPDX-License-Identifier: Apache-2.0
/**
 * Buffers that messages are read into, used again by later reads. Those who read a backlog ask for some kilobytes
 * thousands of times a second: were each a new buffer, garbage would be collected many times a second, and every
 * sender waits meanwhile.
 */
import { Buffer } from "node:buffer";

/** Longer responses are sent without a copy, so their buffers cannot be reused soon. */
export const MAX_POOLED_BYTES = 32 << 10;
const MIN_BYTES = 1 << 10;
/** Of each size that wait. */
const MAX_WAITING = 32;

export class ReadBuffers {
  /** By the size's power of two. */
  readonly #waiting = new Map<number, Buffer[]>();

  /** A buffer of at least so many bytes, which may hold anything. */
  take(bytes: number): Buffer {
    if (bytes > MAX_POOLED_BYTES) return Buffer.allocUnsafeSlow(bytes);
    const size = Math.max(MIN_BYTES, 1 << (32 - Math.clz32(bytes - 1)));
    return this.#waiting.get(size)?.pop() ?? Buffer.allocUnsafeSlow(size);
  }

  /** Takes a buffer back that came from here. Nobody may look into it any more. */
  giveBack(buffer: Buffer): void {
    const size = buffer.length;
    if (size > MAX_POOLED_BYTES) return;
    const waiting = this.#waiting.get(size);
    if (waiting === undefined) this.#waiting.set(size, [buffer]);
    else if (waiting.length < MAX_WAITING) waiting.push(buffer);
  }
}
