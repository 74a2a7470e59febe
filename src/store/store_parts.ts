// SPDX-License-Identifier: Apache-2.0
/**
 * Wires the parts of a store together. Writes flow `Appender` → `LogTurn` → `Dispatcher`, or through `LogCopy` on
 * a slave. Reads use `QueueReader` and `MessageLookup`.
 */
import { BackgroundRounds } from "./background_rounds.ts";
import { DerivedFlusher } from "./checkpoint/derived_flusher.ts";
import type { StoreDirectory } from "./checkpoint/store_directory.ts";
import { Deletions } from "./cleaning/deletions.ts";
import { DiskSpace } from "./cleaning/disk_space.ts";
import { LogHolders } from "./cleaning/holders.ts";
import { LogExpiry } from "./cleaning/log_expiry.ts";
import { CompactedTopics } from "./compaction/compacted_topics.ts";
import { plainQueues } from "./compaction/plain_queues.ts";
import { Dispatcher } from "./dispatch/dispatcher.ts";
import { enqueue } from "./dispatch/enqueue.ts";
import { LightQueues } from "./dispatch/light_queues.ts";
import type { MessageIndex } from "./index/message_index.ts";
import { Appender } from "./log/appender.ts";
import { CommitLog } from "./log/commit_log.ts";
import { LogCopy } from "./log/log_copy.ts";
import { LogFailures } from "./log/log_failures.ts";
import { LogFlusher } from "./log/log_flusher.ts";
import { LogTurn } from "./log/log_turn.ts";
import { HEAD_BYTES } from "./log/record_head.ts";
import { Refusal } from "./log/refusal.ts";
import { ReplicaAppender } from "./log/replica_appender.ts";
import { type OpenedFiles, openFiles } from "./opening.ts";
import { ownHolders } from "./own_holders.ts";
import type { AnyQueue } from "./queues/any_queue.ts";
import type { QueueTable, QueueTableOptions } from "./queues/queue_table.ts";
import { MessageLookup } from "./read/message_lookup.ts";
import { QueueReader } from "./read/queue_reader.ts";
import { Repairs } from "./repair/repairs.ts";
import { Retention, type StoredQueues } from "./retention/retention.ts";
import type { StoreOptions } from "./store_options.ts";
import { localTierOf } from "./tier_choice.ts";
import type { Tiers, TiersFactory } from "./tiers/open.ts";
import type { GetLimits, GetResult } from "./types.ts";

/** A message has a queue entry, and typically index entries for its id and one key. */
const DERIVED_BYTES_PER_MESSAGE = 60;

export type QueueRestartListener = (queue: Pick<AnyQueue, "topic" | "queueId" | "lastPhysicalEnd">) => void;

export class StoreParts {
  readonly directory: StoreDirectory;
  readonly compacted: CompactedTopics;
  /** Undefined without tiered storage, until a topic is kept for longer than the log. */
  tiers: Tiers | undefined;
  readonly retention: Retention;
  readonly options: StoreOptions;
  readonly opened: OpenedFiles;
  readonly log: CommitLog;
  readonly queues: QueueTable;
  readonly index: MessageIndex | undefined;
  readonly dispatcher: Dispatcher;
  readonly flusher: LogFlusher;
  readonly reader: QueueReader;
  readonly repairs: Repairs;
  readonly lookup: MessageLookup;
  readonly copy: LogCopy;
  readonly replica: ReplicaAppender;
  isCopy = false;
  /** Whether this store has served as a master's since it was opened. */
  wasAskedToAppend = false;
  readonly holders: LogHolders;
  readonly expiry: LogExpiry;
  readonly deletions = new Deletions();
  readonly disk: DiskSpace;
  readonly derived: DerivedFlusher;
  readonly dirtyQueues = new Set<AnyQueue>();
  onQueueRestart: QueueRestartListener | undefined;
  readonly appender: Appender;
  readonly turn: LogTurn;
  readonly failures: LogFailures;
  readonly refusal = new Refusal();
  readonly rounds: BackgroundRounds;

  constructor(
    options: StoreOptions,
    directory: StoreDirectory,
    isBatched: QueueTableOptions["isBatched"],
    openTiers: TiersFactory | undefined,
  ) {
    this.options = options;
    this.directory = directory;
    const opened = openFiles({
      options,
      directory,
      isBatched,
      dirtyQueues: this.dirtyQueues,
      flushLog: () => this.flusher.flushed(),
      logSyncOver: () => this.flusher.syncOver,
    });
    const { recovered } = opened;
    this.opened = opened;
    this.queues = opened.queues;
    this.index = opened.index;
    this.log = new CommitLog(opened.segments, recovered.endOffset);
    this.dispatcher = new Dispatcher({
      index: this.index,
      dirty: this.dirtyQueues,
      dispatchedOffset: recovered.endOffset,
      dispatchedTimestampMs: recovered.storeTimestampMs,
      lastRecordOffset: recovered.lastRecordOffset,
      onRestart: (queue) => {
        this.opened.markFile.forget();
        if (queue === undefined) return;
        this.compacted.restart(queue);
        this.retention.forget(queue.topic);
        this.onQueueRestart?.(queue);
      },
    });
    this.repairs = this.#openRepairs();
    this.reader = new QueueReader(this.log, options, this.repairs);
    const { clock, flushMode, delayLevelsMs, multiDispatch } = options;
    const shared = {
      clock,
      flushMode,
      delayLevelsMs,
      directory,
      log: this.log,
      queues: this.queues,
      index: this.index,
      dispatcher: this.dispatcher,
      refusal: this.refusal,
    };
    this.lookup = new MessageLookup({
      ...shared,
      reader: this.reader,
      inMemoryBytes: options.inMemoryBytes,
    });
    const replica = new ReplicaAppender({ ...shared, multiDispatch });
    this.replica = replica;
    const flusher = new LogFlusher(
      this.log,
      clock,
      options,
      () => this.turn.onFlushed(),
      (error) => this.failures.onSyncFailed(error),
    );
    this.flusher = flusher;
    const failures = new LogFailures({ ...shared, replica, flusher });
    this.failures = failures;
    const onWriteFailed = (error: unknown) => failures.onWriteFailed(error);
    this.turn = new LogTurn({
      awaitsConfirmation: options.controllerMode,
      ...shared,
      flusher,
      describe: () => replica.describe(),
      onWriteFailed,
    });
    this.appender = new Appender({
      ...shared,
      lightQueues: multiDispatch ? new LightQueues(this.queues, options.maxLightQueueCount) : undefined,
      limits: options,
      appendRecordCrc: options.appendRecordCrc,
      lastStoreTimestampMs: recovered.storeTimestampMs,
      onAppended: this.turn.schedule,
      onWriteFailed,
    });
    this.copy = new LogCopy({ ...shared, replica, turn: this.turn, failures, appender: this.appender });
    this.disk = new DiskSpace(
      options.files,
      options,
      () => this.#derivedBytes(),
      () => this.retention.keep.keepsAny(),
    );
    this.derived = new DerivedFlusher({
      ...shared,
      thoroughIntervalMs: options.consumeQueueFlushThoroughIntervalMs,
      flusher,
      checkpoint: opened.checkpoint,
      dirty: this.dirtyQueues,
      markFile: opened.markFile,
      syncFileSystem: () => directory.syncQueueFileSystems(),
      totals: () => this.queues.hasLeftovers ? undefined : this.queues.totals(),
      // Queues that were just built are in memory only.
      settledOffset: directory.wasStoppedCleanly && !directory.isBuildingQueues ? recovered.endOffset : 0,
    });
    this.compacted = new CompactedTopics({
      options,
      open: opened.open,
      deletedFiles: opened.deletedFiles,
      isClean: directory.wasStoppedCleanly,
      plain: plainQueues({ ...shared, lookup: this.lookup }, {
        getMessages: (...read) => this.plainMessages(...read),
        startQueueAt: (...start) => this.startQueueAt(...start),
        settledOffset: () => Math.min(this.log.flushedOffset, this.turn.confirmedOffset),
      }),
      isOnlySource: () => this.wasAskedToAppend && !this.isCopy,
    });
    this.retention = new Retention(this.#storedQueues(), clock);
    this.holders = new LogHolders({
      ...shared,
      isCopy: () => this.isCopy,
      flush: () => this.flush(),
      confirmedOffset: () => this.turn.confirmedOffset,
      checkDisk: () => this.expiry.checkDisk(),
    });
    failures.onLoss((fromOffset, error) => this.holders.onLoss(fromOffset, error));
    for (const holder of ownHolders(this)) this.holders.add(holder);
    this.expiry = new LogExpiry({
      ...shared,
      holders: this.holders,
      derived: this.derived,
      disk: this.disk,
      limits: options,
      beginDeletion: () => this.deletions.begin("log"),
      deletePauseMs: options.commitLogDeletePauseMs,
    });
    this.tiers = openTiers && this.#tiersFrom(openTiers);
    this.rounds = new BackgroundRounds({
      ...shared,
      derived: this.derived,
      expiry: this.expiry,
      deletedFiles: opened.deletedFiles,
      consumeQueueFlushIntervalMs: options.consumeQueueFlushIntervalMs,
      cleanIntervalMs: options.cleanIntervalMs,
    }, this.queues.look());
  }

  #openRepairs(): Repairs {
    const { clock, replicas, delayLevelsMs, appendRecordCrc } = this.options;
    const { segments } = this.opened;
    return new Repairs({
      clock,
      replicas,
      delayLevelsMs,
      segments,
      fileBytes: segments.fileBytes,
      checksRecordCrc: appendRecordCrc,
      end: this.dispatcher,
      dirty: this.dirtyQueues,
      writtenOffset: () => this.log.writtenOffset,
      forgetCached: () => this.reader.forgetCached(),
      // The system reports a lost write only once, so only the flusher may sync the log.
      sync: (offset) => {
        this.log.markRepaired(offset);
        this.flusher.request();
      },
    });
  }

  #tiersFrom(open: TiersFactory): Tiers {
    const { options, log, queues, reader, lookup } = this;
    return open({
      ...options,
      log,
      queues,
      reader,
      lookup,
      retention: this.retention,
      isCopy: () => this.isCopy,
      beginDeletion: () => this.deletions.begin("tier"),
      isExpiring: () => this.expiry.isExpiring,
    });
  }

  /** Opens the local tier of a store without tiered storage. */
  async openLocalTier(): Promise<Tiers> {
    if (this.tiers !== undefined) return this.tiers;
    const open = await localTierOf(this.options);
    this.tiers ??= this.#tiersFrom(open);
    return this.tiers;
  }

  /** See `MessageStore.flush`. */
  async flush(): Promise<void> {
    this.turn.endIfScheduled();
    await this.flusher.flushed();
  }

  /** An estimate, which opens no queue. */
  #derivedBytes(): number {
    const keptShare = 1 - this.log.minOffset / Math.max(1, this.log.appendedOffset);
    return this.queues.totals().queueEnds * keptShare * DERIVED_BYTES_PER_MESSAGE;
  }

  /** Queues in the log, in compacted copies and in tiered storage. */
  #storedQueues(): StoredQueues {
    const { compacted, queues, log, lookup } = this;
    return {
      getMessages: (topic, queueId, offset, limits) =>
        compacted.getMessages(topic, queueId, offset, limits) ??
          this.plainMessages(topic, queueId, offset, limits),
      minOffset: (topic, queueId) =>
        compacted.minOffset(topic, queueId) ??
          (this.tiers ?? queues).minOffset(topic, queueId, log.minOffset),
      maxOffset: (topic, queueId) => queues.maxOffset(topic, queueId),
      earlyOffsetAt: (...search) =>
        this.tiers?.earlyOffsetByTime(...search) ?? lookup.offsetByTime(...search, "LOWER"),
      exactOffsetAt: (...search) => this.tiers?.refinedOffsetByTime(...search),
    };
  }

  /** Reads past the copies of compacted topics. */
  plainMessages(
    topic: string,
    queueId: number,
    offset: number,
    limits: GetLimits,
  ): GetResult | Promise<GetResult> {
    const queue = this.queues.get(topic, queueId);
    if (queue !== undefined) {
      return this.repairs.patiently(() => (this.tiers ?? this.reader).get(queue, offset, limits));
    }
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

  /**
   * Starts an empty queue at `queueOffset`, because earlier messages have expired on the master. A
   * placeholder entry for the last expired message preserves the offset across restarts.
   */
  startQueueAt(topic: string, queueId: number, queueOffset: number): void {
    const { minOffset } = this.log;
    const queue = this.queues.getOrCreate(topic, queueId);
    if (queue.maxOffset > 0 || queueOffset <= 0 || minOffset === 0) return;
    this.opened.markFile.forget();
    if (!queue.isBlank) queue.clear();
    enqueue(queue, {
      queueOffset: queueOffset - 1,
      messageCount: 1,
      physicalOffset: 0,
      bytes: HEAD_BYTES,
      tagsCode: 0,
      storeTimestampMs: 0,
    });
    queue.correctMinOffset(minOffset);
    this.dirtyQueues.add(queue);
  }
}
