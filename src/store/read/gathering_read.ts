// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { emptyFrame, frameRecord } from "../../protocol/message/record.ts";
import { isMediumError } from "../files/files.ts";
import type { CommitLog } from "../log/commit_log.ts";
import { endsWithZero } from "../log/log_scan.ts";
import type { AnyQueue } from "../queues/any_queue.ts";
import type { GetResult, GetStatus } from "../types.ts";
import type { CachedReads } from "./cached_reads.ts";
import { type DamageGuard, recordSuspect } from "./damage_guard.ts";
import type { DamageReport } from "./damage_report.ts";
import { BLOCK_BYTES, type LogBlocks } from "./log_blocks.ts";
import { PickedMessages } from "./picked_messages.ts";
import type { ReadBuffers } from "./read_buffers.ts";

/** Reading a block costs as much as this many single reads. */
const MIN_PER_BLOCK = 4;
/** Adjacent records of this size are read straight from the file, without the detour through a block. */
const DIRECT_BYTES = 8 << 10;
/** Like `DIRECT_BYTES`, for reads in the background, which cost more per call. */
const DIRECT_ASYNC_BYTES = 64 << 10;
/** Smaller responses are copied into each connection's output anyway. */
const MAX_UNSHARED_BYTES = 32 << 10;
const NO_BYTES = Buffer.alloc(0);

/** What all readings of a store share. */
export interface ReadingParts {
  log: CommitLog;
  blocks: LogBlocks;
  cached: CachedReads;
  buffers: ReadBuffers;
  shared: SharedRecords;
  damage: DamageReport;
  guard: DamageGuard | undefined;
}

/** Gathers the picked messages into one buffer with as few reads as possible. */
export class GatheringRead {
  #parts: ReadingParts;
  #log: CommitLog;
  /** Messages lie so close together that whole blocks are read. */
  #isDense: boolean;
  #queue: AnyQueue;
  #picked: PickedMessages;
  #nextBeginOffset: number;
  #target: Buffer = NO_BYTES;
  #filled = 0;
  #count = 0;
  /** Count and size of the messages in the current read. */
  #runCount = 0;
  #runBytes = 0;

  constructor(
    parts: ReadingParts,
    queue: AnyQueue,
    picked: PickedMessages,
    nextBeginOffset: number,
  ) {
    this.#parts = parts;
    this.#log = parts.log;
    this.#isDense = isDense(picked);
    this.#queue = queue;
    this.#picked = picked;
    this.#nextBeginOffset = nextBeginOffset;
  }

  /** @throws I/O errors, only for the first message */
  run(): GetResult {
    const { shared } = this.#parts;
    const records = shared.find(this.#picked);
    if (records !== undefined) {
      this.#count = this.#picked.count;
      return this.#found(records);
    }
    const result = this.#read();
    if (result.messageCount === this.#picked.count) shared.remember(this.#picked, result.records[0]);
    return result;
  }

  #read(): GetResult {
    this.#makeRoom();
    for (let index = 0; index < this.#picked.count;) {
      const physicalOffset = this.#picked.physicalOffsetAt(index);
      const isInTail = this.#log.isInTail(physicalOffset);
      this.#beginRun(index, isInTail);
      let isThere: boolean;
      try {
        const source = this.#sourceOf(isInTail, DIRECT_BYTES);
        isThere = source.copy(this.#target, this.#filled, physicalOffset, this.#runBytes);
      } catch (error) {
        if (!this.#mayReadAlone(error)) return this.#stoppedAt(index, error);
        this.#beginRun(index, true);
        try {
          isThere = this.#log.copy(this.#target, this.#filled, physicalOffset, this.#runBytes);
        } catch (error) {
          return this.#stoppedAt(index, error);
        }
      }
      if (!this.#take(index, isThere, isInTail)) break;
      index += this.#runCount;
    }
    return this.#result();
  }

  /** Never blocks. Returns at once if caches have all the messages. Rejects like `run`. */
  runAsync(): GetResult | Promise<GetResult> {
    this.#makeRoom();
    return this.#continueAt(0);
  }

  #continueAt(from: number): GetResult | Promise<GetResult> {
    for (let index = from; index < this.#picked.count; index += this.#runCount) {
      const physicalOffset = this.#picked.physicalOffsetAt(index);
      const isInTail = this.#log.isInTail(physicalOffset);
      this.#beginRun(index, isInTail);
      let copied: boolean | Promise<boolean>;
      try {
        copied = isInTail
          ? this.#log.copy(this.#target, this.#filled, physicalOffset, this.#runBytes)
          : this.#copyWithoutBlocking(physicalOffset);
      } catch (error) {
        copied = Promise.reject(error);
      }
      if (typeof copied !== "boolean") return this.#continueAfter(copied, index);
      if (!this.#take(index, copied, isInTail)) break;
    }
    return this.#result();
  }

  async #continueAfter(copied: Promise<boolean>, index: number): Promise<GetResult> {
    let isThere: boolean;
    try {
      isThere = await copied;
    } catch (error) {
      if (!this.#mayReadAlone(error)) return this.#stoppedAt(index, error);
      this.#beginRun(index, true);
      const physicalOffset = this.#picked.physicalOffsetAt(index);
      try {
        isThere = await this.#log.copyAsync(this.#target, this.#filled, physicalOffset, this.#runBytes);
      } catch (error) {
        return this.#stoppedAt(index, error);
      }
    }
    if (!this.#take(index, isThere, false)) return this.#result();
    return await this.#continueAt(index + this.#runCount);
  }

  #copyWithoutBlocking(physicalOffset: number): boolean | Promise<boolean> {
    const isDirect = this.#sourceOf(false, DIRECT_BYTES) === this.#log;
    if (isDirect && this.#parts.cached.copy(this.#target, this.#filled, physicalOffset, this.#runBytes)) {
      return true;
    }
    const source = this.#sourceOf(false, DIRECT_ASYNC_BYTES);
    return source.copyAsync(this.#target, this.#filled, physicalOffset, this.#runBytes);
  }

  #sourceOf(isInTail: boolean, directBytes: number): LogBlocks | CommitLog {
    return this.#isDense && !isInTail && this.#runBytes < directBytes ? this.#parts.blocks : this.#log;
  }

  #makeRoom(): void {
    this.#target = this.#parts.buffers.take(this.#picked.byteCount);
  }

  /** Chooses what is read together: one message, or those that follow each other in one file. */
  #beginRun(from: number, isAlone: boolean): void {
    const picked = this.#picked;
    const physicalOffset = picked.physicalOffsetAt(from);
    let bytes = picked.sizeAt(from);
    let count = 1;
    let fileEnd: number | undefined;
    for (; !isAlone && from + count < picked.count; count++) {
      const nextOffset = picked.physicalOffsetAt(from + count);
      if (nextOffset !== physicalOffset + bytes) break;
      fileEnd ??= this.#log.nextFileOffset(physicalOffset);
      if (nextOffset >= fileEnd || this.#log.isInTail(nextOffset)) break;
      bytes += picked.sizeAt(from + count);
    }
    this.#runBytes = bytes;
    this.#runCount = count;
  }

  /** Whether the bad sector may lie outside the run's first message, which is then read alone. */
  #mayReadAlone(error: unknown): boolean {
    return (this.#isDense || this.#runCount > 1) && isMediumError(error);
  }

  /**
   * Keeps the valid records of a run. Records from memory need no checksum test.
   * @returns false if the read ends before a message that is being repaired
   */
  #take(index: number, isThere: boolean, isInTail: boolean): boolean {
    let end = this.#filled + this.#runBytes;
    for (let count = 0; count < this.#runCount; count++) {
      const physicalOffset = this.#picked.physicalOffsetAt(index + count);
      const size = this.#picked.sizeAt(index + count);
      const isWhole = isThere &&
        (isInTail
          ? this.#target.readInt32BE(this.#filled) === size
          : isRecord(this.#target, this.#filled, physicalOffset, size));
      const isSuspect = !isWhole || (!isInTail && endsWithZero(lastFrame, this.#target));
      if (isSuspect && !this.#mayPass(index + count, isThere)) return false;
      if (isWhole) {
        this.#filled += size;
        this.#count++;
        continue;
      }
      this.#target.copyWithin(this.#filled, this.#filled + size, end);
      end -= size;
      const hasExpired = physicalOffset < this.#log.minOffset;
      if (hasExpired) continue;
      const place = { physicalOffset, queueOffset: this.#picked.queueOffsetAt(index + count) };
      this.#parts.damage.ofRecord(this.#queue, place, this.#log.fileOf(physicalOffset));
    }
    return true;
  }

  /** @throws RepairPendingError, only for the first message */
  #mayPass(index: number, isThere: boolean): boolean {
    const place = { physicalOffset: this.#picked.physicalOffsetAt(index), size: this.#picked.sizeAt(index) };
    if (place.physicalOffset < this.#log.minOffset) return true;
    const entry = { queue: this.#queue, queueOffset: this.#picked.queueOffsetAt(index) };
    const bytes = isThere ? this.#target.subarray(this.#filled) : undefined;
    try {
      this.#parts.guard?.hold(recordSuspect(place, bytes, entry));
      return true;
    } catch (error) {
      if (this.#count === 0) throw error;
      this.#nextBeginOffset = entry.queueOffset;
      return false;
    }
  }

  /** After an I/O error, returns the messages found so far; the next read starts at `index`. */
  #stoppedAt(index: number, error: unknown): GetResult {
    if (this.#count === 0) throw error;
    this.#nextBeginOffset = this.#picked.queueOffsetAt(index);
    return this.#result();
  }

  #result(): GetResult {
    if (this.#count === 0) return nothing("MESSAGE_WAS_REMOVING", this.#nextBeginOffset, this.#queue);
    const { shared, buffers } = this.#parts;
    const target = this.#target;
    const records = target.subarray(0, this.#filled);
    const result = this.#found(records);
    result.giveBack = () => {
      if (shared.withdraw(records)) buffers.giveBack(target);
    };
    return result;
  }

  #found(records: Uint8Array): GetResult {
    const { minOffset, maxOffset } = this.#queue;
    return {
      status: "FOUND",
      nextBeginOffset: this.#nextBeginOffset,
      minOffset,
      maxOffset,
      records: [records],
      messageCount: this.#count,
      byteCount: records.length,
    };
  }
}

export function nothing(status: GetStatus, nextBeginOffset: number, queue: AnyQueue): GetResult {
  const { minOffset, maxOffset } = queue;
  return { status, nextBeginOffset, minOffset, maxOffset, records: [], messageCount: 0, byteCount: 0 };
}

function isDense(picked: PickedMessages): boolean {
  const span = picked.physicalOffsetAt(picked.count - 1) - picked.physicalOffsetAt(0);
  return span >= 0 && picked.count >= MIN_PER_BLOCK * Math.ceil(span / BLOCK_BYTES);
}

const lastFrame = emptyFrame();

function isRecord(bytes: Buffer, at: number, physicalOffset: number, size: number): boolean {
  return bytes.readInt32BE(at) === size && typeof frameRecord(bytes, at, true, lastFrame) !== "string" &&
    lastFrame.physicalOffset === physicalOffset;
}

/**
 * Shares the last large read while it is referenced, so a thousand consumers do not hold a thousand copies.
 */
export class SharedRecords {
  readonly #picked = new PickedMessages();
  #records: WeakRef<Uint8Array> | undefined;
  readonly #lent = new WeakSet<Uint8Array>();

  /** The records of exactly these messages; undefined if they have to be read. */
  find(picked: PickedMessages): Uint8Array | undefined {
    if (!this.#picked.hasSameRecords(picked)) return undefined;
    const records = this.#records?.deref();
    if (records !== undefined) this.#lent.add(records);
    return records;
  }

  /** Stops sharing `records`. @returns false if another reader has them, so their memory must not be reused */
  withdraw(records: Uint8Array): boolean {
    if (records.length <= MAX_UNSHARED_BYTES) return true;
    if (this.#lent.has(records)) return false;
    if (this.#records?.deref() === records) this.#records = undefined;
    return true;
  }

  /** Caches a large result. `records` must hold all of `picked` and not change until `withdraw` allows it. */
  remember(picked: PickedMessages, records: Uint8Array): void {
    if (records.length <= MAX_UNSHARED_BYTES) return;
    this.#picked.assign(picked);
    this.#records = new WeakRef(records);
  }
}
