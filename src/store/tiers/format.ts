// SPDX-License-Identifier: Apache-2.0
/**
 * A *segment* is one log file in object storage, regrouped so that a consumer reads consecutive bytes.
 *
 * ```
 * data/<name>/<n>-<crc>       part n: the records of about 16 MiB of the log, unchanged, in blocks of one queue
 * data/<name>/index-<crc>     a row for each block, queue by queue; then key entries, bucket by bucket
 * segments/<name>             the gzipped `Contents`; written last
 * retentions                  see `retention_note.ts`
 * held                        see `holds.ts`
 * ```
 *
 * A topic that is held or has its own retention has parts of its own, so that `pruning.ts` can delete it or keep it alone.
 *
 * The name is `<start>-<closedMs>-<link>-<nextLink>`, and follows from the first records of the file and of
 * its successor (`linkOf`). So replicas write the same objects, diverged logs never overwrite each other, and
 * a broker finds its own history by following the links back from its oldest file.
 */
import type { Buffer } from "node:buffer";
import { isTieredPrivateTopic } from "../../protocol/message/private_topics.ts";

/** Part of every key, because all writers of a name must produce the same bytes. */
export const FORMAT_FOLDER = "v1";
export const PART_BYTES = 16 << 20;
/** A block ends with the record that reaches this size. */
export const BLOCK_BYTES = 512 << 10;
/** first 8 · end 8 · lastMs 8 (doubles) · part 4 · position 4 · bytes 4 · crc 4 */
export const ROW_BYTES = 40;
/** hash 4 · row 4 */
export const KEY_BYTES = 8;
/** The top byte of a key's hash is its bucket. */
export const BUCKET_COUNT = 256;

export interface SegmentName {
  readonly name: string;
  readonly start: number;
  /** Store time of the next file's first message; 0 if that is damaged. */
  readonly closedMs: number;
  readonly link: string;
  readonly nextLink: string;
}

/** Begins the name of every segment at this log offset. */
export function namePrefix(start: number): string {
  return `${String(start).padStart(20, "0")}-`;
}

export function segmentName(start: number, closedMs: number, link: string, nextLink: string): SegmentName {
  return {
    name: `${namePrefix(start)}${closedMs}-${link}-${nextLink}`,
    start,
    closedMs,
    link,
    nextLink,
  };
}

/** Undefined for a foreign object. */
export function parseSegmentName(name: string): SegmentName | undefined {
  const [, start, closedMs, link, nextLink] = /^(\d{20})-(\d+)-(\w{16})-(\w{16})$/.exec(name) ?? [];
  return start === undefined ? undefined : segmentName(Number(start), Number(closedMs), link, nextLink);
}

export interface Contents {
  /** Parts with the same `end` hold the same range of the log, which ends there. An empty part has no object. */
  readonly parts: readonly { end: number; bytes: number; crc: number; topic?: string }[];
  readonly indexCrc: number;
  /** Where each bucket begins in the index, and where the last one ends. */
  readonly buckets: readonly number[];
  readonly queues: readonly (readonly [topic: string, queueId: number, ...span: SpanNumbers])[];
}

export const NO_CONTENTS: Contents = { parts: [], indexCrc: 0, buckets: [0], queues: [] };

/** A queue's messages in one segment. `last` is the offset of the last record, which may hold a batch. */
export type SpanNumbers = readonly [
  first: number,
  last: number,
  end: number,
  firstMs: number,
  lastMs: number,
  firstRow: number,
  rowCount: number,
  rowsCrc: number,
];

export interface Segment extends SegmentName, Omit<Contents, "queues"> {}

/** Where a block is, and the queue offsets that it holds. */
export interface Row {
  readonly first: number;
  readonly end: number;
  readonly lastMs: number;
  readonly part: number;
  readonly position: number;
  readonly bytes: number;
  readonly crc: number;
}

export function writeRow(target: Buffer, at: number, row: Row): void {
  for (const value of [row.first, row.end, row.lastMs]) at = target.writeDoubleBE(value, at);
  for (const value of [row.part, row.position, row.bytes, row.crc]) at = target.writeUInt32BE(value, at);
}

export function readRow(rows: Buffer, index: number): Row {
  const at = index * ROW_BYTES;
  const [first, end, lastMs] = [0, 8, 16].map((field) => rows.readDoubleBE(at + field));
  const [part, position, bytes, crc] = [24, 28, 32, 36].map((field) => rows.readUInt32BE(at + field));
  return { first, end, lastMs, part, position, bytes, crc };
}

export const RETENTIONS_KEY = "retentions";
export const HELD_KEY = "held";
export const contentsKey = (name: string) => `segments/${name}`;
export const dataFolder = (name: string) => `data/${name}`;
/** The checksum tells apart the objects of a replica whose file is damaged. */
export const dataKey = (name: string, what: number | "index", crc: number) =>
  `${dataFolder(name)}/${what}-${crc}`;

export function dataObjectsOf(name: string, { parts, indexCrc, buckets, queues }: Contents) {
  const all = parts.map(({ bytes, crc }, at) => ({ key: dataKey(name, at, crc), bytes, crc }));
  const index = { key: dataKey(name, "index", indexCrc), bytes: buckets.at(-1)!, crc: indexCrc };
  return [...all, ...queues.length > 0 ? [index] : []].filter(({ bytes }) => bytes > 0);
}

/** How much of an object one request between replicas carries. */
export const MAX_TRANSFER_BYTES = 4 << 20;

/** Whether text from a peer is a key of this kind, and so no other path. */
export function isObjectKey(key: string, kind: "contents" | "data"): boolean {
  const form = kind === "contents" ? /^segments\/([\w-]+)$/ : /^data\/([\w-]+)\/(?:\d+|index)-\d+$/;
  return parseSegmentName(form.exec(key)?.[1] ?? "") !== undefined;
}

export const segmentOfKey = (dataKey: string) => dataKey.split("/")[1];

/** Topics that brokers use for their own bookkeeping, which must stay on the local disk, and light queues. */
export function isTiered(topic: string): boolean {
  if (isTieredPrivateTopic(topic)) return true;
  return !/^(SCHEDULE_TOPIC_XXXX$|RMQ_SYS_(ROCKSDB_)?TRANS_|rmq_sys_|%LMQ%)/.test(topic);
}

/** FNV-1a, with a final mix so that the top byte depends on the last bytes. @param seed the topic's hash */
export function keyHash(bytes: Uint8Array, from: number, end: number, seed = 0x811c9dc5): number {
  let hash = seed;
  for (let at = from; at < end; at++) hash = Math.imul(hash ^ bytes[at], 0x01000193);
  return Math.imul(hash ^ (hash >>> 15), 0x85ebca6b) >>> 0;
}
