// SPDX-License-Identifier: Apache-2.0
/**
 * Reads messages of a queue. [RMQ DefaultMessageStore.getMessage]
 *
 * Data from files is validated. An I/O error, or damage that is being repaired, ends the read early or fails it;
 * consumers retry and miss nothing. Damage that can't be repaired is skipped and logged once.
 */
import { Buffer } from "node:buffer";
import { ByteGate } from "../../base/loop/byte_gate.ts";
import type { Clock } from "../../base/loop/clock.ts";
import { asBuffer, FIXED_BYTES, MAGIC_V1, MAGIC_V2, readLong } from "../../protocol/message/record.ts";
import { SysFlag } from "../../protocol/message/sys_flag.ts";
import { isMediumError } from "../files/files.ts";
import type { CommitLog } from "../log/commit_log.ts";
import { HEAD_BYTES, plausibleLength } from "../log/record_head.ts";
import type { AnyQueue } from "../queues/any_queue.ts";
import type { BatchConsumeQueue } from "../queues/batch_consume_queue.ts";
import type { BatchUnit } from "../queues/batch_unit.ts";
import { type ConsumeQueue, ENTRY_BYTES } from "../queues/consume_queue.ts";
import { extensionOffset } from "../queues/consume_queue_extension.ts";
import { emptyEntry, isFiller, type QueueEntry, readEntry } from "../queues/queue_entry.ts";
import type { GetLimits, GetResult, MessageFilter } from "../types.ts";
import { CachedReads } from "./cached_reads.ts";
import { type DamageGuard, RepairPendingError } from "./damage_guard.ts";
import { DamageReport } from "./damage_report.ts";
import { EntriesAhead } from "./entries_ahead.ts";
import { FilteredReading } from "./filtered_reading.ts";
import { LogBlocks } from "./log_blocks.ts";
import { PickedMessages } from "./picked_messages.ts";
import { ReadBuffers } from "./read_buffers.ts";
import { GatheringRead, nothing, type ReadingParts, SharedRecords } from "./gathering_read.ts";

/** Broker-side limits of one read. [RMQ MessageStoreConfig.maxTransfer…] */
export interface ReadOptions {
  pullMaxBytesInMemory: number;
  pullMaxCountInMemory: number;
  pullMaxBytesOnDisk: number;
  pullMaxCountOnDisk: number;
  /** Size of the log's tail that is assumed to be in the page cache. */
  inMemoryBytes: number;
  maxMessageBytes: number;
  clock: Pick<Clock, "monotonicMs">;
}

/** Entries scanned per filtered read. [RMQ maxFilterMessageSize / 20] */
const SCAN_ENTRIES = 800;
/** Data further than this from the end may not be cached, and is read asynchronously. */
const WARM_BYTES = 256 << 20;
/** Further asynchronous reads wait: consumers decide how many they ask for at once. */
const MAX_COLD_BYTES = 33_554_432;
/** Upper bound for a record's size without its body. */
const MAX_OVERHEAD_BYTES = 128 << 10;
/** Entry sizes up to this are trusted without checking the record's header first. */
const SURELY_POSSIBLE_BYTES = 1 << 20;
/** Sanity limit; an earlier configuration may have allowed larger messages than the current one. */
const MAX_RECORD_BYTES = 64 << 20;

export class QueueReader {
  #log: CommitLog;
  #options: ReadOptions;
  #damage = new DamageReport();
  #coldReads = new ByteGate(MAX_COLD_BYTES);
  #ahead = new EntriesAhead();
  /** Reused by each read that completes at once. */
  #picked = new PickedMessages();
  #parts: ReadingParts;
  #maxRecordBytes: number;

  constructor(log: CommitLog, options: ReadOptions, readonly guard?: DamageGuard) {
    this.#log = log;
    const cached = new CachedReads(log, options.clock);
    const blocks = new LogBlocks(log, cached);
    const buffers = new ReadBuffers();
    this.#parts = { log, blocks, cached, buffers, guard, damage: this.#damage, shared: new SharedRecords() };
    this.#options = options;
    const longest = Math.max(MAX_RECORD_BYTES, options.maxMessageBytes + MAX_OVERHEAD_BYTES);
    this.#maxRecordBytes = Math.min(log.fileBytes, longest);
  }

  /** Reads from `offset` on; synchronous near the end of the log. @throws I/O errors */
  get(queue: AnyQueue, offset: number, limits: GetLimits): GetResult | Promise<GetResult> {
    const { minOffset, maxOffset } = queue;
    if (maxOffset === 0) return nothing("NO_MESSAGE_IN_QUEUE", 0, queue);
    if (offset < minOffset) return nothing("OFFSET_TOO_SMALL", minOffset, queue);
    if (offset === maxOffset) return nothing("OFFSET_OVERFLOW_ONE", offset, queue);
    if (offset > maxOffset) return nothing("OFFSET_OVERFLOW_BADLY", maxOffset, queue);
    const isFiltered = limits.filter !== undefined;
    const wanted = isFiltered ? SCAN_ENTRIES : Math.max(1, Math.min(limits.maxCount, SCAN_ENTRIES));
    if (queue.isBatched) return this.#collectBatches(queue, offset, wanted, limits);
    const entries = this.#entries(queue, offset, wanted);
    if (entries.length === 0) {
      this.#holdEntry(queue, offset);
      return nothing("OFFSET_FOUND_NULL", Math.min(queue.nextFileOffset(offset), maxOffset), queue);
    }
    return this.#collect(queue, offset, entries, limits);
  }

  /** Falls back to a single entry if later ones are unreadable. @throws I/O errors for that entry */
  #entries(queue: ConsumeQueue, offset: number, wanted: number): Buffer {
    try {
      return this.#ahead.read(queue, offset, wanted);
    } catch (error) {
      if (!isMediumError(error)) throw error;
      if (wanted > 1) return this.#guarded(queue, offset, () => queue.read(offset, 1));
      this.#holdEntry(queue, offset);
      throw error;
    }
  }

  /** See `ConsumeQueue.entry`. @throws I/O errors, RepairPendingError */
  entry(queue: AnyQueue, queueOffset: number, ahead?: EntriesAhead): QueueEntry | undefined {
    const entry = this.#guarded(queue, queueOffset, () => queue.entry(queueOffset, ahead));
    if (entry === undefined) return undefined;
    const { physicalOffset, size } = entry;
    const isDamaged = !fitsLog(physicalOffset, size, this.#log.writtenOffset) ||
      (physicalOffset < this.#log.minOffset && this.#beginsInLog(queue));
    if (isDamaged) this.#holdEntry(queue, queueOffset);
    return entry;
  }

  /** Call after a repair of the log. */
  forgetCached(): void {
    this.#parts.blocks.clear();
  }

  #guarded<T>(queue: AnyQueue, queueOffset: number, readEntries: () => T): T {
    try {
      return readEntries();
    } catch (error) {
      if (isMediumError(error) && !(error instanceof RepairPendingError)) this.#holdEntry(queue, queueOffset);
      throw error;
    }
  }

  #holdEntry(queue: AnyQueue, queueOffset: number): void {
    this.guard?.hold({ entry: { queue, queueOffset } });
  }

  #skipEntry(queue: AnyQueue, queueOffset: number): void {
    this.#holdEntry(queue, queueOffset);
    this.#damage.ofEntry(queue, queueOffset);
  }

  /** Whether the queue's first message is in the log, so that no later one can have expired. */
  #beginsInLog(queue: AnyQueue): boolean {
    const first = this.#guarded(queue, queue.minOffset, () => queue.entry(queue.minOffset));
    return first !== undefined && first.physicalOffset >= this.#log.minOffset;
  }

  /** Store time of the message at a physical offset; -1 if there is none. */
  storeTimestampAt(physicalOffset: number): number {
    const head = Buffer.allocUnsafe(68);
    if (!this.#log.copy(head, 0, physicalOffset, head.length)) return -1;
    const magic = head.readInt32BE(4);
    if ((magic !== MAGIC_V1 && magic !== MAGIC_V2) || readLong(head, 28) !== physicalOffset) return -1;
    const isV6 = (head.readInt32BE(36) & SysFlag.BORN_HOST_V6) !== 0;
    if (!isV6) return readLong(head, 56);
    const tail = Buffer.allocUnsafe(8);
    return this.#log.copy(tail, 0, physicalOffset + 68, 8) ? readLong(tail, 0) : -1;
  }

  /** The record at an offset, with only its header validated; undefined if there is none. */
  record(physicalOffset: number): Buffer | undefined {
    const bytes = this.#lengthAt(physicalOffset);
    if (bytes === undefined || bytes > this.#maxRecordBytes) return undefined;
    const record = Buffer.allocUnsafe(bytes);
    return this.#log.copy(record, 0, physicalOffset, bytes) ? record : undefined;
  }

  /** Whether the data at an offset may be missing from the page cache. */
  isCold(physicalOffset: number): boolean {
    return this.#log.writtenOffset - physicalOffset > WARM_BYTES;
  }

  /** The bytes of a record whose length is known, read without blocking; undefined if the log does not have them. */
  async recordAsync(physicalOffset: number, bytes: number): Promise<Buffer | undefined> {
    if (bytes < FIXED_BYTES || bytes > this.#maxRecordBytes) return undefined;
    const record = Buffer.allocUnsafe(bytes);
    return await this.#log.copyAsync(record, 0, physicalOffset, bytes) ? record : undefined;
  }

  #lengthAt(physicalOffset: number): number | undefined {
    let head = Buffer.allocUnsafe(FIXED_BYTES);
    if (!this.#log.copy(head, 0, physicalOffset, head.length)) return undefined;
    const hasV6 = (head.readInt32BE(36) & (SysFlag.BORN_HOST_V6 | SysFlag.STORE_HOST_V6)) !== 0;
    if (hasV6) {
      head = Buffer.allocUnsafe(HEAD_BYTES);
      if (!this.#log.copy(head, 0, physicalOffset, head.length)) return undefined;
    }
    return plausibleLength(head, physicalOffset);
  }

  #collect(
    queue: ConsumeQueue,
    offset: number,
    entries: Buffer,
    limits: GetLimits,
  ): GetResult | Promise<GetResult> {
    const { filter } = limits;
    const looksInside = filter?.properties !== undefined;
    const picked = this.#picked;
    picked.clear();
    const logEnd = this.#log.writtenOffset;
    let nextBeginOffset = offset;
    let sawRemoved = false;
    let lowest = logEnd;
    const logStart = this.#log.minOffset;
    const entry = emptyEntry();
    for (let at = 0; at < entries.length; at += ENTRY_BYTES, nextBeginOffset++) {
      readEntry(entries, at, entry);
      if (isFiller(entry)) continue;
      const { physicalOffset, size, tagsCode } = entry;
      if (!this.#isPossible(physicalOffset, size, logEnd)) {
        this.#skipEntry(queue, nextBeginOffset);
        continue;
      }
      if (filter !== undefined && !matches(filter, queue, tagsCode)) continue;
      if (physicalOffset < logStart) {
        if (!sawRemoved && this.#beginsInLog(queue)) this.#holdEntry(queue, nextBeginOffset);
        sawRemoved = true;
        continue;
      }
      if (!looksInside && this.#isFull(picked.count, picked.byteCount, size, physicalOffset, limits)) break;
      picked.add(nextBeginOffset, physicalOffset, size);
      lowest = Math.min(lowest, physicalOffset);
    }
    if (picked.count === 0) {
      return nothing(sawRemoved ? "MESSAGE_WAS_REMOVING" : "NO_MATCHED_MESSAGE", nextBeginOffset, queue);
    }
    const reading = looksInside
      ? new FilteredReading({
        parts: this.#parts,
        queue,
        candidates: picked,
        nextBeginOffset,
        filter: filter!.properties!,
        isFull: (count, bytes, size, at) => this.#isFull(count, bytes, size, at, limits),
        clock: this.#options.clock,
      })
      : new GatheringRead(this.#parts, queue, picked, nextBeginOffset);
    const read = this.isCold(lowest) ? this.#readCold(reading, picked.byteCount) : reading.run();
    if (read instanceof Promise) this.#picked = new PickedMessages();
    return read;
  }

  #readCold(reading: GatheringRead | FilteredReading, byteCount: number): GetResult | Promise<GetResult> {
    const gate = this.#coldReads;
    // A filtered reading holds only a part of its candidates at a time.
    const bytes = Math.min(byteCount, MAX_COLD_BYTES / 8);
    const leave = () => gate.leave(bytes);
    if (gate.isClosed) {
      const entered = new Promise<void>((resolve) => gate.whenOpen(() => resolve(gate.enter(bytes))));
      return entered.then(() => reading.runAsync()).finally(leave);
    }
    const read = reading.runAsync();
    if (!(read instanceof Promise)) return read;
    gate.enter(bytes);
    return read.finally(leave);
  }

  /**
   * `#collect` for batch queues, starting with the whole record that holds `offset`. Limits count messages,
   * but one record is always returned. Batches pass every tag filter; clients unpack and filter them.
   */
  #collectBatches(
    queue: BatchConsumeQueue,
    offset: number,
    wanted: number,
    limits: GetLimits,
  ): GetResult | Promise<GetResult> {
    const { filter } = limits;
    const looksInside = filter?.properties !== undefined;
    const picked = new PickedMessages();
    const pickedUnits = new Map<number, BatchUnit>();
    const logEnd = this.#log.writtenOffset;
    const units = this.#guarded(
      queue,
      offset,
      () => queue.read(offset, wanted, (at) => this.#holdEntry(queue, Math.max(at, queue.minOffset))),
    );
    if (units.length === 0) this.#holdEntry(queue, offset);
    if (units.length === 0) return nothing("OFFSET_FOUND_NULL", queue.offsetAfter(offset, wanted), queue);
    let nextBeginOffset = offset;
    let messageCount = 0;
    let sawRemoved = false;
    let lowest = logEnd;
    for (const unit of units) {
      const { physicalOffset, size, baseOffset } = unit;
      const behind = baseOffset + unit.messageCount;
      if (baseOffset > nextBeginOffset) this.#holdEntry(queue, nextBeginOffset);
      if (!this.#isPossible(physicalOffset, size, logEnd)) this.#skipEntry(queue, baseOffset);
      else if (filter !== undefined && unit.tagsCode !== 0 && !filter.matchesEntry(unit.tagsCode)) {
        // Filtered out. Batches have tags code 0 and never get here.
      } else if (physicalOffset < this.#log.minOffset) sawRemoved = true;
      else {
        const isFull = !looksInside &&
          this.#isFull(messageCount, picked.byteCount, size, physicalOffset, limits, unit.messageCount);
        if (isFull) break;
        if (!pickedUnits.has(physicalOffset)) picked.add(baseOffset, physicalOffset, size);
        pickedUnits.set(physicalOffset, unit);
        messageCount += unit.messageCount;
        lowest = Math.min(lowest, physicalOffset);
      }
      nextBeginOffset = behind;
    }
    if (picked.count === 0) {
      return nothing(sawRemoved ? "MESSAGE_WAS_REMOVING" : "NO_MATCHED_MESSAGE", nextBeginOffset, queue);
    }
    const reading = looksInside
      ? this.#filteredBatches(queue, picked, pickedUnits, nextBeginOffset, limits)
      : new GatheringRead(this.#parts, queue, picked, nextBeginOffset);
    const read = this.isCold(lowest) ? this.#readCold(reading, picked.byteCount) : reading.run();
    const count = (result: GetResult) => counted(result, pickedUnits);
    return read instanceof Promise ? read.then(count) : count(read);
  }

  #filteredBatches(
    queue: BatchConsumeQueue,
    candidates: PickedMessages,
    units: ReadonlyMap<number, BatchUnit>,
    nextBeginOffset: number,
    limits: GetLimits,
  ): FilteredReading {
    let messageCount = 0;
    return new FilteredReading({
      parts: this.#parts,
      queue,
      nextBeginOffset,
      candidates,
      filter: limits.filter!.properties!,
      isFull: (_count, bytes, size, physicalOffset) => {
        const more = units.get(physicalOffset)?.messageCount ?? 1;
        if (this.#isFull(messageCount, bytes, size, physicalOffset, limits, more)) return true;
        messageCount += more;
        return false;
      },
      clock: this.#options.clock,
    });
  }

  /** Whether an entry is plausible. A large size is checked against the record before allocating. */
  #isPossible(physicalOffset: number, size: number, logEnd: number): boolean {
    if (!fitsLog(physicalOffset, size, logEnd)) return false;
    return size <= SURELY_POSSIBLE_BYTES || physicalOffset < this.#log.minOffset ||
      (size <= this.#maxRecordBytes && this.#lengthAt(physicalOffset) === size);
  }

  /** The first record always passes, whatever its size. @param more messages that it holds */
  #isFull(
    count: number,
    bytes: number,
    size: number,
    physicalOffset: number,
    limits: GetLimits,
    more = 1,
  ): boolean {
    if (count === 0) return false;
    if (count + more > limits.maxCount) return true;
    const options = this.#options;
    const isInMemory = this.#log.writtenOffset - physicalOffset <= options.inMemoryBytes;
    const maxBytes = isInMemory ? options.pullMaxBytesInMemory : options.pullMaxBytesOnDisk;
    const maxCount = isInMemory ? options.pullMaxCountInMemory : options.pullMaxCountOnDisk;
    return bytes + size > maxBytes || (count >= maxCount && !limits.isBulk);
  }
}

function fitsLog(physicalOffset: number, size: number, logEnd: number): boolean {
  return size >= FIXED_BYTES && physicalOffset >= 0 && physicalOffset + size <= logEnd;
}

/** Sets `messageCount` to the number of messages inside the records. */
function counted(result: GetResult, units: ReadonlyMap<number, BatchUnit>): GetResult {
  let messageCount = 0;
  for (const bytes of result.records) {
    const records = asBuffer(bytes);
    for (let at = 0; at < records.length; at += records.readInt32BE(at)) {
      messageCount += units.get(readLong(records, at + 28))?.messageCount ?? 1;
    }
  }
  return { ...result, messageCount };
}

/** An entry with an unreadable extension matches. */
function matches(filter: MessageFilter, queue: ConsumeQueue, tagsCode: number): boolean {
  if (extensionOffset(tagsCode) === undefined) return filter.matchesEntry(tagsCode);
  const extension = queue.extensionAt(tagsCode);
  return extension === undefined || filter.matchesEntry(extension.tagsCode, extension);
}
