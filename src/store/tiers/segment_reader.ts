// SPDX-License-Identifier: Apache-2.0
/** Finds messages in segments: by queue offset, time and key. Every call may reject with UnreachableError. */
import { Buffer } from "node:buffer";
import { UnreachableError } from "../../base/unreachable_error.ts";
import { tagsCodeOf } from "../../protocol/message/java_string.ts";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import { frameRecord, readLong, type RecordFrame } from "../../protocol/message/record.ts";
import { SysFlag } from "../../protocol/message/sys_flag.ts";
import { propertyTextOf, topicOf } from "../dispatch/record_targets.ts";
import { bisect } from "../../base/collections/bisect.ts";
import type { GetLimits, MessageFilter } from "../types.ts";
import type { BlockCache } from "./block_cache.ts";
import type { Span } from "./segment_index.ts";
import { KEY_BYTES, keyHash, readRow, type Row, ROW_BYTES, type Segment } from "./format.ts";
import { messageCountOf } from "./upload.ts";

/** Records examined per filtered read, as on the local disk. */
const SCAN_RECORDS = 800;
const QUEUE_OFFSET_AT = 20;

export interface SpanRead {
  readonly records: Buffer[];
  readonly nextBeginOffset: number;
  readonly messageCount: number;
  readonly byteCount: number;
}

/** Reads from `offset`, which is before the span's end, to the end of its block at most. */
export async function readSpan(
  cache: BlockCache,
  span: Span,
  offset: number,
  { maxCount, maxBytes, filter, isBatched }: GetLimits & { maxBytes: number; isBatched: boolean },
): Promise<SpanRead> {
  const { rows, index } = await findRow(cache, span, ({ end }) => end <= offset);
  const row = readRow(rows, index);
  const block = await cache.block(span.segment, row);
  if (index + 1 < span.rowCount && !cache.isBusy) {
    cache.block(span.segment, readRow(rows, index + 1)).catch(() => {});
  }
  const read = { records: [] as Buffer[], nextBeginOffset: offset, messageCount: 0, byteCount: 0 };
  let scanned = 0;
  for (const { frame, record } of recordsIn(block, startOf(block, offset))) {
    const count = isBatched ? messageCountOf(frame, block) : 1;
    if (frame.queueOffset + count <= offset) continue;
    const isFull = read.messageCount + count > maxCount || read.byteCount + record.length > maxBytes;
    if ((isFull && read.messageCount > 0) || scanned++ === SCAN_RECORDS) return read;
    read.nextBeginOffset = frame.queueOffset + count;
    if (filter !== undefined && !matches(filter, frame, block, isBatched)) continue;
    read.records.push(record);
    read.messageCount += count;
    read.byteCount += record.length;
  }
  // Only a record with a wrong count of inner messages leaves nothing to read.
  return read.nextBeginOffset > offset ? read : { ...read, nextBeginOffset: offset + 1 };
}

/** The queue offset of the first message stored at or after `timeMs`; the span must have one. */
export async function offsetAtTime(cache: BlockCache, span: Span, timeMs: number): Promise<number> {
  if (span.firstMs >= timeMs) return span.first;
  const { rows, index } = await findRow(cache, span, ({ lastMs }) => lastMs < timeMs);
  const row = readRow(rows, index);
  for (const { frame } of recordsIn(await cache.block(span.segment, row))) {
    if (frame.storeTimestampMs >= timeMs) return frame.queueOffset;
  }
  return row.first;
}

export interface KeyQuery {
  readonly topic: string;
  readonly key: string;
  readonly maxCount: number;
  /** The topic's spans in the segment. The objects of other topics may be gone. */
  readonly spans: readonly Span[];
  /** Whether a message with the key belongs in the result. */
  isWanted(frame: RecordFrame): boolean;
}

/** Up to about `maxCount` of a segment's newest messages with a key, with their log offsets. */
export async function findByKey(
  cache: BlockCache,
  segment: Segment,
  query: KeyQuery,
): Promise<Map<number, Buffer>> {
  const [topic, key] = [Buffer.from(query.topic), Buffer.from(query.key)];
  const hash = keyHash(key, 0, key.length, keyHash(topic, 0, topic.length));
  const [position, end] = segment.buckets.slice(hash >>> 24);
  const entries = end > position
    ? await cache.fromIndex(segment, { position, bytes: end - position })
    : Buffer.of();
  const rows = new Set<number>();
  for (let at = entries.length - KEY_BYTES; at >= 0; at -= KEY_BYTES) {
    if (entries.readUInt32BE(at) === hash) rows.add(entries.readUInt32BE(at + 4));
  }
  const found = new Map<number, Buffer>();
  for (const number of rows) {
    if (found.size >= query.maxCount) break;
    if (!query.spans.some(({ firstRow, rowCount }) => number >= firstRow && number < firstRow + rowCount)) {
      continue;
    }
    const row = readRow(
      await cache.fromIndex(segment, { position: number * ROW_BYTES, bytes: ROW_BYTES }),
      0,
    );
    if (row.part >= segment.parts.length) {
      throw new UnreachableError(`the index of ${segment.name} is damaged`);
    }
    const block = await cache.block(segment, row);
    for (const { frame, record } of recordsIn(block)) {
      if (!record.includes(key) || topicOf(frame, block) !== query.topic || !query.isWanted(frame)) continue;
      const properties = parseProperties(propertyTextOf(frame, block));
      const keys = [properties.get(Property.UNIQ_KEY), ...properties.get(Property.KEYS)?.split(" ") ?? []];
      // A copy, so that the result does not keep whole blocks in memory.
      if (keys.includes(query.key)) found.set(frame.physicalOffset, Buffer.from(record));
    }
  }
  return found;
}

/** The first row of a span that is not `isBefore`, or else its last row. */
async function findRow(cache: BlockCache, span: Span, isBefore: (row: Row) => boolean) {
  const rows = await cache.rows(span);
  return { rows, index: bisect(0, span.rowCount - 1, (index) => isBefore(readRow(rows, index))) };
}

/** The position of the last record that starts at or before `offset`, or else of the first. */
function startOf(block: Buffer, offset: number): number {
  let start = 0;
  for (
    let at = 0;
    at < block.length && readLong(block, at + QUEUE_OFFSET_AT) <= offset;
    at += block.readInt32BE(at)
  ) {
    start = at;
  }
  return start;
}

/** The block has passed its checksum, and its records were verified before the upload. */
function* recordsIn(block: Buffer, from = 0): Generator<{ frame: RecordFrame; record: Buffer }> {
  for (let at = from; at < block.length;) {
    const frame = frameRecord(block, at, false);
    if (typeof frame === "string") {
      throw new UnreachableError(`a block holds no record at byte ${at}: ${frame}`);
    }
    yield { frame, record: block.subarray(at, at + frame.totalBytes) };
    at += frame.totalBytes;
  }
}

/** Batches pass every tag filter; clients unpack and filter them. */
function matches(filter: MessageFilter, frame: RecordFrame, block: Buffer, isBatched: boolean): boolean {
  const properties = parseProperties(propertyTextOf(frame, block));
  const isBatch = isBatched && (frame.sysFlag & SysFlag.INNER_BATCH) !== 0;
  const tagsCode = tagsCodeOf(properties.get(Property.TAGS));
  if (!isBatch && !(isBatched && tagsCode === 0) && !filter.matchesEntry(tagsCode)) return false;
  return filter.properties?.matches(properties) ?? true;
}
