// SPDX-License-Identifier: Apache-2.0
/**
 * Consumer offsets, keyed by `topic@group`; `offsets_file.ts` persists them.
 *
 * A stored offset may lag, which redelivers messages. It must never pass what the group has consumed or the
 * end of the queue, which would lose messages, so `cutAbove` runs after recovery and before serving. Commits
 * are durable within the flush interval or at `close`. Pending resets and pull offsets are not stored.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import { isMemberName } from "../../protocol/broadcast.ts";
import type { Files } from "../../store/files/files.ts";
import type { JsonFile } from "../state/json_file.ts";
import {
  type CommittedOffset,
  jsonOf,
  NO_OFFSET,
  OffsetTable,
  positionsOf,
  SEPARATOR,
  tableOf,
} from "./offset_table.ts";
import { type OffsetsContent, OffsetsFile } from "./offsets_file.ts";
import { LIGHT_OFFSETS_NAME, OFFSETS_NAME } from "./offsets_journal.ts";
import { isLightName } from "../../protocol/topic_name.ts";
import { type RowKey, RowWatchers } from "./changed_rows.ts";
import { SlaveCommits } from "./slave_commits.ts";
import { isSameMark, type TableMark, weakerMark, WHOLE_MARK, withMark } from "./table_mark.ts";

const logger = getLogger(["rmq", "broker"]);

export interface ConsumerOffsetsOptions {
  readonly files: Files;
  /** The store's `config` directory. */
  readonly directory: string;
  readonly clock: Clock;
  readonly flushIntervalMs: number;
  /** Above this size of the table's file, changes go to a journal. */
  readonly maxPlainBytes?: number;
  /** Use `lmqConsumerOffset.json`, which has an extra section for light groups. */
  readonly lightQueues?: boolean;
  /**
   * Slave only: holds local commits until the master has them. Local changes don't advance a slave's version,
   * which is always that of the master's table.
   */
  readonly ownFile?: JsonFile | undefined;
  /**
   * Called when an offset is reset or deleted, here or on the master, with the version that includes that.
   */
  readonly onReset?: (group: string, topic: string, queueId: number, version: DataVersion) => void;
}

/** Learns of changes before they are made, except for those of `commitFloor` and copies from other brokers. */
export interface OffsetMoves {
  /** @returns whether the group has popped beyond `offset` */
  onCommit(group: string, topic: string, queueId: number, offset: number): boolean;
  onAdvance(group: string, topic: string, queueId: number, offset: number): void;
  onReset(group: string, topic: string, queueId: number, offset: number): void;
  /** Undefined stands for all groups, or all topics. */
  onRemove(group: string | undefined, topic: string | undefined): void;
}

/** [RMQ consumerOffsetUpdateVersionStep] */
const COMMITS_PER_VERSION = 500;
/** Connections are numbered from 1. */
const NO_CONNECTION = 0;

export class ConsumerOffsets {
  /** Reports changed rows to the copies between master and slave. */
  readonly watchers = new RowWatchers();
  /** Called when a group is reset, moved back or removed. */
  onRewind: ((group: string) => void) | undefined;
  /** Keeps the cursors of popping groups in step. */
  moves: OffsetMoves | undefined;
  readonly #file: OffsetsFile;
  /** The file for the other value of `lightQueues`. */
  readonly #otherFile: OffsetsFile;
  readonly #hasLightQueues: boolean;
  readonly #clock: Clock;
  #committed = OffsetTable.indexed();
  readonly #pulled = OffsetTable.indexed();
  readonly #resets = OffsetTable.indexed();
  /** For each pending reset that was sent to a client, the id of that client's connection. */
  readonly #notified = OffsetTable.indexed();
  /** Slave only: the resets pending on the master. */
  #mastersResets = new OffsetTable();
  readonly #timer: Timer;
  readonly #slaveCommits: SlaveCommits | undefined;
  readonly #onReset: ConsumerOffsetsOptions["onReset"];
  #dataVersion: DataVersion;
  /** No other broker has written a table that does not exist yet. */
  #mark = WHOLE_MARK;
  #commitCount = 0;
  #writing: Promise<void> | undefined;

  private constructor(options: ConsumerOffsetsOptions) {
    const content: OffsetsContent = {
      maxPlainBytes: options.maxPlainBytes,
      current: () => ({ table: this.#committed, dataVersion: this.#dataVersion, mark: this.#mark }),
      toJson: () => ({ ...this.toJson(), ...this.#mark && withMark(jsonOf(this.#committed), this.#mark) }),
    };
    this.#hasLightQueues = options.lightQueues ?? false;
    this.#file = new OffsetsFile(options, this.#hasLightQueues ? LIGHT_OFFSETS_NAME : OFFSETS_NAME, content);
    this.#otherFile = new OffsetsFile(
      options,
      this.#hasLightQueues ? OFFSETS_NAME : LIGHT_OFFSETS_NAME,
      content,
    );
    this.#clock = options.clock;
    this.#dataVersion = DataVersion.initial(options.clock.nowMs());
    this.#slaveCommits = options.ownFile && new SlaveCommits(options.ownFile);
    this.#onReset = options.onReset;
    this.#timer = options.clock.every(options.flushIntervalMs, () => void this.#flushLater());
  }

  /** Loads the table and starts the periodic flush. @throws ConfigFileError */
  static open(options: ConsumerOffsetsOptions): ConsumerOffsets {
    const offsets = new ConsumerOffsets(options);
    try {
      offsets.#load();
    } catch (error) {
      offsets.#timer.cancel();
      throw error;
    }
    return offsets;
  }

  /** Advances with each administrative change and every `COMMITS_PER_VERSION` commits. */
  get dataVersion(): DataVersion {
    return this.#dataVersion;
  }

  /** Stores the offset of the next message to consume. It may be lower than the previous one. */
  commit(group: string, topic: string, queueId: number, offset: number): void {
    const isPopped = this.moves?.onCommit(group, topic, queueId, offset);
    if (this.onRewind !== undefined && (isPopped || offset < this.query(group, topic, queueId))) {
      this.onRewind(group);
    }
    this.commitFloor(group, topic, queueId, offset);
  }

  /** Like `commit`, but never moves back, and a popping group keeps what it has acknowledged beyond `offset`. */
  advance(group: string, topic: string, queueId: number, offset: number): void {
    if (offset <= this.query(group, topic, queueId)) return;
    this.moves?.onAdvance(group, topic, queueId, offset);
    this.commitFloor(group, topic, queueId, offset);
  }

  /** Like `commit`, for the cursor that the offset comes from. */
  commitFloor(group: string, topic: string, queueId: number, offset: number): void {
    this.#set(group, topic, queueId, offset);
    if (this.#slaveCommits !== undefined) this.#slaveCommits.set(group, topic, queueId, offset);
    else if (++this.#commitCount % COMMITS_PER_VERSION === 0) this.#nextVersion();
  }

  /** See `table_mark.ts`. A slave has the mark while its master has it. */
  get mark(): TableMark {
    return this.#mark;
  }

  setMark(mark: TableMark): void {
    if (isSameMark(mark, this.#mark)) return;
    this.#mark = mark;
    this.#file.noteVersion();
  }

  /** Adds the exceptions of `mark`, or drops the mark if that is none. */
  weakenMark(mark: TableMark): void {
    this.setMark(weakerMark(this.#mark, mark));
  }

  /** Advances a returning master's version past its slave's. */
  advanceVersionPast(version: DataVersion): void {
    if (version.compare(this.#dataVersion) <= 0) return;
    this.#dataVersion = version;
    this.#nextVersion();
  }

  /** The committed offset, or `NO_OFFSET`. */
  query(group: string, topic: string, queueId: number): number {
    return this.#committed.get(group, topic, queueId);
  }

  /** A live view of a group's committed offsets in a topic, by queue id. */
  queuesOf(group: string, topic: string): ReadonlyMap<number, number> | undefined {
    return this.#committed.queuesOf(group, topic);
  }

  /** The topics in which a group has an offset. */
  topicsOf(group: string): string[] {
    return this.#committed.topicsOf(group);
  }

  /** The groups that have an offset in a topic. */
  groupsOf(topic: string): string[] {
    return this.#committed.groupsOf(topic);
  }

  /** The pairs of a group and a topic that have offsets. */
  get rowCount(): number {
    return this.#committed.rowCount;
  }

  /** The groups that have any offset. */
  groups(): string[] {
    return this.#committed.groups();
  }

  /**
   * Replaces one group's offsets in a topic with another's. Existing offsets change as in a reset; otherwise
   * clients and pending pops would restore them.
   */
  clone(fromGroup: string, toGroup: string, topic: string): void {
    const queues = this.#committed.queuesOf(fromGroup, topic);
    if (queues === undefined || fromGroup === toGroup) return;
    this.onRewind?.(toGroup);
    this.moves?.onRemove(toGroup, topic);
    const copy = [...queues];
    const moved = this.#keysOf(toGroup, topic);
    const known = new Set(moved.map(({ queueId }) => queueId));
    this.#committed.removeTopicOf(toGroup, topic);
    this.#noteRow(toGroup, topic);
    this.#resets.removeTopicOf(toGroup, topic);
    for (const [queueId, offset] of copy) {
      this.#set(toGroup, topic, queueId, offset);
      if (known.has(queueId)) this.#setReset(toGroup, topic, queueId, offset);
    }
    this.#changed();
    this.#reportRemoved(moved);
  }

  /** Records how far a group has pulled, which may be ahead of what it has consumed. */
  notePulled(group: string, topic: string, queueId: number, nextOffset: number): void {
    this.#pulled.set(group, topic, queueId, nextOffset);
  }

  /** The topics that a group has pulled from since the broker started. */
  pulledTopicsOf(group: string): string[] {
    return this.#pulled.topicsOf(group);
  }

  /** How far a group has pulled since the broker started, or `NO_OFFSET`. */
  pulled(group: string, topic: string, queueId: number): number {
    return this.#pulled.get(group, topic, queueId);
  }

  /** Commits the offset at once, and sends it to the next client that pulls from the queue. */
  reset(group: string, topic: string, queueId: number, offset: number): void {
    this.onRewind?.(group);
    this.moves?.onReset(group, topic, queueId, offset);
    this.#setReset(group, topic, queueId, offset);
    this.#set(group, topic, queueId, offset);
    this.#changed();
    this.#onReset?.(group, topic, queueId, this.#dataVersion);
  }

  /** Sends the next client that pulls to offset 0, because the queue it knew was deleted. */
  restartAtZero(group: string, topic: string, queueId: number): void {
    this.#setReset(group, topic, queueId, 0);
  }

  /** The offset of a reset that no client has followed yet. */
  pendingReset(group: string, topic: string, queueId: number): number | undefined {
    const offset = this.#resets.get(group, topic, queueId);
    return offset === NO_OFFSET ? undefined : offset;
  }

  /** Whether any queue of the topic has a `pendingReset`. */
  hasPendingReset(group: string, topic: string): boolean {
    return (this.#resets.queuesOf(group, topic)?.size ?? 0) > 0;
  }

  /** Returns the pending reset and clears it. */
  takeReset(group: string, topic: string, queueId: number): number | undefined {
    const offset = this.pendingReset(group, topic, queueId);
    if (offset === undefined) return undefined;
    this.#resets.remove(group, topic, queueId);
    this.#notified.remove(group, topic, queueId);
    return offset;
  }

  /**
   * The reset offset to send to a client that pulls at `queueOffset`, if any. The reset stays pending until
   * that client pulls again or commits the new offset: it keeps committing its old offset for up to ten
   * seconds, and at shutdown. A previous owner of the queue may receive the reset and ignore it, so every
   * other client that pulls gets it too, unless already at that offset.
   * @param connectionId undefined for a held pull, which predates the reset
   */
  resetForPull(
    group: string,
    topic: string,
    queueId: number,
    queueOffset: number,
    connectionId: number | undefined,
  ): number | undefined {
    const offset = this.pendingReset(group, topic, queueId);
    if (offset === undefined) return undefined;
    const notified = this.#notified.get(group, topic, queueId);
    // A client that already pulls from 0 has no state to discard.
    const isThere = queueOffset === offset && (offset === 0 || notified !== NO_OFFSET);
    if (!isThere && notified !== connectionId) {
      this.#notified.set(group, topic, queueId, connectionId ?? NO_CONNECTION);
      return offset;
    }
    this.takeReset(group, topic, queueId);
    return undefined;
  }

  /** Call when the reset offset was committed: the notified client may send its next pull to a slave. */
  noteFollowed(group: string, topic: string, queueId: number): void {
    if (this.#notified.get(group, topic, queueId) !== NO_OFFSET) this.takeReset(group, topic, queueId);
  }

  /** Slave only: replaces the list of resets pending on the master. */
  adoptResets(resets: readonly CommittedOffset[]): void {
    this.#mastersResets = tableOf(resets);
  }

  /** Slave only: whether a reset is pending on the master. */
  isResetAtMaster(group: string, topic: string, queueId: number): boolean {
    return this.#mastersResets.get(group, topic, queueId) !== NO_OFFSET;
  }

  /**
   * Slave only: rewinds all groups in a queue that the master has recreated. Until the next copy of the
   * table, the old queue's offsets would make groups skip new messages.
   */
  rewindQueue(topic: string, queueId: number): void {
    for (const group of this.groupsOf(topic)) {
      if (this.query(group, topic, queueId) > 0) this.#set(group, topic, queueId, 0);
    }
  }

  removeTopic(topic: string): void {
    this.moves?.onRemove(undefined, topic);
    const gone = this.groupsOf(topic).flatMap((group) => this.#keysOf(group, topic));
    for (const { group } of gone) this.#noteRow(group, topic);
    for (const table of this.#tables()) table.removeTopic(topic);
    this.#slaveCommits?.removeTopic(topic);
    this.#changed();
    this.#reportRemoved(gone);
  }

  /** Removes a group's offsets in one topic. */
  removeTopicOf(group: string, topic: string): void {
    this.moves?.onRemove(group, topic);
    const gone = this.#keysOf(group, topic);
    this.#noteRow(group, topic);
    for (const table of this.#tables()) table.removeTopicOf(group, topic);
    this.#changed();
    this.#reportRemoved(gone);
  }

  removeGroup(group: string): void {
    if (!isMemberName(group)) this.onRewind?.(group);
    this.moves?.onRemove(group, undefined);
    const gone = this.topicsOf(group).flatMap((topic) => this.#keysOf(group, topic));
    for (const { topic } of gone) this.#noteRow(group, topic);
    for (const table of this.#tables()) table.removeGroup(group);
    this.#slaveCommits?.removeGroup(group);
    this.#changed();
    this.#reportRemoved(gone);
  }

  /**
   * Clamps offsets to the end of their queue. After a power failure, new messages reuse the offsets of lost
   * ones, and a group that is past them would never see them.
   * @param maxOffsetOf the highest valid offset; -1 removes the offset
   * @returns the number of offsets changed
   */
  cutAbove(maxOffsetOf: (topic: string, queueId: number, group: string) => number): number {
    let count = 0;
    for (const [group, topic, queues] of this.#committed.entries()) {
      for (const [queueId, offset] of queues) {
        const maxOffset = maxOffsetOf(topic, queueId, group);
        if (offset <= maxOffset) continue;
        if (maxOffset >= 0) this.#set(group, topic, queueId, maxOffset);
        else this.#remove(group, topic, queueId);
        count++;
        logger.warn(
          "{group} was at {offset} in {topic} queue {queueId}, past the end: reset to {maxOffset}",
          { group, offset, topic, queueId, maxOffset },
        );
      }
    }
    if (count > 0) this.#changed();
    return count;
  }

  /**
   * Slave only: the local commits that are ahead of the master's table. Send each to the master and call
   * `handedOver` before adopting that table.
   */
  ahead(table: readonly CommittedOffset[], version: DataVersion): CommittedOffset[] {
    if (this.#slaveCommits === undefined || this.#slaveCommits.isEmpty) return [];
    return this.#slaveCommits.ahead(tableOf(table), version);
  }

  /**
   * Slave only: adopts the master's table but keeps local commits that are ahead. If any are kept, so is the
   * old version, which must accompany them to the master.
   * @returns the commits that were kept
   */
  adopt(table: readonly CommittedOffset[], version: DataVersion): CommittedOffset[] {
    const masters = tableOf(table);
    const kept = this.#slaveCommits?.ahead(masters, version) ?? [];
    this.#dropFollowedResets(masters);
    masters.setAll(kept);
    for (const [group, topic] of this.#committed.entries()) {
      if (masters.queuesOf(group, topic) === undefined) this.#adoptRow(group, topic, new Map(), version);
    }
    for (const [group, topic, queues] of masters.entries()) this.#adoptRow(group, topic, queues, version);
    if (kept.length === 0 && !version.equals(this.#dataVersion)) this.#setVersion(version);
    return kept;
  }

  /** Slave only: whether there are local commits that the master may not have. */
  get hasOwnCommits(): boolean {
    return this.#slaveCommits?.isEmpty === false;
  }

  /** Slave only: like `adopt`, if there are no own commits and all other rows equal the master's. */
  adoptRows(
    rows: Iterable<RowKey>,
    mastersOf: (group: string, topic: string) => readonly CommittedOffset[],
    version: DataVersion,
  ): void {
    for (const [group, topic] of rows) {
      const queues = new Map(mastersOf(group, topic).map(({ queueId, offset }) => [queueId, offset]));
      this.#adoptRow(group, topic, queues, version);
    }
    this.#dropFollowedResets(this.#committed);
    if (!version.equals(this.#dataVersion)) this.#setVersion(version);
  }

  #adoptRow(group: string, topic: string, masters: ReadonlyMap<number, number>, version: DataVersion): void {
    for (const [queueId, offset] of this.#committed.queuesOf(group, topic) ?? []) {
      const adopted = masters.get(queueId);
      // Record rewinds: if this broker is promoted, another slave may not know of them.
      if ((adopted ?? NO_OFFSET) < offset) this.#onReset?.(group, topic, queueId, version);
      if (adopted === undefined) this.#remove(group, topic, queueId);
    }
    for (const [queueId, offset] of masters) this.#set(group, topic, queueId, offset);
  }

  /** Drops pending resets that the group has moved on from at the master. */
  #dropFollowedResets(masters: OffsetTable): void {
    for (const { group, topic, queueId, offset } of positionsOf(this.#resets)) {
      if (masters.get(group, topic, queueId) !== offset) this.#resets.remove(group, topic, queueId);
    }
  }

  /**
   * Slave only: the master has reset the group since this commit. Passes the reset on to local consumers.
   * @param offset the master's offset, or `NO_OFFSET` if unknown
   */
  movedSince(own: CommittedOffset, offset: number): void {
    this.handedOver(own);
    if (offset !== NO_OFFSET) this.#setReset(own.group, own.topic, own.queueId, offset);
  }

  /** Slave only: the master has accepted or rejected this commit. */
  handedOver(own: CommittedOffset): void {
    this.#slaveCommits?.remove(own);
  }

  /**
   * On a returning master, adopts those of a slave's offsets that are ahead and pass `isWanted`.
   * @returns the number of offsets changed
   */
  adoptHigher(table: readonly CommittedOffset[], isWanted: (offset: CommittedOffset) => boolean): number {
    let count = 0;
    for (const item of table) {
      const { group, topic, queueId, offset } = item;
      if (offset <= this.#committed.get(group, topic, queueId) || !isWanted(item)) continue;
      this.#set(group, topic, queueId, offset);
      count++;
    }
    if (count > 0) this.#changed();
    return count;
  }

  all(): Iterable<CommittedOffset> {
    return positionsOf(this.#committed);
  }

  /** Slave only: whether any offset was copied or loaded, rather than committed here in this run. */
  get hasCopiedOffsets(): boolean {
    for (const { group, topic, queueId } of positionsOf(this.#committed)) {
      if (this.#slaveCommits?.has(group, topic, queueId) === false) return true;
    }
    return false;
  }

  /** The GET_ALL_CONSUMER_OFFSET body: the table, plus pending resets for rmq slaves. */
  forSlaves(): Record<string, unknown> {
    const isAny = !this.#resets.isEmpty;
    return isAny ? { ...this.toJson(), pendingResets: jsonOf(this.#resets) } : this.toJson();
  }

  /** Live views of the tables that slaves copy. Callers must not modify them. */
  get replicatedTables(): { committed: OffsetTable; resets: OffsetTable } {
    return { committed: this.#committed, resets: this.#resets };
  }

  /** The file's content. Offsets are read lazily, so the value can be serialized only once. */
  toJson(): Record<string, unknown> {
    const offsetTable = jsonOf(this.#committed);
    const dataVersion = this.#dataVersion.toJson();
    if (!this.#hasLightQueues) return { dataVersion, offsetTable };
    return { dataVersion, lmqOffsetTable: this.#lightEntries(), offsetTable };
  }

  /** Makes all earlier commits durable. @param compacts in the table, not its journal @throws on an I/O error */
  async flush(compacts = false): Promise<void> {
    while (this.#writing !== undefined) await this.#writing.catch(() => {});
    await this.#write(compacts);
  }

  /** Completes Apache's file and stops the periodic flush. @throws if the write fails */
  async close(): Promise<void> {
    this.#timer.cancel();
    while (this.#writing !== undefined) await this.#writing.catch(() => {});
    this.#slaveCommits?.write(this.#dataVersion);
    this.#file.close();
  }

  async #write(compacts: boolean): Promise<void> {
    if (!compacts && !this.#file.isChanged && !this.#slaveCommits?.isChanged) return;
    this.#writing = this.#writeFiles(compacts);
    try {
      await this.#writing;
    } finally {
      this.#writing = undefined;
    }
  }

  /** Slave commits go first: the table alone does not show which offsets the master lacks. */
  async #writeFiles(compacts: boolean): Promise<void> {
    await this.#slaveCommits?.flush(this.#dataVersion);
    await this.#file.flush(compacts);
  }

  #set(group: string, topic: string, queueId: number, offset: number): void {
    if (this.#committed.set(group, topic, queueId, offset)) this.#noteRow(group, topic);
  }

  #noteRow(group: string, topic: string): void {
    this.#file.noteRow(group, topic);
    this.watchers.note(group, topic, this.#committed.rowCount);
  }

  #remove(group: string, topic: string, queueId: number): void {
    this.#committed.remove(group, topic, queueId);
    this.#noteRow(group, topic);
  }

  #setReset(group: string, topic: string, queueId: number, offset: number): void {
    this.#resets.set(group, topic, queueId, offset);
    this.#notified.remove(group, topic, queueId);
  }

  async #flushLater(): Promise<void> {
    if (this.#writing !== undefined) return;
    try {
      await this.#write(this.#file.isCompactionDue);
    } catch (error) {
      logger.error("consumer offsets can't be written: {error}; retrying at the next interval", { error });
    }
  }

  #load(): void {
    const stored = this.#file.loadNewer(this.#otherFile);
    if (stored !== undefined) {
      this.#committed = stored.table;
      this.#dataVersion = stored.dataVersion;
      this.#mark = stored.mark;
    }
    this.#file.compactAfterCrash();
    for (const { group, topic, queueId, offset } of this.#slaveCommits?.restored() ?? []) {
      if (offset > this.query(group, topic, queueId)) this.#set(group, topic, queueId, offset);
    }
  }

  /** Light groups appear in both sections of the file, for brokers that read only one. */
  *#lightEntries(): Iterable<[string, number]> {
    for (const [group, topic, queues] of this.#committed.entries()) {
      const offset = queues.get(0);
      if (isLightName(group) && offset !== undefined) yield [topic + SEPARATOR + group, offset];
    }
  }

  #keysOf(group: string, topic: string): Omit<CommittedOffset, "offset">[] {
    return [...this.queuesOf(group, topic)?.keys() ?? []].map((queueId) => ({ group, topic, queueId }));
  }

  /** Records deletions; otherwise a stale slave would restore the offsets on a restarted master. */
  #reportRemoved(keys: readonly Omit<CommittedOffset, "offset">[]): void {
    const { timestampMs } = this.#dataVersion;
    // A slave's version still predates the same deletion on its master.
    const version = this.#slaveCommits === undefined
      ? this.#dataVersion
      : this.#dataVersion.next(timestampMs);
    for (const { group, topic, queueId } of keys) {
      // Members come and go, and would crowd the record out. One that is restored expires again.
      if (!isMemberName(group)) this.#onReset?.(group, topic, queueId, version);
    }
  }

  #changed(): void {
    // A slave's version tracks its master's.
    if (this.#slaveCommits === undefined) this.#nextVersion();
  }

  /** The timestamp never decreases, because it is used to decide whether a table includes a reset. */
  #nextVersion(): void {
    this.#setVersion(this.#dataVersion.next(Math.max(this.#clock.nowMs(), this.#dataVersion.timestampMs)));
  }

  #setVersion(version: DataVersion): void {
    this.#dataVersion = version;
    this.#file.noteVersion();
  }

  #tables(): readonly OffsetTable[] {
    return [this.#committed, this.#pulled, this.#resets, this.#notified];
  }
}
