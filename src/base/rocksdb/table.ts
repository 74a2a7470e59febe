// SPDX-License-Identifier: Apache-2.0
/** Reads a block-based table (`*.sst`), one block at a time. */
import { closeSync, openSync, readSync, statSync } from "node:fs";
import zlib from "node:zlib";
import { type Change, checksumOf, Cursor, isPut, type RangeDeletion } from "./encoding.ts";

/** Checksum type (1), two block handles with padding (40), format version (4), magic number (8). */
const FOOTER_BYTES = 53;
const MAGIC = 0x88e241b785f4cff7n;
const FORMAT_VERSIONS = [4, 5];
const CRC32C = 1;
/** Compression type (1), checksum (4). */
const BLOCK_TRAILER_BYTES = 5;
/** Value type (1), sequence number (7). */
const KEY_TRAILER_BYTES = 8;
const BINARY_SEARCH_INDEX = 0;
const Compression = { NONE: 0, LZ4: 4, LZ4_HIGH: 5, ZSTD: 7 } as const;
/** The highest bit of a block's restart count. */
const HAS_HASH_INDEX = 0x8000_0000;

/** Decompresses a raw LZ4 block of `byteCount` bytes. */
export type UnpackLz4 = (block: Buffer, byteCount: number) => Uint8Array;

const zstd = (zlib as { zstdDecompressSync?: typeof zlib.inflateSync }).zstdDecompressSync;

/** Keeps no file open, because a database may have thousands of tables. */
export class Table {
  readonly rangeDeletions: readonly RangeDeletion[];
  readonly #path: string;
  readonly #sizeBytes: number;
  readonly #lz4: UnpackLz4 | undefined;
  /** A cursor at the handle of the index. */
  readonly #footer: Cursor;

  /** @throws Error for the features that would give wrong results if they were overlooked */
  constructor(path: string, lz4: UnpackLz4 | undefined) {
    this.#path = path;
    this.#sizeBytes = statSync(path).size;
    this.#lz4 = lz4;
    this.#footer = handlesOf(this.#read(Math.max(0, this.#sizeBytes - FOOTER_BYTES), this.#sizeBytes));
    const blocks = byName(this.#block(this.#footer));
    const named = (name: string) => {
      const handle = blocks.get(name);
      return handle === undefined ? new Cursor(Buffer.alloc(0)) : this.#block(new Cursor(handle));
    };
    const indexType = byName(named("rocksdb.properties")).get("rocksdb.block.based.table.index.type")?.[0];
    if (indexType !== BINARY_SEARCH_INDEX) throw new Error(`index type ${indexType} is not supported`);
    this.rangeDeletions = Array.from(entriesOf(named("rocksdb.range_del")), ([key, end]) => {
      return { start: key.subarray(0, -KEY_TRAILER_BYTES), end, sequence: sequenceOf(key) };
    });
  }

  /** Sorted by key. Call once. */
  *changes(): Generator<Change> {
    for (const index = this.#block(this.#footer); !index.isAtEnd;) {
      // An index entry has no value length; its value is a block handle.
      if (index.varint() !== 0) throw new Error("delta-encoded indexes are not supported");
      index.slice();
      for (const [key, value] of entriesOf(this.#block(index))) {
        yield {
          key: key.subarray(0, -KEY_TRAILER_BYTES),
          sequence: sequenceOf(key),
          value: isPut(key[key.length - KEY_TRAILER_BYTES]) ? value : undefined,
        };
      }
    }
  }

  /** Reads the next handle, and returns a cursor over the entries of its block. */
  #block(handles: Cursor): Cursor {
    const start = handles.varint();
    const length = handles.varint();
    const end = start + length + BLOCK_TRAILER_BYTES;
    if (!(end <= this.#sizeBytes)) throw new Error(`the block at byte ${start} is cut short`);
    const stored = this.#read(start, end);
    if (checksumOf(stored.subarray(0, length + 1)) !== stored.readUInt32LE(length + 1)) {
      throw new Error(`wrong checksum at byte ${start}`);
    }
    // After the entries: restart offsets (4 each), hash buckets (1 each) and their count (2), restart count (4).
    const block = this.#unpack(stored.subarray(0, length), stored[length]);
    const restarts = block.readUInt32LE(block.length - 4);
    const hashBytes = restarts >= HAS_HASH_INDEX ? 2 + block.readUInt16LE(block.length - 6) : 0;
    return new Cursor(block.subarray(0, block.length - 4 - hashBytes - 4 * (restarts % HAS_HASH_INDEX)));
  }

  #unpack(stored: Buffer, type: number): Buffer {
    if (type === Compression.NONE) return stored;
    const cursor = new Cursor(stored);
    const byteCount = cursor.varint();
    if (this.#lz4 !== undefined && (type === Compression.LZ4 || type === Compression.LZ4_HIGH)) {
      return Buffer.from(this.#lz4(cursor.rest(), byteCount));
    }
    if (type !== Compression.ZSTD) throw new Error(`compression type ${type} is not supported`);
    if (zstd === undefined) throw new Error("ZSTD needs the rmq executable, or Node.js 22.15 or later");
    return zstd(cursor.rest(), { maxOutputLength: byteCount });
  }

  #read(start: number, end: number): Buffer {
    const bytes = Buffer.alloc(end - start);
    const descriptor = openSync(this.#path, "r");
    try {
      readSync(descriptor, bytes, 0, bytes.length, start);
    } finally {
      closeSync(descriptor);
    }
    return bytes;
  }
}

/** Returns a cursor at the handles of the meta index and the index. */
function handlesOf(footer: Buffer): Cursor {
  if (footer.length < FOOTER_BYTES || footer.readBigUInt64LE(FOOTER_BYTES - 8) !== MAGIC) {
    throw new Error("it is not a whole block-based table");
  }
  const version = footer.readUInt32LE(FOOTER_BYTES - 12);
  if (!FORMAT_VERSIONS.includes(version)) throw new Error(`table format ${version} is not supported`);
  if (footer[0] !== CRC32C) throw new Error(`checksum type ${footer[0]} is not supported`);
  return new Cursor(footer.subarray(1));
}

function sequenceOf(key: Buffer): bigint {
  return key.readBigUInt64LE(key.length - KEY_TRAILER_BYTES) >> 8n;
}

function byName(block: Cursor): Map<string, Buffer> {
  return new Map(Array.from(entriesOf(block), ([key, value]) => [String(key), value]));
}

function* entriesOf(block: Cursor): Generator<[key: Buffer, value: Buffer]> {
  for (let key = Buffer.alloc(0); !block.isAtEnd;) {
    const [sharedBytes, ownBytes, valueBytes] = [block.varint(), block.varint(), block.varint()];
    key = Buffer.concat([key.subarray(0, sharedBytes), block.take(ownBytes)]);
    yield [key, block.take(valueBytes)];
  }
}
