// SPDX-License-Identifier: Apache-2.0
/** The worker's end of a socket: flow control in both directions, and the timers that detect a dead peer. */
import { Buffer } from "node:buffer";
import type { Clock } from "../../base/loop/clock.ts";
import type { Library } from "../../protocol/bodies/connected_clients.ts";
import { postable, type ToBroker } from "../channel.ts";
import { encodeFrame, FrameInput } from "../wire/frames.ts";

/** Consumers get no more messages while this much is not written to the socket. */
const CONGESTED_BYTES = 1 << 20;
/** Beyond the largest message, a peer that does not read its responses is closed. */
const MAX_UNSENT_BYTES = 64 << 20;
/** Consumed bytes are reported in steps of this size. Less than the limit at which a socket is paused. */
const REPORT_BYTES = 32 << 10;
const EMPTY_FRAME = encodeFrame(0);

export class Transport {
  readonly input = new FrameInput();
  readonly #clock: Clock;
  readonly #id: number;
  readonly #post: (event: ToBroker) => void;
  #output: Uint8Array[] = [];
  #unsentBytes = 0;
  #unreportedBytes = 0;
  #isClosed = false;
  #isReading = true;
  #heardMs: number;
  #hasWritten = false;

  constructor(clock: Clock, id: number, post: (event: ToBroker) => void) {
    this.#clock = clock;
    this.#heardMs = clock.monotonicMs();
    this.#id = id;
    this.#post = post;
  }

  get isCongested(): boolean {
    return this.#unsentBytes >= CONGESTED_BYTES;
  }

  get isOverflowing(): boolean {
    return this.#unsentBytes > MAX_UNSENT_BYTES;
  }

  /** How long the peer has sent nothing, although it could have. */
  get silentMs(): number {
    return this.#clock.monotonicMs() - this.#heardMs;
  }

  receive(bytes: Uint8Array): void {
    this.#heardMs = this.#clock.monotonicMs();
    this.#unreportedBytes += bytes.length;
    if (this.#isReading) this.input.add(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length));
  }

  /** Lets the socket be read further. Without calls, it pauses after a few hundred kilobytes. */
  readOn(): void {
    if (this.#unreportedBytes < REPORT_BYTES) return;
    this.#post({ kind: "consumed", id: this.#id, byteCount: this.#unreportedBytes });
    this.#unreportedBytes = 0;
    this.#heardMs = this.#clock.monotonicMs();
  }

  /** Tells the port who the peer is, for the list of clients. */
  name(clientId: string, library: Library | undefined): void {
    this.#post({ kind: "named", id: this.#id, clientId, library });
  }

  /** Drops what arrives from now on. */
  stopReading(): void {
    this.#isReading = false;
  }

  write(bytes: Uint8Array): void {
    if (this.#isClosed) return;
    this.#hasWritten = true;
    this.#unsentBytes += bytes.length;
    if (this.#output.push(bytes) === 1) queueMicrotask(() => this.#flush());
  }

  /** @returns whether the congestion has ended with this */
  onWritten(byteCount: number): boolean {
    const wasCongested = this.isCongested;
    this.#unsentBytes -= byteCount;
    return wasCongested && !this.isCongested;
  }

  /** Sends an empty frame if nothing was sent since the last call. */
  keepAlive(): void {
    if (!this.#hasWritten) this.write(EMPTY_FRAME);
    this.#hasWritten = false;
  }

  close(): void {
    if (this.#isClosed) return;
    this.#flush();
    this.#isClosed = true;
    this.#post({ kind: "close", id: this.#id });
  }

  #flush(): void {
    if (this.#output.length === 0) return;
    this.#post({ kind: "write", id: this.#id, bytes: postable(this.#output) });
    this.#output = [];
  }
}
