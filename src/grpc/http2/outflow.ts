// SPDX-License-Identifier: Apache-2.0
import { flowError } from "./errors.ts";
import type { FloodGuard } from "./flood_guard.ts";
import type { FrameWriter } from "./frame_writer.ts";
import { DEFAULT_WINDOW_BYTES, FrameType, MAX_PAYLOAD_BYTES, MAX_WINDOW_BYTES } from "./frames.ts";

/** With this much in the socket, data waits in its stream, where a reset can still drop it. */
export const SOCKET_FULL_BYTES = 1 << 20;
/** A frame that a window cut below this size earns the client no credit with the flood guard. */
const TINY_FRAME_BYTES = 256;

export interface Sender {
  readonly id: number;
  /** The stream's window minus the initial window, which the client can change at any time. */
  windowOffsetBytes: number;
  /** Sends one frame of queued data. Returns false if there is no more, or no room in the stream's window. */
  sendQueued(): boolean;
}

/** Flow control of response data. Waiting streams take turns, one frame each. */
export class Outflow {
  /** Data that waits in all streams. */
  queuedBytes = 0;
  /** All data that was framed. */
  framedBytes = 0;
  initialWindowBytes = DEFAULT_WINDOW_BYTES;
  readonly #writer: FrameWriter;
  readonly #guard: FloodGuard;
  #windowBytes = DEFAULT_WINDOW_BYTES;
  /** Streams that wait for the connection's window or the socket. */
  #waiting: Set<Sender> | undefined;

  constructor(writer: FrameWriter, guard: FloodGuard) {
    this.#writer = writer;
    this.#guard = guard;
  }

  get #hasRoom(): boolean {
    return this.#windowBytes > 0 && this.#writer.unsentBytes < SOCKET_FULL_BYTES;
  }

  windowBytesOf(sender: Sender): number {
    return this.initialWindowBytes + sender.windowOffsetBytes;
  }

  /** Sends at most one frame of `bytes` from `start` on. Returns the number of bytes sent. */
  sendFrame(sender: Sender, bytes: Uint8Array, start: number): number {
    const rest = bytes.length - start;
    const count = Math.min(rest, MAX_PAYLOAD_BYTES, this.#windowBytes, this.windowBytesOf(sender));
    if (count <= 0 || !this.#hasRoom) return 0;
    this.#writer.frame(
      FrameType.DATA,
      0,
      sender.id,
      count === bytes.length ? bytes : bytes.subarray(start, start + count),
    );
    this.#windowBytes -= count;
    sender.windowOffsetBytes -= count;
    this.framedBytes += count;
    if (count === rest || count >= TINY_FRAME_BYTES) this.#guard.countUsefulFrame();
    return count;
  }

  enlist(sender: Sender): void {
    this.#waiting ??= new Set();
    this.#waiting.add(sender);
  }

  forget(sender: Sender): void {
    this.#waiting?.delete(sender);
  }

  /** @throws ConnectionError */
  widen(byteCount: number): void {
    this.#windowBytes += byteCount;
    if (this.#windowBytes > MAX_WINDOW_BYTES) {
      throw flowError("the connection's window overflows");
    }
  }

  /** Sends as much waiting data as the windows and the socket take. */
  drain(): void {
    const waiting = this.#waiting;
    if (waiting === undefined) return;
    for (const sender of waiting) {
      if (!this.#hasRoom) return;
      waiting.delete(sender);
      if (sender.sendQueued()) waiting.add(sender);
    }
    this.#waiting = undefined;
  }
}
