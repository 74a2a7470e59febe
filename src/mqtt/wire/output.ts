// SPDX-License-Identifier: Apache-2.0
/** Collects a connection's packets for one socket write at the end of the turn. An idle one holds no buffer. */
import { Buffer } from "node:buffer";
import type { Socket } from "node:net";
import { setImmediate } from "node:timers";
import { BufferUsage, clientBuffers } from "../../base/memory/client_buffers.ts";
import type { Clock } from "../../base/loop/clock.ts";
import { garbage } from "../../base/memory/garbage.ts";
import { atEndOfTurn } from "../../base/loop/turn.ts";
import { NO_BYTES } from "./framer.ts";
import { holdPayload, releasePayload } from "./waiting_payloads.ts";
import { binaryFrameHeader } from "./websocket.ts";

/** Longer payloads are passed to the socket as they are, so a thousand subscribers share one copy. */
export const MAX_COPIED_BYTES = 16 << 10;
/** What one connection may send in one turn, apart from its last packet. */
const TURN_BYTES = 256 << 10;
/** Longer payloads reach the socket piece by piece, because the runtime copies what the kernel does not take. */
export const PIECE_BYTES = 128 << 10;
/** Replaces the limits of a turn and of a piece while the memory for all clients is short. */
const SHORT_BYTES = 16 << 10;
/** The memory of a waiting write, besides its bytes. */
const WRITE_OVERHEAD_BYTES = 256;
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
  #isTurnFull = false;
  #needsDrain = false;
  /** A long payload from `#queueAt` on, and what follows it. */
  #queue: Buffer[] | undefined;
  #queueAt = 0;
  #isEnding = false;
  /** The bytes in `#queue` that are not long payloads. */
  #queuedBytes = 0;
  #held: BufferUsage | undefined;
  /** Calls of `withhold` that are not released. */
  #withheldCount = 0;

  /** `listener.onRoom` is called some time after `hasRoom` was false. */
  constructor(socket: Socket, listener: { onRoom(): void }) {
    this.#socket = socket;
    this.#listener = listener;
  }

  get hasRoom(): boolean {
    return !this.#needsDrain && !this.#isTurnFull;
  }

  get isWithheld(): boolean {
    return this.#withheldCount > 0;
  }

  /** Keeps the unsent packets, and all later ones, until `release`. */
  withhold(): void {
    this.#withheldCount++;
  }

  release(): void {
    this.#withheldCount--;
    // No room until the flush, or a steady stream would be withheld again and again.
    this.#isTurnFull = true;
    if (!this.#needsDrain && !this.isWithheld) this.backlogBytes = 0;
    this.flush();
  }

  /** Forgets the withheld packets, so that a last one can be sent. */
  dropWithheld(): void {
    if (!this.isWithheld) return;
    this.#withheldCount = 0;
    this.#clear();
  }

  /** @returns the position in `buffer` that the caller fills at once */
  reserve(bytes: number): number {
    this.#count(bytes);
    if (this.#at + bytes > this.buffer.length) {
      this.#cut();
      const expected = Math.min(Math.max(this.#lastTurnBytes, this.#turnBytes * 2), MAX_FIRST_BUFFER_BYTES);
      // A client with one message in flight gets one PUBACK a turn, and a full buffer needs no view.
      const isLikeLastTurn = bytes === this.#lastTurnBytes && bytes === this.#turnBytes;
      this.buffer = Buffer.allocUnsafe(isLikeLastTurn ? bytes : Math.max(bytes, expected, MIN_BUFFER_BYTES));
      this.#start = 0;
      this.#at = 0;
    }
    this.#at += bytes;
    return this.#at - bytes;
  }

  /** `bytes` must never change if they are more than `MAX_COPIED_BYTES`. */
  write(bytes: Buffer): void {
    if (bytes.length > MAX_COPIED_BYTES) {
      this.#count(bytes.length);
      this.#cut();
      this.#chunks ??= [];
      this.#chunks.push(bytes);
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
    if (turnBytes === 0 || this.#withheldCount > 0) return;
    const only = this.#chunks === undefined && !this.isWebSocket ? this.#filled() : undefined;
    if (only === undefined) this.#cut();
    const chunks = this.#chunks!;
    this.#clear();
    this.#lastTurnBytes = turnBytes;
    if (this.isWebSocket) chunks.unshift(binaryFrameHeader(turnBytes));
    if (only !== undefined) this.#send(only);
    else if (chunks.length > 1 && turnBytes <= MAX_COPIED_BYTES) this.#send(Buffer.concat(chunks));
    else for (const chunk of chunks) this.#send(chunk);
    garbage.onTraffic(turnBytes);
    if (this.#needsDrain) this.#hold();
    else if (this.#isTurnFull) setImmediate(() => this.#listener.onRoom());
    this.#isTurnFull = false;
  };

  #clear(): void {
    this.#chunks = undefined;
    this.buffer = NO_BYTES;
    this.#start = 0;
    this.#at = 0;
    this.#turnBytes = 0;
  }

  /** Sends the rest and ends the socket. @param lingerMs how long the peer gets to read it */
  close(clock: Clock, lingerMs: number): void {
    const socket = this.#socket;
    this.flush();
    if (socket.destroyed) return;
    // Unread bytes would turn the close into a reset, which can overtake the last packets.
    socket.resume();
    this.end();
    const timer = clock.after(lingerMs, () => socket.destroy());
    socket.once("close", () => timer.cancel());
  }

  /** Ends the socket once it has taken everything. */
  end(): void {
    this.#isEnding = true;
    if (this.#queue === undefined) this.#socket.end();
  }

  /** Call it when the socket has closed. */
  discard(): void {
    while (this.#queue !== undefined) this.#dequeue();
    this.#held?.set(0);
  }

  #hold(): void {
    this.#held ??= new BufferUsage("responses", this.#socket);
    this.#held.set(this.#socket.writableLength + this.#queuedBytes);
  }

  #dequeue(): void {
    const bytes = this.#queue!.shift()!;
    if (bytes.length > PIECE_BYTES) releasePayload(bytes, this.#socket);
    else this.#queuedBytes -= bytes.length;
    this.#queueAt = 0;
    if (this.#queue!.length === 0) this.#queue = undefined;
  }

  #send(bytes: Buffer): void {
    if (!this.#socket.writable) return;
    if (this.#needsDrain) this.backlogBytes += WRITE_OVERHEAD_BYTES;
    if (this.#queue === undefined && bytes.length <= PIECE_BYTES) return this.#writeToSocket(bytes);
    this.#queue ??= [];
    this.#queue.push(bytes);
    if (bytes.length > PIECE_BYTES) holdPayload(bytes, this.#socket);
    else this.#queuedBytes += bytes.length;
    this.#sendQueue();
  }

  #sendQueue(): void {
    while (this.#queue !== undefined && !this.#needsDrain && this.#socket.writable) {
      const [bytes] = this.#queue;
      const pieceBytes = clientBuffers.isShort ? SHORT_BYTES : PIECE_BYTES;
      const piece = bytes.subarray(this.#queueAt, this.#queueAt + pieceBytes);
      this.#queueAt += pieceBytes;
      if (this.#queueAt >= bytes.length) this.#dequeue();
      this.#writeToSocket(piece);
      if (this.#isEnding) this.end();
    }
  }

  #writeToSocket(bytes: Buffer): void {
    if (this.#socket.write(bytes) || this.#needsDrain) return;
    this.#needsDrain = true;
    this.#socket.once("drain", () => {
      this.#needsDrain = false;
      this.#held?.set(0);
      this.#sendQueue();
      if (this.#needsDrain) return this.#hold();
      this.backlogBytes = 0;
      this.#listener.onRoom();
    });
  }

  #count(bytes: number): void {
    if (this.#turnBytes === 0) atEndOfTurn("send", this.flush);
    this.#turnBytes += bytes;
    if (this.#turnBytes >= SHORT_BYTES) {
      this.#isTurnFull ||= this.#turnBytes >= TURN_BYTES || clientBuffers.isShort;
    }
    if (this.#needsDrain || this.#withheldCount > 0) this.backlogBytes += bytes;
  }

  #cut(): void {
    if (this.#at === this.#start) return;
    this.#chunks ??= [];
    this.#chunks.push(this.#filled());
    this.#start = this.#at;
  }

  #filled(): Buffer {
    const isWhole = this.#at - this.#start === this.buffer.length;
    return isWhole ? this.buffer : this.buffer.subarray(this.#start, this.#at);
  }
}
