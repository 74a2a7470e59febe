// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { EventEmitter } from "node:events";
import type { Socket } from "node:net";

interface Waiting {
  readonly piece: Uint8Array;
  taken: number;
  readonly onTaken: (error?: Error | null) => void;
}

/**
 * The part of a `Socket` that a connection uses. The test decides how many bytes the kernel accepts. Bytes
 * are copied only then, which exposes a sender that reuses its buffer too early.
 */
export class SlowSocket extends EventEmitter {
  readonly remoteAddress = "127.0.0.1";
  readonly localAddress = "127.0.0.1";
  readonly localPort = 10911;
  isPaused = false;
  hasEnded = false;
  /** Total over all writes. */
  takenBytes = 0;
  #room = Infinity;
  readonly #waiting: Waiting[] = [];
  readonly #received: Buffer[] = [];

  constructor(readonly remotePort: number) {
    super();
  }

  asSocket(): Socket {
    return this as unknown as Socket;
  }

  get writableLength(): number {
    return this.#waiting.reduce((bytes, { piece, taken }) => bytes + piece.length - taken, 0);
  }

  /** The bytes that the peer has received since the last call. */
  received(): Buffer {
    return Buffer.concat(this.#received.splice(0));
  }

  /** Sets how many more bytes the kernel accepts. */
  setRoom(bytes: number): void {
    this.#room = bytes;
    this.#take();
  }

  write(piece: Uint8Array, onTaken: (error?: Error | null) => void = () => {}): void {
    this.#waiting.push({ piece, taken: 0, onTaken });
    this.#take();
  }

  #take(): void {
    while (this.#waiting.length > 0) {
      const [first] = this.#waiting;
      const { piece, taken, onTaken } = first;
      const end = Math.min(piece.length, taken + this.#room);
      this.#received.push(Buffer.from(piece.subarray(taken, end)));
      this.#room -= end - taken;
      this.takenBytes += end - taken;
      first.taken = end;
      if (end < piece.length) return;
      this.#waiting.shift();
      queueMicrotask(onTaken);
    }
  }

  setNoDelay(): void {}

  pause(): void {
    this.isPaused = true;
  }

  resume(): void {
    this.isPaused = false;
  }

  end(): void {
    this.hasEnded = true;
  }

  destroy(): void {
    this.hasEnded = true;
    this.emit("close");
  }
}
