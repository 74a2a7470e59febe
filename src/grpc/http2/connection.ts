// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import type { Duplex } from "node:stream";
import { BufferUsage } from "../../base/memory/client_buffers.ts";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { garbage } from "../../base/memory/garbage.ts";
import { mustDeferInput, resumeInputLater } from "../../base/loop/bulk_input.ts";
import { systemClock } from "../../base/loop/system_clock.ts";
import { onData } from "../../base/runtime/sockets.ts";
import { ConnectionError, ErrorCode, limitError } from "./errors.ts";
import { FloodGuard } from "./flood_guard.ts";
import { type ControlSink, FrameParser } from "./frame_parser.ts";
import { FrameSplitter } from "./frame_splitter.ts";
import { FrameWriter, NO_PAYLOAD } from "./frame_writer.ts";
import { DEFAULT_WINDOW_BYTES, Flag, FrameType, MAX_STREAM_ID, Setting } from "./frames.ts";
import { HpackDecoder } from "./hpack_decoder.ts";
import { CHECK_PERIOD_MS, DEFAULT_LIMITS, type Http2Limits } from "./limits.ts";
import { SOCKET_FULL_BYTES } from "./outflow.ts";
import { type ClientSettings, encodeSettings } from "./settings.ts";
import { StallWatch } from "./stall_watch.ts";
import { RECEIVE_WINDOW_BYTES, type StreamAcceptor, StreamTable } from "./stream_table.ts";

const SHUTDOWN_PING = Buffer.from("shutdown");
/** How long a closing connection waits for the client to answer a ping, or to close its side. */
const ROUND_TRIP_TIMEOUT_MS = 1000;
/** Reading stops above this. Data alone stays below it, so large responses don't hold up requests. */
const MAX_UNSENT_BYTES = 2 * SOCKET_FULL_BYTES;
/** Time slice per connection. One read can hold thousands of requests. */
const MAX_SERVING_MS = 5;
/** The clock is read after this much input. */
const PIECE_BYTES = 16_384;

export interface ConnectionListener extends StreamAcceptor {
  /** Names of ordinary headers whose values are never read. They arrive empty, which saves making a string. */
  readonly unreadHeaders?: readonly string[];
  /**
   * Called once, after all streams were aborted. `error` is a `ConnectionError` or what a callback threw. A
   * lost socket is no error.
   */
  onClose(error: Error | undefined): void;
}

/** The server's side of an HTTP/2 connection, from the preface to the close. */
export class Http2Connection implements ControlSink {
  readonly #socket: Duplex;
  readonly #listener: ConnectionListener;
  readonly #limits: Http2Limits;
  readonly #clock: Clock;
  readonly #guard: FloodGuard;
  readonly #writer: FrameWriter;
  readonly #streams: StreamTable;
  readonly #parser: FrameParser;
  readonly #splitter: FrameSplitter;
  readonly #socketStall = new StallWatch();
  readonly #windowStall = new StallWatch();
  readonly #checks: Timer;
  /** "warned" follows the first GOAWAY, "draining" the second. "ending" waits for the client to close. */
  #state: "open" | "warned" | "draining" | "ending" | "closed" = "open";
  #stateTimer: Timer | undefined;
  #error: Error | undefined;
  #isPaused = false;
  #isReading = true;
  /** Input that waits for the next time slice. */
  #unserved: Buffer[] | undefined;
  /** Some input is gone, so what follows can't be cut into frames. */
  #isDropped = false;
  readonly #requests: BufferUsage;
  readonly #responses: BufferUsage;
  #idleMs = 0;
  #lastIdAtCheck = 0;

  /** @param socket accepted, with or without TLS, and with the client's preface still unread */
  constructor(
    socket: Duplex,
    listener: ConnectionListener,
    limits?: Partial<Http2Limits>,
    clock: Clock = systemClock,
  ) {
    this.#socket = socket;
    this.#listener = listener;
    this.#limits = { ...DEFAULT_LIMITS, ...limits };
    this.#clock = clock;
    this.#guard = new FloodGuard(this.#limits);
    this.#requests = new BufferUsage("requests", socket, this);
    this.#responses = new BufferUsage("responses", socket);
    this.#writer = new FrameWriter(socket, this);
    this.#streams = new StreamTable(listener, this.#writer, this.#guard, this.#limits);
    const hpack = new HpackDecoder(this.#limits.maxHeaderBytes, listener.unreadHeaders);
    this.#parser = new FrameParser(this, this.#streams, this.#guard, hpack);
    this.#splitter = new FrameSplitter(this.#parser);
    this.#checks = clock.every(CHECK_PERIOD_MS, () => this.#check());
    this.#sendPreface();
    const onGone = () => this.#onGone();
    socket.on("error", onGone).on("end", onGone).on("close", onGone);
    onData(socket, (chunk) => this.#receive(chunk));
    socket.resume();
  }

  get streamCount(): number {
    return this.#streams.size;
  }

  /** Output that waits in all streams and in the socket. */
  get queuedBytes(): number {
    return this.#streams.outflow.queuedBytes + this.#writer.unsentBytes;
  }

  /** Stops reading the socket until `resume`. Frames that were already read are still delivered. */
  pause(): void {
    this.#isPaused = true;
    this.#updateReading();
  }

  resume(): void {
    this.#isPaused = false;
    this.#updateReading();
  }

  /**
   * Closes once all streams have ended. Requests in flight are still served: the last stream is named only
   * after a round trip (RFC 9113, section 6.8).
   */
  shutdown(): void {
    if (this.#state !== "open") return;
    this.#state = "warned";
    this.#writer.goAway(MAX_STREAM_ID, ErrorCode.NO_ERROR);
    this.#writer.frame(FrameType.PING, 0, 0, SHUTDOWN_PING);
    this.#stateTimer = this.#clock.after(ROUND_TRIP_TIMEOUT_MS, () => this.#stopAccepting());
  }

  /** Closes at once and aborts all streams. */
  destroy(): void {
    if (this.#state === "closed") return;
    this.#state = "closed";
    this.#checks.cancel();
    this.#stateTimer?.cancel();
    this.#socket.destroy();
    this.dropInput();
    this.#requests.set(0);
    this.#responses.set(0);
    const failure = this.#streams.abortAll();
    this.#listener.onClose(this.#error ?? failure);
  }

  onSettings({ initialWindowBytes, headerTableBytes }: ClientSettings): void {
    if (initialWindowBytes !== undefined) this.#streams.setInitialWindow(initialWindowBytes);
    if (headerTableBytes !== undefined) this.#writer.owesTableSize = true;
    this.#writer.frame(FrameType.SETTINGS, Flag.ACK, 0, NO_PAYLOAD);
  }

  onPing(payload: Buffer, isAck: boolean): void {
    if (!isAck) this.#writer.frame(FrameType.PING, Flag.ACK, 0, payload);
    else if (payload.equals(SHUTDOWN_PING)) this.#stopAccepting();
  }

  onSent(): void {
    this.#advance(undefined);
  }

  dropInput(): void {
    this.#isDropped = true;
    this.#unserved = undefined;
  }

  /** Counts the waiting output in the clients' buffers. Call it after writing much. */
  holdOutput(): void {
    this.#responses.set(this.queuedBytes);
  }

  get #hasEnded(): boolean {
    return this.#state === "ending" || this.#state === "closed";
  }

  #sendPreface(): void {
    const settings = encodeSettings(
      [Setting.MAX_CONCURRENT_STREAMS, this.#limits.maxConcurrentStreams],
      [Setting.INITIAL_WINDOW_SIZE, RECEIVE_WINDOW_BYTES],
      [Setting.MAX_HEADER_LIST_SIZE, this.#limits.maxHeaderBytes],
    );
    this.#writer.frame(FrameType.SETTINGS, 0, 0, settings);
    this.#writer.windowUpdate(0, RECEIVE_WINDOW_BYTES - DEFAULT_WINDOW_BYTES);
  }

  #receive(chunk: Buffer): void {
    garbage.onTraffic(chunk.length);
    if (this.#unserved === undefined && !mustDeferInput(chunk)) return this.#advance(chunk);
    this.#serveLater(chunk);
    this.#updateReading();
  }

  #serveLater(chunk: Buffer): void {
    if (this.#unserved === undefined) resumeInputLater(() => this.#serveUnserved());
    this.#unserved ??= [];
    this.#unserved.push(chunk);
    this.#requests.set(this.#requests.bytes + chunk.length);
  }

  #serveUnserved(): void {
    const chunks = this.#unserved ?? [];
    this.#unserved = undefined;
    this.#requests.set(0);
    for (const chunk of chunks) {
      if (this.#unserved === undefined) this.#advance(chunk);
      else this.#serveLater(chunk);
    }
  }

  /** A client may send its last requests and leave without waiting for the responses. */
  #onGone(): void {
    while (this.#unserved !== undefined) this.#serveUnserved();
    this.destroy();
  }

  #serve(chunk: Buffer): void {
    if (chunk.length <= PIECE_BYTES) return void this.#splitter.push(chunk);
    const endMs = this.#clock.monotonicMs() + MAX_SERVING_MS;
    let at = 0;
    do at = this.#splitter.push(chunk, at, at + PIECE_BYTES); while (
      at < chunk.length && this.#clock.monotonicMs() < endMs
    );
    if (at < chunk.length) this.#serveLater(chunk.subarray(at));
  }

  /** Runs after every read and every completed write. */
  #advance(received: Buffer | undefined): void {
    if (this.#hasEnded || this.#isDropped) return;
    try {
      if (received !== undefined) this.#serve(received);
      this.#streams.outflow.drain();
    } catch (error) {
      return this.#fail(error as Error);
    }
    this.holdOutput();
    if (this.#state === "draining" && this.streamCount === 0 && this.#writer.unsentBytes === 0) this.#end();
    else this.#updateReading();
  }

  #updateReading(): void {
    const shouldRead = this.#hasEnded ||
      !this.#isPaused && this.#unserved === undefined && this.#writer.unsentBytes < MAX_UNSENT_BYTES;
    if (shouldRead === this.#isReading) return;
    this.#isReading = shouldRead;
    if (shouldRead) this.#socket.resume();
    else this.#socket.pause();
  }

  #stopAccepting(): void {
    if (this.#state !== "warned") return;
    this.#state = "draining";
    this.#streams.isAccepting = false;
    this.#writer.goAway(this.#streams.lastAcceptedId, ErrorCode.NO_ERROR);
  }

  #fail(error: Error): void {
    if (this.#hasEnded) return;
    this.#error = error;
    const lastId = this.#streams.lastAcceptedId;
    if (error instanceof ConnectionError) this.#writer.goAway(lastId, error.code, error.message);
    else this.#writer.goAway(lastId, ErrorCode.INTERNAL_ERROR);
    this.#end();
    this.#streams.abortAll();
  }

  /** Input is discarded for a moment: closing with unread input resets TCP, which can lose the last frames. */
  #end(): void {
    this.#state = "ending";
    this.#stateTimer?.cancel();
    this.#stateTimer = this.#clock.after(ROUND_TRIP_TIMEOUT_MS, () => this.destroy());
    this.#writer.flush();
    this.#socket.end();
    this.#updateReading();
  }

  #check(): void {
    this.#guard.startPeriod();
    // A paused connection doesn't see what the client sends, so the client is not to blame.
    if (this.#isPaused) return;
    this.#checkIdle();
    const { queuedBytes, framedBytes } = this.#streams.outflow;
    const stalledMs = Math.max(
      this.#socketStall.observe(this.#writer.unsentBytes, this.#writer.sentBytes),
      this.#windowStall.observe(queuedBytes, framedBytes),
    );
    if (stalledMs > this.#limits.stallTimeoutMs) {
      this.#fail(limitError("the client does not read its responses"));
    }
  }

  #checkIdle(): void {
    const { lastAcceptedId } = this.#streams;
    const isIdle = this.streamCount === 0 && lastAcceptedId === this.#lastIdAtCheck;
    this.#lastIdAtCheck = lastAcceptedId;
    this.#idleMs = isIdle ? this.#idleMs + CHECK_PERIOD_MS : 0;
    const { handshakeTimeoutMs, idleTimeoutMs } = this.#limits;
    if (!this.#parser.hasSettings && this.#idleMs >= handshakeTimeoutMs) {
      this.#fail(limitError(`no HTTP/2 preface within ${handshakeTimeoutMs} ms`));
    } else if (idleTimeoutMs > 0 && this.#idleMs >= idleTimeoutMs) this.shutdown();
  }
}
