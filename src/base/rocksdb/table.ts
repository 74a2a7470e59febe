// SPDX-License-Identifier: Apache-2.0
/** Reads a block-based table (`*.sst`) without compression, as RocketMQ writes them for its configuration. */
import { type Change, checksumOf, Cursor, isPut } from "./encoding.ts";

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

export function* changesInTable(file: Buffer): Generator<Change> {
  const footer = readFooter(file);
  checkFeatures(file, readBlock(file, footer));
  for (const index = readBlock(file, footer); !index.isAtEnd;) {
    // An index entry has no value length; its value is a block handle.
    if (index.varint() !== 0) throw new Error("delta-encoded indexes are not supported");
    index.slice();
    for (const [key, value] of entriesOf(readBlock(file, index))) {
      const trailerAt = key.length - KEY_TRAILER_BYTES;
      yield {
        key: key.subarray(0, trailerAt),
        sequence: key.readBigUInt64LE(trailerAt) >> 8n,
        value: isPut(key[trailerAt]) ? value : undefined,
      };
    }
  }
}

/** Returns a cursor at the handles of the meta index and the index. */
function readFooter(file: Buffer): Cursor {
  const footer = file.subarray(-FOOTER_BYTES);
  if (footer.length < FOOTER_BYTES || footer.readBigUInt64LE(FOOTER_BYTES - 8) !== MAGIC) {
    throw new Error("it is not a whole block-based table");
  }
  const version = footer.readUInt32LE(FOOTER_BYTES - 12);
  if (!FORMAT_VERSIONS.includes(version)) throw new Error(`table format ${version} is not supported`);
  if (footer[0] !== CRC32C) throw new Error(`checksum type ${footer[0]} is not supported`);
  return new Cursor(footer.subarray(1));
}

/** Refuses the features that would give wrong results if they were overlooked. */
function checkFeatures(file: Buffer, metaIndex: Cursor): void {
  const byName = (block: Cursor) =>
    new Map(Array.from(entriesOf(block), ([key, value]) => [String(key), value]));
  const blocks = byName(metaIndex);
  if (blocks.has("rocksdb.range_del")) throw new Error("range deletions are not supported");
  const handle = blocks.get("rocksdb.properties");
  const properties = handle && byName(readBlock(file, new Cursor(handle)));
  const indexType = properties?.get("rocksdb.block.based.table.index.type")?.[0];
  if (indexType !== BINARY_SEARCH_INDEX) throw new Error(`index type ${indexType} is not supported`);
}

/** Reads the next handle, and returns a cursor over the entries of its block. */
function readBlock(file: Buffer, handles: Cursor): Cursor {
  const start = handles.varint();
  const end = start + handles.varint();
  if (!(end + BLOCK_TRAILER_BYTES <= file.length)) throw new Error(`the block at byte ${start} is cut short`);
  if (checksumOf(file.subarray(start, end + 1)) !== file.readUInt32LE(end + 1)) {
    throw new Error(`wrong checksum at byte ${start}`);
  }
  if (file[end] !== 0) throw new Error(`compression type ${file[end]} is not supported`);
  const restartCount = file.readInt32LE(end - 4);
  if (restartCount < 0) throw new Error("blocks with a hash index are not supported");
  return new Cursor(file.subarray(start, end - 4 - 4 * restartCount));
}

function* entriesOf(block: Cursor): Generator<[key: Buffer, value: Buffer]> {
  for (let key = Buffer.alloc(0); !block.isAtEnd;) {
    const [sharedBytes, ownBytes, valueBytes] = [block.varint(), block.varint(), block.varint()];
    key = Buffer.concat([key.subarray(0, sharedBytes), block.take(ownBytes)]);
    yield [key, block.take(valueBytes)];
  }
}
