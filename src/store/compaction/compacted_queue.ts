// SPDX-License-Identifier: Apache-2.0
/** The copy of one queue of a compacted topic: segments in offset order, of which only the last one grows. */
import { Buffer } from "node:buffer";
import { join } from "node:path";
import { getLogger } from "@logtape/logtape";
import { serially } from "../../base/loop/serially.ts";
import type { Files } from "../files/files.ts";
import { makeDurableDirectory } from "../files/make_directory.ts";
import type { OpenFiles } from "../files/open_files.ts";
import { type BatchUnit, UNIT_BYTES } from "../queues/batch_unit.ts";
import { StoreCorruptError } from "../types.ts";
import { type KeyedRecord, type Pair, Segment, segmentPaths, type SegmentSizes } from "./segment.ts";

const logger = getLogger(["rmq", "store"]);

const SEGMENT_NAME = /^[0-9]{20}$/;

/** The queue was deleted, or the store closed, during an operation. */
export class QueueClosedError extends Error {
  override name = "QueueClosedError";
}

export interface CompactedQueueOptions {
  readonly files: Files;
  readonly open: OpenFiles;
  readonly topic: string;
  readonly queueId: number;
  readonly directories: Pair;
  /** For a new queue; an existing one keeps the sizes of its files. */
  readonly sizes: SegmentSizes;
  readonly isClean: boolean;
}

/** A unit and where it is. */
export interface Place {
  readonly segment: Segment;
  readonly index: number;
}

export class CompactedQueue {
  readonly topic: string;
  readonly queueId: number;
  readonly directories: Pair;
  sizes: SegmentSizes;
  /** Replaced, never changed: a reader that finds another array after a wait reads again. */
  segments: readonly Segment[] = [];
  readonly #files: Files;
  readonly #open: OpenFiles;
  #passedOffset = 0;
  readonly #appending = serially();
  #isClosed = false;

  /** Opens and recovers the files, if there are any. @throws StoreCorruptError, I/O errors */
  constructor(options: CompactedQueueOptions) {
    ({ topic: this.topic, queueId: this.queueId, directories: this.directories, sizes: this.sizes } =
      options);
    this.#files = options.files;
    this.#open = options.open;
    this.#load(options.isClean);
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Undefined if the copy is empty. */
  get minOffset(): number | undefined {
    return this.segments.find(({ count }) => count > 0)?.first?.baseOffset;
  }

  /** The queue offset from which copying continues. */
  get nextOffset(): number {
    return Math.max(this.#passedOffset, this.segments.findLast(({ count }) => count > 0)?.endOffset ?? 0);
  }

  /** The first unit for which `isBefore` is false; undefined if there is none. */
  search(isBefore: (unit: BatchUnit) => boolean): Place | undefined {
    const segment = this.segments.find(({ last }) => last !== undefined && !isBefore(last));
    return segment && { segment, index: segment.search(isBefore) };
  }

  /**
   * Appends the records that are new and have a key, durably, then continues at `endOffset`. Calls run in order.
   * @throws I/O errors, QueueClosedError
   */
  append(records: readonly KeyedRecord[], endOffset: number): Promise<void> {
    return this.#appending(() => this.#append(records, endOffset));
  }

  /** Removes the unit at `place` and all later ones. */
  cut({ segment, index }: Place): void {
    while (this.segments.at(-1) !== segment) {
      const last = this.segments.at(-1)!;
      // Emptied first, so that a crash leaves what `#load` removes.
      last.cut(0);
      last.close();
      this.#removeFiles(last.paths);
      this.segments = this.segments.slice(0, -1);
    }
    segment.cut(index);
    this.#passedOffset = 0;
  }

  /** Call before the files are moved. */
  close(): void {
    this.#isClosed = true;
    for (const segment of this.segments) segment.close();
  }

  readonly requireOpen = (): void => {
    if (this.#isClosed) throw new QueueClosedError(`${this.topic}, queue ${this.queueId} is closed`);
  };

  segmentAt(startOffset: number): Segment {
    return new Segment(this.#open, segmentPaths(this.directories, startOffset), startOffset, this.sizes);
  }

  async #append(records: readonly KeyedRecord[], endOffset: number): Promise<void> {
    this.requireOpen();
    let next = this.nextOffset;
    const wanted = records.filter((record) => {
      if (record.frame.queueOffset < next || !this.#isStorable(record)) return false;
      next = record.frame.queueOffset + 1;
      return true;
    });
    for (let from = 0; from < wanted.length;) {
      const segment = this.segments.at(-1) ?? await this.#roll();
      let { bytes } = segment;
      let end = from;
      for (; end < wanted.length; end++) {
        bytes += wanted[end].bytes.length;
        if (!Segment.holds(this.sizes, segment.count + end - from + 1, bytes)) break;
      }
      if (end === from) await this.#roll();
      else await segment.append(wanted.slice(from, end), this.requireOpen);
      from = end;
    }
    this.#passedOffset = Math.max(this.#passedOffset, endOffset);
  }

  #isStorable({ key, bytes, frame: { queueOffset } }: KeyedRecord): boolean {
    if (Segment.holds(this.sizes, 1, bytes.length)) return key !== "";
    logger.error(
      "{topic}, queue {queueId}: message {queueOffset} is larger than a compaction file, and expires with the " +
        "CommitLog",
      { topic: this.topic, queueId: this.queueId, queueOffset },
    );
    return false;
  }

  async #roll(): Promise<Segment> {
    const last = this.segments.at(-1);
    await last?.seal(this.requireOpen);
    const segment = this.segmentAt(last === undefined ? 0 : last.startOffset + this.sizes.logBytes);
    const { log, queue } = this.directories;
    for (const directory of [queue, log]) makeDurableDirectory(this.#files, directory);
    try {
      segment.create();
      // A pair whose size or name is not durable would look damaged once it has records.
      for (const path of [segment.paths.queue, segment.paths.log]) this.#open.get(path).syncNow();
      for (const directory of [queue, log]) this.#files.syncDirectory(directory);
    } catch (error) {
      segment.close();
      this.#removeFiles(segment.paths);
      throw error;
    }
    this.segments = [...this.segments, segment];
    return segment;
  }

  #load(isClean: boolean): void {
    const { log, queue } = this.directories;
    const names = [...new Set([...this.#namesIn(log), ...this.#namesIn(queue)])].sort();
    if (names.length > 0 && this.#isUnused(segmentPaths(this.directories, Number(names.at(-1))))) {
      this.#removeFiles(segmentPaths(this.directories, Number(names.pop())));
    }
    const segments: Segment[] = [];
    for (const [index, name] of names.entries()) {
      const sizes = { logBytes: this.#sizeOf(join(log, name)), queueBytes: this.#sizeOf(join(queue, name)) };
      if (index === 0) this.sizes = sizes;
      const isSame = sizes.logBytes === this.sizes.logBytes && sizes.queueBytes === this.sizes.queueBytes;
      if (!isSame || !Segment.holds(sizes, 1, 0)) {
        throw new StoreCorruptError(
          join(log, name),
          "this compaction file or its queue file has a wrong size",
        );
      }
      const segment = this.segmentAt(Number(name));
      if (!isClean && index === names.length - 1) segment.recover();
      else segment.load();
      segments.push(segment);
    }
    this.segments = segments;
  }

  #namesIn(directory: string): string[] {
    const names = this.#files.list(directory);
    const moved = names.find((name) => name.endsWith(".delete"));
    if (moved !== undefined) {
      throw new StoreCorruptError(
        join(directory, moved),
        "Apache was stopped while it replaced compaction files; restore this queue from a slave or a backup",
      );
    }
    return names.filter((name) => SEGMENT_NAME.test(name));
  }

  #sizeOf(path: string): number {
    const size = this.#files.stat(path)?.sizeBytes;
    if (size !== undefined) return size;
    throw new StoreCorruptError(path, "this compaction file is missing; restore it from a slave or a backup");
  }

  /** Whether a crash interrupted the creation or removal of this pair. */
  #isUnused({ log, queue }: Pair): boolean {
    return this.#isBlank(this.#files.stat(queue) === undefined ? log : queue);
  }

  #isBlank(path: string): boolean {
    const head = Buffer.alloc(UNIT_BYTES);
    this.#open.get(path).readAt(head, 0);
    this.#open.close(path);
    return head.every((byte) => byte === 0);
  }

  /** The log file goes first: one without its queue file counts as damage. */
  #removeFiles({ log, queue }: Pair): void {
    for (const [path, directory] of [[log, this.directories.log], [queue, this.directories.queue]]) {
      if (this.#files.stat(path) === undefined) continue;
      this.#files.remove(path);
      this.#files.syncDirectory(directory);
    }
  }
}
