// SPDX-License-Identifier: Apache-2.0
/**
 * The master's connection to one slave. It sends nothing until the first report, then pushes the log from
 * that offset and tracks later reports as acknowledgements. [RMQ DefaultHAConnection]
 *
 * The log is read in blocks, from memory if the slave keeps up, and sent with one write per block. Reading
 * pauses while two blocks wait for the kernel, so a slow slave costs two buffers.
 */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../../base/loop/clock.ts";
import { CLASSIC_STREAM, type MasterStream, type SlaveInput, type Transfer } from "./master_stream.ts";
import { isHeartbeatDue, type KeepAliveIntervals } from "./keep_alive.ts";
import type { BytePipe } from "./pipe.ts";
import { RateLimit } from "./rate_limit.ts";
import type { SlaveState, SourceLog } from "./types.ts";
import { MAX_BODY_BYTES } from "./wire.ts";

const logger = getLogger(["rmq", "replication"]);

const BLOCK_BYTES = 512 << 10;
/** Per connection: one block is read while the other is sent. */
const BUFFERS = 2;
/** Apache's setting allows a size so small that a body could be empty, which would be a heartbeat. */
const MIN_BODY_BYTES = 256;

/** Allows for send timeouts that fire late. */
const TIMER_MARGIN_MS = 1000;

export interface TransferOptions {
  store: SourceLog;
  clock: Clock;
  /** The watermark up to which the log is sent. */
  sends: "WRITTEN" | "FLUSHED";
  /** Bytes in one frame. */
  batchBytes: number;
  /** Per connection; Infinity for no limit. */
  maxBytesPerSecond: number;
  /** A slave that lags by this much is out of sync. */
  maxGapBytes: number;
  /** An empty slave starts at the last file, as in Apache, instead of the first. */
  startAtLastFile: boolean;
  /** No sender waits longer than this for slaves. */
  longestWaitMs: number;
  /** The default is the classic stream. */
  stream?: MasterStream | undefined;
}

export class SlaveConnection implements Transfer {
  readonly #options: TransferOptions;
  readonly #pipe: BytePipe;
  readonly #initialEnd: number;
  readonly #onAcked: () => void;
  readonly #stream: MasterStream;
  /** Undefined if the stream serves no slaves. */
  readonly #input: SlaveInput | undefined;
  readonly #rate: RateLimit;
  readonly #bodyBytes: number;
  readonly #buffers: Buffer[] = [];
  #bufferCount = 0;
  /** Where the next frame begins; undefined before the first report. */
  #nextOffset: number | undefined;
  #ackedOffset = 0;
  /** Acknowledgements don't count while this timer runs; see `#startProbation`. */
  #probation: Timer | undefined;
  #isClosed = false;
  #isReading = false;
  #waitsForRate: Timer | undefined;
  #lastReadMs: number;
  #lastSentMs: number;

  /**
   * @param initialEnd no send waits for bytes before this offset
   * @param onAcked called when the slave has acknowledged more
   */
  constructor(options: TransferOptions, initialEnd: number, pipe: BytePipe, onAcked: () => void) {
    this.#options = options;
    this.#initialEnd = initialEnd;
    this.#pipe = pipe;
    this.#onAcked = onAcked;
    this.#rate = new RateLimit(options.clock, options.maxBytesPerSecond);
    this.#bodyBytes = Math.min(Math.max(options.batchBytes, MIN_BODY_BYTES), MAX_BODY_BYTES);
    this.#lastSentMs = options.clock.monotonicMs();
    this.#lastReadMs = this.#lastSentMs;
    this.#stream = options.stream ?? CLASSIC_STREAM;
    this.#input = this.#stream.accept(this, pipe);
  }

  get isAccepted(): boolean {
    return this.#input !== undefined;
  }

  get address(): string {
    return this.#pipe.remote;
  }

  /** Whether the first report has arrived. */
  get isKnown(): boolean {
    return this.#nextOffset !== undefined;
  }

  /** The acknowledged offset that waiting sends can rely on; -1 until known. Never decreases. */
  get provenOffset(): number {
    return this.isKnown && this.#probation === undefined ? this.#ackedOffset : -1;
  }

  get isInSync(): boolean {
    return this.isKnown && this.#gapBytes < this.#options.maxGapBytes;
  }

  get #gapBytes(): number {
    return Math.max(0, this.#options.store.writtenOffset - this.#ackedOffset);
  }

  get state(): SlaveState {
    return {
      address: this.address,
      ackedOffset: this.#ackedOffset,
      transferredOffset: this.#nextOffset ?? 0,
      gapBytes: this.#gapBytes,
      isInSync: this.isInSync,
      transferredBytesPerSecond: this.#rate.bytesPerSecond,
    };
  }

  onData(bytes: Buffer): void {
    if (this.#isClosed) return;
    this.#lastReadMs = this.#options.clock.monotonicMs();
    this.#input?.onData(bytes);
  }

  onReport(report: number): void {
    if (this.#isClosed) return;
    if (this.#nextOffset === undefined) this.#begin(report);
    else this.#acknowledge(report);
  }

  onClosed(): void {
    this.#isClosed = true;
    this.#waitsForRate?.cancel();
    this.#probation?.cancel();
    this.#input?.onClose();
    // A slave disconnects at a damaged record, and would be sent it again and again.
    const { repairs, minPhysicalOffset } = this.#options.store;
    const unacked = {
      startOffset: Math.max(this.#ackedOffset, minPhysicalOffset),
      endOffset: this.#nextOffset ?? 0,
    };
    if (unacked.startOffset < unacked.endOffset) repairs?.suspect(unacked);
  }

  /** Sends the bytes that the slave lacks. Call when the log grows. */
  push = (): void => {
    while (this.#canRead()) {
      const buffer = this.#buffers.pop() ?? this.#newBuffer();
      if (buffer === undefined) return;
      const bytes = this.#wantedBytes();
      const bodies = Math.ceil(bytes / this.#bodyBytes);
      let read: number | Promise<number>;
      try {
        read = this.#options.store.readLog(buffer, bodies * this.#stream.headBytes, this.#nextOffset!, bytes);
      } catch (error) {
        return this.#onReadFailed(error);
      }
      if (typeof read !== "number") {
        this.#isReading = true;
        void read.then(
          (count) => this.#onRead(buffer, bodies, count),
          (error) => this.#onReadFailed(error),
        );
        return;
      }
      if (!this.#send(buffer, bodies, read)) return;
    }
  };

  /** Closes a silent connection, or sends a heartbeat. Call periodically. */
  keepAlive(intervals: KeepAliveIntervals): void {
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs - this.#lastReadMs > intervals.housekeepingIntervalMs) {
      return this.#close(`silent for ${Math.round(nowMs - this.#lastReadMs)} ms`, "warn");
    }
    if (!isHeartbeatDue(nowMs - this.#lastSentMs, intervals)) return;
    // Data in flight serves as a heartbeat.
    if (this.#bufferCount > this.#buffers.length) return;
    this.sendHeartbeat();
  }

  reject(reason: string): void {
    this.#close(reason, "warn");
  }

  close(): void {
    this.#isClosed = true;
    this.#pipe.close();
  }

  /** Handles the first report, which sets the start offset. */
  #begin(report: number): void {
    const { store, startAtLastFile } = this.#options;
    const { minPhysicalOffset: minOffset, maxPhysicalOffset: endOffset } = store;
    if (!this.#isPossible(report)) return;
    let start = report;
    if (report === 0) {
      start = startAtLastFile ? endOffset - endOffset % store.logFileBytes : minOffset;
    } else if (report < minOffset) {
      return this.#close(
        `it has the log up to offset ${report}, but the next bytes have been deleted here (the log begins at ` +
          `${minOffset}). A slave of Apache, or of rmq before 0.4.0, needs an empty store`,
        "error",
      );
    }
    // A slave that resumes within a file has the earlier bytes; one at a file boundary may be empty.
    const mayLackEarlier = start > this.#initialEnd && report % store.logFileBytes === 0;
    // Members of a set copy the whole log.
    if (mayLackEarlier && this.#stream === CLASSIC_STREAM) this.#startProbation();
    this.#nextOffset = start;
    this.#ackedOffset = report;
    logger.info("slave {address} follows from offset {start}, {gap} bytes behind", {
      address: this.address,
      start,
      gap: endOffset - start,
    });
    this.#onAcked();
    this.push();
    // Let a slave that is already caught up know at once that it was accepted.
    if (this.#bufferCount === 0) this.sendHeartbeat();
  }

  /**
   * An empty slave that starts at the last file lacks the earlier bytes, although its reports imply them.
   * Ignore its reports until every send that waits for those bytes has timed out.
   */
  #startProbation(): void {
    this.#probation = this.#options.clock.after(this.#options.longestWaitMs + TIMER_MARGIN_MS, () => {
      this.#probation = undefined;
      if (!this.#isClosed) this.#onAcked();
    });
  }

  #acknowledge(report: number): void {
    if (report <= this.#ackedOffset || !this.#isPossible(report)) return;
    this.#ackedOffset = report;
    this.#onAcked();
  }

  /** A slave that reports more than the master has diverged. It is disconnected, never truncated. */
  #isPossible(report: number): boolean {
    const { maxPhysicalOffset: endOffset } = this.#options.store;
    const sentEnd = this.#nextOffset ?? endOffset;
    if (report >= 0 && report <= endOffset && report <= Math.max(sentEnd, this.#ackedOffset)) return true;
    const limit = report > endOffset ? `the log ends at ${endOffset} here` : `the transfer is at ${sentEnd}`;
    this.#close(
      `it reports the log up to offset ${report}, but ${limit}. It may hold messages that this master has ` +
        "lost, so nothing is sent to it. To discard them, stop it, move its store away and start it again",
      "error",
    );
    return false;
  }

  sendHeartbeat(): void {
    if (this.#isClosed || this.#nextOffset === undefined) return;
    const heartbeat = Buffer.alloc(this.#stream.headBytes);
    this.#stream.writeHead(heartbeat, this.#nextOffset, 0, 0);
    this.#lastSentMs = this.#options.clock.monotonicMs();
    this.#pipe.write(heartbeat, () => {});
  }

  #canRead(): boolean {
    if (this.#isClosed || this.#isReading || this.#waitsForRate !== undefined) return false;
    if (this.#nextOffset === undefined || this.#nextOffset >= this.#limit()) return false;
    if (this.#rate.allowance > 0) return true;
    this.#waitsForRate = this.#options.clock.after(this.#rate.msToNextWindow, () => {
      this.#waitsForRate = undefined;
      this.push();
    });
    return false;
  }

  #limit(): number {
    const { store, sends } = this.#options;
    return sends === "FLUSHED" ? store.flushedOffset : store.writtenOffset;
  }

  #newBuffer(): Buffer | undefined {
    if (this.#bufferCount === BUFFERS) return undefined;
    this.#bufferCount++;
    return Buffer.allocUnsafeSlow(
      BLOCK_BYTES + (Math.ceil(BLOCK_BYTES / this.#bodyBytes) + 1) * this.#stream.headBytes,
    );
  }

  /** The size of the next write: within one file, and whole frames if possible. */
  #wantedBytes(): number {
    const offset = this.#nextOffset!;
    const { logFileBytes } = this.#options.store;
    const fileRest = logFileBytes - offset % logFileBytes;
    const block = Math.max(this.#bodyBytes, BLOCK_BYTES - BLOCK_BYTES % this.#bodyBytes);
    const endOffset = Math.min(this.#limit(), this.#stream.frameLimit(offset));
    return Math.min(endOffset - offset, fileRest, Math.min(block, BLOCK_BYTES), this.#rate.allowance);
  }

  #onRead(buffer: Buffer, bodies: number, count: number): void {
    this.#isReading = false;
    if (!this.#isClosed && this.#send(buffer, bodies, count)) this.push();
  }

  #onReadFailed(error: unknown): void {
    this.#close(`the log can't be read at offset ${this.#nextOffset}: ${(error as Error).message}`, "error");
  }

  /**
   * Frames and sends `count` bytes that were read in after space for `bodies` headers, moving each body next
   * to its header.
   * @returns false if the log no longer has the bytes
   */
  #send(buffer: Buffer, bodies: number, count: number): boolean {
    const offset = this.#nextOffset!;
    if (count <= 0) {
      this.#close(`the log at offset ${offset} has been deleted here; the slave must resynchronize`, "error");
      return false;
    }
    const bodyBytes = this.#bodyBytes;
    const { headBytes } = this.#stream;
    let from = bodies * headBytes;
    const end = from + count;
    let at = from - Math.ceil(count / bodyBytes) * headBytes;
    const start = at;
    for (let sent = 0; from < end; sent += bodyBytes) {
      const bytes = Math.min(bodyBytes, end - from);
      this.#stream.writeHead(buffer, offset + sent, bytes, at);
      at += headBytes;
      if (at !== from) buffer.copyWithin(at, from, from + bytes);
      at += bytes;
      from += bytes;
    }
    this.#nextOffset = offset + count;
    this.#rate.add(count);
    this.#lastSentMs = this.#options.clock.monotonicMs();
    this.#pipe.write(buffer.subarray(start, at), () => {
      this.#buffers.push(buffer);
      this.push();
    });
    return true;
  }

  #close(reason: string, level: "warn" | "error"): void {
    if (this.#isClosed) return;
    logger[level]("closing the connection to slave {address}: {reason}", { address: this.address, reason });
    this.close();
  }
}
