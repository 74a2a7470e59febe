// SPDX-License-Identifier: Apache-2.0
/**
 * Reads an index file. The slot count is not stored, so it is inferred from the position of the last entry:
 * that entry matches the header's end offset, and its slot points to it.
 */
import { Buffer } from "node:buffer";
import { readLong } from "../../protocol/message/record.ts";
import { indexFileBytes, type IndexShape } from "../index/index_file.ts";
import {
  decodeHeader,
  entryPosition,
  HEADER_BYTES,
  INDEX_ENTRY_BYTES,
  type IndexHeader,
  SLOT_BYTES,
  slotPosition,
} from "../index/index_format.ts";
import type { IndexPlace } from "./layout.ts";
import type { StoreReader } from "./reader.ts";

const BLOCK_BYTES = INDEX_ENTRY_BYTES * 50_000;

/** The default of both Apache and rmq. */
export const DEFAULT_INDEX_SHAPE: IndexShape = { slotCount: 5_000_000, entryCount: 20_000_000 };

export interface IndexEntry {
  keyHash: number;
  physicalOffset: number;
  seconds: number;
  previous: number;
}

export class IndexView {
  readonly place: IndexPlace;
  readonly header: IndexHeader;
  #reader: StoreReader;

  private constructor(reader: StoreReader, place: IndexPlace, header: IndexHeader) {
    this.#reader = reader;
    this.place = place;
    this.header = header;
  }

  /** @returns undefined if the file is shorter than a header */
  static open(reader: StoreReader, place: IndexPlace): IndexView | undefined {
    const bytes = Buffer.alloc(HEADER_BYTES);
    if (reader.readAt(place.path, bytes, 0) < HEADER_BYTES) return undefined;
    return new IndexView(reader, place, decodeHeader(bytes));
  }

  get isEmpty(): boolean {
    return this.header.count <= 1;
  }

  /** Undefined if the header is consistent. */
  headerDefect(): string | undefined {
    const { beginTimestampMs, endTimestampMs, beginPhysicalOffset, endPhysicalOffset, usedSlots, count } =
      this.header;
    const values = [beginTimestampMs, endTimestampMs, beginPhysicalOffset, endPhysicalOffset, usedSlots];
    if (!values.every((value) => Number.isSafeInteger(value) && value >= 0)) {
      return "its header has an invalid value";
    }
    if (endTimestampMs < beginTimestampMs) {
      return `it ends (${endTimestampMs}) before it begins (${beginTimestampMs})`;
    }
    if (endPhysicalOffset < beginPhysicalOffset) {
      return `its last message (${endPhysicalOffset}) lies before its first one (${beginPhysicalOffset})`;
    }
    const room = (this.place.sizeBytes - HEADER_BYTES) / INDEX_ENTRY_BYTES;
    return count > room ? `it counts ${count} entries, the file has no room for them` : undefined;
  }

  /**
   * How many slots and entries the file has. @param likely shapes to try first
   * @returns undefined for an empty file, and for one whose entries and slots do not fit together
   */
  shape(likely: readonly IndexShape[]): IndexShape | undefined {
    if (this.isEmpty) return undefined;
    const known = likely.find((shape) =>
      indexFileBytes(shape) === this.place.sizeBytes && this.#suits(shape)
    );
    return known ?? this.#search();
  }

  /** Yields entries 1 to count-1, reusing one object. */
  *entries(shape: IndexShape): Generator<IndexEntry> {
    const entry: IndexEntry = { keyHash: 0, physicalOffset: 0, seconds: 0, previous: 0 };
    const block = Buffer.allocUnsafe(BLOCK_BYTES);
    for (let index = 1; index < this.header.count;) {
      const wanted = Math.min(block.length, (this.header.count - index) * INDEX_ENTRY_BYTES);
      const position = entryPosition(shape, index);
      const got = this.#reader.readAt(this.place.path, block.subarray(0, wanted), position);
      block.fill(0, got, wanted);
      for (let at = 0; at < wanted; at += INDEX_ENTRY_BYTES, index++) {
        entry.keyHash = block.readInt32BE(at);
        entry.physicalOffset = readLong(block, at + 4);
        entry.seconds = block.readInt32BE(at + 12);
        entry.previous = block.readInt32BE(at + 16);
        yield entry;
      }
    }
  }

  /** Yields the slots in blocks. */
  *slots(shape: IndexShape): Generator<{ first: number; bytes: Buffer }> {
    const block = Buffer.allocUnsafe(1 << 20);
    for (let first = 0; first < shape.slotCount;) {
      const wanted = Math.min(block.length, (shape.slotCount - first) * SLOT_BYTES);
      const position = slotPosition(first);
      const got = this.#reader.readAt(this.place.path, block.subarray(0, wanted), position);
      block.fill(0, got, wanted);
      yield { first, bytes: block.subarray(0, wanted) };
      first += wanted / SLOT_BYTES;
    }
  }

  /** Whether the first and last entries, and the last entry's slot, match this shape. */
  #suits(shape: IndexShape): boolean {
    const { count, beginPhysicalOffset, endPhysicalOffset } = this.header;
    const last = count - 1;
    if (last >= shape.entryCount) return false;
    const first = this.#entry(shape, 1);
    if (readLong(first, 4) !== beginPhysicalOffset || first.readInt32BE(16) !== 0) return false;
    if (this.#entry(shape, 0).some((byte) => byte !== 0)) return false;
    const bytes = this.#entry(shape, last);
    const keyHash = bytes.readInt32BE(0);
    if (keyHash < 0 || readLong(bytes, 4) !== endPhysicalOffset) return false;
    const slot = Buffer.alloc(SLOT_BYTES);
    this.#reader.readAt(this.place.path, slot, slotPosition(keyHash % shape.slotCount));
    // Slots may be written before the header counts what they point to.
    return slot.readInt32BE(0) >= last;
  }

  #entry(shape: IndexShape, index: number): Buffer {
    const bytes = Buffer.alloc(INDEX_ENTRY_BYTES);
    this.#reader.readAt(this.place.path, bytes, entryPosition(shape, index));
    return bytes;
  }

  /** Searches backwards for the last entry; the unused end of the file is zeros. */
  #search(): IndexShape | undefined {
    const { sizeBytes, path } = this.place;
    const last = this.header.count - 1;
    const unitCount = Math.floor((sizeBytes - HEADER_BYTES) / INDEX_ENTRY_BYTES);
    const block = Buffer.allocUnsafe(BLOCK_BYTES);
    for (let end = unitCount; end > last;) {
      const count = Math.min(BLOCK_BYTES / INDEX_ENTRY_BYTES, end);
      const start = sizeBytes - (unitCount - end + count) * INDEX_ENTRY_BYTES;
      this.#reader.readAt(path, block.subarray(0, count * INDEX_ENTRY_BYTES), start);
      for (let unit = count - 1; unit >= 0; unit--) {
        const at = unit * INDEX_ENTRY_BYTES;
        if (block.readInt32BE(at + 8) === 0 && block.readInt32BE(at) === 0) continue;
        if (readLong(block, at + 4) !== this.header.endPhysicalOffset) continue;
        const slotBytes = start + at - last * INDEX_ENTRY_BYTES - HEADER_BYTES;
        if (slotBytes <= 0 || slotBytes % SLOT_BYTES !== 0) continue;
        const slotCount = slotBytes / SLOT_BYTES;
        const shape = { slotCount, entryCount: (sizeBytes - HEADER_BYTES - slotBytes) / INDEX_ENTRY_BYTES };
        if (Number.isInteger(shape.entryCount) && this.#suits(shape)) return shape;
      }
      end -= count;
    }
    return undefined;
  }
}
