// SPDX-License-Identifier: Apache-2.0
/**
 * A connection's output. Frames are encoded back to back into pooled buffers, and large bodies are inserted
 * without copying. Everything accumulated is sent as one `Batch`.
 */
import { Buffer } from "node:buffer";

const BUFFER_BYTES = 65_536;
/** For connections that send little, since thousands may send in one turn. */
const SMALL_BUFFER_BYTES = 1024;
const NO_BYTES = Buffer.alloc(0);

/** Reusable buffers of one size. */
class Pool {
  readonly #buffers: Buffer[] = [];

  constructor(readonly bufferBytes: number, readonly maxCount: number) {}

  take(): Buffer {
    return this.#buffers.pop() ?? Buffer.allocUnsafeSlow(this.bufferBytes);
  }

  giveBack(buffer: Buffer): void {
    if (this.#buffers.length < this.maxCount) this.#buffers.push(buffer);
  }
}

const large = new Pool(BUFFER_BYTES, 64);
const small = new Pool(SMALL_BUFFER_BYTES, 2048);

/** The pieces of one write, in order. */
export class Batch {
  constructor(
    readonly pieces: readonly Uint8Array[],
    readonly byteCount: number,
    readonly buffers: readonly Buffer[],
    readonly onSent?: readonly (() => void)[],
  ) {}

  /** Returns the buffers to their pools. Call only after the kernel has accepted every piece. */
  recycle(): void {
    for (const buffer of this.buffers) {
      if (buffer.length === SMALL_BUFFER_BYTES) small.giveBack(buffer);
      else if (buffer.length === BUFFER_BYTES) large.giveBack(buffer);
    }
    if (this.onSent !== undefined) { for (const listener of this.onSent) listener(); }
  }
}

/** 1 for ASCII characters that need no escape in JSON. */
const IS_PLAIN = new Uint8Array(128).map((_, char) => char >= 0x20 && char !== 0x22 && char !== 0x5c ? 1 : 0);

export class ByteWriter {
  /** The current buffer and write position. `reserve` may change both. */
  bytes: Buffer = NO_BYTES;
  at = 0;
  /** Start of the current frame, which moves as a whole when the buffer is full. */
  #frameStart = 0;
  /** The part of `bytes` before this position is already in `#pieces`. */
  #sealed = 0;
  #pieces: Uint8Array[] = [];
  #buffers: Buffer[] = [];
  #piecesByteCount = 0;
  #onSent: (() => void)[] | undefined;
  /** The last batch would have fit in a small buffer. */
  #sendsLittle = true;

  /** The size of the batch that `take` would return. */
  get byteCount(): number {
    return this.#piecesByteCount + this.at - this.#sealed;
  }

  beginFrame(): void {
    this.#frameStart = this.at;
  }

  /** Start of the current frame in `bytes`. Invalid after `appendPiece`. */
  get frameStart(): number {
    return this.#frameStart;
  }

  /** Discards everything written since `beginFrame`. */
  dropFrame(): void {
    this.at = this.#frameStart;
  }

  /** Makes room for `count` more bytes in `bytes`. */
  reserve(count: number): void {
    if (this.at + count > this.bytes.length) this.#moveFrame(count);
  }

  /** Appends bytes without copying them; they must not change until they are sent. */
  appendPiece(piece: Uint8Array): void {
    this.#seal();
    this.#pieces.push(piece);
    this.#piecesByteCount += piece.length;
    this.#frameStart = this.at;
  }

  /** Calls `listener` when the batch with everything written so far is recycled. */
  whenSent(listener: () => void): void {
    this.#onSent ??= [];
    this.#onSent.push(listener);
  }

  /** Returns everything written and resets the writer. */
  take(): Batch {
    this.#seal();
    if (this.bytes.length > 0) this.#buffers.push(this.bytes);
    const batch = new Batch(this.#pieces, this.#piecesByteCount, this.#buffers, this.#onSent);
    this.#onSent = undefined;
    this.#sendsLittle = batch.byteCount <= SMALL_BUFFER_BYTES;
    this.bytes = NO_BYTES;
    this.at = 0;
    this.#frameStart = 0;
    this.#sealed = 0;
    this.#piecesByteCount = 0;
    this.#pieces = [];
    this.#buffers = [];
    return batch;
  }

  int16(value: number): void {
    this.reserve(2);
    this.at = this.bytes.writeInt16BE(value, this.at);
  }

  int32(value: number): void {
    this.reserve(4);
    this.at = this.bytes.writeInt32BE(value, this.at);
  }

  /** Copies bytes. */
  raw(source: Uint8Array): void {
    this.reserve(source.length);
    this.bytes.set(source, this.at);
    this.at += source.length;
  }

  /** Copies a few bytes. The caller must have reserved the space. */
  short(source: Uint8Array, start: number, end: number): void {
    const bytes = this.bytes;
    let at = this.at;
    for (let from = start; from < end; from++) bytes[at++] = source[from];
    this.at = at;
  }

  /** An integer in decimal ASCII digits. */
  decimal(value: number): void {
    if (value !== (value & 0x7fffffff)) {
      this.utf8(String(value));
      return;
    }
    let digits = 1;
    for (let power = 10; power <= value; power *= 10) digits++;
    this.reserve(digits);
    const end = this.at + digits;
    for (let at = end - 1, rest = value; at >= this.at; at--) {
      const next = (rest / 10) | 0;
      this.bytes[at] = 0x30 + rest - next * 10;
      rest = next;
    }
    this.at = end;
  }

  utf8(text: string): void {
    this.reserve(text.length);
    if (this.#plain(text)) return;
    const length = Buffer.byteLength(text);
    this.reserve(length);
    this.at += this.bytes.write(text, this.at, "utf8");
  }

  /** A JSON string with its quotes. */
  json(text: string): void {
    this.reserve(text.length + 2);
    this.bytes[this.at++] = 0x22;
    if (this.#plain(text)) {
      this.bytes[this.at++] = 0x22;
      return;
    }
    this.at--;
    this.utf8(JSON.stringify(text));
  }

  /**
   * Writes ASCII text that needs no escapes into reserved space. Otherwise writes nothing and returns false.
   */
  #plain(text: string): boolean {
    const bytes = this.bytes;
    let at = this.at;
    for (let i = 0; i < text.length; i++) {
      const char = text.charCodeAt(i);
      if (char >= 128 || IS_PLAIN[char] === 0) return false;
      bytes[at++] = char;
    }
    this.at = at;
    return true;
  }

  /** Moves the partial frame to a buffer with space for `count` more bytes. */
  #moveFrame(count: number): void {
    const begunBytes = this.at - this.#frameStart;
    const buffer = this.#bufferFor(begunBytes + count);
    if (begunBytes > 0) this.bytes.copy(buffer, 0, this.#frameStart, this.at);
    this.at = this.#frameStart;
    this.#seal();
    if (this.bytes.length > 0) this.#buffers.push(this.bytes);
    this.bytes = buffer;
    this.#frameStart = 0;
    this.#sealed = 0;
    this.at = begunBytes;
  }

  #bufferFor(bytes: number): Buffer {
    const isFirst = this.bytes.length === 0;
    if (isFirst && this.#sendsLittle && bytes <= SMALL_BUFFER_BYTES) return small.take();
    return bytes <= BUFFER_BYTES ? large.take() : Buffer.allocUnsafeSlow(bytes * 2);
  }

  #seal(): void {
    if (this.at === this.#sealed) return;
    this.#pieces.push(this.bytes.subarray(this.#sealed, this.at));
    this.#piecesByteCount += this.at - this.#sealed;
    this.#sealed = this.at;
  }
}
