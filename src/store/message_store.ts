// SPDX-License-Identifier: Apache-2.0
/**
 * A broker's store: log, queues, index and their background tasks. It knows nothing of sockets or
 * permissions; the broker watches the watermarks and decides when to acknowledge.
 *
 * This file wires the parts together. Writes flow `Appender` → `LogTurn` → `Dispatcher`, or through `LogCopy`
 * on a slave. Reads use `QueueReader` and `MessageLookup`.
 */
import type { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import type { MessageRecord, RecordFrame } from "../protocol/message/record.ts";
import { BackgroundRounds } from "./background_rounds.ts";
import { forgetSavedQueues, recordCleanStop } from "./checkpoint/clean_stop.ts";
import { DerivedFlusher } from "./checkpoint/derived_flusher.ts";
import { rejectTiered } from "./checkpoint/store_contents.ts";
import { StoreDirectory } from "./checkpoint/store_directory.ts";
import { DiskSpace } from "./cleaning/disk_space.ts";
import { LogExpiry } from "./cleaning/log_expiry.ts";
import { CompactedTopics } from "./compaction/compacted_topics.ts";
import { plainQueues } from "./compaction/plain_queues.ts";
import { type ArrivalListener, type BitMapOf, Dispatcher } from "./dispatch/dispatcher.ts";
import { enqueue } from "./dispatch/enqueue.ts";
import { LightQueues } from "./dispatch/light_queues.ts";
import type { MessageIndex } from "./index/message_index.ts";
import { Appender } from "./log/appender.ts";
import { CommitLog } from "./log/commit_log.ts";
import { LogCopy } from "./log/log_copy.ts";
import { LogFailures, type LossListener } from "./log/log_failures.ts";
import { LogFlusher } from "./log/log_flusher.ts";
import { LogTurn } from "./log/log_turn.ts";
import { recordBefore } from "./log/record_before.ts";
import { HEAD_BYTES } from "./log/record_head.ts";
import { Refusal, type RefusalNow } from "./log/refusal.ts";
import { ReplicaAppender } from "./log/replica_appender.ts";
import { type OpenedFiles, openFiles } from "./opening.ts";
import type { AnyQueue } from "./queues/any_queue.ts";
import type { QueueEntry, TimeBoundary } from "./queues/queue_entry.ts";
import type { QueueTable, QueueTableOptions } from "./queues/queue_table.ts";
import { type KeyQueryResult, MessageLookup } from "./read/message_lookup.ts";
import { QueueReader } from "./read/queue_reader.ts";
import { cutLog, type LogCut } from "./recovery/log_cut.ts";
import { reopenQueues } from "./recovery/reopen_queues.ts";
import type { StoreOptions } from "./store_options.ts";
import type { Tiers, TiersFactory } from "./tiers/open.ts";
import {
  type Appended,
  type AppendedBatch,
  type EncodedMessage,
  type EncodedParts,
  type GetLimits,
  type GetResult,
  type MessageDraft,
  StoreCorruptError,
  StoreRefusedError,
} from "./types.ts";

export type { StoreOptions };

const logger = getLogger(["rmq", "store"]);

type QueueRestartListener = (queue: Pick<AnyQueue, "topic" | "queueId" | "lastPhysicalEnd">) => void;

export class MessageStore {
  readonly directory: StoreDirectory;
  readonly compacted: CompactedTopics;
  /** Undefined without tiered storage. */
  readonly tiers: Tiers | undefined;
  readonly #options: StoreOptions;
  readonly #opened: OpenedFiles;
  readonly #log: CommitLog;
  readonly #queues: QueueTable;
  readonly #index: MessageIndex | undefined;
  readonly #dispatcher: Dispatcher;
  readonly #flusher: LogFlusher;
  readonly #reader: QueueReader;
  readonly #lookup: MessageLookup;
  readonly #copy: LogCopy;
  readonly #replica: ReplicaAppender;
  #isCopy = false;
  /** Whether this store has served as a master's since it was opened. */
  #wasAskedToAppend = false;
  readonly #expiry: LogExpiry;
  readonly #disk: DiskSpace;
  readonly #derived: DerivedFlusher;
  readonly #dirtyQueues = new Set<AnyQueue>();
  #onQueueRestart: QueueRestartListener | undefined;
  readonly #appender: Appender;
  readonly #turn: LogTurn;
  readonly #failures: LogFailures;
  readonly #refusal = new Refusal();
  #closed: Promise<void> | undefined;
  #cut: LogCut | undefined;
  readonly #rounds: BackgroundRounds;

  /** Locks the directory and runs recovery. @throws StoreCorruptError, or an error meant for the operator */
  static async open(options: StoreOptions): Promise<MessageStore> {
    if (options.tiers === undefined) rejectTiered(options.files, options.storeDirectory);
    const openTiers = options.tiers && await (await import("./tiers/open.ts")).prepareTiers(options.tiers);
    const directory = await StoreDirectory.take(options);
    let isBatched: QueueTableOptions["isBatched"] | undefined;
    try {
      isBatched = options.queueKinds?.() ?? (() => undefined);
      return new MessageStore(options, directory, isBatched, openTiers);
    } catch (error) {
      // A StoreCorruptError leaves the files unchanged.
      const isUntouched = isBatched === undefined ||
        (error instanceof StoreCorruptError && !directory.isBuildingQueues);
      if (isUntouched && directory.wasStoppedCleanly) directory.markClean();
      directory.release();
      throw error;
    }
  }

  private constructor(
    options: StoreOptions,
    directory: StoreDirectory,
    isBatched: QueueTableOptions["isBatched"],
    openTiers: TiersFactory | undefined,
  ) {
    this.#options = options;
    this.directory = directory;
    const opened = openFiles({
      ...{ options, directory, isBatched, dirtyQueues: this.#dirtyQueues },
      flushLog: () => this.#flusher.flushed(),
      logSyncOver: () => this.#flusher.syncOver,
    });
    const { recovered } = opened;
    this.#opened = opened;
    this.#queues = opened.queues;
    this.#index = opened.index;
    this.#log = new CommitLog(opened.segments, recovered.endOffset);
    this.#dispatcher = new Dispatcher({
      index: this.#index,
      dirty: this.#dirtyQueues,
      dispatchedOffset: recovered.endOffset,
      dispatchedTimestampMs: recovered.storeTimestampMs,
      lastRecordOffset: recovered.lastRecordOffset,
      onRestart: (queue) => {
        this.#opened.markFile.forget();
        if (queue !== undefined) this.compacted.restart(queue);
        if (queue !== undefined) this.#onQueueRestart?.(queue);
      },
    });
    this.#reader = new QueueReader(this.#log, options);
    const { clock, flushMode, delayLevelsMs, multiDispatch } = options;
    const shared = {
      clock,
      flushMode,
      delayLevelsMs,
      directory,
      log: this.#log,
      queues: this.#queues,
      index: this.#index,
      dispatcher: this.#dispatcher,
      refusal: this.#refusal,
    };
    this.#lookup = new MessageLookup({
      ...shared,
      reader: this.#reader,
      inMemoryBytes: options.inMemoryBytes,
    });
    const replica = this.#replica = new ReplicaAppender({ ...shared, multiDispatch });
    const flusher = this.#flusher = new LogFlusher(
      this.#log,
      clock,
      options,
      () => this.#turn.onFlushed(),
      (error) => this.#failures.onSyncFailed(error),
    );
    const failures = this.#failures = new LogFailures({ ...shared, replica, flusher });
    const onWriteFailed = (error: unknown) => failures.onWriteFailed(error);
    this.#turn = new LogTurn({
      awaitsConfirmation: options.controllerMode,
      ...shared,
      flusher,
      describe: () => replica.describe(),
      onWriteFailed,
    });
    this.#appender = new Appender({
      ...shared,
      lightQueues: multiDispatch ? new LightQueues(this.#queues, options.maxLightQueueCount) : undefined,
      limits: options,
      appendRecordCrc: options.appendRecordCrc,
      lastStoreTimestampMs: recovered.storeTimestampMs,
      onAppended: this.#turn.schedule,
      onWriteFailed,
    });
    this.#copy = new LogCopy({ ...shared, replica, turn: this.#turn, failures, appender: this.#appender });
    this.#disk = new DiskSpace(options.files, options);
    this.#derived = new DerivedFlusher({
      ...shared,
      thoroughIntervalMs: options.consumeQueueFlushThoroughIntervalMs,
      flusher,
      checkpoint: opened.checkpoint,
      dirty: this.#dirtyQueues,
      markFile: opened.markFile,
      syncFileSystem: () => directory.syncQueueFileSystems(),
      totals: () => this.#queues.hasLeftovers ? undefined : this.#queues.totals(),
      // Queues that were just built are in memory only.
      settledOffset: directory.wasStoppedCleanly && !directory.isBuildingQueues ? recovered.endOffset : 0,
    });
    this.compacted = new CompactedTopics({
      ...{
        options,
        open: opened.open,
        deletedFiles: opened.deletedFiles,
        isClean: directory.wasStoppedCleanly,
      },
      plain: plainQueues({ ...shared, lookup: this.#lookup }, {
        getMessages: (...read) => this.#plainMessages(...read),
        startQueueAt: (...start) => this.startQueueAt(...start),
        settledOffset: () => Math.min(this.flushedOffset, this.confirmedOffset),
      }),
      isOnlySource: () => this.#wasAskedToAppend && !this.#isCopy,
    });
    this.#expiry = new LogExpiry({
      ...shared,
      keepFrom: () => this.compacted.keepFrom(),
      derived: this.#derived,
      disk: this.#disk,
      limits: options,
      deletePauseMs: options.commitLogDeletePauseMs,
      uploadedOffset: () => this.tiers?.uploadedOffset,
    });
    this.tiers = openTiers?.({
      ...{ ...options, ...shared, reader: this.#reader, lookup: this.#lookup },
      isCopy: () => this.#isCopy,
      isExpiring: () => this.#expiry.isExpiring,
    });
    this.#rounds = new BackgroundRounds({
      ...shared,
      derived: this.#derived,
      expiry: this.#expiry,
      deletedFiles: opened.deletedFiles,
      consumeQueueFlushIntervalMs: options.consumeQueueFlushIntervalMs,
      cleanIntervalMs: options.cleanIntervalMs,
    }, this.#queues.look());
  }

  // Watermarks

  get minPhysicalOffset(): number {
    return this.#log.minOffset;
  }

  /** End of the log as appended. */
  get maxPhysicalOffset(): number {
    return this.#log.appendedOffset;
  }

  get writtenOffset(): number {
    return this.#log.writtenOffset;
  }

  get flushedOffset(): number {
    return this.#log.flushedOffset;
  }

  /** In a controlled set, no failover removes the log before this offset. Infinity otherwise. */
  get confirmedOffset(): number {
    return this.#turn.confirmedOffset;
  }

  /** See `LogTurn.confirm`. */
  confirm(offset: number): void {
    this.#turn.confirm(offset);
  }

  /** Messages before this offset are in their queues. */
  get dispatchedOffset(): number {
    return this.#dispatcher.dispatchedOffset;
  }

  /** Offset of the last dispatched message; -1 if none. */
  get lastRecordOffset(): number {
    return this.#dispatcher.lastRecordOffset;
  }

  /** For replication: calls `listener` after each write, before dispatch. */
  onWritten(listener: () => void): void {
    this.#turn.onWritten(listener);
  }

  /** See `LogTurn.writeEarly`. */
  writeEarly(): void {
    this.#turn.writeEarly();
  }

  /** See `LogTurn.onWatermark`. */
  onWatermark(listener: () => void): void {
    this.#turn.onWatermark(listener);
  }

  /** Calls `listener` when records from `fromOffset` on could not be written or flushed: they are not stored. */
  onLoss(listener: LossListener): void {
    this.#failures.onLoss(listener);
  }

  /** Enables filter bitmaps in extended queue entries. */
  calculateBitMaps(bitMapOf: BitMapOf): void {
    this.#dispatcher.calculateBitMaps(bitMapOf);
  }

  /** Store times never decrease. */
  get lastStoreTimestampMs(): number {
    return this.#appender.lastStoreTimestampMs;
  }

  onArrival(listener: ArrivalListener): void {
    this.#dispatcher.onArrival(listener);
  }

  /** On a slave: calls `listener` with a queue's old state before it restarts for a recreated topic. */
  onQueueRestart(listener: QueueRestartListener): void {
    this.#onQueueRestart = listener;
  }

  // Appending

  /** Why appends are rejected; undefined while they are accepted. */
  get refusal(): RefusalNow | undefined {
    return this.#refusal.now;
  }

  /** Like `refusal`, for monitoring: stays set between write attempts on a full disk. */
  get trouble(): string | undefined {
    return this.#refusal.now?.message ?? this.#failures.lastFailure;
  }

  /**
   * Appends a message to log and queue, in memory; it is written at the end of this turn.
   * @throws StoreRefusedError, MessageIllegalError
   */
  append(draft: MessageDraft): Appended {
    this.#checkAppend();
    return this.#appender.append(draft);
  }

  /** See `Appender.appendEncoded`. @throws StoreRefusedError, MessageIllegalError */
  appendEncoded(message: EncodedMessage): Appended {
    this.#checkAppend();
    return this.#appender.appendEncoded(message);
  }

  /** See `Appender.appendEncodedBatch`. @throws StoreRefusedError, MessageIllegalError */
  appendEncodedBatch(message: EncodedMessage, parts: EncodedParts): AppendedBatch {
    this.#checkAppend();
    return this.#appender.appendEncodedBatch(message, parts);
  }

  /** See `Appender.appendInnerBatch`. @throws StoreRefusedError, MessageIllegalError */
  appendInnerBatch(draft: MessageDraft, messageCount: number): Appended {
    this.#checkAppend();
    return this.#appender.appendInnerBatch(draft, messageCount);
  }

  /** Appends messages of one queue with consecutive offsets: all, or none if this throws. */
  appendBatch(drafts: readonly MessageDraft[]): Appended[] {
    this.#checkAppend();
    return this.#appender.appendBatch(drafts);
  }

  /** See `Appender.lightQueueProblem`. */
  lightQueueProblem(names: string, propertiesLength: number): string | undefined {
    return this.#appender.lightQueueProblem(names, propertiesLength);
  }

  // Replication

  /** Makes this a slave's store: only `appendReplicated` may append. */
  becomeCopy(): void {
    this.#isCopy = true;
  }

  /** Rejects all appends with `message`, because another broker has taken over. */
  fence(message: string): void {
    this.#refusal.refuse("REPLACED", message, false);
  }

  /** Lifts `fence`. */
  unfence(): void {
    this.#refusal.accept("REPLACED");
  }

  /** Call before `close`, once no consumer is served. See `LogTurn.dispatchAll`. */
  dispatchUnconfirmed(): void {
    if (this.#cut === undefined) this.#turn.dispatchAll();
  }

  /** Makes `close` remove the end of the log; see `cutLog`. */
  cutOnClose(cut: LogCut): void {
    this.#cut = cut;
  }

  /** The last written record that ends at or before `offset`. @throws I/O errors */
  recordBefore(offset: number): RecordFrame | undefined {
    return recordBefore(this.#opened.segments, offset);
  }

  /** Length of each file of the log. */
  get logFileBytes(): number {
    return this.#log.fileBytes;
  }

  /**
   * Copies up to `bytes` written bytes of one log file; synchronous if they are in memory.
   * @returns how many there were; 0 if the log does not have them (any more)
   * @throws I/O errors
   */
  readLog(target: Buffer, at: number, offset: number, bytes: number): number | Promise<number> {
    return this.#log.isInTail(offset)
      ? this.#log.readRaw(target, at, offset, bytes)
      : this.#log.readRawAsync(target, at, offset, bytes);
  }

  /** Offset of the next byte expected from the master, counting a buffered partial record. */
  get replicatedOffset(): number {
    return this.#replica.nextOffset;
  }

  /** See `LogCopy.append`. @throws ReplicaError, StoreRefusedError */
  appendReplicated(physicalOffset: number, bytes: Buffer): void {
    this.#copy.append(physicalOffset, bytes);
  }

  /** See `LogCopy.write`. @throws StoreRefusedError */
  writeReplicated(): void {
    this.#copy.write();
  }

  /** Discards a partial record, which the master will resend. */
  dropUnfinished(): void {
    this.#replica.dropUnfinished();
  }

  // Reading

  minOffset(topic: string, queueId: number): number {
    return this.compacted.minOffset(topic, queueId) ??
      (this.tiers ?? this.#queues).minOffset(topic, queueId, this.#log.minOffset);
  }

  /** One past the last message that consumers may see. */
  maxOffset(topic: string, queueId: number): number {
    return this.#queues.maxOffset(topic, queueId);
  }

  /** Like `maxOffset`, but counts the messages that consumers can't see yet. */
  nextOffset(topic: string, queueId: number): number {
    return this.#queues.openedOf(topic).find((queue) => queue.queueId === queueId)?.nextOffset ??
      this.maxOffset(topic, queueId);
  }

  getMessages(
    topic: string,
    queueId: number,
    offset: number,
    limits: GetLimits,
  ): GetResult | Promise<GetResult> {
    return this.compacted.getMessages(topic, queueId, offset, limits) ??
      this.#plainMessages(topic, queueId, offset, limits);
  }

  #plainMessages(
    topic: string,
    queueId: number,
    offset: number,
    limits: GetLimits,
  ): GetResult | Promise<GetResult> {
    const queue = this.#queues.get(topic, queueId);
    if (queue !== undefined) return (this.tiers ?? this.#reader).get(queue, offset, limits);
    return {
      status: "NO_MATCHED_LOGIC_QUEUE",
      nextBeginOffset: 0,
      minOffset: 0,
      maxOffset: 0,
      records: [],
      messageCount: 0,
      byteCount: 0,
    };
  }

  /** See `MessageLookup.readRecord`. */
  readRecord(physicalOffset: number): Uint8Array | undefined {
    return this.#lookup.readRecord(physicalOffset) ?? this.tiers?.readRecord(physicalOffset);
  }

  /** See `MessageLookup.readWrittenRecord`. */
  readWrittenRecord(physicalOffset: number): Uint8Array | undefined {
    return this.#lookup.readWrittenRecord(physicalOffset);
  }

  /** See `MessageLookup.readMessage`. */
  readMessage(physicalOffset: number): MessageRecord | undefined {
    return this.#lookup.readMessage(physicalOffset) ?? this.tiers?.readMessage(physicalOffset);
  }

  /** See `MessageLookup.isQueued`. */
  isQueued(record: MessageRecord): boolean {
    return this.#lookup.isQueued(record) || (this.tiers?.holds(record.topic, record) ?? false);
  }

  /** See `MessageLookup.fetchMessage`. @throws I/O errors */
  fetchMessage(
    physicalOffset: number,
    bytes: number,
  ): MessageRecord | undefined | Promise<MessageRecord | undefined> {
    return this.#lookup.fetchMessage(physicalOffset, bytes);
  }

  /** See `MessageLookup.queueEntry`. */
  queueEntry(topic: string, queueId: number, queueOffset: number): QueueEntry | undefined {
    return this.#lookup.queueEntry(topic, queueId, queueOffset);
  }

  /** See `MessageLookup.placeInOrder`. */
  placeInOrder(
    topic: string,
    queueId: number,
    queueOffset: number,
  ): Omit<QueueEntry, "tagsCode"> | undefined {
    return this.#lookup.placeInOrder(topic, queueId, queueOffset);
  }

  /** See `MessageLookup.isHot`. */
  isHot(topic: string, queueId: number, queueOffset: number): boolean {
    return this.#lookup.isHot(topic, queueId, queueOffset);
  }

  /** Store time of a message; -1 if it can't be read. */
  storeTimestampOf(topic: string, queueId: number, queueOffset: number): number {
    return this.compacted.storeTimestampOf(topic, queueId, queueOffset) ??
      this.tiers?.storeTimestampOf(topic, queueId, queueOffset) ??
      this.#lookup.storeTimestampOf(topic, queueId, queueOffset);
  }

  /** Store time of the oldest message of a queue; -1 if it has none. */
  earliestTimestampOf(topic: string, queueId: number): number {
    return this.storeTimestampOf(topic, queueId, this.minOffset(topic, queueId));
  }

  /** Store time of the oldest message of the log; -1 in an empty one. */
  earliestTimestamp(): number {
    return this.#lookup.earliestTimestamp();
  }

  /** See `MessageLookup.offsetByTime`. */
  offsetByTime(topic: string, queueId: number, timestampMs: number, boundary: TimeBoundary): number {
    return this.compacted.offsetByTime(topic, queueId, timestampMs, boundary) ??
      this.#lookup.offsetByTime(topic, queueId, timestampMs, boundary);
  }

  /** `offsetByTime` including tiered storage; undefined if that has no part in the queue. */
  offsetInTiers(
    topic: string,
    queueId: number,
    timestampMs: number,
    boundary: TimeBoundary,
  ): Promise<number> | undefined {
    if (this.compacted.minOffset(topic, queueId) !== undefined) return undefined;
    return this.tiers?.offsetByTime(topic, queueId, timestampMs, boundary);
  }

  /** See `MessageLookup.queryByKey`. */
  queryByKey(
    topic: string,
    key: string,
    maxCount: number,
    beginMs: number,
    endMs: number,
  ): KeyQueryResult | Promise<KeyQueryResult> {
    return (this.tiers ?? this.#lookup).queryByKey(topic, key, maxCount, beginMs, endMs);
  }

  /** See `MessageLookup.queryByTags`. */
  queryByTags(
    topic: string,
    tags: string,
    maxCount: number,
    beginMs: number,
    endMs: number,
  ): Promise<KeyQueryResult> {
    return this.#lookup.queryByTags(topic, tags, maxCount, beginMs, endMs);
  }

  // Topics and files

  /** Topics that have queues. */
  topics(): string[] {
    return this.#queues.topics();
  }

  /** Whether a topic's queues are of the kind that keeps batches as one record. */
  holdsBatches(topic: string): boolean {
    return this.#queues.openedOf(topic)[0]?.isBatched ?? false;
  }

  /**
   * Starts an empty queue at `queueOffset`, because earlier messages have expired on the master. A
   * placeholder entry for the last expired message preserves the offset across restarts.
   */
  startQueueAt(topic: string, queueId: number, queueOffset: number): void {
    const { minOffset } = this.#log;
    const queue = this.#queues.getOrCreate(topic, queueId);
    if (queue.maxOffset > 0 || queueOffset <= 0 || minOffset === 0) return;
    this.#opened.markFile.forget();
    if (!queue.isBlank) queue.clear();
    enqueue(queue, {
      ...{ queueOffset: queueOffset - 1, messageCount: 1 },
      ...{ physicalOffset: 0, bytes: HEAD_BYTES, tagsCode: 0, storeTimestampMs: 0 },
    });
    queue.correctMinOffset(minOffset);
    this.#dirtyQueues.add(queue);
  }

  /** Ids of a topic's queues that hold or held messages. */
  queueIdsOf(topic: string): number[] {
    return this.#queues.queueIdsOf(topic);
  }

  /**
   * Rebuilds a topic's queues if their kind differs from its configuration. A slave may receive messages
   * before it learns of their topic.
   * @throws I/O errors; the queues stay as they were
   */
  reopenQueues(topic: string): void {
    reopenQueues(topic, {
      queues: this.#queues,
      dispatcher: this.#dispatcher,
      derived: this.#derived,
      lookup: this.#lookup,
    });
  }

  /** Discards a topic's queues; their messages stay in the log until their files expire. */
  deleteTopic(topic: string): void {
    this.compacted.clear(topic);
    forgetSavedQueues(this.#options.files, this.directory, topic);
    this.#derived.forget(this.#queues.openedOf(topic));
    this.#queues.delete(topic);
    this.#opened.rebuildNote.forgetTopic(topic);
  }

  /**
   * Applies a topic deletion that the master made at log offset `endOffset`: clears the queues that have
   * received nothing since. @returns whether there were any
   */
  forgetBefore(topic: string, endOffset: number): boolean {
    const queues = this.#queues.queueIdsOf(topic).flatMap((queueId) => this.#queues.get(topic, queueId) ?? [])
      .filter((queue) => queue.maxOffset > 0 && queue.lastPhysicalEnd <= endOffset);
    if (queues.length === 0) return false;
    this.compacted.clear(topic, queues.map(({ queueId }) => queueId));
    forgetSavedQueues(this.#options.files, this.directory, topic);
    this.#derived.forget(queues);
    // Cleared rather than deleted: newer messages may be awaiting dispatch.
    this.#queues.clear(topic, queues);
    return true;
  }

  /** Resolves when what was appended before is durable. @throws when a flush has failed */
  async flush(): Promise<void> {
    this.#turn.endIfScheduled();
    await this.#flusher.flushed();
  }

  /** Makes the next cleaning rounds delete expired log files regardless of the hour. */
  deleteExpiredFiles(): void {
    this.#expiry.cleaner.deleteAtNextRounds();
  }

  /** How full the disks are, in percent. */
  diskUse(): { commitLogPercent: number; consumeQueuePercent: number } {
    return this.#disk.use();
  }

  /**
   * Flushes everything and releases the directory.
   * @param isClean false keeps the crash marker, so that the next start recovers again
   */
  close(isClean = true): Promise<void> {
    return this.#closed ??= this.#close(isClean);
  }

  async #close(isClean: boolean): Promise<void> {
    this.#refusal.refuse("SHUT_DOWN", "the store is shut down", false);
    // Running tasks may be waiting for a flush.
    this.#flusher.hurry();
    await this.tiers?.close();
    await Promise.all([this.#rounds.stop(), this.compacted.stop()]);
    try {
      this.#turn.end();
      await this.#flusher.stop();
      await this.compacted.finish();
      await this.#derived.flush(true);
      if (this.#cut !== undefined) {
        const { directory, dispatchedOffset, writtenOffset: endOffset } = this;
        const closing = {
          ...this.#opened,
          files: this.#options.files,
          directory,
          dispatchedOffset,
          endOffset,
        };
        return await cutLog(closing, this.#cut);
      }
      if (this.#refusal.isFinal || !isClean) return;
      if (this.#queues.hasLeftovers) throw new Error("files of deleted topics could not be removed");
      recordCleanStop({
        files: this.#options.files,
        directory: this.directory,
        log: this.#log,
        queues: this.#queues,
        queuesAreTrimmed: this.#expiry.queuesAreTrimmed,
        dispatcher: this.#dispatcher,
        checkpoint: this.#opened.checkpoint,
      });
    } catch (error) {
      logger.error("the store could not be closed cleanly; the next start will check it: {error}", { error });
      if (this.#flusher.hasFailed) this.#failures.noteDoubt();
    } finally {
      await this.#index?.close().catch(() => {});
      this.#opened.markFile.close();
      this.#opened.checkpoint.close();
      this.#opened.open.closeAll();
      this.directory.release();
    }
  }

  #checkAppend(): void {
    this.#wasAskedToAppend = true;
    this.#refusal.check();
    if (this.#isCopy) {
      throw new StoreRefusedError("IS_COPY", "this broker is a slave and does not accept writes");
    }
  }
}
