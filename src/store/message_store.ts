// SPDX-License-Identifier: Apache-2.0
/**
 * A broker's store: log, queues, index and their background tasks. It knows nothing of sockets or
 * permissions; the broker watches the watermarks and decides when to acknowledge.
 */
import type { Buffer } from "node:buffer";
import type { RecordFrame } from "../protocol/message/record.ts";
import { forgetSavedQueues } from "./checkpoint/clean_stop.ts";
import { StoreDirectory } from "./checkpoint/store_directory.ts";
import { closeStore } from "./closing.ts";
import { type DiskHealth, diskHealth, hangingSync } from "./cleaning/disk_health.ts";
import type { LogHolders } from "./cleaning/holders.ts";
import type { ArrivalListener, BitMapOf } from "./dispatch/dispatcher.ts";
import type { LightQueueProblem } from "./dispatch/light_queues.ts";
import type { LossListener } from "./log/log_failures.ts";
import { recordBefore } from "./log/record_before.ts";
import type { CurrentRefusal } from "./log/refusal.ts";
import type { QueueTableOptions } from "./queues/queue_table.ts";
import type { NotedQueue } from "./queues/rebuild_note.ts";
import type { LogCut } from "./recovery/log_cut.ts";
import { reopenQueues } from "./recovery/reopen_queues.ts";
import { openRepairing } from "./repair/start_repair.ts";
import type { StoreOptions } from "./store_options.ts";
import { type QueueRestartListener, StoreParts } from "./store_parts.ts";
import { StoreReads } from "./store_reads.ts";
import { chooseTier, moveLocalTier } from "./tier_choice.ts";
import type { Tiers } from "./tiers/open.ts";
import {
  type Appended,
  type AppendedBatch,
  type AppendKind,
  type DeletionWatcher,
  type EncodedMessage,
  type EncodedParts,
  type MessageDraft,
  StoreCorruptError,
  StoreRefusedError,
} from "./types.ts";

export type { StoreOptions };

export class MessageStore extends StoreReads {
  readonly directory: StoreDirectory;
  /** Everything that needs old log files. */
  readonly holders: Pick<
    LogHolders,
    "add" | "hold" | "askMaster" | "secureCopies" | "leavingOffset" | "onRefused"
  >;
  readonly #parts: StoreParts;
  #closed: Promise<void> | undefined;
  #cut: LogCut | undefined;

  /** Locks the directory and runs recovery. @throws StoreCorruptError, or an error meant for the operator */
  static async open(options: StoreOptions): Promise<MessageStore> {
    const openTiers = await chooseTier(options);
    const directory = await StoreDirectory.take(options);
    let isBatched: QueueTableOptions["isBatched"] | undefined;
    try {
      await moveLocalTier(options);
      isBatched = options.queueKinds?.() ?? (() => undefined);
      const kindOf = isBatched;
      return new MessageStore(
        await openRepairing(options, () => new StoreParts(options, directory, kindOf, openTiers)),
      );
    } catch (error) {
      // A StoreCorruptError leaves the files unchanged.
      const isUntouched = isBatched === undefined ||
        (error instanceof StoreCorruptError && !directory.isBuildingQueues);
      if (isUntouched && directory.wasStoppedCleanly) directory.markClean();
      directory.release();
      throw error;
    }
  }

  private constructor(parts: StoreParts) {
    super(parts);
    this.#parts = parts;
    this.directory = parts.directory;
    this.holders = parts.holders;
  }

  // Watermarks

  get minPhysicalOffset(): number {
    return this.#parts.log.minOffset;
  }

  /** End of the log as appended. */
  get maxPhysicalOffset(): number {
    return this.#parts.log.appendedOffset;
  }

  get writtenOffset(): number {
    return this.#parts.log.writtenOffset;
  }

  get flushedOffset(): number {
    return this.#parts.log.flushedOffset;
  }

  /** In a controlled set, no failover removes the log before this offset. Infinity otherwise. */
  get confirmedOffset(): number {
    return this.#parts.turn.confirmedOffset;
  }

  /** See `LogTurn.confirm`. */
  confirm(offset: number): void {
    this.#parts.turn.confirm(offset);
  }

  /** Messages before this offset are in their queues. */
  get dispatchedOffset(): number {
    return this.#parts.dispatcher.dispatchedOffset;
  }

  /** Offset of the last dispatched message; -1 if none. */
  get lastRecordOffset(): number {
    return this.#parts.dispatcher.lastRecordOffset;
  }

  /** For replication: calls `listener` after each write, before dispatch. */
  onWritten(listener: () => void): void {
    this.#parts.turn.onWritten(listener);
  }

  /** See `LogTurn.writeEarly`. */
  writeEarly(): void {
    this.#parts.turn.writeEarly();
  }

  /** See `LogTurn.onWatermark`. */
  onWatermark(listener: () => void): void {
    this.#parts.turn.onWatermark(listener);
  }

  /** Calls `listener` when records from `fromOffset` on could not be written or flushed: they are not stored. */
  onLoss(listener: LossListener): void {
    this.#parts.failures.onLoss(listener);
  }

  /** Enables filter bitmaps in extended queue entries. */
  calculateBitMaps(bitMapOf: BitMapOf): void {
    this.#parts.dispatcher.calculateBitMaps(bitMapOf);
  }

  /** Store times never decrease. */
  get lastStoreTimestampMs(): number {
    return this.#parts.appender.lastStoreTimestampMs;
  }

  onArrival(listener: ArrivalListener): void {
    this.#parts.dispatcher.onArrival(listener);
  }

  /** On a slave: calls `listener` with a queue's old state before it restarts for a recreated topic. */
  onQueueRestart(listener: QueueRestartListener): void {
    this.#parts.onQueueRestart = listener;
  }

  // Appending

  /** Why new messages are rejected; undefined while they are accepted. */
  get refusal(): CurrentRefusal | undefined {
    return this.#parts.refusal.now;
  }

  /** Like `refusal`, for any kind of append. */
  refusalOf(kind: AppendKind): CurrentRefusal | undefined {
    return this.#parts.refusal.of(kind);
  }

  /** Lets a slave's log take the room that is reserved for the state of consumers. */
  copyIntoReserveWhile(condition: () => boolean): void {
    this.#parts.refusal.copiesIntoReserve = condition;
  }

  /** Like `refusal`, for monitoring: stays set between write attempts on a full disk. */
  get trouble(): string | undefined {
    return this.#parts.refusal.now?.message ?? this.#parts.failures.lastFailure;
  }

  /**
   * Appends a message to log and queue, in memory; it is written at the end of this turn.
   * @throws StoreRefusedError, MessageIllegalError
   */
  append(draft: MessageDraft, kind?: AppendKind): Appended {
    this.#checkAppend(kind);
    const appended = this.#parts.appender.append(draft);
    if (kind === "carry") this.#parts.holders.onCarried(appended);
    return appended;
  }

  /** See `Appender.appendEncoded`. @throws StoreRefusedError, MessageIllegalError */
  appendEncoded(message: EncodedMessage): Appended {
    this.#checkAppend();
    return this.#parts.appender.appendEncoded(message);
  }

  /** See `Appender.appendEncodedBatch`. @throws StoreRefusedError, MessageIllegalError */
  appendEncodedBatch(message: EncodedMessage, parts: EncodedParts): AppendedBatch {
    this.#checkAppend();
    return this.#parts.appender.appendEncodedBatch(message, parts);
  }

  /** See `Appender.appendInnerBatch`. @throws StoreRefusedError, MessageIllegalError */
  appendInnerBatch(draft: MessageDraft, messageCount: number): Appended {
    this.#checkAppend();
    return this.#parts.appender.appendInnerBatch(draft, messageCount);
  }

  /** Appends messages of one queue with consecutive offsets: all, or none if this throws. */
  appendBatch(drafts: readonly MessageDraft[]): Appended[] {
    this.#checkAppend();
    return this.#parts.appender.appendBatch(drafts);
  }

  /** See `Appender.requireQueue`. @throws StoreRefusedError, MessageIllegalError */
  requireQueue(topic: string, queueId: number): void {
    this.#checkAppend();
    this.#parts.appender.requireQueue(topic, queueId);
  }

  /** See `Appender.lightQueueProblem`. */
  lightQueueProblem(names: string, propertiesLength: number): LightQueueProblem | undefined {
    return this.#parts.appender.lightQueueProblem(names, propertiesLength);
  }

  // Replication

  /** Makes this a slave's store: only `appendReplicated` may append. */
  becomeCopy(): void {
    this.#parts.isCopy = true;
  }

  /** Rejects all appends with `message`, because another broker has taken over. */
  fence(message: string): void {
    this.#parts.refusal.refuse("REPLACED", message, false);
  }

  /** Lifts `fence`. */
  unfence(): void {
    this.#parts.refusal.accept("REPLACED");
  }

  /** Call before `close`, once no consumer is served. See `LogTurn.dispatchAll`. */
  dispatchUnconfirmed(): void {
    if (this.#cut === undefined) this.#parts.turn.dispatchAll();
  }

  /** Makes `close` remove the end of the log; see `cutLog`. */
  cutOnClose(cut: LogCut): void {
    this.#cut = cut;
  }

  /** The last written record that ends at or before `offset`. @throws I/O errors */
  recordBefore(offset: number): RecordFrame | undefined {
    return recordBefore(this.#parts.opened.segments, offset);
  }

  /** Length of each file of the log. */
  get logFileBytes(): number {
    return this.#parts.log.fileBytes;
  }

  /** Start of the log file after the one that holds `offset`. */
  nextLogFileOffset(offset: number): number {
    return this.#parts.log.nextFileOffset(offset);
  }

  /**
   * Copies up to `bytes` written bytes of one log file; synchronous if they are in memory.
   * @returns how many there were; 0 if the log does not have them (any more)
   * @throws I/O errors
   */
  readLog(target: Buffer, at: number, offset: number, bytes: number): number | Promise<number> {
    return this.#parts.log.isInTail(offset)
      ? this.#parts.log.readRaw(target, at, offset, bytes)
      : this.#parts.log.readRawAsync(target, at, offset, bytes);
  }

  /** Offset of the next byte expected from the master, counting a buffered partial record. */
  get replicatedOffset(): number {
    return this.#parts.replica.nextOffset;
  }

  /** See `LogCopy.append`. @throws ReplicaError, StoreRefusedError */
  appendReplicated(physicalOffset: number, bytes: Buffer): void {
    this.#parts.copy.append(physicalOffset, bytes);
  }

  /** See `LogCopy.write`. @throws StoreRefusedError */
  writeReplicated(): void {
    this.#parts.copy.write();
  }

  /** Discards a partial record, which the master will resend. */
  dropUnfinished(): void {
    this.#parts.replica.dropUnfinished();
  }

  // Topics and files

  /** Topics that have queues. */
  topics(): string[] {
    return this.#parts.queues.topics();
  }

  /** Whether a topic's queues are of the kind that keeps batches as one record. */
  holdsBatches(topic: string): boolean {
    return this.#parts.queues.openedOf(topic)[0]?.isBatched ?? false;
  }

  /** See `StoreParts.startQueueAt`. */
  startQueueAt(topic: string, queueId: number, queueOffset: number): void {
    this.#parts.startQueueAt(topic, queueId, queueOffset);
  }

  /** See `StoreParts.openLocalTier`. */
  openLocalTier(): Promise<Tiers> {
    return this.#parts.openLocalTier();
  }

  /** Ids of a topic's queues that hold or held messages. */
  queueIdsOf(topic: string): number[] {
    return this.#parts.queues.queueIdsOf(topic);
  }

  /**
   * Rebuilds a topic's queues if their kind differs from its configuration. A slave may receive messages
   * before it learns of their topic.
   * @throws I/O errors; the queues stay as they were
   */
  reopenQueues(topic: string): void {
    reopenQueues(topic, {
      queues: this.#parts.queues,
      dispatcher: this.#parts.dispatcher,
      derived: this.#parts.derived,
      lookup: this.#parts.lookup,
    });
  }

  /** Makes the next opening rebuild these queues from the log. Durable on return. @throws I/O errors */
  rebuildAtNextOpening(queues: readonly NotedQueue[]): void {
    this.#parts.opened.rebuildNote.begin(queues);
  }

  /** Discards a topic's queues; their messages stay in the log until their files expire. */
  deleteTopic(topic: string): void {
    this.compacted.clear(topic);
    this.retention.forget(topic);
    forgetSavedQueues(this.#parts.options.files, this.directory, topic);
    this.#parts.derived.forget(this.#parts.queues.openedOf(topic));
    this.#parts.queues.delete(topic);
    this.#parts.opened.rebuildNote.forgetTopic(topic);
  }

  /**
   * Applies a topic deletion that the master made at log offset `endOffset`: clears the queues that have
   * received nothing since. @returns whether there were any
   */
  forgetBefore(topic: string, endOffset: number): boolean {
    const queues = this.#parts.queues.queueIdsOf(topic).flatMap((queueId) =>
      this.#parts.queues.get(topic, queueId) ?? []
    )
      .filter((queue) => queue.maxOffset > 0 && queue.lastPhysicalEnd <= endOffset);
    if (queues.length === 0) return false;
    this.compacted.clear(topic, queues.map(({ queueId }) => queueId));
    this.retention.forget(topic);
    forgetSavedQueues(this.#parts.options.files, this.directory, topic);
    this.#parts.derived.forget(queues);
    // Cleared rather than deleted: newer messages may be awaiting dispatch.
    this.#parts.queues.clear(topic, queues);
    return true;
  }

  /** Resolves when what was appended before is durable. @throws when a flush has failed */
  flush(): Promise<void> {
    return this.#parts.flush();
  }

  /** Makes the next cleaning rounds delete expired log files regardless of the hour. */
  deleteExpiredFiles(): void {
    this.#parts.expiry.cleaner.deleteAtNextRounds();
  }

  /** There is one watcher. */
  watchDeletions(watcher: DeletionWatcher): void {
    this.#parts.deletions.watcher = watcher;
  }

  /** See `hangingSync`. */
  get hangingSync(): string | undefined {
    return hangingSync(this.#parts.flusher);
  }

  /** Keeps all log files, as while a broker opens the parts that hold them. @returns a function that ends this */
  pauseDeletion(): () => void {
    const { expiry } = this.#parts;
    expiry.isPaused = true;
    return () => {
      expiry.isPaused = false;
    };
  }

  /** @throws I/O errors */
  diskHealth(): DiskHealth {
    return diskHealth(this.#parts);
  }

  /** How full the disks are, in percent. */
  diskUse(): { commitLogPercent: number; consumeQueuePercent: number } {
    return this.#parts.disk.use();
  }

  /**
   * Flushes everything and releases the directory.
   * @param isClean false keeps the crash marker, so that the next start recovers again
   */
  close(isClean = true): Promise<void> {
    this.#closed ??= closeStore(this.#parts, isClean, () => this.#cut);
    return this.#closed;
  }

  #checkAppend(kind?: AppendKind): void {
    this.#parts.wasAskedToAppend = true;
    this.#parts.refusal.check(kind);
    if (this.#parts.isCopy) {
      throw new StoreRefusedError("IS_COPY", "this broker is a slave and does not accept writes");
    }
  }
}
