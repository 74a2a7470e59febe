// SPDX-License-Identifier: Apache-2.0
import type { Buffer } from "node:buffer";
import { ErrorCode } from "./errors.ts";
import { type FrameWriter, NO_PAYLOAD } from "./frame_writer.ts";
import { Flag, FrameType } from "./frames.ts";
import type { HeaderBlock } from "./hpack_encoder.ts";
import type { Http2Limits } from "./limits.ts";
import type { Outflow, Sender } from "./outflow.ts";

/** Receives a request's body. Nothing is called once the stream is closed. */
export interface StreamListener {
  /**
   * The data lies from `start` to `end` in a whole socket read, which is never overwritten. Windows are refilled
   * at once, so the listener must limit what it collects.
   */
  onData(bytes: Buffer, start: number, end: number): void;
  onEnd(): void;
  /** The client cancelled, the connection was lost, or a `write` exceeded `maxQueuedBytes`. */
  onAbort(): void;
  /** The queue is empty again after `write` returned false. */
  onDrain?(): void;
}

/** The response to one request. */
export interface Http2Stream {
  /** Ended, reset or aborted. The methods do nothing then. */
  readonly closed: boolean;
  /** Data that waits for the client's window or for the socket. */
  readonly queuedBytes: number;
  /** Whether a response that ends before its request resets the stream (RFC 9113, section 8.1). At first true. */
  stopsRequest: boolean;
  respond(headers: HeaderBlock): void;
  /** Copies `bytes`, unless they are given away. Returns false unless all of them could be sent. */
  write(bytes: Uint8Array, isGiven?: boolean): boolean;
  /** Ends the response after the queued data. Without `respond`, `trailers` are the whole response. */
  end(trailers?: HeaderBlock): void;
  reset(code: ErrorCode): void;
}

/** What a stream needs of its connection. */
export interface StreamHost {
  readonly writer: FrameWriter;
  readonly outflow: Outflow;
  readonly limits: Http2Limits;
  sendReset(id: number, code: ErrorCode): void;
  /** Discards what the client still sends on a stream that is removed. */
  ignoreFrames(id: number): void;
  remove(stream: Stream): void;
}

export class Stream implements Http2Stream, Sender {
  closed = false;
  queuedBytes = 0;
  stopsRequest = true;
  windowOffsetBytes = 0;
  listener: StreamListener | undefined;
  hasRequestEnded = false;
  /** Received since the last window update. */
  consumedBytes = 0;
  /** What `content-length` still promises. */
  expectedBytes: number | undefined;
  readonly #host: StreamHost;
  #queue: Uint8Array[] | undefined;
  #trailers: HeaderBlock | undefined;

  constructor(host: StreamHost, readonly id: number) {
    this.#host = host;
  }

  respond(headers: HeaderBlock): void {
    if (!this.closed) this.#host.writer.headers(this.id, headers, 0);
  }

  write(bytes: Uint8Array, isGiven = false): boolean {
    if (this.closed) return false;
    let at = 0;
    while (at < bytes.length) {
      const count = this.#queue === undefined ? this.#host.outflow.sendFrame(this, bytes, at) : 0;
      if (count === 0) {
        this.#enqueue(bytes.subarray(at), isGiven);
        return false;
      }
      at += count;
    }
    return this.#queue === undefined;
  }

  end(trailers?: HeaderBlock): void {
    if (this.closed) return;
    this.closed = true;
    this.listener = undefined;
    this.#trailers = trailers;
    if (this.#queue === undefined) this.#finish();
  }

  reset(code: ErrorCode): void {
    if (this.closed) return;
    this.listener = undefined;
    this.abort(code);
  }

  /** Drops the queued data and tells the listener. With a code, the client is told too. */
  abort(code?: ErrorCode): void {
    const listener = this.listener;
    this.closed = true;
    this.listener = undefined;
    this.#queue = undefined;
    this.#countQueued(-this.queuedBytes);
    this.#host.outflow.forget(this);
    if (code !== undefined) this.#host.sendReset(this.id, code);
    this.#host.remove(this);
    listener?.onAbort();
  }

  sendQueued(): boolean {
    const queue = this.#queue!;
    const count = this.#host.outflow.sendFrame(this, queue[0], 0);
    this.#countQueued(-count);
    if (count < queue[0].length) queue[0] = queue[0].subarray(count);
    else queue.shift();
    if (queue.length > 0) return count > 0;
    this.#queue = undefined;
    if (this.closed) this.#finish();
    else this.listener?.onDrain?.();
    return false;
  }

  #enqueue(bytes: Uint8Array, isGiven: boolean): void {
    const { outflow, limits } = this.#host;
    if (outflow.queuedBytes > limits.maxQueuedBytes) return this.abort(ErrorCode.ENHANCE_YOUR_CALM);
    this.#queue ??= [];
    this.#queue.push(isGiven ? bytes : new Uint8Array(bytes));
    this.#countQueued(bytes.length);
    outflow.enlist(this);
  }

  #countQueued(byteCount: number): void {
    this.queuedBytes += byteCount;
    this.#host.outflow.queuedBytes += byteCount;
  }

  #finish(): void {
    const host = this.#host;
    if (this.#trailers !== undefined) host.writer.headers(this.id, this.#trailers, Flag.END_STREAM);
    else host.writer.frame(FrameType.DATA, Flag.END_STREAM, this.id, NO_PAYLOAD);
    if (!this.hasRequestEnded) {
      if (this.stopsRequest) host.sendReset(this.id, ErrorCode.NO_ERROR);
      else host.ignoreFrames(this.id);
    }
    host.remove(this);
  }
}
