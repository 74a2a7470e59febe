// SPDX-License-Identifier: Apache-2.0
/** Collects a connection's packets for one socket write at the end of the turn. An idle one holds no buffer. */
import { Buffer } from "node:buffer";
import type { Socket } from "node:net";
import { setImmediate } from "node:timers";
import { atEndOfTurn } from "../../base/turn.ts";
import { NO_BYTES } from "./framer.ts";
import { binaryFrameHeader } from "./websocket.ts";

/** Longer payloads are passed to the socket as they are, so a thousand subscribers share one copy. */
export const MAX_COPIED_BYTES = 16 << 10;
/** What one connection may send in one turn, apart from its last packet. */
const TURN_BYTES = 256 << 10;
const MIN_BUFFER_BYTES = 128;
const MAX_FIRST_BUFFER_BYTES = 64 << 10;

export class Output {
  /** The target of `reserve`. */
  buffer = NO_BYTES;
  isWebSocket = false;
  /** Bytes written since the socket last had room. */
  backlogBytes = 0;
  readonly #socket: Socket;
  readonly #listener: { onRoom(): void };
  /** The bytes of `buffer` in [start, at) follow `#chunks`. */
  #start = 0;
  #at = 0;
  #chunks: Buffer[] | undefined;
  #turnBytes = 0;
  #lastTurnBytes = 0;
  #needsDrain = false;

  /** `listener.onRoom` is called some time after `hasRoom` was false. */
  constructor(socket: Socket, listener: { onRoom(): void }) {
    this.#socket = socket;
    this.#listener = listener;
  }

  get hasRoom(): boolean {
    return !this.#needsDrain && this.#turnBytes < TURN_BYTES;
  }

  /** @returns the position in `buffer` that the caller fills at once */
  reserve(bytes: number): number {
    this.#count(bytes);
    if (this.#at + bytes > this.buffer.length) {
      this.#cut();
      const expected = Math.min(Math.max(this.#lastTurnBytes, this.#turnBytes * 2), MAX_FIRST_BUFFER_BYTES);
      this.buffer = Buffer.allocUnsafe(Math.max(bytes, expected, MIN_BUFFER_BYTES));
      this.#start = this.#at = 0;
    }
    return (this.#at += bytes) - bytes;
  }

  /** `bytes` must never change if they are more than `MAX_COPIED_BYTES`. */
  write(bytes: Buffer): void {
    if (bytes.length > MAX_COPIED_BYTES) {
      this.#count(bytes.length);
      this.#cut();
      (this.#chunks ??= []).push(bytes);
    } else if (bytes.length > 0) {
      const at = this.reserve(bytes.length);
      this.buffer.set(bytes, at);
    }
  }

  /** Sends the packets so far, then bytes of the WebSocket protocol itself. */
  writeUnframed(bytes: Buffer): void {
    this.flush();
    this.#send(bytes);
  }

  readonly flush = (): void => {
    const turnBytes = this.#turnBytes;
    if (turnBytes === 0) return;
    this.#cut();
    const chunks = this.#chunks!;
    this.#chunks = undefined;
    this.buffer = NO_BYTES;
    this.#start = this.#at = this.#turnBytes = 0;
    this.#lastTurnBytes = turnBytes;
    if (this.isWebSocket) chunks.unshift(binaryFrameHeader(turnBytes));
    if (chunks.length > 1 && turnBytes <= MAX_COPIED_BYTES) this.#send(Buffer.concat(chunks));
    else for (const chunk of chunks) this.#send(chunk);
    if (turnBytes >= TURN_BYTES && !this.#needsDrain) setImmediate(() => this.#listener.onRoom());
  };

  #send(bytes: Buffer): void {
    if (!this.#socket.writable) return;
    if (this.#needsDrain) this.backlogBytes += bytes.length;
    if (this.#socket.write(bytes) || this.#needsDrain) return;
    this.#needsDrain = true;
    this.#socket.once("drain", () => {
      this.#needsDrain = false;
      this.backlogBytes = 0;
      this.#listener.onRoom();
    });
  }

  #count(bytes: number): void {
    if (this.#turnBytes === 0) atEndOfTurn("send", this.flush);
    this.#turnBytes += bytes;
  }

  #cut(): void {
    if (this.#at === this.#start) return;
    (this.#chunks ??= []).push(this.buffer.subarray(this.#start, this.#at));
    this.#start = this.#at;
  }
}
