// SPDX-License-Identifier: Apache-2.0
/**
 * Topics with `cleanup.policy=COMPACTION`. Their messages are stored like any others, and copied in the
 * background to `compaction/`, where the last message of each key outlives the CommitLog. A log file is not
 * deleted before its messages are durable in the copy. [RMQ CompactionStore]
 */
import { getLogger } from "@logtape/logtape";
import type { Timer } from "../../base/loop/clock.ts";
import { BackgroundWork } from "../background_rounds.ts";
import type { DeletedFiles } from "../files/deleted_files.ts";
import type { OpenFiles } from "../files/open_files.ts";
import type { BatchUnit } from "../queues/batch_unit.ts";
import type { TimeBoundary } from "../queues/queue_entry.ts";
import type { StoreOptions } from "../store_options.ts";
import type { GetLimits, GetResult } from "../types.ts";
import { CompactedQueue, QueueClosedError } from "./compacted_queue.ts";
import { readCopy } from "./compacted_reader.ts";
import { CompactionFiles } from "./compaction_files.ts";
import { compact } from "./compactor.ts";
import { copyNewMessages, firstForeignRecord, keyedRecordsIn, type PlainQueues } from "./plain_queues.ts";

const logger = getLogger(["rmq", "store"]);

/** Consumers do not wait for the copy: they read new messages from the CommitLog. */
const COPY_INTERVAL_MS = 5000;

export interface CompactedTopicsParts {
  readonly options: StoreOptions;
  readonly plain: PlainQueues;
  readonly open: OpenFiles;
  readonly deletedFiles: DeletedFiles;
  readonly isClean: boolean;
  /** False while another broker may still supply messages that have expired here. */
  readonly isOnlySource: () => boolean;
}

/** Messages that are neither in the copy nor in the local log, which began later. */
export interface CopyGap {
  readonly topic: string;
  readonly queueId: number;
  readonly fromOffset: number;
  readonly endOffset: number;
}

export class CompactedTopics {
  readonly #parts: CompactedTopicsParts;
  readonly #plain: PlainQueues;
  readonly #layout: CompactionFiles;
  readonly #topics = new Map<string, Map<number, CompactedQueue>>();
  readonly #copying = new BackgroundWork();
  readonly #compacting = new BackgroundWork();
  #timers: Timer[] | undefined;

  constructor(parts: CompactedTopicsParts) {
    this.#parts = parts;
    this.#plain = parts.plain;
    this.#layout = new CompactionFiles(parts.options.files, parts.options.storeDirectory, parts.deletedFiles);
  }

  has(topic: string): boolean {
    return this.#topics.size > 0 && this.#topics.has(topic);
  }

  topics(): string[] {
    return [...this.#topics.keys()];
  }

  /** Starts compacting a topic, and opens the copies that it has. @throws StoreCorruptError, I/O errors */
  add(topic: string): void {
    const { clock, compaction } = this.#parts.options;
    if (compaction === undefined || this.#topics.has(topic)) return;
    this.#topics.set(topic, new Map());
    this.#timers ??= [
      clock.every(COPY_INTERVAL_MS, () => this.#copying.run(this.copyAll)),
      clock.every(compaction.intervalMs, () => this.#compacting.run(this.compactAll)),
    ];
    for (const queueId of this.#layout.queueIdsOf(topic)) this.#copyOf(topic, queueId);
  }

  /** Stops compacting a topic that was deleted, and removes its copies. */
  remove(topic: string): void {
    try {
      this.clear(topic);
    } finally {
      this.#topics.delete(topic);
    }
  }

  /** For a queue that replication restarts at 0. Files that remain after a failure are set aside later. */
  restart({ topic, queueId }: { topic: string; queueId: number }): void {
    try {
      this.clear(topic, [queueId]);
    } catch (error) {
      logger.error("{topic}, queue {queueId}: can't remove its copy: {error}", { topic, queueId, error });
    }
  }

  /** Removes the copies of queues that start again, by default all of the topic. @throws I/O errors */
  clear(topic: string, queueIds?: readonly number[]): void {
    const copies = this.#topics.get(topic);
    for (const queueId of queueIds ?? [...copies?.keys() ?? [], ...this.#layout.queueIdsOf(topic)]) {
      copies?.get(queueId)?.close();
      this.#layout.removeQueue({ topic, queueId });
    }
  }

  // Reading. Each method returns undefined if the ordinary queue has the answer.

  minOffset(topic: string, queueId: number): number | undefined {
    return this.#readable(topic, queueId)?.minOffset;
  }

  /** @throws I/O errors */
  getMessages(
    topic: string,
    queueId: number,
    offset: number,
    limits: GetLimits,
  ): GetResult | Promise<GetResult> | undefined {
    const copy = this.#readable(topic, queueId);
    const minOffset = copy?.minOffset;
    if (copy === undefined || minOffset === undefined) return undefined;
    const plainMin = this.#plain.minOffset(topic, queueId);
    const plainFrom = Math.max(plainMin, this.#layout.compactedEnd(copy));
    if (offset < Math.min(plainFrom, copy.nextOffset)) return readCopy(this.#parts, copy, offset, limits);
    const result = this.#plain.getMessages(topic, queueId, offset, limits);
    const withMin = (result: GetResult) => ({ ...result, minOffset });
    if (!(result instanceof Promise)) return withMin(result);
    // If the log file expired during the read, its messages are in the copy.
    const again = () =>
      this.#plain.minOffset(topic, queueId) > plainMin
        ? this.getMessages(topic, queueId, offset, limits)
        : undefined;
    return result.then((read) => again() ?? withMin(read), (error) => again() ?? Promise.reject(error));
  }

  /** The store time of an expired message, or of the next one that the copy has. */
  storeTimestampOf(topic: string, queueId: number, queueOffset: number): number | undefined {
    const copy = this.#readable(topic, queueId);
    if (copy === undefined || queueOffset < 0) return undefined;
    if (queueOffset >= this.#plain.minOffset(topic, queueId)) return undefined;
    return this.#find(copy, ({ baseOffset }) => baseOffset < queueOffset)?.storeTimestampMs;
  }

  /** Finds the offset for a time at which the messages have expired from the CommitLog. */
  offsetByTime(
    topic: string,
    queueId: number,
    timestampMs: number,
    boundary: TimeBoundary,
  ): number | undefined {
    const copy = this.#readable(topic, queueId);
    if (copy === undefined) return undefined;
    const fromMs = boundary === "LOWER" ? timestampMs : timestampMs + 1;
    const offset = this.#find(copy, (unit) => unit.storeTimestampMs < fromMs)?.baseOffset;
    if (offset === undefined || offset > this.#plain.minOffset(topic, queueId)) return undefined;
    return boundary === "LOWER" ? offset : Math.max(offset - 1, copy.minOffset!);
  }

  // Copying and compacting

  /** The log offset of the first message that is not yet copied; Infinity if there is none. */
  keepFrom(): number {
    let keptOffset = Infinity;
    for (const [topic, queueId] of this.#queues()) {
      const minOffset = this.#plain.minOffset(topic, queueId);
      const { nextOffset } = this.#copyOf(topic, queueId);
      // A gap that another broker fills may grow.
      if (nextOffset < minOffset && !this.#parts.isOnlySource()) continue;
      const next = Math.max(nextOffset, minOffset);
      keptOffset = Math.min(keptOffset, this.#plain.physicalOffsetOf(topic, queueId, next) ?? Infinity);
    }
    return keptOffset;
  }

  gaps(): CopyGap[] {
    return this.#queues().map(([topic, queueId]) => this.#gapOf(this.#copyOf(topic, queueId)))
      .filter(({ fromOffset, endOffset }) => fromOffset < endOffset);
  }

  /**
   * Stores records that another broker returned for a gap, and continues the gap at `nextOffset`.
   * @throws I/O errors
   */
  async fill(gap: CopyGap, records: readonly Uint8Array[], nextOffset: number): Promise<void> {
    const copy = this.#readable(gap.topic, gap.queueId);
    if (copy === undefined) return;
    const { fromOffset, endOffset } = this.#gapOf(copy);
    // The topic may have been recreated during the request.
    if (fromOffset < gap.fromOffset || endOffset < gap.endOffset) return;
    const wanted = records.flatMap(keyedRecordsIn).filter(({ frame }) => frame.queueOffset < gap.endOffset);
    await copy.append(wanted, Math.min(nextOffset, gap.endOffset)).catch(ignoreClosed);
  }

  /** Brings every copy up to date with the flushed log. @throws the first error, after trying every queue */
  readonly copyAll = (): Promise<void> =>
    this.#each(async (copy) => {
      const gap = this.#gapOf(copy);
      if (gap.fromOffset < gap.endOffset) {
        if (!this.#parts.isOnlySource()) return;
        logger.error(
          "{topic}, queue {queueId}: messages {fromOffset} to {endOffset} expired before they were copied for " +
            "compaction; keys that were not sent again are missing",
          { ...gap },
        );
        await copy.append([], gap.endOffset);
      }
      await copyNewMessages(this.#plain, copy);
    });

  /** Call only one at a time. @throws the first error, after trying every queue */
  readonly compactAll = (): Promise<void> => {
    const { open, options: { clock, compaction } } = this.#parts;
    const { keyMapBytes, intervalMs } = compaction!;
    return this.#each((queue) => {
      const requireWanted = () => {
        queue.requireOpen();
        if (this.#compacting.isStopped) throw new QueueClosedError("the store is closing");
      };
      // A failover may still cut recent messages, which must not have displaced older ones by then.
      const untilMs = clock.nowMs() - intervalMs;
      return compact({ queue, layout: this.#layout, open, keyMapBytes, untilMs, requireWanted });
    });
  };

  /** The last step before the store closes, because Apache serves only what the copy has. */
  async finish(): Promise<void> {
    await this.copyAll().catch((error) =>
      logger.error("compacted topics could not be copied; the next start continues: {error}", { error })
    );
    for (const copies of this.#topics.values()) for (const copy of copies.values()) copy.close();
    this.#topics.clear();
  }

  /** Ends the background tasks. */
  async stop(): Promise<void> {
    for (const timer of this.#timers ?? []) timer.cancel();
    this.#timers = [];
    await Promise.all([this.#copying.stop(), this.#compacting.stop()]);
  }

  async #each(work: (copy: CompactedQueue) => Promise<void>): Promise<void> {
    const failures: unknown[] = [];
    for (const [topic, queueId] of this.#queues()) {
      try {
        if (this.has(topic)) await work(this.#copyOf(topic, queueId));
      } catch (error) {
        if (!(error instanceof QueueClosedError)) failures.push(error);
      }
    }
    if (failures.length > 0) throw failures[0];
  }

  #queues(): [string, number][] {
    return this.topics().flatMap((topic) =>
      this.#plain.queueIdsOf(topic).map((queueId): [string, number] => [topic, queueId])
    );
  }

  #gapOf({ topic, queueId, nextOffset }: CompactedQueue): CopyGap {
    return { topic, queueId, fromOffset: nextOffset, endOffset: this.#plain.minOffset(topic, queueId) };
  }

  #find(copy: CompactedQueue, isBefore: (unit: BatchUnit) => boolean): BatchUnit | undefined {
    const place = copy.search(isBefore);
    return place?.segment.unit(place.index);
  }

  /** Clients choose the queue id, so only queues with messages get a copy. */
  #readable(topic: string, queueId: number): CompactedQueue | undefined {
    return this.has(topic) && this.#plain.maxOffset(topic, queueId) > 0
      ? this.#copyOf(topic, queueId)
      : undefined;
  }

  #copyOf(topic: string, queueId: number): CompactedQueue {
    const copies = this.#topics.get(topic)!;
    const known = copies.get(queueId);
    if (known !== undefined && !known.isClosed) return known;
    const copy = this.#fitted(this.#load(topic, queueId));
    copies.set(queueId, copy);
    return copy;
  }

  #load(topic: string, queueId: number): CompactedQueue {
    const { options: { files, compaction }, open, isClean } = this.#parts;
    const name = { topic, queueId };
    this.#layout.finishSwap();
    if (this.#layout.isHalfRemoved(name)) this.#layout.removeQueue(name);
    const directories = this.#layout.directoriesOf(name);
    return new CompactedQueue({ ...name, files, open, directories, sizes: compaction!, isClean });
  }

  /** Makes a copy agree with the log, from which it may have parted while it was closed. */
  #fitted(copy: CompactedQueue): CompactedQueue {
    const { topic, queueId } = copy;
    const foreign = firstForeignRecord(this.#plain, copy);
    const fromOffset = foreign?.segment.unit(foreign.index).baseOffset;
    if (foreign !== undefined && fromOffset === copy.minOffset) {
      const name = `${topic}_${queueId}_${this.#parts.options.clock.nowMs()}`;
      copy.close();
      this.#layout.removeQueue(copy, name);
      logger.error(
        "{topic}, queue {queueId}: its compacted messages are not those of this log; moved to {path}",
        {
          topic,
          queueId,
          path: this.#layout.stalePath(name),
        },
      );
      return this.#load(topic, queueId);
    }
    if (foreign !== undefined) {
      logger.warn(
        "{topic}, queue {queueId}: the log has lost the messages from {fromOffset} on; so does its copy",
        {
          topic,
          queueId,
          fromOffset,
        },
      );
      copy.cut(foreign);
    }
    this.#layout.setCompactedEnd(copy, Math.min(this.#layout.compactedEnd(copy), copy.nextOffset));
    if (copy.nextOffset > 0) this.#plain.startQueueAt(topic, queueId, copy.nextOffset);
    return copy;
  }
}

function ignoreClosed(error: unknown): void {
  if (!(error instanceof QueueClosedError)) throw error;
}
