// SPDX-License-Identifier: Apache-2.0
import type { Buffer } from "node:buffer";
import { ErrorCode, flowError, protocolError } from "./errors.ts";
import type { Field } from "./field.ts";
import type { FloodGuard } from "./flood_guard.ts";
import type { FrameWriter } from "./frame_writer.ts";
import { MAX_WINDOW_BYTES } from "./frames.ts";
import type { Http2Limits } from "./limits.ts";
import { OpenStreams } from "./open_streams.ts";
import { Outflow } from "./outflow.ts";
import { isRegular, RequestHead } from "./request_head.ts";
import { type Http2Stream, Stream, type StreamHost, type StreamListener } from "./stream.ts";

/** The window of each request and of the connection. Refilled when half used, so it can't be overrun. */
export const RECEIVE_WINDOW_BYTES = 4 << 20;
/** Visiting this many streams for a new initial window costs about as much as one frame. */
const STREAMS_PER_OVERHEAD_FRAME = 128;

export interface StreamAcceptor {
  /** Returns the listener for the request's body, or undefined to discard the body. */
  onStream(stream: Http2Stream, head: RequestHead): StreamListener | undefined;
}

/** The open streams of a connection and their states (RFC 9113, section 5.1). Throws `ConnectionError`. */
export class StreamTable implements StreamHost {
  readonly outflow: Outflow;
  /** The last stream that the acceptor has seen. */
  lastAcceptedId = 0;
  isAccepting = true;
  readonly #acceptor: StreamAcceptor;
  readonly #guard: FloodGuard;
  readonly #open = new OpenStreams<Stream>();
  #highestId = 0;
  /** Frames may be in flight for a stream that the server cut short. Closed streams up to this one ignore them. */
  #highestIgnoredId = 0;
  /** Received since the last window update of the connection. */
  #consumedBytes = 0;

  constructor(
    acceptor: StreamAcceptor,
    readonly writer: FrameWriter,
    guard: FloodGuard,
    readonly limits: Http2Limits,
  ) {
    this.#acceptor = acceptor;
    this.#guard = guard;
    this.outflow = new Outflow(writer, guard);
  }

  get size(): number {
    return this.#open.size;
  }

  onHeaders(id: number, fields: Field[], endsStream: boolean): void {
    if (id > this.#highestId && id & 1) return this.#begin(id, fields, endsStream);
    const stream = this.#find(id);
    if (stream === undefined) {
      if (id > this.#highestIgnoredId) throw protocolError(`HEADERS for the closed stream ${id}`);
      return this.#guard.countOverhead();
    }
    if (stream.hasRequestEnded) return this.#fail(id, ErrorCode.STREAM_CLOSED);
    if (!endsStream || !fields.every(isRegular) || stream.expectedBytes) {
      return this.#fail(id, ErrorCode.PROTOCOL_ERROR);
    }
    stream.hasRequestEnded = true;
    stream.listener?.onEnd();
  }

  /** @param payloadBytes the size with padding, which counts for flow control */
  onData(
    id: number,
    bytes: Buffer,
    start: number,
    end: number,
    payloadBytes: number,
    endsStream: boolean,
  ): void {
    const stream = this.#find(id);
    this.#consumedBytes = this.#refill(0, this.#consumedBytes + payloadBytes);
    if (stream === undefined && id <= this.#highestIgnoredId) return this.#guard.countOverhead();
    if (stream === undefined || stream.hasRequestEnded) return this.#fail(id, ErrorCode.STREAM_CLOSED);
    if (stream.expectedBytes !== undefined) {
      stream.expectedBytes -= end - start;
      const rest = stream.expectedBytes;
      if (rest < 0 || endsStream && rest > 0) return this.#fail(id, ErrorCode.PROTOCOL_ERROR);
    }
    if (endsStream) stream.hasRequestEnded = true;
    else stream.consumedBytes = this.#refill(id, stream.consumedBytes + payloadBytes);
    if (end > start) stream.listener?.onData(bytes, start, end);
    else this.#guard.countOverhead();
    if (endsStream) stream.listener?.onEnd();
  }

  onReset(id: number): void {
    const stream = this.#find(id);
    if (stream === undefined) return this.#guard.countOverhead();
    this.#guard.countReset();
    stream.abort();
  }

  onWindowUpdate(id: number, byteCount: number): void {
    this.#guard.countOverhead();
    if (id === 0) {
      if (byteCount === 0) throw protocolError("a window update of 0 bytes");
      return this.outflow.widen(byteCount);
    }
    const stream = this.#find(id);
    if (stream === undefined) return;
    stream.windowOffsetBytes += byteCount;
    if (byteCount === 0) this.#fail(id, ErrorCode.PROTOCOL_ERROR);
    else if (this.outflow.windowBytesOf(stream) > MAX_WINDOW_BYTES) {
      this.#fail(id, ErrorCode.FLOW_CONTROL_ERROR);
    } else if (stream.queuedBytes > 0) this.outflow.enlist(stream);
  }

  setInitialWindow(byteCount: number): void {
    this.outflow.initialWindowBytes = byteCount;
    let visitCount = 0;
    for (const stream of this.#open.values()) {
      if (++visitCount % STREAMS_PER_OVERHEAD_FRAME === 0) this.#guard.countOverhead();
      if (this.outflow.windowBytesOf(stream) > MAX_WINDOW_BYTES) {
        throw flowError("a stream's window overflows");
      }
      if (stream.queuedBytes > 0) this.outflow.enlist(stream);
    }
  }

  sendReset(id: number, code: ErrorCode): void {
    this.ignoreFrames(id);
    this.writer.reset(id, code);
  }

  ignoreFrames(id: number): void {
    this.#highestIgnoredId = Math.max(this.#highestIgnoredId, id);
  }

  remove(stream: Stream): void {
    this.#open.delete(stream);
  }

  /** Aborts every stream, even if listeners throw. Returns the first exception. */
  abortAll(): Error | undefined {
    this.isAccepting = false;
    let failure: Error | undefined;
    for (const stream of this.#open.values()) {
      try {
        stream.abort();
      } catch (error) {
        failure ??= error as Error;
      }
    }
    return failure;
  }

  #begin(id: number, fields: Field[], endsStream: boolean): void {
    this.#highestId = id;
    const isBusy = this.size >= this.limits.maxConcurrentStreams ||
      this.outflow.queuedBytes > this.limits.busyQueuedBytes;
    if (isBusy || !this.isAccepting) return this.#fail(id, ErrorCode.REFUSED_STREAM);
    const head = RequestHead.of(fields);
    if (head === undefined || endsStream && head.contentLength) {
      return this.#fail(id, ErrorCode.PROTOCOL_ERROR);
    }
    const stream = new Stream(this, id);
    stream.hasRequestEnded = endsStream;
    stream.expectedBytes = head.contentLength;
    this.#open.add(stream);
    this.lastAcceptedId = id;
    this.#guard.countUsefulFrame();
    const listener = this.#acceptor.onStream(stream, head);
    if (stream.closed) return;
    stream.listener = listener;
    if (endsStream) listener?.onEnd();
  }

  /** Undefined for a closed stream. */
  #find(id: number): Stream | undefined {
    if (id > this.#highestId || !(id & 1)) throw protocolError(`the client has not opened stream ${id}`);
    return this.#open.get(id);
  }

  /** Counts as a reset, because a client can cancel work by provoking errors too. */
  #fail(id: number, code: ErrorCode): void {
    this.#guard.countReset();
    this.sendReset(id, code);
    this.#open.get(id)?.abort();
  }

  /** Returns the bytes that remain consumed. */
  #refill(id: number, consumedBytes: number): number {
    if (consumedBytes < RECEIVE_WINDOW_BYTES / 2) return consumedBytes;
    this.writer.windowUpdate(id, consumedBytes);
    return 0;
  }
}
