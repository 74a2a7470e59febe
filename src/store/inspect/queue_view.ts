// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { readLong } from "../../protocol/message/record.ts";
import type { BatchUnit } from "../queues/batch_unit.ts";
import { bisect } from "../../base/collections/bisect.ts";
import { ENTRY_BYTES } from "../queues/consume_queue.ts";
import { FILLER_SIZE } from "../queues/queue_entry.ts";
import { DELETED, EntryBlock } from "./entry_block.ts";
import type { FindingPlace } from "./findings.ts";
import { type QueuePlace, queueRange } from "./layout.ts";
import { isGone, type StoreReader } from "./reader.ts";

/** Block size when searching for used entries. */
const SEARCH_BYTES = 1 << 20;
const ZEROS = Buffer.alloc(SEARCH_BYTES);

/** A queue of either kind as it is on the disk. */
export interface EntryView {
  readonly place: QueuePlace;
  readonly hasFiles: boolean;
  /** If true, an entry may cover several messages, and gaps take no space. */
  readonly isBatched: boolean;
  /** Queue offset of the first entry that the files have room for. */
  readonly first: number;
  /** The entry found by `seek`. */
  readonly physicalOffset: number;
  readonly size: number;
  readonly tagsCode: number;
  /** Queue offsets that the entry covers, counted from the offset sought. */
  readonly span: number;
  /** Whether the entry is a placeholder for missing or expired messages. */
  readonly isFiller: boolean;
  /** Batch queues only. */
  readonly batch: BatchUnit | undefined;
  /**
   * Moves to a message's entry. @param fresh bypasses the cache @returns false if it is missing or all zeros
   */
  seek(queueOffset: number, fresh?: boolean): boolean;
  /** The first message from `queueOffset` on that has an entry; undefined without one. */
  nextUsed(queueOffset: number): number | undefined;
  /** One past the last message. */
  end(): number;
  /** The first message that the log still has; `end` if there is none. */
  firstFrom(minPhysicalOffset: number, end: number): number;
  /** File and byte position of an entry. */
  placeOf(queueOffset: number): FindingPlace;
}

/** One ConsumeQueue, read entry by entry through a small buffer. */
export class QueueView implements EntryView {
  readonly isBatched = false;
  readonly span = 1;
  readonly batch = undefined;
  readonly place: QueuePlace;
  /** The range of queue offsets that the files can hold. */
  readonly first: number;
  readonly capacityEnd: number;
  /** The entry found by `seek`. */
  physicalOffset = 0;
  size = 0;
  tagsCode = 0;
  readonly #reader: StoreReader;
  readonly #block: EntryBlock;

  /** @param blockEntries entries kept in memory: many for one queue, few for thousands */
  constructor(reader: StoreReader, place: QueuePlace, blockEntries: number) {
    this.#reader = reader;
    this.place = place;
    this.#block = new EntryBlock({ reader, segments: place.segments, entryBytes: ENTRY_BYTES, blockEntries });
    const { first, end } = queueRange(place.segments);
    this.first = first;
    this.capacityEnd = end;
  }

  get hasFiles(): boolean {
    return this.capacityEnd > this.first;
  }

  get isFiller(): boolean {
    return this.size === FILLER_SIZE;
  }

  seek(queueOffset: number, fresh = false): boolean {
    if (queueOffset < this.first || queueOffset >= this.capacityEnd) return false;
    const at = this.#block.find(queueOffset, fresh);
    if (at === DELETED) {
      this.physicalOffset = 0;
      this.tagsCode = 0;
      this.size = FILLER_SIZE;
      return true;
    }
    if (at < 0) return false;
    const block = this.#block.bytes;
    this.physicalOffset = readLong(block, at);
    this.size = block.readInt32BE(at + 8);
    this.tagsCode = readLong(block, at + 12);
    return this.size !== 0 || this.physicalOffset !== 0 || this.tagsCode !== 0;
  }

  nextUsed(queueOffset: number): number | undefined {
    const block = Buffer.allocUnsafe(SEARCH_BYTES - SEARCH_BYTES % ENTRY_BYTES);
    for (const { path, start } of this.place.segments.files) {
      const { fileBytes } = this.place.segments;
      let position = Math.max(0, queueOffset * ENTRY_BYTES - start);
      while (position < fileBytes) {
        const wanted = Math.min(block.length, fileBytes - position);
        const got = this.#read(path, block.subarray(0, wanted), position);
        if (got === undefined) break;
        if (ZEROS.compare(block, 0, got, 0, got) !== 0) {
          const at = block.subarray(0, got).findIndex((byte) => byte !== 0);
          return Math.floor((start + position + at) / ENTRY_BYTES);
        }
        if (got < wanted) break;
        position += got;
      }
    }
    return undefined;
  }

  /** Undefined if the file was deleted since it was listed. */
  #read(path: string, target: Buffer, position: number): number | undefined {
    try {
      return this.#reader.readAt(path, target, position);
    } catch (error) {
      if (isGone(error)) return undefined;
      throw error;
    }
  }

  /** Uses binary search, so it assumes that only zeros follow the last entry. */
  end(): number {
    return bisect(this.first, this.capacityEnd, (index) => this.seek(index, true) && this.size > 0);
  }

  firstFrom(minPhysicalOffset: number, end: number): number {
    const isExpired = (index: number) =>
      !this.seek(index, true) || this.isFiller || this.physicalOffset < minPhysicalOffset;
    return bisect(this.first, end, isExpired);
  }

  placeOf(queueOffset: number): FindingPlace {
    return this.#block.placeOf(queueOffset);
  }
}
