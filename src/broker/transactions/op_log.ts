// SPDX-License-Identifier: Apache-2.0
/**
 * Writes op messages and tracks which of them are still needed.
 *
 * With `opBatchIntervalMs` 0, each settled half message gets its own op message immediately; every broker
 * version can read these, and they survive a crash. Otherwise offsets are batched for that interval, or up to
 * `opMessageMaxBytes`. A crash loses the batch, and its transactions are checked again.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { type Appended, type MessageDraft, type StoredHost, StoreRefusedError } from "../../store/types.ts";
import type { Outcome } from "../durability/durability.ts";
import { opBytesOf, opMessage } from "./op_message.ts";

const logger = getLogger(["rmq", "broker"]);

export interface OpLogOptions {
  store: Pick<MessageStore, "append">;
  whenStored: (endOffset: number, settle: (outcome: Outcome) => void) => void;
  clock: Clock;
  storeHost: StoredHost;
  settings: () => OpLogSettings;
  onStored: (appended: Appended) => void;
}

export type OpLogSettings = Pick<BrokerSettings, "opMessageMaxBytes" | "opBatchIntervalMs">;

/** Retry interval for rejected writes. */
const RETRY_MS = 1000;

export class OpLog {
  #options: OpLogOptions;
  #batch: number[] = [];
  #batchBytes = 0;
  #timer: Timer | undefined;
  #progress: OpProgress;

  /** @param nextOffset queue offset of the first op message that is still needed */
  constructor(options: OpLogOptions, nextOffset: number) {
    this.#options = options;
    this.#progress = new OpProgress(nextOffset);
  }

  /** Whether op messages are written immediately instead of batched. */
  get writesAtOnce(): boolean {
    return this.#options.settings().opBatchIntervalMs === 0;
  }

  /** The op message of one half. */
  messageOf(halfOffset: number): MessageDraft {
    return opMessage([halfOffset], this.#options.storeHost, this.#options.clock.nowMs());
  }

  /** Records an op message that was stored or replayed by the caller. */
  noteStored(opOffset: number, halfOffsets: readonly number[]): void {
    this.#progress.note(opOffset, halfOffsets);
  }

  /** Queue offset of the first op message that names a half from `firstOpen` on. */
  progress(firstOpen: number): number {
    return this.#progress.advance(firstOpen);
  }

  /** Adds the offset of a settled half message to the batch. */
  gather(halfOffset: number): void {
    const { settings, clock } = this.#options;
    const { opBatchIntervalMs, opMessageMaxBytes } = settings();
    this.#batch.push(halfOffset);
    this.#batchBytes += opBytesOf(halfOffset);
    if (this.#batchBytes >= opMessageMaxBytes) this.flush();
    else this.#timer ??= clock.after(opBatchIntervalMs || RETRY_MS, () => this.flush());
  }

  /** Writes the batch. Rejected writes are retried later. */
  flush(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    while (this.#batch.length > 0) {
      const offsets = this.#next();
      try {
        this.#append(offsets);
      } catch (error) {
        this.#requeue(offsets);
        if (!(error instanceof StoreRefusedError)) {
          logger.error("can't write op messages for settled transactions, will retry: {error}", { error });
        }
        return;
      }
    }
  }

  stop(): void {
    this.flush();
    this.#timer?.cancel();
  }

  /** The next offsets, as many as one message may hold. */
  #next(): number[] {
    const { opMessageMaxBytes, opBatchIntervalMs } = this.#options.settings();
    let count = 0;
    let bytes = 0;
    do bytes += opBytesOf(this.#batch[count++]); while (
      opBatchIntervalMs > 0 && count < this.#batch.length &&
      bytes + opBytesOf(this.#batch[count]) <= opMessageMaxBytes
    );
    this.#batchBytes -= bytes;
    return this.#batch.splice(0, count);
  }

  #append(offsets: number[]): void {
    const { store, storeHost, clock, whenStored, onStored } = this.#options;
    const appended = store.append(opMessage(offsets, storeHost, clock.nowMs()));
    whenStored(appended.endOffset, (outcome) => {
      if (outcome instanceof Error) {
        this.#requeue(offsets);
        return;
      }
      this.#progress.note(appended.queueOffset, offsets);
      onStored(appended);
    });
  }

  #requeue(offsets: readonly number[]): void {
    this.#batch = [...offsets, ...this.#batch];
    for (const offset of offsets) this.#batchBytes += opBytesOf(offset);
    this.#timer ??= this.#options.clock.after(RETRY_MS, () => this.flush());
  }
}

/** Op messages are tracked in chunks to bound memory. */
const CHUNK_MESSAGES = 1024;

/** Finds the op messages that refer only to offsets before the first open half message. */
class OpProgress {
  #chunks: { firstOffset: number; endOffset: number; maxHalfOffset: number }[] = [];
  #head = 0;
  #endOffset: number;

  constructor(nextOffset: number) {
    this.#endOffset = nextOffset;
  }

  note(opOffset: number, halfOffsets: readonly number[]): void {
    const last = this.#chunks.length > this.#head ? this.#chunks[this.#chunks.length - 1] : undefined;
    const maxHalfOffset = halfOffsets.reduce((max, offset) => Math.max(max, offset), -1);
    this.#endOffset = Math.max(this.#endOffset, opOffset + 1);
    if (last !== undefined && last.endOffset - last.firstOffset < CHUNK_MESSAGES) {
      last.endOffset = Math.max(last.endOffset, opOffset + 1);
      last.maxHalfOffset = Math.max(last.maxHalfOffset, maxHalfOffset);
    } else {
      this.#chunks.push({ firstOffset: opOffset, endOffset: opOffset + 1, maxHalfOffset });
    }
  }

  advance(firstOpen: number): number {
    while (this.#head < this.#chunks.length && this.#chunks[this.#head].maxHalfOffset < firstOpen) {
      this.#head++;
    }
    const firstOffset = this.#head < this.#chunks.length
      ? this.#chunks[this.#head].firstOffset
      : this.#endOffset;
    if (this.#head > 1024) {
      this.#chunks.splice(0, this.#head);
      this.#head = 0;
    }
    return firstOffset;
  }
}
