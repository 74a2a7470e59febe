// SPDX-License-Identifier: Apache-2.0
/**
 * Cuts a byte stream into frames. [RMQ NettyDecoder, RemotingCommand]
 *
 * ```
 * 0   int32   L, what follows: 4 + H + B
 * 4   uint8   header encoding: 0 JSON, 1 ROCKETMQ
 * 5   uint24  H, length of the header
 * 8   H bytes header
 * …   B bytes body, B = L - 4 - H
 * ```
 */
import { Buffer } from "node:buffer";
import { ReceivedBytes } from "../base/memory/received_bytes.ts";
import { FrameError } from "./errors.ts";

/** The largest frame that peers accept, with its length field. [RMQ com.rocketmq.remoting.frameMaxLength] */
export const MAX_FRAME_BYTES = 16_777_216;

/** Bytes of a frame before its header. */
export const FRAME_PREFIX_BYTES = 8;

const LENGTH_BYTES = 4;
const FIRST_GATHER_BYTES = 4096;
const NO_BYTES = Buffer.alloc(0);

/**
 * `push` a chunk, then call `next` until it returns false.
 *
 * A frame inside one chunk is returned as a range of that chunk. A frame that spans chunks is gathered in its
 * own buffer, which grows with the bytes received rather than the announced length.
 */
export class FrameCutter {
  /** After `next()` returns true, the frame is `bytes[start..end)`, including its length field. */
  bytes: Buffer = NO_BYTES;
  start = 0;
  end = 0;
  /** True if `bytes` belongs to this frame alone. */
  isGathered = false;
  #chunk: Buffer = NO_BYTES;
  #at = 0;
  /** An incomplete length field. */
  #partialLength: Buffer = NO_BYTES;
  #gathered: Buffer | null = null;
  #gatheredBytes = 0;
  #gatheredFrameBytes = 0;
  #isFirst = true;

  /** Adds a chunk, which must not be modified afterwards. Call only after `next()` has returned false. */
  push(chunk: Uint8Array): void {
    const bytes = chunk instanceof Buffer ? chunk : Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
    this.#chunk = this.#partialLength.length > 0 ? Buffer.concat([this.#partialLength, bytes]) : bytes;
    this.#partialLength = NO_BYTES;
    this.#at = 0;
  }

  /**
   * Moves to the next whole frame; false when more bytes are needed.
   * @throws FrameError if the stream is malformed; the cutter is unusable afterwards
   */
  next(): boolean {
    if (this.#gathered !== null) return this.#nextGathered();
    const left = this.#chunk.length - this.#at;
    if (left < LENGTH_BYTES) {
      if (left > 0) this.#partialLength = Buffer.from(this.#chunk.subarray(this.#at));
      this.#dropChunk();
      return false;
    }
    const frameBytes = this.#frameBytes(this.#chunk, this.#at);
    if (left < frameBytes) {
      this.#gatheredFrameBytes = frameBytes;
      this.#gathered = NO_BYTES;
      this.#take(left);
      return false;
    }
    this.bytes = this.#chunk;
    this.isGathered = false;
    this.start = this.#at;
    this.#at += frameBytes;
    this.end = this.#at;
    return true;
  }

  /** Bytes allocated for an incomplete frame. */
  get reservedBytes(): number {
    return this.#gathered === null ? this.#partialLength.length : this.#gathered.length;
  }

  /** The size of the chunk that has frames left. */
  get chunkBytes(): number {
    return this.#chunk.length;
  }

  /** The announced length of an incomplete frame. */
  get incompleteBytes(): number {
    return this.#gathered === null ? 0 : this.#gatheredFrameBytes;
  }

  /** Frees an incomplete frame at once. The cutter is unusable afterwards. */
  discard(): void {
    if (this.#gathered !== null) ReceivedBytes.of(this.#gathered).release();
    this.#gathered = null;
  }

  #nextGathered(): boolean {
    this.#take(Math.min(this.#gatheredFrameBytes - this.#gatheredBytes, this.#chunk.length - this.#at));
    if (this.#gatheredBytes < this.#gatheredFrameBytes) return false;
    this.bytes = this.#gathered!;
    this.isGathered = true;
    this.start = 0;
    this.end = this.#gatheredFrameBytes;
    this.#gathered = null;
    this.#gatheredBytes = 0;
    return true;
  }

  /** Moves `count` bytes from the chunk to the gather buffer, growing it as needed. */
  #take(count: number): void {
    const bytes = this.#gatheredBytes + count;
    if (bytes > this.#gathered!.length) {
      const room = Math.min(Math.max(bytes * 4, FIRST_GATHER_BYTES), this.#gatheredFrameBytes);
      const grown = Buffer.allocUnsafeSlow(room);
      this.#gathered!.copy(grown, 0, 0, this.#gatheredBytes);
      ReceivedBytes.of(this.#gathered!).release();
      this.#gathered = grown;
    }
    this.#chunk.copy(this.#gathered!, this.#gatheredBytes, this.#at, this.#at + count);
    this.#gatheredBytes = bytes;
    this.#at += count;
    if (this.#at === this.#chunk.length) this.#dropChunk();
  }

  #dropChunk(): void {
    this.#chunk = NO_BYTES;
    this.#at = 0;
  }

  /** The length of the frame at `at`, its length field included. */
  #frameBytes(bytes: Buffer, at: number): number {
    const length = bytes.readInt32BE(at);
    const frameBytes = length + LENGTH_BYTES;
    if (length < LENGTH_BYTES || frameBytes > MAX_FRAME_BYTES) throw foreignBytes(length, this.#isFirst);
    this.#isFirst = false;
    return frameBytes;
  }
}

/** What the first bytes of other protocols look like when read as a length. */
const FOREIGN: readonly (readonly [firstWord: number, text: string])[] = [
  [0x50524f58, "the PROXY protocol is not supported"],
  [0x0d0a0d0a, "the PROXY protocol (version 2) is not supported"],
  [0x47455420, "this port does not speak HTTP"],
  [0x504f5354, "this port does not speak HTTP"],
];

function foreignBytes(word: number, isFirst: boolean): FrameError {
  if (isFirst) {
    // A TLS record of type handshake, version 3.x.
    if (word >>> 16 === 0x1603) return new FrameError("a TLS handshake began inside the connection");
    for (const [firstWord, text] of FOREIGN) if (firstWord === word) return new FrameError(text);
  }
  return new FrameError(`invalid frame length ${word}`);
}
