// SPDX-License-Identifier: Apache-2.0
/** Turns a complete log file into a segment; see `format.ts`. Runs in time slices, a part at a time. */
import { Buffer } from "node:buffer";
import { crc32 } from "node:zlib";
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import type { ObjectStore } from "../../base/objects/object_store.ts";
import { Slices } from "../../base/loop/slices.ts";
import { parseProperties } from "../../protocol/message/properties.ts";
import { BLANK_BYTES, emptyFrame, frameRecord, type RecordFrame } from "../../protocol/message/record.ts";
import { SysFlag } from "../../protocol/message/sys_flag.ts";
import { MAX_QUEUE_OFFSET } from "../dispatch/enqueue.ts";
import { isInQueues, propertyTextOf, topicOf } from "../dispatch/record_targets.ts";
import type { CommitLog } from "../log/commit_log.ts";
import { MAGIC_PREFIX } from "../log/log_scan.ts";
import { plausibleLength } from "../log/record_head.ts";
import { innerMessageCount } from "../queues/batch_unit.ts";
import type { DamageGuard } from "../read/damage_guard.ts";
import {
  BLOCK_BYTES,
  type Contents,
  dataFolder,
  dataKey,
  keyHash,
  PART_BYTES,
  type Row,
  ROW_BYTES,
  type SegmentName,
  writeRow,
} from "./format.ts";
import { KeyTable } from "./key_table.ts";
import type { Placement } from "./lifetimes.ts";

const logger = getLogger(["rmq", "store"]);

const MAGIC_AT = 4;
/** How much is scanned between two looks at the clock. */
const CHECK_BYTES = 64 << 10;
const CRC_SLICE_BYTES = 1 << 20;
/** Per record in `PackedQueue.records`: position, size, properties' position, first and end offset, time. */
const RECORD_NUMBERS = 6;

export interface UploadOptions {
  readonly log: Pick<CommitLog, "copyAsync" | "fileBytes" | "fileOf">;
  readonly objects: ObjectStore;
  readonly guard?: DamageGuard | undefined;
  readonly clock: Clock;
  readonly placementOf: (topic: string) => Placement;
  /** See `KeepRules`. */
  readonly deletedBefore: (topic: string) => number;
}

interface PackedQueue {
  readonly topic: string;
  readonly queueId: number;
  readonly topicHash: number;
  readonly deletedBefore: number;
  /** The records of the current part. */
  records: number[];
  blocks: (Row & { number: number })[];
  /** Queue offset of the last record; -1 before the first. */
  last: number;
  firstMs: number;
}

/** Messages that a record holds. */
export function messageCountOf(frame: RecordFrame, bytes: Buffer): number {
  const isBatch = (frame.sysFlag & SysFlag.INNER_BATCH) !== 0;
  return isBatch ? innerMessageCount(parseProperties(propertyTextOf(frame, bytes))) : 1;
}

/**
 * @returns the contents, which complete the segment once they are saved
 * @throws I/O errors, also if the file is deleted meanwhile; a retry writes the same objects
 */
export function uploadData(options: UploadOptions, name: SegmentName): Promise<Contents> {
  return new Upload(options, name).run();
}

class Upload {
  readonly #options: UploadOptions;
  readonly #name: SegmentName;
  readonly #fileEnd: number;
  readonly #slices: Slices;
  /** The topics that have parts of their own. */
  readonly #separate = new Set<string>();
  /** By topic and queue id; undefined for a topic that is left out. */
  readonly #topics = new Map<string, Map<number, PackedQueue> | undefined>();
  readonly #inPart = new Set<PackedQueue>();
  readonly #keys = new KeyTable();
  /** One part is packed while the previous one is sent. Reused, because fresh memory costs more than the copy. */
  readonly #targets: Buffer[] = [];
  #blockCount = 0;
  #damagedAt: number | undefined;

  constructor(options: UploadOptions, name: SegmentName) {
    this.#options = options;
    this.#name = name;
    this.#fileEnd = name.start + options.log.fileBytes;
    this.#slices = new Slices(options.clock);
  }

  async run(): Promise<Contents> {
    const { objects, log } = this.#options;
    const { name, start } = this.#name;
    const parts: Contents["parts"][number][] = [];
    const room = Buffer.allocUnsafeSlow(Math.min(PART_BYTES, log.fileBytes));
    // Keys end with a checksum, so what an interrupted upload stored is still good.
    const folder = dataFolder(name);
    const stored = new Set((await objects.list(folder)).map((object) => `${folder}/${object}`));
    const put = async (key: string, content: Buffer) => {
      if (content.length > 0 && !stored.has(key)) await objects.put(key, content);
    };
    let sending = Promise.resolve();
    for (let offset = start; offset < this.#fileEnd;) {
      const { bytes, end } = await this.#scan(room, offset);
      for (const [topic, queues] of this.#takeNoted()) {
        const part = await this.#pack(bytes, queues, parts.length);
        const crc = await this.#crcOf(part);
        // The next part is prepared while this one is sent.
        await sending;
        sending = put(dataKey(name, parts.length, crc), part);
        sending.catch(() => {});
        parts.push({ end, bytes: part.length, crc, ...topic && { topic } });
      }
      offset = end;
    }
    await sending;
    const { index, buckets, queues } = await this.#index();
    const indexCrc = await this.#crcOf(index);
    await put(dataKey(name, "index", indexCrc), index);
    if (this.#damagedAt !== undefined) {
      logger.error("{file} is damaged at offset {offset}; only its intact messages are in tiered storage", {
        file: log.fileOf(start),
        offset: this.#damagedAt,
      });
    }
    return { parts, indexCrc, buckets, queues };
  }

  async #read(target: Buffer, offset: number): Promise<Buffer> {
    const { log } = this.#options;
    if (await log.copyAsync(target, 0, offset, target.length)) return target;
    throw new Error(`${log.fileOf(offset)} was deleted before it was uploaded`);
  }

  /** Notes the records of the part at `offset` in their queues. @returns its bytes, and where it ends */
  async #scan(room: Buffer, offset: number): Promise<{ bytes: Buffer; end: number }> {
    const restBytes = this.#fileEnd - offset;
    let bytes = await this.#read(room.subarray(0, restBytes), offset);
    const reused = emptyFrame();
    for (let at = 0, checkAt = 0;;) {
      if (at >= checkAt) {
        checkAt = at + CHECK_BYTES;
        if (this.#slices.isOver) await this.#slices.pause();
      }
      const frame = restBytes - at < BLANK_BYTES ? "BLANK" : frameRecord(bytes, at, true, reused);
      if (frame === "BLANK") return { bytes, end: this.#fileEnd };
      if (typeof frame !== "string" && frame.physicalOffset === offset + at) {
        if (isInQueues(frame)) this.#note(frame, bytes, at);
        at += frame.totalBytes;
        continue;
      }
      if (frame === "TRUNCATED" && bytes.length < restBytes) {
        if (at > 0) return { bytes, end: offset + at };
        const length = plausibleLength(bytes, offset) ?? 0;
        if (length > bytes.length && length <= restBytes) {
          bytes = await this.#read(Buffer.allocUnsafeSlow(length), offset);
          continue;
        }
      }
      this.#options.guard?.holdWalkAt(offset + at);
      this.#damagedAt ??= offset + at;
      const magicAt = bytes.indexOf(MAGIC_PREFIX, at + MAGIC_AT + 1);
      at = magicAt < 0 ? Math.max(at + 1, bytes.length - BLANK_BYTES + 1) : magicAt - MAGIC_AT;
    }
  }

  #note(frame: RecordFrame, bytes: Buffer, at: number): void {
    const queue = this.#queueOf(topicOf(frame, bytes), frame.queueId);
    if (queue === undefined || frame.physicalOffset < queue.deletedBefore) return;
    const { queueOffset, storeTimestampMs } = frame;
    // As in `enqueue`: offset 0 means that the topic was recreated, and other offsets must advance.
    if (queueOffset === 0) Object.assign(queue, { records: [], blocks: [], last: -1 });
    if (queueOffset <= queue.last || queueOffset > MAX_QUEUE_OFFSET) return;
    if (queue.last < 0) queue.firstMs = storeTimestampMs;
    queue.last = queueOffset;
    if (queue.records.length === 0) this.#inPart.add(queue);
    const end = queueOffset + messageCountOf(frame, bytes);
    queue.records.push(at, frame.totalBytes, frame.propertiesAt, queueOffset, end, storeTimestampMs);
  }

  #queueOf(topic: string, queueId: number): PackedQueue | undefined {
    let queues = this.#topics.get(topic);
    if (queues === undefined) {
      if (this.#topics.has(topic)) return undefined;
      const placement = this.#options.placementOf(topic);
      if (placement === "SEPARATE") this.#separate.add(topic);
      queues = placement && new Map();
      this.#topics.set(topic, queues);
    }
    let queue = queues?.get(queueId);
    if (queues === undefined || queue !== undefined) return queue;
    const topicHash = keyHash(Buffer.from(topic), 0, Buffer.byteLength(topic));
    const deletedBefore = this.#options.deletedBefore(topic);
    queue = { topic, queueId, topicHash, deletedBefore, records: [], blocks: [], last: -1, firstMs: 0 };
    queues.set(queueId, queue);
    return queue;
  }

  /** The queues with noted records: first those that share a part, then by topic. */
  #takeNoted(): Map<string | undefined, PackedQueue[]> {
    const byTopic = new Map<string | undefined, PackedQueue[]>([[undefined, []]]);
    for (const queue of this.#inPart) {
      const topic = this.#separate.has(queue.topic) ? queue.topic : undefined;
      (byTopic.get(topic) ?? byTopic.set(topic, []).get(topic)!).push(queue);
    }
    this.#inPart.clear();
    return byTopic;
  }

  /** Copies the noted records into blocks. */
  async #pack(source: Buffer, queues: readonly PackedQueue[], part: number): Promise<Buffer> {
    if ((this.#targets[part % 2]?.length ?? 0) < source.length) {
      this.#targets[part % 2] = Buffer.allocUnsafeSlow(source.length);
    }
    const target = this.#targets[part % 2];
    let filled = 0;
    for (const queue of queues) {
      const { records, topicHash } = queue;
      for (let index = 0; index < records.length;) {
        const [position, first, number] = [filled, records[index + 3], this.#blockCount++];
        let lastMs = 0;
        for (; index < records.length && filled - position < BLOCK_BYTES; index += RECORD_NUMBERS) {
          const end = records[index] + records[index + 1];
          filled += source.copy(target, filled, records[index], end);
          this.#keys.addAll(source, records[index + 2], end, topicHash, number);
          lastMs = Math.max(lastMs, records[index + 5]);
        }
        const crc = crc32(target.subarray(position, filled));
        const end = records[index - RECORD_NUMBERS + 4];
        queue.blocks.push({ number, first, end, lastMs, part, position, bytes: filled - position, crc });
        if (this.#slices.isOver) await this.#slices.pause();
      }
      queue.records = [];
    }
    return target.subarray(0, filled);
  }

  async #index(): Promise<Pick<Contents, "buckets" | "queues"> & { index: Buffer }> {
    const index = Buffer.allocUnsafeSlow(this.#blockCount * ROW_BYTES + this.#keys.maxBytes);
    const rows = new Int32Array(this.#blockCount).fill(-1);
    const queues: Contents["queues"][number][] = [];
    let rowCount = 0;
    for (const ofTopic of this.#topics.values()) {
      for (const { topic, queueId, blocks, last, firstMs } of ofTopic?.values() ?? []) {
        if (blocks.length === 0) continue;
        const firstRow = rowCount;
        for (const block of blocks) {
          rows[block.number] = rowCount++;
          writeRow(index, rows[block.number] * ROW_BYTES, block);
        }
        const crc = crc32(index.subarray(firstRow * ROW_BYTES, rowCount * ROW_BYTES));
        const lastMs = blocks.reduce((latest, { lastMs }) => Math.max(latest, lastMs), 0);
        const { end } = blocks.at(-1)!;
        queues.push([
          topic,
          queueId,
          blocks[0].first,
          last,
          end,
          firstMs,
          lastMs,
          firstRow,
          blocks.length,
          crc,
        ]);
        if (this.#slices.isOver) await this.#slices.pause();
      }
    }
    const buckets = await this.#keys.write(index, rowCount * ROW_BYTES, rows, this.#slices);
    return { index: index.subarray(0, buckets.at(-1)), buckets, queues };
  }

  async #crcOf(bytes: Buffer): Promise<number> {
    let crc = 0;
    for (let at = 0; at < bytes.length; at += CRC_SLICE_BYTES) {
      crc = crc32(bytes.subarray(at, at + CRC_SLICE_BYTES), crc);
      if (this.#slices.isOver) await this.#slices.pause();
    }
    return crc;
  }
}
