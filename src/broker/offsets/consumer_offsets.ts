// SPDX-License-Identifier: Apache-2.0
/**
 * How far each group has come in each queue: `config/consumerOffset.json`, keyed `topic@group`.
 *
 * What is stored may lag (messages come again) but must never run ahead of what the group has consumed or of
 * what a queue holds (messages would be lost); so after recovery `cutAbove` is called before anybody is served.
 * Commits become durable within the flush interval, or at `close`. Reset and pulled offsets are not stored.
 */
import { getLogger } from "@logtape/logtape";
import { join } from "node:path";
import type { Clock, Timer } from "../../base/clock.ts";
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import type { JsonObject } from "../../protocol/bodies/json_fields.ts";
import { jsonPieces } from "../../protocol/java_json.ts";
import type { Files } from "../../store/files/files.ts";
import { JsonFile } from "../files/json_file.ts";
import {
  type CommittedOffset,
  jsonOf,
  NO_OFFSET,
  OffsetTable,
  parseOffsets,
  positionsOf,
  SEPARATOR,
  tableOf,
} from "./offset_table.ts";
import { isLightName } from "../../protocol/topic_name.ts";
import { SlaveCommits } from "./slave_commits.ts";

const logger = getLogger(["rmq", "broker"]);

export interface ConsumerOffsetsOptions {
  readonly files: Files;
  /** Where `consumerOffset.json` is: the `config` folder of the store. */
  readonly directory: string;
  readonly clock: Clock;
  /** How often what was committed is written. */
  readonly flushIntervalMs: number;
  /** The table is `lmqConsumerOffset.json` then, and has a part for light groups. */
  readonly lightQueues?: boolean;
  /**
   * Of a slave: commits are remembered until its master has them, in this file too. No change here makes another
   * version: it is that of the master's table.
   */
  readonly ownFile?: JsonFile | undefined;
  /**
   * Called when a group is moved back or loses its position, here or at the master, with the version of the table that
   * knows of it.
   */
  readonly onReset?: (group: string, topic: string, queueId: number, version: DataVersion) => void;
}

const FILE = "consumerOffset.json";
const LIGHT_FILE = "lmqConsumerOffset.json";
/** Commits after which slaves are told that the table has changed. [RMQ consumerOffsetUpdateVersionStep] */
const COMMITS_PER_VERSION = 500;
/** Connections are numbered from 1. */
const NO_CONNECTION = 0;

export class ConsumerOffsets {
  readonly #file: JsonFile;
  /** Read where there is no other yet. */
  readonly #fileBefore: JsonFile | undefined;
  readonly #hasLightQueues: boolean;
  readonly #clock: Clock;
  #committed = new OffsetTable();
  readonly #pulled = new OffsetTable();
  readonly #resets = new OffsetTable();
  /** Those that a client was told, which has not pulled since: the id of its connection. */
  readonly #told = new OffsetTable();
  /** Of a slave: those that wait at the master. */
  #mastersResets = new OffsetTable();
  readonly #timer: Timer;
  /** Of a slave. */
  readonly #untold: SlaveCommits | undefined;
  readonly #onReset: ConsumerOffsetsOptions["onReset"];
  #dataVersion: DataVersion;
  #commitCount = 0;
  #isChanged = false;
  #writing: Promise<void> | undefined;

  private constructor(options: ConsumerOffsetsOptions) {
    const fileOf = (name: string) =>
      new JsonFile(options.files, options.clock, join(options.directory, name));
    this.#hasLightQueues = options.lightQueues ?? false;
    this.#file = fileOf(this.#hasLightQueues ? LIGHT_FILE : FILE);
    this.#fileBefore = this.#hasLightQueues ? fileOf(FILE) : undefined;
    this.#clock = options.clock;
    this.#dataVersion = DataVersion.initial(options.clock.nowMs());
    this.#untold = options.ownFile && new SlaveCommits(options.ownFile);
    this.#onReset = options.onReset;
    this.#timer = options.clock.every(options.flushIntervalMs, () => void this.#flushLater());
  }

  /** Reads the table and begins to write it at intervals. @throws ConfigFileError */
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

  /** Of the table of committed offsets; moves only now and then. */
  get dataVersion(): DataVersion {
    return this.#dataVersion;
  }

  /** Stores a group's position in a queue: the offset of the next message to consume. It may go back. */
  commit(group: string, topic: string, queueId: number, offset: number): void {
    this.#committed.set(group, topic, queueId, offset);
    this.#isChanged = true;
    if (this.#untold !== undefined) this.#untold.set(group, topic, queueId, offset);
    else if (++this.#commitCount % COMMITS_PER_VERSION === 0) this.#nextVersion();
  }

  /** Of a master that was away, or has lost its table: from now on its versions are later than that of its slave. */
  countOnFrom(version: DataVersion): void {
    if (version.compare(this.#dataVersion) <= 0) return;
    this.#dataVersion = version;
    this.#isChanged = true;
    this.#nextVersion();
  }

  /** The committed offset, or `NO_OFFSET`. */
  query(group: string, topic: string, queueId: number): number {
    return this.#committed.get(group, topic, queueId);
  }

  /** queueId to committed offset; undefined where the group has none in this topic. A live view. */
  queuesOf(group: string, topic: string): ReadonlyMap<number, number> | undefined {
    return this.#committed.queuesOf(group, topic);
  }

  /** Topics in which a group has committed something. */
  topicsOf(group: string): string[] {
    return this.#committed.topicsOf(group);
  }

  /** Groups that have committed something in a topic. */
  groupsOf(topic: string): string[] {
    return this.#committed.groupsOf(topic);
  }

  /** Groups that have committed anything. */
  groups(): string[] {
    return this.#committed.groups();
  }

  /**
   * Gives one group the positions that another has in a topic, in place of its own. Where it had any it is moved as by a
   * reset: clients, and what it has popped, would take it back.
   */
  clone(fromGroup: string, toGroup: string, topic: string): void {
    const queues = this.#committed.queuesOf(fromGroup, topic);
    if (queues === undefined || fromGroup === toGroup) return;
    const copy = [...queues];
    const moved = this.#placesOf(toGroup, topic);
    const known = new Set(moved.map(({ queueId }) => queueId));
    this.#committed.removeTopicOf(toGroup, topic);
    this.#resets.removeTopicOf(toGroup, topic);
    for (const [queueId, offset] of copy) {
      this.#committed.set(toGroup, topic, queueId, offset);
      if (known.has(queueId)) this.#setReset(toGroup, topic, queueId, offset);
    }
    this.#changed();
    this.#tellGone(moved);
  }

  /** Remembers the end of what was given to a group: what it has pulled but perhaps not consumed. */
  notePulled(group: string, topic: string, queueId: number, nextOffset: number): void {
    this.#pulled.set(group, topic, queueId, nextOffset);
  }

  /** The end of what was given to a group since the start of the broker, or `NO_OFFSET`. */
  pulled(group: string, topic: string, queueId: number): number {
    return this.#pulled.get(group, topic, queueId);
  }

  /** Moves a group: stored at once, and told to the client that next pulls from the queue. */
  reset(group: string, topic: string, queueId: number, offset: number): void {
    this.#setReset(group, topic, queueId, offset);
    this.#committed.set(group, topic, queueId, offset);
    this.#changed();
    this.#onReset?.(group, topic, queueId, this.#dataVersion);
  }

  /** Has the client that next pulls from a queue begin with its first message: the one that it knows is gone. */
  beginAnew(group: string, topic: string, queueId: number): void {
    this.#setReset(group, topic, queueId, 0);
  }

  /** The offset of a reset that no client has followed yet. */
  pendingReset(group: string, topic: string, queueId: number): number | undefined {
    const offset = this.#resets.get(group, topic, queueId);
    return offset === NO_OFFSET ? undefined : offset;
  }

  /** The same, and from now on the group counts as moved. */
  takeReset(group: string, topic: string, queueId: number): number | undefined {
    const offset = this.pendingReset(group, topic, queueId);
    if (offset === undefined) return undefined;
    this.#resets.remove(group, topic, queueId);
    this.#told.remove(group, topic, queueId);
    return offset;
  }

  /**
   * What a client is to be told that pulls from `queueOffset` on. It counts as moved when it pulls again or commits this:
   * for up to ten seconds, and when it stops, it commits where it was before. One that had the queue before may still
   * wait there, and does not care: whoever else pulls is told, too, unless it is there already.
   * @param connectionId undefined for a pull that has waited: it was sent before the reset, whoever was told since
   */
  tellReset(
    group: string,
    topic: string,
    queueId: number,
    queueOffset: number,
    connectionId: number | undefined,
  ): number | undefined {
    const offset = this.pendingReset(group, topic, queueId);
    if (offset === undefined) return undefined;
    const told = this.#told.get(group, topic, queueId);
    // who begins with the first message already has nothing to leave
    const isThere = queueOffset === offset && (offset === 0 || told !== NO_OFFSET);
    if (!isThere && told !== connectionId) {
      this.#told.set(group, topic, queueId, connectionId ?? NO_CONNECTION);
      return offset;
    }
    this.takeReset(group, topic, queueId);
    return undefined;
  }

  /** To be called when the offset of a reset was committed: a client that was told may pull from a slave from now on. */
  noteFollowed(group: string, topic: string, queueId: number): void {
    if (this.#told.get(group, topic, queueId) !== NO_OFFSET) this.takeReset(group, topic, queueId);
  }

  /** Of a slave: takes which resets wait at the master, in place of those before. */
  adoptResets(resets: readonly CommittedOffset[]): void {
    this.#mastersResets = tableOf(resets);
  }

  /** Of a slave: whether the master has moved a group that it has not told yet. */
  isResetAtMaster(group: string, topic: string, queueId: number): boolean {
    return this.#mastersResets.get(group, topic, queueId) !== NO_OFFSET;
  }

  /**
   * Of a slave: the master has made a queue anew. Positions are those of the old one until its table is copied again, and
   * groups would miss as many new messages.
   */
  goBackIn(topic: string, queueId: number): void {
    for (const group of this.groupsOf(topic)) {
      if (this.query(group, topic, queueId) > 0) this.#committed.set(group, topic, queueId, 0);
    }
    this.#isChanged = true;
  }

  /** Forgets all groups' positions in a topic. */
  removeTopic(topic: string): void {
    const gone = this.groupsOf(topic).flatMap((group) => this.#placesOf(group, topic));
    for (const table of this.#tables()) table.removeTopic(topic);
    this.#untold?.removeTopic(topic);
    this.#changed();
    this.#tellGone(gone);
  }

  /** Forgets a group's positions. */
  removeGroup(group: string): void {
    const gone = this.topicsOf(group).flatMap((topic) => this.#placesOf(group, topic));
    for (const table of this.#tables()) table.removeGroup(group);
    this.#untold?.removeGroup(group);
    this.#changed();
    this.#tellGone(gone);
  }

  /**
   * Cuts offsets above the end of their queue to it, and logs each: records that a power cut removed leave
   * their offsets to new messages, which the group would never see. Returns how many were cut.
   * @param maxOffsetOf the highest offset that a group can have there; -1: none
   */
  cutAbove(maxOffsetOf: (topic: string, queueId: number, group: string) => number): number {
    let count = 0;
    for (const [group, topic, queues] of this.#committed.entries()) {
      for (const [queueId, offset] of queues) {
        const maxOffset = maxOffsetOf(topic, queueId, group);
        if (offset <= maxOffset) continue;
        if (maxOffset >= 0) queues.set(queueId, maxOffset);
        else queues.delete(queueId);
        count++;
        logger.warn(
          "{group} was at {offset} in {topic} queue {queueId}, where it can't be beyond {maxOffset}: cut to it",
          {
            group,
            offset,
            topic,
            queueId,
            maxOffset,
          },
        );
      }
    }
    if (count > 0) this.#changed();
    return count;
  }

  /**
   * Of a slave: what was committed here and is further than in the master's table. The master should have it before
   * that table is adopted; `handedOver` tells that it has.
   */
  ahead(table: readonly CommittedOffset[], version: DataVersion): CommittedOffset[] {
    if (this.#untold === undefined || this.#untold.isEmpty) return [];
    return this.#untold.ahead(tableOf(table), version);
  }

  /**
   * Of a slave: takes the master's table and version in place of its own, but keeps what was committed here if it
   * is further; then the version stays, too, which is to be told with that.
   * @returns what was kept
   */
  adopt(table: readonly CommittedOffset[], version: DataVersion): CommittedOffset[] {
    const masters = tableOf(table);
    const kept = this.#untold?.ahead(masters, version) ?? [];
    // the group has been told there, or has come further
    for (const { group, topic, queueId, offset } of positionsOf(this.#resets)) {
      if (masters.get(group, topic, queueId) !== offset) this.#resets.remove(group, topic, queueId);
    }
    if (kept.length === 0 && version.equals(this.#dataVersion) && this.#committed.equals(masters)) return [];
    for (const { group, topic, queueId, offset } of kept) masters.set(group, topic, queueId, offset);
    // Should this broker become the master, another slave may not have heard of it.
    for (const { group, topic, queueId, offset } of positionsOf(this.#committed)) {
      if (masters.get(group, topic, queueId) < offset) this.#onReset?.(group, topic, queueId, version);
    }
    this.#committed = masters;
    if (kept.length === 0) this.#dataVersion = version;
    this.#isChanged = true;
    return kept;
  }

  /**
   * Of a slave: the group was moved at the master since this was committed here. A client that consumes here is told
   * where it is now.
   * @param offset there; NO_OFFSET where that is not known
   */
  movedSince(own: CommittedOffset, offset: number): void {
    this.handedOver(own);
    if (offset !== NO_OFFSET) this.#setReset(own.group, own.topic, own.queueId, offset);
  }

  /** Of a slave: this offset is not to be handed over to the master any more, which has it or does not want it. */
  handedOver(own: CommittedOffset): void {
    this.#untold?.remove(own);
  }

  /**
   * Of a master that was away: takes what groups have committed at a slave meanwhile, where it is further.
   * @param isWanted false leaves a position as it is
   * @returns how many positions have moved
   */
  takeFurther(table: readonly CommittedOffset[], isWanted: (offset: CommittedOffset) => boolean): number {
    let count = 0;
    for (const item of table) {
      const { group, topic, queueId, offset } = item;
      if (offset <= this.#committed.get(group, topic, queueId) || !isWanted(item)) continue;
      this.#committed.set(group, topic, queueId, offset);
      count++;
    }
    if (count > 0) this.#changed();
    return count;
  }

  /** All positions. */
  all(): Iterable<CommittedOffset> {
    return positionsOf(this.#committed);
  }

  /** Of a slave: whether there is any position that was not committed here since the start. */
  get hasMasters(): boolean {
    for (const { group, topic, queueId } of positionsOf(this.#committed)) {
      if (this.#untold?.has(group, topic, queueId) === false) return true;
    }
    return false;
  }

  /** The answer to GET_ALL_CONSUMER_OFFSET: the table, and for slaves of ours which resets wait here. */
  forSlaves(): Record<string, unknown> {
    const isAny = this.#resets.groups().length > 0;
    return isAny ? { ...this.toJson(), pendingResets: jsonOf(this.#resets) } : this.toJson();
  }

  /** What is stored; offsets are as they are when it is their turn. A value for one `stringifyJson`. */
  toJson(): Record<string, unknown> {
    const offsetTable = jsonOf(this.#committed);
    const dataVersion = this.#dataVersion.toJson();
    if (!this.#hasLightQueues) return { dataVersion, offsetTable };
    return { dataVersion, lmqOffsetTable: this.#lightEntries(), offsetTable };
  }

  /** Writes what was committed before the call, if anything. @throws the error of the disk */
  async flush(): Promise<void> {
    while (this.#writing !== undefined) await this.#writing.catch(() => {});
    if (!this.#isChanged && !this.#untold?.isChanged) return;
    this.#isChanged = false;
    this.#writing = this.#writeAll();
    try {
      await this.#writing;
    } catch (error) {
      this.#isChanged = true;
      throw error;
    } finally {
      this.#writing = undefined;
    }
  }

  /** Writes what is not written yet and stops writing. @throws ResponseError when it can't be written */
  async close(): Promise<void> {
    this.#timer.cancel();
    while (this.#writing !== undefined) await this.#writing.catch(() => {});
    this.#untold?.write(this.#dataVersion);
    if (this.#isChanged) this.#file.write(this.toJson());
    this.#isChanged = false;
  }

  /** What the master has to be told first: of what is in the table alone nobody would know that it is new. */
  async #writeAll(): Promise<void> {
    await this.#untold?.flush(this.#dataVersion);
    await this.#file.writeInPieces(jsonPieces(this.toJson()));
  }

  #setReset(group: string, topic: string, queueId: number, offset: number): void {
    this.#resets.set(group, topic, queueId, offset);
    this.#told.remove(group, topic, queueId);
  }

  async #flushLater(): Promise<void> {
    if (this.#writing !== undefined) return;
    try {
      await this.flush();
    } catch (error) {
      logger.error("consumer offsets can't be written: {error}; tried again at the next interval", { error });
    }
  }

  #load(): void {
    const decode = (object: JsonObject) => {
      this.#committed = tableOf(parseOffsets(object));
      this.#dataVersion = DataVersion.fromJson(object.dataVersion);
      return true;
    };
    if (this.#file.load(decode) === undefined) this.#fileBefore?.load(decode);
    for (const { group, topic, queueId, offset } of this.#untold?.restored() ?? []) {
      if (offset > this.query(group, topic, queueId)) this.#committed.set(group, topic, queueId, offset);
    }
  }

  /** `topic@group` to offset: light groups stand in both parts, for brokers that read only one of them. */
  *#lightEntries(): Iterable<[string, number]> {
    for (const [group, topic, queues] of this.#committed.entries()) {
      const offset = queues.get(0);
      if (isLightName(group) && offset !== undefined) yield [topic + SEPARATOR + group, offset];
    }
  }

  #placesOf(group: string, topic: string): Omit<CommittedOffset, "offset">[] {
    return [...this.queuesOf(group, topic)?.keys() ?? []].map((queueId) => ({ group, topic, queueId }));
  }

  /** A slave that has not heard of it would give the positions back to a master that was started again. */
  #tellGone(places: readonly Omit<CommittedOffset, "offset">[]): void {
    const { timestampMs } = this.#dataVersion;
    // a slave's version is still that of before its master did the same
    const version = this.#untold === undefined ? this.#dataVersion : this.#dataVersion.next(timestampMs);
    for (const { group, topic, queueId } of places) this.#onReset?.(group, topic, queueId, version);
  }

  #changed(): void {
    this.#isChanged = true;
    // a slave's tells what it knows of its master's
    if (this.#untold === undefined) this.#nextVersion();
  }

  /** Its time does not go back with the clock: it tells whether a table knows of a reset. */
  #nextVersion(): void {
    this.#dataVersion = this.#dataVersion.next(Math.max(this.#clock.nowMs(), this.#dataVersion.timestampMs));
  }

  #tables(): readonly OffsetTable[] {
    return [this.#committed, this.#pulled, this.#resets, this.#told];
  }
}
