// SPDX-License-Identifier: Apache-2.0
/** The record format of manifests and write-ahead logs, and the write batches in the latter. */
import {
  type Change,
  checksumOf,
  Cursor,
  DEFAULT_FAMILY,
  isPut,
  type RangeDeletion,
  ValueType,
} from "./encoding.ts";

const BLOCK_BYTES = 32768;
/** Checksum (4), length (2), fragment type (1). */
const HEADER_BYTES = 7;
const Fragment = { FULL: 1, FIRST: 2, MIDDLE: 3, LAST: 4 } as const;
/** Sequence number (8), count (4). */
const BATCH_HEADER_BYTES = 12;
/** The types that are followed by a column family, and what they are without it. */
const TYPES_WITH_FAMILY = new Map([[4, ValueType.DELETE], [5, ValueType.PUT], [8, ValueType.SINGLE_DELETE], [
  14,
  ValueType.RANGE_DELETE,
]]);

/** The whole records of a file. A last record that a crash cut short was never acknowledged and is left out. */
export function* recordsOf(file: Buffer): Generator<Buffer> {
  let fragments: Buffer[] = [];
  for (let at = 0; at + HEADER_BYTES <= file.length;) {
    const blockEnd = at - at % BLOCK_BYTES + BLOCK_BYTES;
    if (at + HEADER_BYTES > blockEnd) {
      at = blockEnd;
      continue;
    }
    const typeAt = at + HEADER_BYTES - 1;
    const type = file[typeAt];
    const end = at + HEADER_BYTES + file.readUInt16LE(at + 4);
    const isPreallocated = type === 0 && file.subarray(at).every((byte) => byte === 0);
    if (isPreallocated || (end > file.length && end <= blockEnd)) return;
    if (checksumOf(file.subarray(typeAt, end)) !== file.readUInt32LE(at)) {
      throw new Error(`wrong checksum at byte ${at}`);
    }
    const isStart = type === Fragment.FULL || type === Fragment.FIRST;
    if (type > Fragment.LAST || isStart !== (fragments.length === 0)) {
      throw new Error(`unexpected record type ${type} at byte ${at}`);
    }
    fragments.push(file.subarray(typeAt + 1, end));
    at = end;
    if (type === Fragment.FIRST || type === Fragment.MIDDLE) continue;
    yield Buffer.concat(fragments);
    fragments = [];
  }
}

/** The changes to one column family in a write-ahead log, in the order they were made. */
export function* changesInLog(file: Buffer, wanted: number): Generator<Change | RangeDeletion> {
  for (const record of recordsOf(file)) {
    const cursor = new Cursor(record);
    for (let sequence = cursor.take(BATCH_HEADER_BYTES).readBigUInt64LE(); !cursor.isAtEnd; sequence++) {
      const [tag] = cursor.take(1);
      const family = TYPES_WITH_FAMILY.has(tag) ? cursor.varint() : DEFAULT_FAMILY;
      const type = TYPES_WITH_FAMILY.get(tag) ?? tag;
      const key = cursor.slice();
      const change = type === ValueType.RANGE_DELETE
        ? { sequence, start: key, end: cursor.slice() }
        : { sequence, key, value: isPut(type) ? cursor.slice() : undefined };
      if (family === wanted) yield change;
    }
  }
}
