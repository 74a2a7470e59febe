// SPDX-License-Identifier: Apache-2.0
/**
 * A client or server connection over TCP. Incoming frames are served in order; output accumulates until the
 * end of the event loop turn and is sent with one write.
 *
 * Memory is bounded in both directions. Reading pauses while too many requests are in flight or too much
 * output is unsent, and the connection is closed if output keeps growing. Input is never dropped, so TCP
 * backpressure slows a fast sender.
 */
import { getLogger } from "@logtape/logtape";
import type { Socket } from "node:net";
import { setImmediate } from "node:timers";
import { urgentTasks } from "../base/loop/urgent_tasks.ts";
import { type BufferOwner, BufferUsage, clientBuffers } from "../base/memory/client_buffers.ts";
import type { Clock, Timer } from "../base/loop/clock.ts";
import { garbage } from "../base/memory/garbage.ts";
import { mustDeferInput, resumeInputLater } from "../base/loop/bulk_input.ts";
import { ReceivedBytes } from "../base/memory/received_bytes.ts";
import { atEndOfTurn } from "../base/loop/turn.ts";
import { onData, trafficOf } from "../base/runtime/sockets.ts";
import type { Library } from "../protocol/bodies/connected_clients.ts";
import { LANGUAGES } from "../protocol/language.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import type { ByteWriter } from "./byte_writer.ts";
import { readFrame, writeRequest, writeResponse } from "./codec.ts";
import { type Command, FLAG_RESPONSE, type OutgoingRequest, type Response } from "./command.ts";
import type { Traffic } from "./connected.ts";
import { formatAddress, type HostAddress } from "./connection.ts";
import type { Dispatch } from "./dispatch.ts";
import { FrameCutter } from "./frame.ts";
import { type FrameBudget, type FrameReader, UNRESERVED_BYTES } from "./frame_budget.ts";
import { hostAddress } from "./host_address.ts";
import { Introduction } from "./introduction.ts";
import { ResponseDelay } from "./response_delay.ts";
import { FrameError, RemotingIoError } from "./errors.ts";
import { Request } from "./request.ts";
import type { Signer } from "./signature.ts";
import { type OutputListener, SocketOutput } from "./socket_output.ts";
import type { FastPeer } from "./fast_path.ts";
import { timeout } from "./timeout.ts";

const logger = getLogger(["rmq", "remoting"]);

export interface ConnectionLimits {
  /** Reading stops while more bytes than this wait to be sent. */
  unsentPauseBytes: number;
  /** A connection with more unsent bytes than this is closed. */
  unsentMaxBytes: number;
  /** Reading stops at this many unanswered requests, until half of them are answered or released. */
  inFlightRequests: number;
  /** Reading stops at this many bytes in bodies of unanswered requests, until half of them are gone. */
  inFlightBodyBytes: number;
}

export const DEFAULT_LIMITS: ConnectionLimits = {
  unsentPauseBytes: 1 << 20,
  unsentMaxBytes: 64 << 20,
  inFlightRequests: 8192,
  inFlightBodyBytes: 64 << 20,
};

export interface SocketConnectionOptions {
  /** Serves the peer's requests. */
  dispatch: Dispatch;
  clock: Clock;
  limits?: Partial<ConnectionLimits> | undefined;
  /**
   * Close if a request times out and nothing has arrived since it was sent. The peer's machine is probably
   * down, and reconnecting detects that faster than TCP does.
   */
  closeWhenSilent?: boolean;
  /** Signs outgoing requests. */
  sign?: Signer | undefined;
  /** Goes with the first request. */
  firstRemark?: string;
  /** The client behind a proxy; by default the socket's peer. */
  remote?: { host: string; port: number };
  isSecure?: boolean;
  /** Shared by the connections of a server. */
  frames?: FrameBudget | undefined;
}

/** Time slice per connection. A pipelining peer can deliver thousands of requests in one turn. */
const MAX_SERVING_MS = 2;
const REST_MS = 10;
/** Reading the clock costs as much as serving a small message. */
const REQUESTS_PER_CLOCK_READ = 16;
/** In-flight limit of `inTurn`. Apache's brokers reject requests that have queued for 200 ms. */
const MAX_UNANSWERED = 1000;
/** How long a closed connection waits for its peer to read the last bytes. */
const LINGER_MS = 5000;
/** How long `finish` waits for responses. Longer than the default `slaveTimeout`. */
const FINISH_MS = 5000;
const GO = LANGUAGES.indexOf("GO");

interface Call {
  resolve(command: Command): void;
  reject(error: Error): void;
  timer: Timer;
}

let lastId = 0;

export class SocketConnection implements FastPeer, FrameReader, OutputListener, BufferOwner {
  readonly id = ++lastId;
  readonly remote: HostAddress;
  readonly local: HostAddress;
  readonly isSecure: boolean;
  /** Wall-clock time. */
  readonly connectedMs: number;
  readonly introduction = new Introduction();
  readonly #socket: Socket;
  readonly #dispatch: Dispatch;
  readonly #clock: Clock;
  readonly #limits: ConnectionLimits;
  readonly #closeWhenSilent: boolean;
  readonly #sign: Signer | undefined;
  readonly #cutter = new FrameCutter();
  readonly #output: SocketOutput;
  readonly #writer: ByteWriter;
  /** Only a server's connections draw from the clients' buffers. */
  readonly #held: { requests: BufferUsage; responses: BufferUsage } | undefined;
  readonly #calls = new Map<number, Call>();
  readonly #frames: FrameBudget | undefined;
  /** The state of the memory reservation for the incomplete frame. */
  #reservation: "none" | "awaited" | "held" = "none";
  /** No request has passed access control yet. */
  #isStranger = true;
  #remark: string | undefined;
  #closed = false;
  /** Close as soon as no request is in flight. */
  #isFinishing = false;
  #closeListeners: (() => void)[] = [];
  #lastOpaque = 0;
  #receivedChunks = 0;
  /** The bytes that hold the current frame. */
  #received = ReceivedBytes.LEFT_ALONE;
  /** Chunks that came while reading was paused. */
  #waitingChunks: Uint8Array[] = [];
  /** Their size, and that of a chunk that is partly served. */
  #pausedBytes = 0;
  #isPaused = false;
  /** Calls of `pause` that have not ended. */
  #pauseCount = 0;
  /** True if paused by a limit rather than by the end of a time slice. */
  #wasFull = false;
  /** The peer has ended its side. */
  #hasEnded = false;
  /** The socket is closed, but buffered input may remain. */
  #isGone = false;
  /** Some input is gone, so what follows can't be cut into frames. */
  #isDropped = false;
  #isRestDue = false;
  /** The current frame is a send on the fast path. Any other request may take long. */
  #isFastSend = false;
  #isFlushPending = false;
  /** Set for Go clients, whose responses are delayed. */
  #quietTurn: ResponseDelay | undefined;
  #isResumePending = false;
  /** Queued `inTurn` calls. */
  #waitingSends: (() => void)[] = [];
  #inFlightRequests = 0;
  #inFlightBodyBytes = 0;
  #isActive = true;
  #activeAtMs: number;

  /**
   * `socket` must be connected and use `allowHalfOpen`, or the last responses are lost when the peer ends.
   */
  constructor(socket: Socket, options: SocketConnectionOptions) {
    this.#socket = socket;
    this.#dispatch = options.dispatch;
    this.#clock = options.clock;
    this.#limits = { ...DEFAULT_LIMITS, ...options.limits };
    this.#closeWhenSilent = options.closeWhenSilent ?? false;
    this.#sign = options.sign;
    this.#remark = options.firstRemark;
    this.connectedMs = options.clock.nowMs();
    this.#frames = options.frames;
    this.#output = new SocketOutput(socket, this);
    this.#writer = this.#output.writer;
    this.#held = options.frames &&
      {
        requests: new BufferUsage("requests", socket, this),
        responses: new BufferUsage("responses", socket),
      };
    this.#activeAtMs = options.clock.monotonicMs();
    // A socket that has already closed has no addresses.
    const { host = socket.remoteAddress, port = socket.remotePort } = options.remote ?? {};
    this.remote = hostAddress(host ?? "0.0.0.0", port ?? 0);
    this.local = hostAddress(socket.localAddress ?? "0.0.0.0", socket.localPort ?? 0);
    this.isSecure = options.isSecure ?? false;
    socket.setNoDelay(true);
    onData(socket, (chunk) => this.receive(chunk));
    socket.on("end", () => this.#onEnd());
    socket.on("error", (error) => logger.debug("{peer}: {error}", { peer: this.#peer, error }));
    socket.on("close", () => this.#onSocketClosed());
  }

  get closed(): boolean {
    return this.#closed;
  }

  get library(): Library | undefined {
    return this.introduction.ownLibrary;
  }

  get traffic(): Traffic {
    return trafficOf(this.#socket);
  }

  /** Bytes that the kernel has not taken yet. */
  get unsentBytes(): number {
    return this.#output.unsentBytes;
  }

  respond(request: Command, response: Response): void {
    if (this.#closed) return;
    try {
      writeResponse(this.#writer, request, response);
    } catch (error) {
      logger.error("the response to request {code} can't be encoded: {error}", { code: request.code, error });
      this.#writer.dropFrame();
      writeResponse(this.#writer, request, { code: ResponseCode.SYSTEM_ERROR, remark: String(error) });
    }
    if (response.body !== undefined) this.#held?.responses.set(this.unsentBytes);
    this.#flushAtEndOfTurn();
  }

  request(request: OutgoingRequest, timeoutMs: number): Promise<Command> {
    if (this.#closed) return Promise.reject(this.#closedError());
    const opaque = this.#nextOpaque();
    try {
      this.#writeRequest(request, opaque, false);
    } catch (error) {
      return Promise.reject(error);
    }
    this.#flushAtEndOfTurn();
    const receivedBefore = this.#receivedChunks;
    return new Promise((resolve, reject) => {
      const timer = timeout(this.#clock, timeoutMs, () => this.#onTimeout(opaque, timeoutMs, receivedBefore));
      this.#calls.set(opaque, { resolve, reject, timer });
    });
  }

  notify(request: OutgoingRequest): void {
    if (this.#closed) return;
    this.#writeRequest(request, this.#nextOpaque(), true);
    this.#flushAtEndOfTurn();
  }

  /**
   * Flow control for bulk senders: runs `send`, in call order, once unsent bytes and requests in flight are
   * low. Without it the connection could overflow, or the broker reject requests that queued too long.
   * Rejects with RemotingIoError if the connection closes first.
   */
  inTurn<T>(send: () => T | Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#waitingSends.push(() => {
        try {
          if (this.#closed) throw this.#closedError();
          resolve(send());
        } catch (error) {
          reject(error);
        }
      });
      if (this.#waitingSends.length === 1) this.#sendWaiting();
    });
  }

  #sendWaiting(): void {
    let count = 0;
    while (count < this.#waitingSends.length && (this.#closed || this.#mayTakeMore)) {
      this.#waitingSends[count++]();
    }
    if (count > 0) this.#waitingSends.splice(0, count);
  }

  get #mayTakeMore(): boolean {
    return !this.#isPaused && this.#isLittleUnsent && this.#calls.size < MAX_UNANSWERED;
  }

  #writeRequest(request: OutgoingRequest, opaque: number, isOneway: boolean): void {
    writeRequest(this.#writer, this.#sign?.(request) ?? request, opaque, isOneway, this.#remark);
    this.#remark = undefined;
  }

  /**
   * Serves the requests already received, then closes. Closing earlier would make producers resend stored
   * messages, and would lose one-way requests.
   */
  finish(): void {
    if (this.#isFinishing) return;
    while (!this.#closed && this.#isPaused && this.#hasRoom()) this.#resume();
    if (this.#closed) return;
    if (this.#inFlightRequests === 0) return this.close();
    this.#isFinishing = true;
    const timer = this.#clock.after(FINISH_MS, () => this.close());
    this.onClose(() => timer.cancel());
  }

  close(): void {
    if (this.#closed) return;
    this.#output.writeRest();
    this.#socket.end();
    // Keep reading, and discarding, to see the peer's FIN.
    this.#socket.resume();
    const timer = this.#clock.after(LINGER_MS, () => this.#socket.destroy());
    this.#socket.once("close", () => timer.cancel());
    this.#becomeClosed();
  }

  pause(): () => void {
    this.#pauseCount++;
    return () => {
      if (--this.#pauseCount === 0 && this.#isPaused) this.#resumeLater();
    };
  }

  onClose(listener: () => void): void {
    if (this.#closed) listener();
    else this.#closeListeners.push(listener);
  }

  /** Called periodically. Closes after `idleTimeoutMs` without reads or writes. */
  closeIfIdle(idleTimeoutMs: number): void {
    const nowMs = this.#clock.monotonicMs();
    if (this.#isActive) {
      this.#isActive = false;
      this.#activeAtMs = nowMs;
    } else if (nowMs - this.#activeAtMs >= idleTimeoutMs) {
      logger.info("closing {peer}: idle", { peer: this.#peer });
      this.close();
    }
  }

  get #peer(): string {
    return formatAddress(this.remote);
  }

  #closedError(): RemotingIoError {
    // Servers refuse a transport by closing it, without a reason.
    const isRefused = this.#receivedChunks === 0 && (this.#hasEnded || this.#isGone);
    const hint = isRefused
      ? `; it may require ${this.isSecure ? "a trusted client certificate" : "TLS"}`
      : "";
    return new RemotingIoError(`the connection to ${this.#peer} was closed${hint}`);
  }

  /** Serves bytes from the socket, including those that were read before this connection took it over. */
  receive(chunk: Uint8Array): void {
    urgentTasks.run();
    garbage.onTraffic(chunk.length);
    if (this.#closed || this.#isDropped) return;
    this.#isActive = true;
    this.#receivedChunks++;
    if (!this.#isPaused && !this.#isGone && mustDeferInput(chunk, this.#clock)) {
      this.#pauseBetweenChunks();
      this.#resumeLater();
    }
    if (this.#isPaused) {
      this.#waitingChunks.push(chunk);
      this.#pausedBytes += chunk.length;
    } else this.#serveChunk(chunk);
    this.#holdInput();
  }

  dropInput(): void {
    this.#isDropped = true;
    this.#waitingChunks = [];
    this.#cutter.discard();
  }

  #holdInput(): void {
    const bytes = this.#cutter.reservedBytes + (this.#isPaused ? this.#pausedBytes : 0);
    this.#held?.requests.set(this.#closed ? 0 : bytes);
  }

  /** The peer has stopped sending. Buffered requests are still served. */
  #onEnd(): void {
    this.#hasEnded = true;
    if (!this.#isPaused) this.close();
  }

  #serveChunk(chunk: Uint8Array): void {
    this.#received = ReceivedBytes.of(chunk);
    this.#cutter.push(chunk);
    this.#serveFrames();
  }

  /** Serves the rest of the chunk, until a limit is reached or the time slice ends. */
  #serveFrames(): void {
    let endMs: number | undefined;
    try {
      for (let count = 1; this.#cutter.next(); count++) {
        const { bytes, start, end, isGathered } = this.#cutter;
        const chunk = this.#received;
        if (isGathered) {
          this.#received = ReceivedBytes.of(bytes);
          this.#endReservation();
          this.#held?.requests.set(0);
        }
        this.#isFastSend = false;
        const isFast = !this.#isFinishing && this.#dispatch.handleFast(bytes, start, end, this);
        if (!isFast) this.#serve(readFrame(bytes, start, end, this.#frames === undefined));
        if (isGathered) {
          this.#received.release();
          this.#received = chunk;
        }
        if (this.#closed) return;
        if (this.#isGone) continue;
        this.#wasFull = this.#isFull();
        let isLong = false;
        if (count % REQUESTS_PER_CLOCK_READ === 0 || (!this.#isFastSend && count > 1)) {
          const nowMs = this.#clock.monotonicMs();
          endMs ??= nowMs + MAX_SERVING_MS;
          isLong = nowMs >= endMs;
        }
        if (this.#wasFull || isLong) {
          this.#pause(this.#cutter.chunkBytes);
          if (!this.#wasFull) {
            this.#quietTurn?.onBacklog();
            this.#resumeLater();
          }
          return;
        }
      }
      this.#received.release();
      if (this.#cutter.reservedBytes > UNRESERVED_BYTES) this.#reserve();
      if (this.#isRestDue) this.#rest();
    } catch (error) {
      // Any peer can cause a FrameError at will, so log one line without a stack.
      if (error instanceof FrameError) {
        logger.warn("closing {peer}: {reason}", { peer: this.#peer, reason: error.message });
      } else logger.error("closing {peer}: {error}", { peer: this.#peer, error });
      this.close();
    }
  }

  /** Stops reading until the budget has room for the incomplete frame. */
  #reserve(): void {
    if (this.#frames === undefined || this.#reservation !== "none" || this.#isGone) return;
    const isHeld = this.#frames.reserve(this, this.#cutter.incompleteBytes, this.#isStranger);
    this.#reservation = isHeld ? "held" : "awaited";
    if (!isHeld) this.#pauseBetweenChunks();
  }

  restSoon(): void {
    this.#isRestDue = true;
  }

  #rest(): void {
    this.#isRestDue = false;
    if (this.#isGone) return;
    this.#clock.after(REST_MS, this.pause());
    this.#pauseBetweenChunks();
  }

  #pauseBetweenChunks(): void {
    // The last chunk is released already, and serving resumes without a new one.
    this.#received = ReceivedBytes.LEFT_ALONE;
    this.#pause(0);
  }

  #pause(chunkBytes: number): void {
    this.#isPaused = true;
    this.#pausedBytes = this.#waitingChunks.reduce((sum, { length }) => sum + length, chunkBytes);
    this.#socket.pause();
  }

  #endReservation(): void {
    if (this.#reservation === "none") return;
    this.#reservation = "none";
    this.#frames!.release(this);
  }

  get progress(): number {
    return this.#receivedChunks;
  }

  onReserved(): void {
    this.#reservation = "held";
    if (this.#isPaused) this.#resumeLater();
  }

  closeStalled(): void {
    logger.warn("closing {peer}: it does not complete its frame, and others wait for that memory", {
      peer: this.#peer,
    });
    this.close();
  }

  #serve(command: Command): void {
    if (command.body !== null) this.#received.keep();
    if ((command.flag & FLAG_RESPONSE) !== 0) {
      this.#settle(command.opaque)?.resolve(command);
      return;
    }
    if (this.#isFinishing) return;
    const request = this.beginOrdinary(command);
    this.#dispatch.handle(request);
    this.introduction.onRequest(request);
    if (request.isAdmitted) this.#isStranger = false;
  }

  beginOrdinary(command: Command): Request {
    if (command.language === GO) this.#quietTurn ??= new ResponseDelay(this.#clock);
    this.#onBegun(command.body?.length ?? 0);
    return new Request(command, this, this.#onAnswered);
  }

  readonly #onAnswered = (request: Request): void => this.#onDone(request.body?.length ?? 0);

  #onBegun(bodyBytes: number): void {
    this.#inFlightRequests++;
    this.#inFlightBodyBytes += bodyBytes;
    clientBuffers.storingBytes += bodyBytes;
  }

  onBodyDropped(bodyBytes: number): void {
    this.#inFlightBodyBytes -= bodyBytes;
    clientBuffers.endStoring(bodyBytes);
    if (this.#isPaused) this.#resumeLater();
  }

  #onDone(bodyBytes: number): void {
    this.#inFlightRequests--;
    this.onBodyDropped(bodyBytes);
    // Deferred, because the last response is written after this call.
    if (this.#isFinishing && this.#inFlightRequests === 0) setImmediate(() => this.close());
  }

  beginFast(bodyBytes: number): ReceivedBytes {
    this.#isFastSend = true;
    this.#onBegun(bodyBytes);
    this.#received.retain();
    return this.#received;
  }

  endFast(bodyBytes: number): ByteWriter | undefined {
    this.#onDone(bodyBytes);
    if (this.#closed) return undefined;
    this.#flushAtEndOfTurn();
    return this.#writer;
  }

  #isFull(): boolean {
    return this.#pauseCount > 0 || this.#inFlightRequests >= this.#limits.inFlightRequests ||
      this.#inFlightBodyBytes >= this.#limits.inFlightBodyBytes ||
      this.unsentBytes >= this.#limits.unsentPauseBytes || this.#awaitsStore;
  }

  /** A connection with little in flight, such as an operator's, never waits for the others. */
  get #awaitsStore(): boolean {
    return this.#inFlightBodyBytes > UNRESERVED_BYTES && clientBuffers.isStoringFull;
  }

  get #isLittleUnsent(): boolean {
    return this.unsentBytes <= this.#limits.unsentPauseBytes / 2;
  }

  #hasRoom(): boolean {
    if (this.#reservation === "awaited" || this.#pauseCount > 0 || this.#awaitsStore) return false;
    if (!this.#wasFull) return !this.#isFull();
    return this.#inFlightRequests <= this.#limits.inFlightRequests / 2 &&
      this.#inFlightBodyBytes <= this.#limits.inFlightBodyBytes / 2 &&
      this.#isLittleUnsent;
  }

  /** Deferred, because the caller may be in the middle of another connection's request. */
  #resumeLater(): void {
    if (this.#isResumePending || !this.#hasRoom()) return;
    this.#isResumePending = true;
    resumeInputLater(this.#resume, this.#clock);
  }

  readonly #resume = (): void => {
    urgentTasks.run();
    this.#isResumePending = false;
    if (this.#closed || !this.#isPaused || !this.#hasRoom()) return;
    this.#serveWaiting();
    if (this.#isPaused || this.#closed) return;
    if (this.#hasEnded) this.close();
    else this.#socket.resume();
    this.#sendWaiting();
  };

  /** Serves the input buffered during a pause. */
  #serveWaiting(): void {
    this.#isPaused = false;
    // `ResponseDelay` must see this as new input.
    this.#receivedChunks++;
    this.#serveFrames();
    while (!this.#isPaused && !this.#closed && this.#waitingChunks.length > 0) {
      this.#serveChunk(this.#waitingChunks.shift()!);
    }
    this.#holdInput();
  }

  #flushAtEndOfTurn(): void {
    if (this.#isFlushPending) return;
    this.#isFlushPending = true;
    atEndOfTurn("send", this.#flush);
  }

  readonly #flush = (): void => {
    if (this.#closed) return;
    if (this.#quietTurn?.isOver(this.#receivedChunks) === false) {
      setImmediate(this.#flush);
      return;
    }
    this.#isFlushPending = false;
    if (this.unsentBytes > this.#limits.unsentMaxBytes) return this.#destroyUnread();
    this.#output.flush();
    if (this.#socket.writableLength > 0) this.#held?.responses.set(this.unsentBytes);
  };

  onTaken(isBatchComplete: boolean): void {
    if (this.#closed) return;
    this.#isActive = true;
    if (!isBatchComplete) return;
    // Anew, because this client reads.
    this.#held?.responses.set(0);
    this.#held?.responses.set(this.unsentBytes);
    this.#sendWaiting();
    if (this.#writer.byteCount > 0) this.#flushAtEndOfTurn();
    if (this.#isPaused) this.#resumeLater();
  }

  #destroyUnread(): void {
    const details = { peer: this.#peer, bytes: this.unsentBytes };
    logger.warn("closing {peer}: {bytes} bytes are unsent; check why the client is not reading", details);
    this.#socket.destroy();
    this.#becomeClosed();
  }

  #nextOpaque(): number {
    this.#lastOpaque = (this.#lastOpaque + 1) & 0x7fffffff;
    return this.#lastOpaque;
  }

  #settle(opaque: number): Call | undefined {
    const call = this.#calls.get(opaque);
    if (call === undefined) return undefined;
    this.#calls.delete(opaque);
    call.timer.cancel();
    // Release sends in bulk: removing one from the front of a long array costs as much as removing hundreds.
    if (this.#waitingSends.length > 0 && this.#calls.size <= MAX_UNANSWERED / 2) this.#sendWaiting();
    return call;
  }

  #onTimeout(opaque: number, timeoutMs: number, receivedBefore: number): void {
    this.#settle(opaque)?.reject(new RemotingIoError(`${this.#peer} did not answer within ${timeoutMs} ms`));
    if (this.#closeWhenSilent && this.#receivedChunks === receivedBefore) this.close();
  }

  #onSocketClosed(): void {
    this.#isGone = true;
    // One-way requests are lost otherwise.
    if (this.#isPaused && !this.#closed) this.#serveWaiting();
    if (!this.#closed) this.#becomeClosed();
    this.#held?.responses.set(0);
  }

  #becomeClosed(): void {
    this.#closed = true;
    this.dropInput();
    this.#output.discard();
    this.#holdInput();
    this.#endReservation();
    this.#sendWaiting();
    for (const opaque of [...this.#calls.keys()]) {
      this.#settle(opaque)!.reject(this.#closedError());
    }
    for (const listener of this.#closeListeners.splice(0)) {
      try {
        listener();
      } catch (error) {
        logger.error("a close listener of {peer} failed: {error}", { peer: this.#peer, error });
      }
    }
  }
}
