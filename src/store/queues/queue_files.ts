// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { dirname, join } from "node:path";
import { getLogger } from "@logtape/logtape";
import type { DeletedFiles } from "../files/deleted_files.ts";
import type { Files } from "../files/files.ts";
import { makeDurableDirectory } from "../files/make_directory.ts";
import type { OpenFiles } from "../files/open_files.ts";
import { removeSegmentFiles, SegmentFiles } from "../files/segment_files.ts";
import { StoreCorruptError } from "../types.ts";
import type { AnyQueue } from "./any_queue.ts";
import { BatchConsumeQueue } from "./batch_consume_queue.ts";
import { UNIT_BYTES } from "./batch_unit.ts";
import { ConsumeQueue, ENTRY_BYTES } from "./consume_queue.ts";
import { ConsumeQueueExtension } from "./consume_queue_extension.ts";

const logger = getLogger(["rmq", "store"]);

export const MAX_QUEUE_ID = 0x7fffffff;
/** File name limit of Linux file systems. */
const MAX_NAME_BYTES = 255;

export interface QueueFilesOptions {
  directory: string;
  fileBytes: number;
  files: Files;
  open: OpenFiles;
  /** Whether the last shutdown was clean. */
  isClean: boolean;
  /** Whether damaged entries are rebuilt when they are read, so that bad sectors may be erased. */
  isRepaired?: boolean;
  /** Existing extensions are read even if `areWritten` is false. */
  extensions?: { directory: string; fileBytes: number; areWritten: boolean };
  /** Queues of inner batches. */
  batches: { directory: string; fileBytes: number };
  /** Where files of deleted topics go. */
  deleted: Pick<DeletedFiles, "take">;
}

/** The files of queues of both kinds: `consumequeue/TOPIC/QUEUE_ID/…`, and `batchconsumequeue/TOPIC/QUEUE_ID/…`. */
export class QueueFiles {
  /** Whether entries are extended, or may be. */
  readonly hasExtensions: boolean;
  readonly #options: QueueFilesOptions;

  constructor(options: QueueFilesOptions) {
    const { extensions, files } = options;
    this.#options = options;
    this.hasExtensions = extensions !== undefined &&
      (extensions.areWritten || files.stat(extensions.directory) !== undefined);
  }

  /** The queue ids on disk, by topic. */
  list(isBatched: boolean): Map<string, number[]> {
    const { files } = this.#options;
    const root = this.#root(isBatched).directory;
    const topics = new Map<string, number[]>();
    for (const topic of files.list(root)) {
      const path = join(root, topic);
      if (files.stat(path)?.kind !== "directory") {
        logger.warn("{path} is not a queue directory; ignored", { path });
        continue;
      }
      const queueIds = files.list(path).filter(isQueueId).map(Number);
      if (queueIds.length > 0) topics.set(topic, queueIds);
    }
    return topics;
  }

  directoryOf(isBatched: boolean, topic: string, queueId: number): string {
    return join(this.#root(isBatched).directory, topic, String(queueId));
  }

  /** @param isNew if true, existing files are left over from a failed deletion, and are removed */
  open(isBatched: boolean, topic: string, queueId: number, isNew: boolean): AnyQueue {
    if (isBatched) makeDurableDirectory(this.#options.files, this.#options.batches.directory);
    const segments = this.load(isBatched, topic, queueId);
    if (isNew && !segments.isEmpty) segments.removeAll();
    if (isBatched) return new BatchConsumeQueue(topic, queueId, segments);
    return new ConsumeQueue(topic, queueId, segments, this.#extensionOf(topic, queueId, isNew));
  }

  /** @throws StoreCorruptError for invalid files */
  load(isBatched: boolean, topic: string, queueId: number): SegmentFiles {
    const { directory, fileBytes } = this.#root(isBatched);
    const entryBytes = isBatched ? UNIT_BYTES : ENTRY_BYTES;
    return this.#load(
      directory,
      fileBytes,
      topic,
      queueId,
      this.#options.isRepaired ? entryBytes : undefined,
    );
  }

  /** Like `load`, but removes invalid files, which can be rebuilt from the log. */
  loadAnyway(isBatched: boolean, topic: string, queueId: number): SegmentFiles {
    try {
      return this.load(isBatched, topic, queueId);
    } catch (error) {
      if (!(error instanceof StoreCorruptError)) throw error;
      logger.error("{reason}; this queue's files are removed", { reason: error.message });
      removeSegmentFiles(this.#options.files, this.directoryOf(isBatched, topic, queueId));
      return this.load(isBatched, topic, queueId);
    }
  }

  /** Durably removes a topic's queue files of one kind. They must not be in use. */
  removeAll(isBatched: boolean, topic: string): void {
    const root = this.#root(isBatched).directory;
    for (const queueId of this.#options.files.list(join(root, topic)).filter(isQueueId)) {
      this.loadAnyway(isBatched, topic, Number(queueId)).removeAll();
    }
    this.#removeDirectory(root, topic);
  }

  /** Moves a topic's files aside for background removal; `removeTopic` handles any that remain. */
  takeAway(topic: string): void {
    for (const path of this.#directoriesOf(topic)) this.#options.deleted.take(path);
  }

  /** Like `takeAway`, for one queue. */
  takeQueueAway({ isBatched, topic, queueId }: AnyQueue): void {
    const { extensions, deleted } = this.#options;
    deleted.take(this.directoryOf(isBatched, topic, queueId));
    if (extensions !== undefined) deleted.take(join(extensions.directory, topic, String(queueId)));
  }

  /** Syncs a topic's directories. */
  syncNames(topic: string): void {
    const { files } = this.#options;
    for (const path of this.#directoriesOf(topic)) {
      if (files.stat(path) !== undefined) files.syncDirectory(path);
    }
  }

  /** Durably removes the remaining files of a deleted topic. */
  removeTopic(topic: string): void {
    for (const isBatched of [false, true]) this.removeAll(isBatched, topic);
    if (this.hasExtensions) this.#removeDirectory(this.#options.extensions!.directory, topic);
  }

  #directoriesOf(topic: string): string[] {
    const { directory, batches, extensions } = this.#options;
    return [directory, batches.directory, extensions?.directory]
      .flatMap((root) => root === undefined ? [] : [join(root, topic)]);
  }

  #root(isBatched: boolean): { directory: string; fileBytes: number } {
    return isBatched ? this.#options.batches : this.#options;
  }

  #load(
    root: string,
    fileBytes: number,
    topic: string,
    queueId: number,
    erasableEntryBytes?: number,
  ): SegmentFiles {
    const { files, open, isClean } = this.#options;
    const directory = join(root, topic, String(queueId));
    const unsyncedDirectories = isClean ? undefined : [root, dirname(directory), directory];
    return SegmentFiles.load({ directory, fileBytes, files, open, unsyncedDirectories, erasableEntryBytes });
  }

  #extensionOf(topic: string, queueId: number, isNew: boolean): ConsumeQueueExtension | undefined {
    const { extensions, files } = this.#options;
    if (!this.hasExtensions || extensions === undefined) return undefined;
    const { directory: root, fileBytes, areWritten } = extensions;
    if (!areWritten && files.stat(join(root, topic, String(queueId))) === undefined) return undefined;
    const segments = this.#load(root, fileBytes, topic, queueId);
    if (isNew && !segments.isEmpty) segments.removeAll();
    return new ConsumeQueueExtension(segments, areWritten);
  }

  #removeDirectory(root: string, topic: string): void {
    const { files } = this.#options;
    files.removeDirectory(join(root, topic));
    if (files.stat(root) !== undefined) files.syncDirectory(root);
  }
}

/** Whether a directory's name is the id of a queue: a Java int as Java writes it. */
function isQueueId(name: string): boolean {
  return /^(0|[1-9][0-9]{0,9})$/.test(name) && Number(name) <= MAX_QUEUE_ID;
}

export function isDirectoryName(topic: string): boolean {
  return topic !== "" && topic !== "." && topic !== ".." && !/[/\\\0]/.test(topic);
}

export function isStorableName(topic: string): boolean {
  return isDirectoryName(topic) && Buffer.byteLength(topic) <= MAX_NAME_BYTES;
}
