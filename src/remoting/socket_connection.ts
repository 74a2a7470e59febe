// SPDX-License-Identifier: Apache-2.0
/**
 * The connection of a TCP socket, on either side. Bytes come in as chunks and are served frame by frame in
 * their order; what is sent gathers until the end of the turn and leaves with one write.
 *
 * Memory is bounded in both directions: a socket is not read while too many requests of its peer are under
 * way or too many answers wait for the peer to read them, and it is closed when answers pile up all the same.
 * Nothing that came in is dropped, so a fast sender is slowed down by TCP itself.
 */
import { getLogger } from "@logtape/logtape";
import type { Socket } from "node:net";
import { setImmediate } from "node:timers";
import type { Clock, Timer } from "../base/clock.ts";
import { ReceivedBytes } from "../base/received_bytes.ts";
import { atEndOfTurn } from "../base/turn.ts";
import { LANGUAGES } from "../protocol/language.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { type Batch, ByteWriter } from "./byte_writer.ts";
import { readFrame, writeRequest, writeResponse } from "./codec.ts";
import { type Command, FLAG_RESPONSE, type OutgoingRequest, type Response } from "./command.ts";
import { formatAddress, type HostAddress } from "./connection.ts";
import type { Dispatch } from "./dispatch.ts";
import { FrameCutter } from "./frame.ts";
import { hostAddress } from "./host_address.ts";
import { QuietTurn } from "./quiet_turn.ts";
import { FrameError, RemotingIoError } from "./errors.ts";
import { Request } from "./request.ts";
import type { Signer } from "./signature.ts";
import type { FastPeer } from "./fast_path.ts";
import { timeout } from "./timeout.ts";

const logger = getLogger(["rmq", "remoting"]);

export interface ConnectionLimits {
  /** Reading stops while more bytes than this wait to be sent. */
  unsentPauseBytes: number;
  /** A connection with more unsent bytes than this is closed. */
  unsentMaxBytes: number;
  /** Reading stops at this many unanswered requests, until half of them are answered or released. */
  underWayRequests: number;
  /** Reading stops at this many bytes in bodies of unanswered requests, until half of them are gone. */
  underWayBodyBytes: number;
}

export const DEFAULT_LIMITS: ConnectionLimits = {
  unsentPauseBytes: 1 << 20,
  unsentMaxBytes: 64 << 20,
  underWayRequests: 8192,
  underWayBodyBytes: 64 << 20,
};

export interface SocketConnectionOptions {
  /** Serves what the peer asks. */
  dispatch: Dispatch;
  clock: Clock;
  limits?: Partial<ConnectionLimits> | undefined;
  /**
   * Close when a call times out and nothing at all has come since it was sent: then the peer's machine is
   * gone, and a new connection finds out faster than TCP does.
   */
  closeWhenSilent?: boolean;
  /** Signs what is asked of the peer. */
  sign?: Signer | undefined;
}

/**
 * Who sends without waiting for answers is served for so long at once, and then everybody else: some megabytes of each
 * such peer may be there in one turn, which are thousands of requests.
 */
const MAX_SERVING_MS = 2;
/** The clock is looked at after so many requests, and not for fewer: it costs as much as a small message. */
const REQUESTS_PER_LOOK = 16;
/** What is sent in turn waits while so many calls have no answer: Apache's brokers refuse what waits for 200 ms. */
const MAX_UNANSWERED = 1000;
/** How long a closed connection waits for its peer to take the last bytes. */
const LINGER_MS = 5000;
/** How long a connection that finishes waits for answers; those that wait for a slave come before (slaveTimeout). */
const FINISH_MS = 5000;
const GO = LANGUAGES.indexOf("GO");

interface Call {
  resolve(command: Command): void;
  reject(error: Error): void;
  timer: Timer;
}

let lastId = 0;

export class SocketConnection implements FastPeer {
  readonly id = ++lastId;
  readonly remote: HostAddress;
  readonly local: HostAddress;
  readonly #socket: Socket;
  readonly #dispatch: Dispatch;
  readonly #clock: Clock;
  readonly #limits: ConnectionLimits;
  readonly #closeWhenSilent: boolean;
  readonly #sign: Signer | undefined;
  readonly #cutter = new FrameCutter();
  readonly #writer = new ByteWriter();
  readonly #calls = new Map<number, Call>();
  #closed = false;
  /** Closes as soon as nothing is under way. */
  #isFinishing = false;
  #closeListeners: (() => void)[] = [];
  #lastOpaque = 0;
  #receivedChunks = 0;
  /** What the frame that is served lies in. */
  #received = ReceivedBytes.LEFT_ALONE;
  /** Chunks that came while reading was paused. */
  #waitingChunks: Uint8Array[] = [];
  #isPaused = false;
  /** Whether it was paused for want of room, and not to let others go first. */
  #wasFull = false;
  /** The peer ended its side while reading was paused. */
  #hasEnded = false;
  /** There is no peer any more, only what it has sent. */
  #isGone = false;
  #isFlushPending = false;
  /** What is sent waits for it, if the peer needs that. */
  #quietTurn: QuietTurn | undefined;
  #isResumePending = false;
  /** What is being written: the pieces before `#nextPiece` were handed to the socket. */
  #batch: Batch | null = null;
  #nextPiece = 0;
  #takenPieces = 0;
  /** Of those who wait for the peer to take what was sent before. */
  #waitingSends: (() => void)[] = [];
  #underWayRequests = 0;
  #underWayBodyBytes = 0;
  #isActive = true;
  #activeAtMs: number;

  /** `socket` must be connected, and made with `allowHalfOpen`, or the last answers are lost when the peer ends. */
  constructor(socket: Socket, options: SocketConnectionOptions) {
    this.#socket = socket;
    this.#dispatch = options.dispatch;
    this.#clock = options.clock;
    this.#limits = { ...DEFAULT_LIMITS, ...options.limits };
    this.#closeWhenSilent = options.closeWhenSilent ?? false;
    this.#sign = options.sign;
    this.#activeAtMs = options.clock.monotonicMs();
    // A socket that was closed in the meantime has no addresses any more.
    this.remote = hostAddress(socket.remoteAddress ?? "0.0.0.0", socket.remotePort ?? 0);
    this.local = hostAddress(socket.localAddress ?? "0.0.0.0", socket.localPort ?? 0);
    socket.setNoDelay(true);
    socket.on("data", (chunk: Uint8Array) => this.#onData(chunk));
    socket.on("end", () => this.#onEnd());
    socket.on("error", (error) => logger.debug("{peer}: {error}", { peer: this.#peer, error }));
    socket.on("close", () => this.#onSocketClosed());
  }

  get closed(): boolean {
    return this.#closed;
  }

  /** Bytes that the kernel has not taken yet. */
  get unsentBytes(): number {
    return this.#writer.byteCount + (this.#batch?.byteCount ?? 0);
  }

  respond(request: Command, response: Response): void {
    if (this.#closed) return;
    try {
      writeResponse(this.#writer, request, response);
    } catch (error) {
      logger.error("the answer to request {code} can't be encoded: {error}", { code: request.code, error });
      this.#writer.dropFrame();
      writeResponse(this.#writer, request, { code: ResponseCode.SYSTEM_ERROR, remark: String(error) });
    }
    this.#flushAtEndOfTurn();
  }

  request(request: OutgoingRequest, timeoutMs: number): Promise<Command> {
    if (this.#closed) return Promise.reject(this.#closedError());
    const opaque = this.#nextOpaque();
    try {
      writeRequest(this.#writer, this.#signed(request), opaque, false);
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
    writeRequest(this.#writer, this.#signed(request), this.#nextOpaque(), true);
    this.#flushAtEndOfTurn();
  }

  /**
   * Runs `send` when the peer has taken most of what was sent before, and answered most of it, one caller's after the
   * other's: for those who send as much as they are given. A connection on which too much waits is closed, and brokers
   * refuse what has waited for them too long. Rejects with RemotingIoError when the connection is closed before.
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

  #signed(request: OutgoingRequest): OutgoingRequest {
    return this.#sign === undefined ? request : this.#sign(request);
  }

  /**
   * Serves what has come, but nothing new, and closes when everything is answered: who has no answer sends its message
   * again, and who wants none never does.
   */
  finish(): void {
    if (this.#isFinishing) return;
    while (!this.#closed && this.#isPaused && this.#hasRoom()) this.#resume();
    if (this.#closed) return;
    if (this.#underWayRequests === 0) return this.close();
    this.#isFinishing = true;
    const timer = this.#clock.after(FINISH_MS, () => this.close());
    this.onClose(() => timer.cancel());
  }

  close(): void {
    if (this.#closed) return;
    this.#writeRest();
    this.#socket.end();
    // Reads on, so that the end of the peer's side is seen; what comes is thrown away.
    this.#socket.resume();
    const timer = this.#clock.after(LINGER_MS, () => this.#socket.destroy());
    this.#socket.once("close", () => timer.cancel());
    this.#becomeClosed();
  }

  onClose(listener: () => void): void {
    if (this.#closed) listener();
    else this.#closeListeners.push(listener);
  }

  /** Called now and then: closes when nothing was read or written for `idleTimeoutMs`. */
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
    return new RemotingIoError(`the connection to ${this.#peer} was closed`);
  }

  #onData(chunk: Uint8Array): void {
    if (this.#closed) return;
    this.#isActive = true;
    this.#receivedChunks++;
    if (this.#isPaused) {
      this.#waitingChunks.push(chunk);
      return;
    }
    this.#serveChunk(chunk);
  }

  /** The peer sends no more; what it sent is served all the same. */
  #onEnd(): void {
    if (this.#isPaused) this.#hasEnded = true;
    else this.close();
  }

  #serveChunk(chunk: Uint8Array): void {
    this.#received = ReceivedBytes.of(chunk);
    this.#cutter.push(chunk);
    this.#serveFrames();
  }

  /** Serves the rest of the chunk, or as much of it as may be. */
  #serveFrames(): void {
    let endMs: number | undefined;
    try {
      for (let count = 1; this.#cutter.next(); count++) {
        const { bytes, start, end, isGathered } = this.#cutter;
        const chunk = this.#received;
        if (isGathered) this.#received = ReceivedBytes.of(bytes);
        if (this.#isFinishing || !this.#dispatch.handleFast(bytes, start, end, this)) {
          this.#serve(readFrame(bytes, start, end));
        }
        if (isGathered) {
          this.#received.release();
          this.#received = chunk;
        }
        if (this.#closed) return;
        if (this.#isGone) continue;
        this.#wasFull = this.#isFull();
        let isLong = false;
        if (count % REQUESTS_PER_LOOK === 0) {
          const nowMs = this.#clock.monotonicMs();
          endMs ??= nowMs + MAX_SERVING_MS;
          isLong = nowMs >= endMs;
        }
        if (this.#wasFull || isLong) {
          this.#isPaused = true;
          this.#socket.pause();
          if (!this.#wasFull) {
            this.#quietTurn?.goesOn();
            this.#resumeLater();
          }
          return;
        }
      }
      this.#received.release();
    } catch (error) {
      // Any peer can bring forth the first, as often as it likes: it is worth one line.
      if (error instanceof FrameError) {
        logger.warn("closing {peer}: {reason}", { peer: this.#peer, reason: error.message });
      } else logger.error("closing {peer}: {error}", { peer: this.#peer, error });
      this.close();
    }
  }

  #serve(command: Command): void {
    if (command.body !== null) this.#received.keep();
    if ((command.flag & FLAG_RESPONSE) !== 0) {
      this.#settle(command.opaque)?.resolve(command);
      return;
    }
    if (this.#isFinishing) return;
    if (command.language === GO) this.#quietTurn ??= new QuietTurn(this.#clock);
    this.#underWayRequests++;
    this.#underWayBodyBytes += command.body?.length ?? 0;
    this.#dispatch.handle(new Request(command, this, this.#onAnswered));
  }

  readonly #onAnswered = (request: Request): void => this.#onDone(request.body?.length ?? 0);

  #onDone(bodyBytes: number): void {
    this.#underWayRequests--;
    this.#underWayBodyBytes -= bodyBytes;
    if (this.#isPaused) this.#resumeLater();
    // Later, because the last answer is written behind this.
    if (this.#isFinishing && this.#underWayRequests === 0) setImmediate(() => this.close());
  }

  beginFast(bodyBytes: number): ReceivedBytes {
    this.#underWayRequests++;
    this.#underWayBodyBytes += bodyBytes;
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
    return this.#underWayRequests >= this.#limits.underWayRequests ||
      this.#underWayBodyBytes >= this.#limits.underWayBodyBytes ||
      this.unsentBytes >= this.#limits.unsentPauseBytes;
  }

  get #isLittleUnsent(): boolean {
    return this.unsentBytes <= this.#limits.unsentPauseBytes / 2;
  }

  #hasRoom(): boolean {
    if (!this.#wasFull) return !this.#isFull();
    return this.#underWayRequests <= this.#limits.underWayRequests / 2 &&
      this.#underWayBodyBytes <= this.#limits.underWayBodyBytes / 2 &&
      this.#isLittleUnsent;
  }

  /** Not at once: whoever made room may be in the middle of serving another connection's request. */
  #resumeLater(): void {
    if (this.#isResumePending || !this.#hasRoom()) return;
    this.#isResumePending = true;
    setImmediate(this.#resume);
  }

  readonly #resume = (): void => {
    this.#isResumePending = false;
    if (this.#closed || !this.#isPaused || !this.#hasRoom()) return;
    this.#serveWaiting();
    if (this.#isPaused || this.#closed) return;
    if (this.#hasEnded) this.close();
    else this.#socket.resume();
    this.#sendWaiting();
  };

  /** Serves what came before and while reading was paused. */
  #serveWaiting(): void {
    this.#isPaused = false;
    // As good as new to those who wait for a quiet turn.
    this.#receivedChunks++;
    this.#serveFrames();
    while (!this.#isPaused && !this.#closed && this.#waitingChunks.length > 0) {
      this.#serveChunk(this.#waitingChunks.shift()!);
    }
  }

  #flushAtEndOfTurn(): void {
    if (this.#isFlushPending) return;
    this.#isFlushPending = true;
    atEndOfTurn("send", this.#flush);
  }

  /**
   * While the kernel has not taken all of one batch, the next one gathers: pieces queued in the socket would
   * be joined there by copying.
   */
  readonly #flush = (): void => {
    if (this.#closed) return;
    if (this.#quietTurn?.isOver(this.#receivedChunks) === false) {
      setImmediate(this.#flush);
      return;
    }
    this.#isFlushPending = false;
    if (this.unsentBytes > this.#limits.unsentMaxBytes) {
      this.#destroyUnread();
    } else if (this.#batch === null && this.#writer.byteCount > 0) {
      this.#batch = this.#writer.take();
      this.#writePieces(this.#batch);
    }
  };

  #writePieces(batch: Batch): void {
    while (this.#nextPiece < batch.pieces.length) {
      this.#socket.write(batch.pieces[this.#nextPiece++], this.#onTaken);
      if (this.#socket.writableLength > 0) return;
    }
  }

  readonly #onTaken = (error?: Error | null): void => {
    const batch = this.#batch;
    if (error || this.#closed || batch === null) return;
    this.#isActive = true;
    if (++this.#takenPieces < this.#nextPiece) return;
    if (this.#nextPiece < batch.pieces.length) {
      this.#writePieces(batch);
      return;
    }
    batch.recycle();
    this.#batch = null;
    this.#nextPiece = this.#takenPieces = 0;
    this.#sendWaiting();
    if (this.#writer.byteCount > 0) this.#flushAtEndOfTurn();
    if (this.#isPaused) this.#resumeLater();
  };

  /** Hands everything to the socket, whether the kernel takes it now or not. */
  #writeRest(): void {
    for (const batch of [this.#batch, this.#writer.take()]) {
      const pieces = batch?.pieces.slice(this.#nextPiece) ?? [];
      this.#nextPiece = 0;
      for (const piece of pieces) this.#socket.write(piece);
    }
  }

  #destroyUnread(): void {
    const bytes = this.unsentBytes;
    logger.warn(
      "closing {peer}: it does not read, and {bytes} bytes wait for it. Look what this client is busy with",
      {
        peer: this.#peer,
        bytes,
      },
    );
    this.#socket.destroy();
    this.#becomeClosed();
  }

  #nextOpaque(): number {
    return this.#lastOpaque = (this.#lastOpaque + 1) & 0x7fffffff;
  }

  #settle(opaque: number): Call | undefined {
    const call = this.#calls.get(opaque);
    if (call === undefined) return undefined;
    this.#calls.delete(opaque);
    call.timer.cancel();
    // Many at once: to take away the first of a long list costs as much as to take away hundreds.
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
  }

  #becomeClosed(): void {
    this.#closed = true;
    this.#waitingChunks = [];
    this.#sendWaiting();
    for (const opaque of [...this.#calls.keys()]) {
      this.#settle(opaque)!.reject(this.#closedError());
    }
    for (const listener of this.#closeListeners.splice(0)) {
      try {
        listener();
      } catch (error) {
        logger.error("a listener to the closing of {peer} failed: {error}", { peer: this.#peer, error });
      }
    }
  }
}
