// SPDX-License-Identifier: Apache-2.0
/** A log and its queues on a disk in memory, for the steps of recovery without a store around them. */
import { Buffer } from "node:buffer";
import { measureRecord, type RecordFields } from "../../../../src/protocol/message/record.ts";
import { enqueue } from "../../../../src/store/dispatch/enqueue.ts";
import { OpenFiles } from "../../../../src/store/files/open_files.ts";
import type { SegmentFiles } from "../../../../src/store/files/segment_files.ts";
import { QueueTable } from "../../../../src/store/queues/queue_table.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { commitLog, fields, segmentFiles } from "../parts.ts";

export const FILE_BYTES = 4096;
/** Records have 1000 bytes, so a file has four. They are ten seconds apart. */
export const placeOf = (number: number) => Math.floor(number / 4) * FILE_BYTES + number % 4 * 1000;
export const timeOf = (number: number) => 1_700_000_000_000 + number * 10_000;
export const range = (from: number, to: number) => Array.from({ length: to - from }, (_, at) => from + at);
const NUMBERS = new Map(range(0, 40).map((number) => [placeOf(number), number]));
export const numberAt = (physicalOffset: number) => NUMBERS.get(physicalOffset);

export class Scene {
  files = new MemoryFiles();
  /** The topics that exist, and whether each keeps inner batches. */
  readonly kinds = new Map([["Old", false], ["T", false]]);
  readonly #log = commitLog(this.files, FILE_BYTES).log;
  #count = 0;

  /** Adds a record to queue 0 of a topic for each of these offsets. */
  add(topic: string, queueOffsets: number[], more: Partial<RecordFields> = {}): this {
    for (const queueOffset of queueOffsets) {
      const empty = fields("", { topic, queueId: 0, ...more });
      const record = { ...empty, body: Buffer.alloc(1000 - measureRecord(empty).totalBytes, 1) };
      this.#log.append(record, measureRecord(record), queueOffset, timeOf(this.#count++));
    }
    this.#log.write();
    return this;
  }

  get endOffset(): number {
    return this.#log.writtenOffset;
  }

  /** Writes the queue's files, with entries for these records. */
  queue(topic: string, numbers: number[]): this {
    const queue = this.queues().getOrCreate(topic, 0);
    for (const [queueOffset, number] of numbers.entries()) {
      enqueue(queue, {
        queueOffset,
        physicalOffset: placeOf(number),
        bytes: 1000,
        tagsCode: 0,
        storeTimestampMs: timeOf(number),
        messageCount: 1,
      });
    }
    queue.entries.syncNow();
    return this;
  }

  /** Overwrites a byte of a record: by default one of its body. */
  damage(number: number, at = 500): this {
    this.files.damage(
      this.log().path(placeOf(number - number % 4)),
      number % 4 * 1000 + at,
      Uint8Array.of(9),
    );
    return this;
  }

  expireFirstFile(): this {
    this.log().removeFirst();
    return this;
  }

  log(): SegmentFiles {
    return segmentFiles(this.files, FILE_BYTES);
  }

  /** A table that has not read the disk yet. */
  queues(isClean = true): QueueTable {
    const { files } = this;
    return new QueueTable({
      files,
      isClean,
      open: new OpenFiles(files, 100),
      directory: "/queues",
      fileBytes: 200,
      batches: { directory: "/batches", fileBytes: 460 },
      deleted: { take: () => false } as never,
      isBatched: (topic) => this.kinds.get(topic),
    });
  }

  /** A table with the queues as their files have them. */
  loadedQueues(): QueueTable {
    const queues = this.queues();
    queues.load();
    for (const queue of queues.all()) queue.recover(Infinity, true, () => true);
    return queues;
  }
}

/** The numbers of the records in queue 0 of a topic. */
export function numbersIn(queues: QueueTable, topic: string): (number | undefined)[] {
  const queue = queues.get(topic, 0);
  if (queue === undefined) return [];
  const entries = queue.isBatched
    ? [...queue.units()]
    : range(queue.minOffset, queue.maxOffset).map((offset) => queue.entry(offset)!);
  return entries.map(({ physicalOffset }) => numberAt(physicalOffset));
}
