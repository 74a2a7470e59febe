// SPDX-License-Identifier: Apache-2.0
/**
 * The slave side of replication: appends the master's log byte for byte. [RMQ DefaultHAClient]
 *
 * The slave follows only if its log is a prefix of the master's; otherwise it logs an error periodically and
 * waits for an operator. It reports the end of its last whole record as soon as that is *written*, or
 * *flushed* under SYNC flush. It reconnects automatically.
 */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import { backoffMs } from "../../../base/loop/backoff.ts";
import type { Clock, Timer } from "../../../base/loop/clock.ts";
import type { OldLog } from "../../../store/checkpoint/set_aside.ts";
import { compareWithMaster } from "./comparison.ts";
import { checkPeriodMs, isHeartbeatDue } from "./keep_alive.ts";
import type { BytePipe, Network } from "./pipe.ts";
import { RateLimit } from "./rate_limit.ts";
import type { SlaveStream, StreamOpening } from "./slave_stream.ts";
import { tcpNetwork } from "./tcp.ts";
import type { FollowerState, MasterProbe, ReplicaLog, SlavePhase } from "./types.ts";
import { encodeReport, FrameReader } from "./wire.ts";

const logger = getLogger(["rmq", "replication"]);

const CONNECT_TIMEOUT_MS = 5000;
/** Exponential backoff for reconnecting. */
const FIRST_RETRY_MS = 100;
const MAX_RETRY_MS = 5000;
/** Backoff limit for an offline master: once it returns, its writes have no replica until the reconnect. */
const MAX_OFFLINE_RETRY_MS = 1000;
/** Interval for repeating an error that needs an operator. */
const REPEAT_PROBLEM_MS = 60_000;
/** An outage longer than a normal restart is logged as an error. */
const UNREACHABLE_MS = 10_000;
/** A mismatch must be seen this many times, because a master hides messages that it has not flushed. */
const MISMATCH_CHECKS = 2;
const RECHECK_MS = 1000;
/** A read this large means that more is in flight. While catching up, reporting every read wastes time. */
const BULK_BYTES = 60 << 10;
/** While catching up, report after this many bytes or this delay. */
const BULK_REPORT_BYTES = 256 << 10;
const BULK_REPORT_MS = 1;
/** Under SYNC flush, how far the network may run ahead of the disk. */
const MAX_UNFLUSHED_BYTES = 64 << 20;
/** A log starts with the high byte of a record length, which is 0 for records under 16 MiB. */
const FIRST_BYTE = Buffer.of(0);

export interface ReplicationSlaveOptions {
  store: ReplicaLog;
  clock: Clock;
  /** SYNC reports only flushed bytes. */
  flushMode: "SYNC" | "ASYNC";
  /** The longest interval between reports. */
  heartbeatIntervalMs: number;
  /** A master that is silent for this long counts as offline. */
  housekeepingIntervalMs: number;
  /** If empty, start at the master's last file instead of its first. */
  startAtLastFile: boolean;
  /**
   * The logs had diverged at the last comparison; assume so until the next one. Otherwise a restart while the
   * master is offline would serve consumers messages that the master does not have.
   */
  hasOtherLog?: boolean | undefined;
  network?: Network | undefined;
  /** The log can't be continued, and the broker must reopen with an empty one. Called again if it throws. */
  onExpired?: ((log: OldLog) => void) | undefined;
  /** The default is the classic stream. */
  stream?: SlaveStream | undefined;
}

export interface MasterToFollow {
  /** The master's replication address, as `host:port`. */
  haAddress: string;
  probe: MasterProbe;
}

export class ReplicationSlave {
  readonly #options: ReplicationSlaveOptions;
  readonly #network: Network;
  readonly #rate: RateLimit;
  readonly #listeners: (() => void)[] = [];
  #master: MasterToFollow | undefined;
  #phase: SlavePhase = "IDLE";
  #problem: string | undefined;
  #lacksRoom = false;
  #complaint = "";
  #complaintMs = -Infinity;
  #differences = 0;
  #unreachableSinceMs: number | undefined;
  /** Incremented when the master or connection changes, which cancels older attempts. */
  #attempt = 0;
  #pipe: BytePipe | undefined;
  #failureCount = 0;
  #retry: Timer | undefined;
  #timer: Timer;
  #isPaused = false;
  #isClosed = false;
  /** The requested start offset, until the first frame arrives. */
  #startOffset: number | undefined;
  /** The end of the log when the connection was made. */
  #connectedEnd = 0;
  #reported = -1;
  /** True during the initial catch-up, when no send can be waiting for the bytes in flight. */
  #isBulk = false;
  #bulkReport: Timer | undefined;
  #lastReportMs = 0;
  #lastReadMs = 0;
  #lastReportWallMs = 0;
  #lastReadWallMs = 0;

  /** Does nothing before `follow`. */
  constructor(options: ReplicationSlaveOptions) {
    this.#options = options;
    this.#network = options.network ?? tcpNetwork;
    const { clock, store } = options;
    if (options.hasOtherLog) this.#phase = "REFUSING";
    this.#rate = new RateLimit(clock, Infinity);
    this.#timer = clock.every(checkPeriodMs(options), () => this.#keepAlive());
    if (options.flushMode === "ASYNC") store.onWritten(() => this.#reportGrowth());
    else store.onWatermark(() => this.#reportGrowth());
  }

  get state(): FollowerState {
    return {
      phase: this.#phase,
      masterAddress: this.#master?.haAddress,
      localPort: this.#pipe?.localPort,
      problem: this.#problem,
      lacksRoom: this.#lacksRoom,
      lastReadMs: this.#lastReadWallMs,
      lastReportMs: this.#lastReportWallMs,
      receivedBytesPerSecond: this.#rate.bytesPerSecond,
    };
  }

  /** Calls `listener` when the phase has changed. */
  onPhase(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** Follows `master`, retrying indefinitely; undefined stops. The same address keeps the connection. */
  follow(master: MasterToFollow | undefined): void {
    if (this.#isClosed) return;
    const isSame = master !== undefined && master.haAddress === this.#master?.haAddress;
    this.#master = master;
    if (isSame) return;
    this.#disconnect();
    this.#problem = undefined;
    this.#differences = 0;
    this.#unreachableSinceMs = undefined;
    this.#failureCount = 0;
    if (master === undefined) this.#enter("IDLE");
    else this.#seek();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer.cancel();
    this.#disconnect();
    this.#enter("IDLE");
  }

  #enter(phase: SlavePhase): void {
    if (phase === this.#phase) return;
    this.#phase = phase;
    for (const listener of this.#listeners) listener();
  }

  /** Cancels the current attempt and drops any partial record. */
  #disconnect(): void {
    this.#attempt++;
    this.#lacksRoom = false;
    this.#retry?.cancel();
    this.#retry = undefined;
    this.#bulkReport?.cancel();
    this.#bulkReport = undefined;
    const pipe = this.#pipe;
    this.#pipe = undefined;
    this.#isPaused = false;
    this.#reported = -1;
    this.#options.store.dropUnfinished();
    pipe?.close();
  }

  #seek(): void {
    const attempt = ++this.#attempt;
    if (this.#phase !== "REFUSING") this.#enter("SEEKING");
    void this.#connect(attempt).catch((error) => {
      if (attempt !== this.#attempt) return;
      // A log that can't be flushed can't be compared either.
      const refusal = this.#options.store.refusalOf("copy");
      this.#onLost(refusal?.message ?? (error as Error).message, refusal !== undefined);
    });
  }

  /** Compares the logs, connects and sends the first report. */
  async #connect(attempt: number): Promise<void> {
    const { store, startAtLastFile, stream, onExpired } = this.#options;
    const { haAddress, probe } = this.#master!;
    const connect = (address: string) => this.#network.connect(address, CONNECT_TIMEOUT_MS);
    const isOver = () => attempt !== this.#attempt;
    // The master resumes at the first report, so that must cover the whole local log.
    await store.flush();
    if (isOver()) return;
    const wasRefused = this.#phase === "REFUSING";
    const check = () => {
      if (isOver()) throw new Error("cancelled");
    };
    const compared: StreamOpening = await (stream?.open({ probe, connect, check }) ??
      compareWithMaster({ store, probe, startAtLastFile, wasRefused }));
    if (isOver()) return compared.pipe?.close();
    this.#lacksRoom = false;
    if (!compared.fits) {
      const { problem, expired } = compared;
      if (expired === undefined || onExpired === undefined) return this.#refuse(problem);
      onExpired(expired);
      logger.warn("{problem}, so this slave copies the master's log anew", { problem });
      return this.close();
    }
    this.#differences = 0;
    if (wasRefused) {
      this.#problem = undefined;
      this.#enter("SEEKING");
    }
    // Don't connect while the store is unwritable: each attempt would make sends on the master wait in vain.
    const refusal = store.refusalOf("copy");
    if (refusal !== undefined) {
      compared.pipe?.close();
      this.#onLost(refusal.message, true);
      this.#lacksRoom = refusal.reason === "DISK_FULL";
      return;
    }
    const pipe = compared.pipe ?? await connect(haAddress);
    if (isOver()) return pipe.close();
    this.#unreachableSinceMs = undefined;
    this.#pipe = pipe;
    const frames = new FrameReader({
      onHead: (offset, bodyBytes, head) => {
        this.#onFrame(offset, bodyBytes);
        stream?.onHead(head, offset + bodyBytes);
      },
      onBody: (offset, bytes) => store.appendReplicated(offset, bytes),
    }, stream?.head);
    pipe.listen({
      onData: (bytes) => {
        if (pipe === this.#pipe) this.#onData(frames, bytes);
      },
      onClose: (reason) => {
        if (pipe === this.#pipe) this.#onLost(reason);
      },
    });
    this.#lastReadMs = this.#options.clock.monotonicMs();
    const { startOffset: start, masterEnd } = compared;
    logger.info("following the master {haAddress} from offset {start}", { haAddress, start });
    this.#begin(start, masterEnd);
  }

  /** Sends the first report. A classic Apache master reads 0 as "start at the last file", so ask for byte 1. */
  #begin(startOffset: number, masterEnd: number): void {
    const { store, startAtLastFile, stream } = this.#options;
    this.#startOffset = startOffset;
    this.#connectedEnd = store.writtenOffset;
    this.#isBulk = true;
    if (startOffset === 0 && masterEnd > 0 && store.maxPhysicalOffset === 0 && !startAtLastFile && !stream) {
      store.appendReplicated(0, FIRST_BYTE);
      this.#send(FIRST_BYTE.length);
    } else {
      this.#send(startOffset);
    }
  }

  #onFrame(physicalOffset: number, bodyBytes: number): void {
    const { store, startAtLastFile } = this.#options;
    if (bodyBytes < 0) throw new Error(`the master sends a frame of ${bodyBytes} bytes`);
    const { minPhysicalOffset, maxPhysicalOffset, replicatedOffset } = store;
    const mayBegin = maxPhysicalOffset === minPhysicalOffset && replicatedOffset === maxPhysicalOffset &&
      (physicalOffset === this.#startOffset || (this.#startOffset === 0 && startAtLastFile));
    if (physicalOffset === replicatedOffset || mayBegin) {
      this.#startOffset = undefined;
      this.#problem = undefined;
      this.#enter("FOLLOWING");
      return;
    }
    throw new Error(`the master sent offset ${physicalOffset}, expected ${store.replicatedOffset}`);
  }

  #onData(frames: FrameReader, bytes: Buffer): void {
    const { store, clock } = this.#options;
    this.#lastReadMs = clock.monotonicMs();
    this.#lastReadWallMs = clock.nowMs();
    this.#rate.add(bytes.length);
    this.#isBulk &&= bytes.length >= BULK_BYTES;
    try {
      try {
        frames.read(bytes);
      } finally {
        store.writeReplicated();
      }
      this.#options.stream?.onWritten();
    } catch (error) {
      this.#onLost((error as Error).message, true);
      return;
    }
    if (store.writtenOffset > this.#connectedEnd) this.#failureCount = 0;
    this.#pauseIfAhead();
  }

  #pauseIfAhead(): void {
    const { store, flushMode } = this.#options;
    const isAhead = flushMode === "SYNC" && store.writtenOffset - store.flushedOffset > MAX_UNFLUSHED_BYTES;
    if (isAhead === this.#isPaused) return;
    this.#isPaused = isAhead;
    if (isAhead) this.#pipe?.pause();
    else this.#pipe?.resume();
  }

  /** Reports the safe offset if it has advanced. */
  #reportGrowth(): void {
    const offset = this.#safeOffset();
    if (this.#pipe === undefined || offset <= this.#reported) return;
    if (this.#isPaused) this.#pauseIfAhead();
    if (this.#isBulk && offset - this.#reported < BULK_REPORT_BYTES) {
      this.#bulkReport ??= this.#options.clock.after(BULK_REPORT_MS, () => {
        this.#bulkReport = undefined;
        if (this.#pipe !== undefined && this.#safeOffset() > this.#reported) this.#send(this.#safeOffset());
      });
      return;
    }
    this.#send(offset);
  }

  #safeOffset(): number {
    const { store, flushMode } = this.#options;
    return flushMode === "SYNC" ? store.flushedOffset : store.writtenOffset;
  }

  #send(offset: number): void {
    const { clock, stream } = this.#options;
    const report = stream?.encodeReport(offset) ?? encodeReport(offset);
    this.#reported = offset;
    this.#lastReportMs = clock.monotonicMs();
    this.#lastReportWallMs = clock.nowMs();
    this.#pipe!.write(report, () => {});
  }

  #keepAlive(): void {
    if (this.#pipe === undefined) return;
    const { clock, housekeepingIntervalMs } = this.#options;
    const nowMs = clock.monotonicMs();
    const silentMs = nowMs - this.#lastReadMs;
    if (silentMs > housekeepingIntervalMs && !this.#isPaused) {
      this.#onLost(`silent for ${Math.round(silentMs)} ms`);
    } else if (isHeartbeatDue(nowMs - this.#lastReportMs, this.#options)) {
      this.#send(Math.max(this.#reported, this.#safeOffset()));
      // The connection is idle but stable, so reset the backoff.
      this.#failureCount = 0;
    }
  }

  /** Reports a log mismatch and keeps comparing, since an operator may repair the master. */
  #refuse(problem: string): void {
    if (++this.#differences < MISMATCH_CHECKS) return this.#retryAfter(RECHECK_MS);
    this.#logProblem("not following the master {master}: {reason}", problem);
    this.#problem = problem;
    this.#enter("REFUSING");
    this.#retryAfter(MAX_RETRY_MS);
  }

  #onLost(reason: string, isSevere = false): void {
    const master = this.#master?.haAddress;
    const wasFollowing = this.#pipe !== undefined;
    this.#disconnect();
    if (isSevere) this.#logProblem("lost the master {master}: {reason}", reason);
    else if (wasFollowing) logger.warn("lost the master {master}: {reason}", { master, reason });
    else this.#onUnreachable(reason);
    if (this.#phase !== "REFUSING") {
      this.#problem = reason;
      this.#enter("SEEKING");
    }
    const maxMs = isSevere || wasFollowing ? MAX_RETRY_MS : MAX_OFFLINE_RETRY_MS;
    const delayMs = backoffMs({ firstMs: FIRST_RETRY_MS, maxMs }, this.#failureCount);
    if (delayMs < maxMs) this.#failureCount++;
    this.#retryAfter(delayMs);
  }

  #onUnreachable(reason: string): void {
    const master = this.#master?.haAddress;
    logger.debug("can't follow the master {master} yet: {reason}", { master, reason });
    const nowMs = this.#options.clock.monotonicMs();
    this.#unreachableSinceMs ??= nowMs;
    if (nowMs - this.#unreachableSinceMs < UNREACHABLE_MS) return;
    this.#logProblem(
      "can't follow the master {master}: {reason}. If it is running, check that its listenPort and " +
        "haListenPort are reachable at its brokerIP2 (or at this slave's haMasterAddress)",
      reason,
    );
  }

  /** Logs an error, repeating the same one at most every `REPEAT_PROBLEM_MS`. */
  #logProblem(message: string, reason: string): void {
    const nowMs = this.#options.clock.monotonicMs();
    if (reason === this.#complaint && nowMs - this.#complaintMs < REPEAT_PROBLEM_MS) return;
    this.#complaint = reason;
    this.#complaintMs = nowMs;
    logger.error(message, { master: this.#master?.haAddress, reason });
  }

  #retryAfter(delayMs: number): void {
    this.#retry = this.#options.clock.after(delayMs, () => {
      this.#retry = undefined;
      this.#seek();
    });
  }
}
