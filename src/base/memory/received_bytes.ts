// SPDX-License-Identifier: Apache-2.0

/** Smaller buffers are cheaper to leave to the garbage collector. */
const MIN_BYTES = 4096;

/**
 * A reference-counted buffer read from a socket, freed with the last response to its requests. Left to the
 * garbage collector, these buffers would be most of a busy broker's memory.
 */
export class ReceivedBytes {
  #bytes: Uint8Array | undefined;
  /** One for the connection while it parses the buffer, and one for each request in flight. */
  #readerCount = 1;

  /** Only a view that covers its whole `ArrayBuffer` is ever freed. */
  static of(bytes: Uint8Array): ReceivedBytes {
    const isWhole = bytes.length >= MIN_BYTES && bytes.length === bytes.buffer.byteLength;
    return isWhole ? new ReceivedBytes(bytes) : ReceivedBytes.LEFT_ALONE;
  }

  /** Stands for every buffer that is left to the garbage collector. */
  static readonly LEFT_ALONE = new ReceivedBytes(undefined);

  private constructor(bytes: Uint8Array | undefined) {
    this.#bytes = bytes;
  }

  /** Adds a reader, which must call `release` once. */
  retain(): void {
    if (this.#bytes !== undefined) this.#readerCount++;
  }

  /** Removes a reader. After the last one the buffer is detached. */
  release(): void {
    if (this.#bytes === undefined || --this.#readerCount > 0) return;
    (this.#bytes.buffer as ArrayBuffer).transfer(0);
    this.#bytes = undefined;
  }

  /** Leaves the buffer to the garbage collector, so that views of it stay valid. */
  keep(): void {
    this.#bytes = undefined;
  }
}
