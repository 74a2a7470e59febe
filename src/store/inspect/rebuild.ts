// SPDX-License-Identifier: Apache-2.0
/**
 * Rebuilds queues and index from the log, which is never modified. The caller holds the store's lock.
 *
 * New files are built and synced in `rmq-repair/new`. Two renames then swap in each queue and the index,
 * moving the originals to `rmq-repair/old`. After a crash, `undoInterrupted` restores originals that have no
 * replacement. If a broker starts first, it rebuilds the queues in `RebuildNote` and calls `finishExchange`.
 */
import type { Buffer } from "node:buffer";
import { dirname, join } from "node:path";
import type { Clock } from "../../base/loop/clock.ts";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import type { RecordFrame } from "../../protocol/message/record.ts";
import { furtherQueues } from "../dispatch/light_queues.ts";
import { queueTagsCode } from "../dispatch/queue_tags.ts";
import { isIndexed, isInQueues, propertyTextOf, topicOf } from "../dispatch/record_targets.ts";
import type { Files } from "../files/files.ts";
import { makeDurableDirectory } from "../files/make_directory.ts";
import { OwnFiles, ownPath } from "../files/own_files.ts";
import { exchangeIndex, move, REPAIR_DIRECTORY } from "../index/index_exchange.ts";
import type { IndexShape } from "../index/index_file.ts";
import { MessageIndex } from "../index/message_index.ts";
import { type BatchUnit, innerMessageCount } from "../queues/batch_unit.ts";
import { isDirectoryName } from "../queues/queue_files.ts";
import { type NotedQueue, RebuildNote } from "../queues/rebuild_note.ts";
import { tagKey } from "./index_check.ts";
import { queueRoot, type StoreLayout } from "./layout.ts";
import { walkLog } from "./log_walk.ts";
import type { ExpiredEntry } from "./queue_check.ts";
import { BatchQueueWriter, QueueWriter } from "./queue_writer.ts";
import type { StoreReader } from "./reader.ts";

export interface QueueToBuild {
  readonly topic: string;
  readonly queueId: number;
  readonly isBatched?: boolean;
  /** Preserves the queue's offsets if all its messages have expired. */
  readonly lastExpired?: ExpiredEntry | undefined;
}

export interface RebuildOptions {
  readonly reader: StoreReader;
  readonly files: Files;
  readonly clock: Clock;
  readonly layout: StoreLayout;
  readonly queues: readonly QueueToBuild[];
  /** File size for a queue kind; called only for kinds being rebuilt. @throws if unknown */
  readonly queueFileBytes: (isBatched: boolean) => number;
  /** Undefined: the index stays. */
  readonly index: IndexShape | undefined;
  /** End of the log when each topic was deleted; earlier messages are left out of its queues. */
  readonly deletedUpTo?: ReadonlyMap<string, number> | undefined;
  /** Whether tags are indexed, too. */
  readonly indexTags: boolean;
  /** Delay of level n at n-1. */
  readonly delayLevelsMs: readonly number[];
  /** Called periodically. @returns false to cancel without changes */
  readonly onProgress: (doneBytes: number, totalBytes: number) => Promise<boolean>;
}

export interface RebuildResult {
  readonly queueCount: number;
  readonly entryCount: number;
  /** Messages skipped because their queue offset is out of sequence. */
  readonly leftOutCount: number;
  readonly indexedCount: number | undefined;
  /** Directory of the replaced files. */
  readonly keptIn: string;
  readonly isStopped: boolean;
}

/** Maximum number of messages between buffer writes. */
const WRITE_EVERY = 1_000_000;
/** Buffer budget shared by all queues; there may be a hundred thousand. */
const WAITING_BYTES = 256 << 20;

/** @throws I/O errors. The store is unchanged until the new files are durable. */
export async function rebuild(options: RebuildOptions): Promise<RebuildResult> {
  const { files, layout } = options;
  let isBuilt = false;
  const builder = new Builder(options);
  try {
    isBuilt = await builder.build();
  } finally {
    if (!isBuilt) forgetReplaced(files, layout.directory);
  }
  if (isBuilt) builder.replace();
  return builder.result(!isBuilt);
}

/** Whether a repair was interrupted or kept its replaced files. */
export function isInterrupted(reader: StoreReader, directory: string): boolean {
  return reader.stat(join(directory, REPAIR_DIRECTORY)) !== undefined;
}

/**
 * Restores files that an interrupted repair moved away but did not replace. Durable on return. Queues that
 * are no longer noted are skipped: they were rebuilt since, and may have been deleted.
 */
export function undoInterrupted(files: Files, directory: string): void {
  const { queues } = new RebuildNote(files, directory);
  for (const part of ["index", ...queues.map(partOf)]) {
    const old = join(directory, REPAIR_DIRECTORY, "old", part);
    const place = join(directory, part);
    if (files.stat(old) !== undefined && files.stat(place) === undefined) move(files, old, place);
  }
  forgetReplaced(files, directory);
}

/** Clears the rebuild note once all queues are verified. Durable on return. */
export function forgetNoted(files: Files, directory: string): void {
  const note = new RebuildNote(files, directory);
  if (!note.isEmpty) note.end(note.queues);
}

/** Removes the repair directory. Durable on return. */
export function forgetReplaced(files: Files, directory: string): void {
  removeTree(files, join(directory, REPAIR_DIRECTORY));
  files.syncDirectory(directory);
}

/** A queue's path relative to the store. */
function partOf({ topic, queueId, isBatched }: NotedQueue): string {
  return join(queueRoot(isBatched), topic, String(queueId));
}

export function removeTree(files: Files, path: string): void {
  if (files.stat(path)?.kind === "file") return files.remove(path);
  for (const name of files.list(path)) removeTree(files, join(path, name));
  files.removeDirectory(path);
}

/** Forces the next start to check all queues. Durable on return. */
function forgetQueueStates(files: Files, directory: string): void {
  const states = ownPath(directory, OwnFiles.queueStates);
  if (files.stat(states) === undefined) return;
  files.remove(states);
  files.syncDirectory(dirname(states));
}

type Writer = QueueWriter | BatchQueueWriter;

/** @returns false if the unit is out of sequence */
function putInto(queue: Writer, unit: BatchUnit): boolean {
  if (queue instanceof BatchQueueWriter) return queue.put(unit);
  return queue.put(unit.baseOffset, unit.physicalOffset, unit.size, unit.tagsCode);
}

class Builder {
  #options: RebuildOptions;
  #work: string;
  #new: string;
  #queues = new Map<string, Map<number, Writer>>();
  #index: MessageIndex | undefined;
  #indexedCount = 0;
  #entryCount = 0;
  #leftOutCount = 0;
  #messageCount = 0;
  #writtenAt = 0;

  constructor(options: RebuildOptions) {
    const { files, layout, index, clock } = options;
    this.#options = options;
    this.#work = join(layout.directory, REPAIR_DIRECTORY);
    this.#new = join(this.#work, "new");
    const kinds = new Set(options.queues.map(({ isBatched = false }) => isBatched));
    const sizes = new Map([...kinds].map((isBatched) => [isBatched, options.queueFileBytes(isBatched)]));
    const memoryBytes = WAITING_BYTES / Math.max(1, options.queues.length);
    makeDurableDirectory(files, this.#new);
    for (const { topic, queueId, isBatched = false } of options.queues) {
      const directory = join(this.#new, queueRoot(isBatched), topic, String(queueId));
      const queues = this.#queues.get(topic) ?? new Map<number, Writer>();
      const fileBytes = sizes.get(isBatched)!;
      const writer = isBatched
        ? new BatchQueueWriter(files, directory, fileBytes, memoryBytes)
        : new QueueWriter(files, directory, fileBytes, memoryBytes);
      this.#queues.set(topic, queues.set(queueId, writer));
    }
    if (index === undefined) return;
    this.#index = MessageIndex.open({
      ...index,
      directory: join(this.#new, "index"),
      files,
      clock,
      isClean: true,
      durableTimestampMs: 0,
      onDurable: () => Promise.resolve(),
    });
  }

  /** Builds and syncs the new files. @returns false if cancelled */
  async build(): Promise<boolean> {
    const { reader, layout, onProgress } = this.#options;
    const { log } = layout;
    const logStart = log.files[0]?.start ?? 0;
    const totalBytes = log.files.length * log.fileBytes;
    const end = await walkLog({ reader, log, checkBodyCrc: true }, {
      record: (frame, bytes, _at, defect) => {
        if (defect !== "TORN") this.#add(frame, bytes);
        return true;
      },
      pause: async (offset) => {
        if (this.#messageCount - this.#writtenAt >= WRITE_EVERY) this.#write();
        return await onProgress(Math.min(offset - logStart, totalBytes), totalBytes);
      },
    });
    if (end.isStopped) return false;
    this.#keepOffsets();
    for (const queue of this.#allQueues()) await queue.finish();
    await this.#index?.close();
    return true;
  }

  /** Swaps in the new files. Durable on return. */
  replace(): void {
    const { files, layout, queues } = this.#options;
    const note = new RebuildNote(files, layout.directory);
    const noted = queues.map(({ isBatched = false, ...queue }) => ({ ...queue, isBatched }));
    if (noted.length > 0) note.begin(noted);
    forgetQueueStates(files, layout.directory);
    for (const part of noted.map(partOf)) {
      const place = join(layout.directory, part);
      if (files.stat(place) !== undefined) move(files, place, join(this.#work, "old", part));
      if (files.stat(join(this.#new, part)) !== undefined) move(files, join(this.#new, part), place);
    }
    if (noted.length > 0) note.end(noted);
    if (this.#index !== undefined) {
      exchangeIndex({
        files,
        storeDirectory: layout.directory,
        commitLogDirectory: layout.log.directory,
        logSpread: { writable: layout.logDirectories, readOnly: [] },
      });
    }
  }

  result(isStopped: boolean): RebuildResult {
    return {
      queueCount: this.#options.queues.length,
      entryCount: this.#entryCount,
      leftOutCount: this.#leftOutCount,
      indexedCount: this.#index && this.#indexedCount,
      keptIn: join(this.#work, "old"),
      isStopped,
    };
  }

  #add(frame: RecordFrame, bytes: Buffer): void {
    this.#messageCount++;
    const { physicalOffset, storeTimestampMs, queueId, queueOffset, totalBytes } = frame;
    const topic = topicOf(frame, bytes);
    const properties = parseProperties(propertyTextOf(frame, bytes));
    if (isInQueues(frame) && isDirectoryName(topic)) {
      const tagsCode = queueTagsCode(topic, properties, storeTimestampMs, this.#options.delayLevelsMs);
      const messageCount = innerMessageCount(properties);
      const unit = { physicalOffset, size: totalBytes, tagsCode, storeTimestampMs, messageCount };
      this.#put(topic, queueId, { ...unit, baseOffset: queueOffset });
      for (const target of furtherQueues(topic, properties, queueId)) {
        this.#put(target.topic, target.queueId, { ...unit, baseOffset: target.queueOffset });
      }
    }
    if (this.#index === undefined || !isIndexed(frame)) return;
    const uniqueKey = properties.get(Property.UNIQ_KEY);
    const keys = this.#keysOf(properties);
    if (uniqueKey !== undefined || keys !== undefined) this.#indexedCount++;
    this.#index.put(topic, uniqueKey, keys, physicalOffset, storeTimestampMs);
  }

  #keysOf(properties: ReadonlyMap<string, string>): string | undefined {
    const keys = properties.get(Property.KEYS);
    const tags = this.#options.indexTags ? properties.get(Property.TAGS) : undefined;
    // Keys are separated by spaces, so tags that contain a space cannot be indexed.
    if (tags === undefined || tags.includes(" ")) return keys;
    return keys === undefined ? tagKey(tags) : `${keys} ${tagKey(tags)}`;
  }

  #put(topic: string, queueId: number, unit: BatchUnit): void {
    const queue = this.#queues.get(topic)?.get(queueId);
    if (queue === undefined || unit.physicalOffset < (this.#options.deletedUpTo?.get(topic) ?? 0)) return;
    if (putInto(queue, unit)) this.#entryCount++;
    else this.#leftOutCount++;
  }

  /** A fully expired queue would otherwise restart at 0 and stall its consumer groups. */
  #keepOffsets(): void {
    for (const { topic, queueId, lastExpired: last } of this.#options.queues) {
      const queue = this.#queues.get(topic)!.get(queueId)!;
      if (!queue.isEmpty || last === undefined) continue;
      const single = { ...last, baseOffset: last.queueOffset, storeTimestampMs: 0, messageCount: 1 };
      putInto(queue, last.batch ?? single);
    }
  }

  #write(): void {
    this.#writtenAt = this.#messageCount;
    for (const queue of this.#allQueues()) queue.write();
  }

  *#allQueues(): Generator<Writer> {
    for (const queues of this.#queues.values()) yield* queues.values();
  }
}
