// SPDX-License-Identifier: Apache-2.0
/**
 * Delivers delayed messages by copying them from their level's queue to their destination. Progress is one
 * queue offset per level, in `config/delayOffset.json`. It advances when a copy is stored and is saved once
 * the copy is flushed, so a crash may duplicate messages but skips none. [RMQ ScheduleMessageService]
 *
 * A message whose log file is deleted first waits on as a timed message, because its queue must stay sorted.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { nextTurn, Slices } from "../../base/loop/slices.ts";
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import { asInteger, type JsonObject, storedTable } from "../../protocol/bodies/json_fields.ts";
import { parseProperties } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { SCHEDULE_TOPIC } from "../../store/dispatch/queue_tags.ts";
import {
  type Appended,
  type AppendKind,
  type MessageDraft,
  MessageIllegalError,
  StoreRefusedError,
} from "../../store/types.ts";
import { isDeposed } from "../durability/put_outcome.ts";
import type { Outcome } from "../durability/durability.ts";
import type { JsonFile } from "../state/json_file.ts";
import { draftOfRecord, realPlaceOf } from "../../store/record_draft.ts";
import {
  entryPlace,
  type PlaceWatch,
  recordPlace,
  type UnreadablePlaces,
} from "../state/unreadable_places.ts";
import type { CarryMark } from "./carry_mark.ts";

const logger = getLogger(["rmq", "broker"]);

/** Queues are polled at least this often, because due times follow the wall clock, which can jump. */
const POLL_INTERVAL_MS = 500;
/** Limit per level on copies in flight to the disk. */
const MAX_IN_FLIGHT = 1024;

export interface DelayStore {
  readonly writtenOffset: number;
  readonly flushedOffset: number;
  /** Resolves once all earlier appends are durable. @throws when a flush has failed */
  flush(): Promise<void>;
  minOffset(topic: string, queueId: number): number;
  maxOffset(topic: string, queueId: number): number;
  queueIdsOf(topic: string): number[];
  storeTimestampOf(topic: string, queueId: number, queueOffset: number): number;
  queueEntry(
    topic: string,
    queueId: number,
    queueOffset: number,
  ): { physicalOffset: number; tagsCode: number } | undefined;
  logOffsetFrom(topic: string, queueId: number, queueOffset: number): number;
  readMessage(physicalOffset: number): MessageRecord | undefined;
}

export interface DelayDeliveryOptions {
  store: DelayStore;
  /** Calls back once the log up to `endOffset` is as durable as a send requires. */
  whenStored: (endOffset: number, settle: (outcome: Outcome) => void) => void;
  file: JsonFile;
  clock: Clock;
  unreadable: Pick<UnreadablePlaces, "watch">;
  /** Stores a message that is due. @throws StoreRefusedError, MessageIllegalError */
  append: (draft: MessageDraft, kind: AppendKind) => Appended;
  /** Makes a timed message of the copy for the destination. @throws if timers are off */
  asTimed: (draft: MessageDraft, dueMs: number) => MessageDraft;
  markOf: (level: number) => CarryMark;
  /** Whether a message has ended while it waited, as a retry does when its group is deleted. */
  isDropped?: (message: MessageRecord) => boolean;
  delayLevelsMs: readonly number[];
  delayOffsetFlushIntervalMs: number;
}

export class DelayDelivery {
  #options: DelayDeliveryOptions;
  #levels: Level[];
  #dataVersion: DataVersion;
  #periodicTimers: Timer[] = [];
  #dueTimer: Timer | undefined;
  /** Progress of levels beyond `#levels`. */
  #removedLevels: (readonly [level: number, offset: number])[];
  #persisted: string;
  #isKnown: boolean;
  /** Progress to save once the log is flushed to `writtenOffset`. */
  #due: { offsets: readonly number[]; writtenOffset: number } | undefined;

  constructor(options: DelayDeliveryOptions) {
    this.#options = options;
    const stored = options.file.load((object) => ({
      offsets: levelOffsets(object),
      dataVersion: DataVersion.fromJson(object.dataVersion),
    }));
    this.#dataVersion = stored?.dataVersion ?? DataVersion.initial(options.clock.nowMs());
    this.#levels = options.delayLevelsMs.map((delayMs, index) => {
      const offset = stored?.offsets.get(index + 1) ?? 0;
      return new Level(index + 1, delayMs, this.#clamp(index, offset), options, () => this.#schedulePoll());
    });
    this.#removedLevels = [...stored?.offsets ?? []].filter(([level]) => level > this.#levels.length);
    this.#persisted = this.#offsets().join();
    this.#isKnown = stored !== undefined;
  }

  /** Whether progress was loaded from the file or received from the master. */
  get isKnown(): boolean {
    return this.#isKnown;
  }

  start(): void {
    const { clock, delayOffsetFlushIntervalMs } = this.#options;
    this.#addRemovedLevels();
    for (const level of this.#levels) level.start();
    this.#periodicTimers = [
      clock.every(POLL_INTERVAL_MS, this.#poll),
      clock.every(delayOffsetFlushIntervalMs, () => this.persist()),
    ];
  }

  /** Queues of levels that are missing from the configuration are delivered with the last level's delay. */
  #addRemovedLevels(): void {
    const { store, delayLevelsMs } = this.#options;
    const offsets = new Map(this.#removedLevels);
    const lastQueueId = Math.max(...store.queueIdsOf(SCHEDULE_TOPIC));
    for (let index = this.#levels.length; index <= lastQueueId; index++) {
      const offset = this.#clamp(index, offsets.get(index + 1) ?? 0);
      offsets.delete(index + 1);
      this.#levels.push(
        new Level(index + 1, delayLevelsMs.at(-1)!, offset, this.#options, () => this.#schedulePoll()),
      );
    }
    this.#removedLevels = [...offsets];
  }

  /** Stops, flushes and saves the progress. Delivery can be started again. */
  async stop(): Promise<void> {
    this.#dueTimer?.cancel();
    for (const timer of this.#periodicTimers.splice(0)) timer.cancel();
    for (const level of this.#levels) level.stop();
    try {
      await this.#options.store.flush();
    } catch (error) {
      if (!isDeposed(error)) {
        logger.error("delayed messages may be delivered again at the next start: {error}", { error });
      }
    }
    this.persist();
  }

  /** Progress of each level: its next queue offset, and the end of its queue. */
  progress(): { level: number; offset: number; maxOffset: number }[] {
    return this.#levels.map(({ level, offset }) => ({
      level,
      offset,
      maxOffset: this.#options.store.maxOffset(SCHEDULE_TOPIC, level - 1),
    }));
  }

  /** The log offset of the first message that is not delivered yet; Infinity if none waits. @throws read errors */
  firstLogOffset(): number {
    const { store } = this.#options;
    const removed = new Map(this.#removedLevels);
    const offsets = store.queueIdsOf(SCHEDULE_TOPIC).map((queueId) =>
      store.logOffsetFrom(
        SCHEDULE_TOPIC,
        queueId,
        this.#levels[queueId]?.offset ?? removed.get(queueId + 1) ?? 0,
      )
    );
    return Math.min(...offsets);
  }

  /** See `LogHolder.carryForward`. */
  async carryForward(endOffset: number): Promise<void> {
    while (this.firstLogOffset() < endOffset) {
      for (const level of this.#levels) {
        if (this.#periodicTimers.length === 0) throw new Error("the broker is starting or stopping");
        await level.carrySome(endOffset);
      }
    }
  }

  /** The table as it is saved and sent to slaves. */
  toJson(): unknown {
    return this.#tableOf(this.#offsets());
  }

  /** Replaces a slave's progress with its master's. @throws ResponseError if the write fails */
  adopt(progress: ReadonlyMap<number, number>, version: DataVersion): void {
    this.#isKnown = true;
    const isSame = ({ level, offset }: Level) => offset === (progress.get(level) ?? 0);
    if (version.equals(this.#dataVersion) && this.#levels.every(isSame)) return;
    for (const level of this.#levels) level.moveTo(progress.get(level.level) ?? 0);
    this.#removedLevels = [...progress].filter(([level]) => level > this.#levels.length);
    this.#dataVersion = version;
    this.#due = undefined;
    const offsets = this.#offsets();
    this.#options.file.write(this.#tableOf(offsets));
    this.#persisted = offsets.join();
  }

  /** Saves the previous call's progress and then the current one, each only if its copies are flushed. */
  persist(): void {
    this.#writeDue();
    const offsets = this.#offsets();
    if (this.#due !== undefined || offsets.join() === this.#persisted) return;
    this.#due = { offsets, writtenOffset: this.#options.store.writtenOffset };
    this.#writeDue();
  }

  #poll = (): void => {
    const slices = new Slices(this.#options.clock);
    for (const level of this.#levels) level.deliverDue(slices);
    this.#schedulePoll();
  };

  /** Schedules an extra poll if a message is due before the next regular one. */
  #schedulePoll(): void {
    const { clock } = this.#options;
    const nextDueMs = Math.min(...this.#levels.map((level) => level.nextDueMs));
    this.#dueTimer?.cancel();
    const waitMs = nextDueMs - clock.nowMs();
    if (waitMs < POLL_INTERVAL_MS) this.#dueTimer = clock.after(Math.max(1, waitMs), this.#poll);
  }

  #writeDue(): void {
    if (this.#due === undefined || this.#options.store.flushedOffset < this.#due.writtenOffset) return;
    const { offsets } = this.#due;
    this.#due = undefined;
    this.#dataVersion = this.#dataVersion.next(this.#options.clock.nowMs());
    try {
      this.#options.file.write(this.#tableOf(offsets));
      this.#persisted = offsets.join();
    } catch (error) {
      logger.error("can't save the progress of delayed messages: {error}", { error });
    }
  }

  #offsets(): number[] {
    return this.#levels.map(({ offset }) => offset);
  }

  #tableOf(offsets: readonly number[]): unknown {
    const known = offsets.map((offset, index) => [index + 1, offset] as const);
    return {
      dataVersion: this.#dataVersion.toJson(),
      offsetTable: new Map([...known, ...this.#removedLevels].filter(([, offset]) => offset > 0)),
    };
  }

  /** Clamps saved progress to the queue's range, since the log may have been lost or expired. */
  #clamp(index: number, offset: number): number {
    const { store } = this.#options;
    const min = store.minOffset(SCHEDULE_TOPIC, index);
    const max = store.maxOffset(SCHEDULE_TOPIC, index);
    const clamped = Math.max(min, Math.min(offset, max));
    if (clamped !== offset) {
      logger.warn(
        "delay level {level}: progress {offset} is outside its queue ({min} to {max}); now {clamped}",
        { level: index + 1, offset, min, max, clamped },
      );
    }
    return clamped;
  }
}

/** One delay level. All its messages have the same delay, so its queue is sorted by due time. */
class Level {
  readonly level: number;
  readonly delayMs: number;
  /** Everything before is delivered and stored. */
  offset: number;
  #options: DelayDeliveryOptions;
  #onResumed: () => void;
  /** Everything before is delivered, perhaps not yet stored. */
  #nextOffset: number;
  #inFlightCount = 0;
  /** Delivery paused at the in-flight limit. */
  #hasMore = false;
  #isResuming = false;
  /** When the next message is due; Infinity if unknown. */
  nextDueMs = Infinity;
  #isStopped = false;
  #hasFailed = false;
  #watch: PlaceWatch;
  readonly #mark: CarryMark;
  /** Called when no copy is in flight any more. */
  #onSettled = () => {};

  /** @param onResumed called after a delivery between polls, which may have changed `nextDueMs` */
  constructor(
    level: number,
    delayMs: number,
    offset: number,
    options: DelayDeliveryOptions,
    onResumed: () => void,
  ) {
    this.level = level;
    this.delayMs = delayMs;
    this.offset = offset;
    this.#nextOffset = offset;
    this.#options = options;
    this.#onResumed = onResumed;
    this.#watch = options.unreadable.watch();
    this.#mark = options.markOf(level);
  }

  start(): void {
    this.#isStopped = false;
  }

  stop(): void {
    this.#isStopped = true;
  }

  moveTo(offset: number): void {
    this.offset = offset;
    this.#nextOffset = offset;
  }

  /** Delivers due messages. The next call retries any failure. */
  deliverDue(slices: Slices): void {
    if (this.#isStopped) return;
    this.nextDueMs = Infinity;
    try {
      this.#deliverDue(slices);
      this.#hasFailed = false;
    } catch (error) {
      // The store logs its own rejections.
      if (!this.#hasFailed && !(error instanceof StoreRefusedError)) {
        logger.error("delay level {level}: delivery failed, will retry: {error}", {
          level: this.level,
          error,
        });
      }
      this.#hasFailed = true;
    }
  }

  /** Stores copies of the messages before a log offset, for one time slice. Rejects if one is refused. */
  async carrySome(endOffset: number): Promise<void> {
    const { store, clock } = this.#options;
    const logOffsetOf = (offset: number) => store.logOffsetFrom(SCHEDULE_TOPIC, this.level - 1, offset);
    if (logOffsetOf(this.offset) >= endOffset) return;
    const from = this.#nextOffset;
    try {
      this.#deliverDue(new Slices(clock), endOffset);
    } finally {
      if (this.#nextOffset > from) this.#mark.append(Math.min(endOffset, logOffsetOf(this.#nextOffset)));
    }
    if (this.#inFlightCount > 0) {
      await new Promise<void>((resolve) => {
        this.#onSettled = resolve;
      });
    }
    await nextTurn();
  }

  /** @param carryEnd the messages before this log offset leave the queue, even if they are not due */
  #deliverDue(slices: Slices, carryEnd = 0): void {
    const { store, clock } = this.#options;
    const queueId = this.level - 1;
    const minOffset = store.minOffset(SCHEDULE_TOPIC, queueId);
    if (this.#nextOffset < minOffset) {
      logger.warn("delay level {level}: skipping {count} messages whose log files are deleted", {
        level: this.level,
        count: minOffset - this.#nextOffset,
      });
      this.offset = minOffset;
      this.#nextOffset = minOffset;
    }
    const maxOffset = store.maxOffset(SCHEDULE_TOPIC, queueId);
    this.#hasMore = false;
    while (this.#nextOffset < maxOffset) {
      this.#hasMore = this.#nextOffset - this.offset >= MAX_IN_FLIGHT;
      if (this.#hasMore) return;
      const entry = this.#entry(this.#nextOffset);
      if (typeof entry === "object" && entry.physicalOffset < this.#mark.offset) this.#skip();
      else if (entry !== "GIVEN_UP") {
        const isCarried = entry !== undefined && entry.physicalOffset < carryEnd;
        const waitsUntilMs = entry && !this.#isDue(entry.tagsCode, clock.nowMs())
          ? entry.tagsCode
          : undefined;
        if (waitsUntilMs !== undefined && !isCarried) {
          this.nextDueMs = waitsUntilMs;
          return;
        }
        if (carryEnd > 0 && entry !== undefined && !isCarried) return;
        const message = entry && this.#message(this.#nextOffset, entry.physicalOffset);
        if (message !== "GIVEN_UP") this.#deliver(message, isCarried ? "carry" : "copy", waitsUntilMs);
      }
      // Old messages may need slow disk reads.
      if (!slices.isOver) continue;
      this.#resumeLater();
      return;
    }
  }

  /** Continues in a later turn, so that requests are served in between. */
  #resumeLater(): void {
    // Keep a single continuation; otherwise each poll would add one that runs every turn.
    if (this.#isResuming) return;
    this.#isResuming = true;
    void nextTurn().then(() => {
      this.#isResuming = false;
      if (this.#isStopped) return;
      this.deliverDue(new Slices(this.#options.clock));
      this.#onResumed();
    });
  }

  /** Reads a queue entry, or skips it if it has stayed unreadable. @throws I/O errors until then */
  #entry(offset: number): { physicalOffset: number; tagsCode: number } | undefined | "GIVEN_UP" {
    const queueId = this.level - 1;
    try {
      const { store, delayLevelsMs } = this.#options;
      const entry = store.queueEntry(SCHEDULE_TOPIC, queueId, offset);
      if (entry === undefined || this.level <= delayLevelsMs.length) return entry;
      // The entry has the due time of a level that was removed.
      const dueMs = store.storeTimestampOf(SCHEDULE_TOPIC, queueId, offset) + this.delayMs;
      return { physicalOffset: entry.physicalOffset, tagsCode: Math.min(entry.tagsCode, dueMs) };
    } catch (error) {
      const what = `the entry of the delayed message ${offset} of level ${this.level}`;
      if (!this.#watch.givesUp(entryPlace(what, SCHEDULE_TOPIC, queueId, offset), error)) throw error;
      this.#skip();
      return "GIVEN_UP";
    }
  }

  /** Reads a message, or skips it if it has stayed unreadable. @throws I/O errors until then */
  #message(offset: number, physicalOffset: number): MessageRecord | undefined | "GIVEN_UP" {
    try {
      return this.#options.store.readMessage(physicalOffset);
    } catch (error) {
      const what = `the delayed message ${offset} of level ${this.level}`;
      if (!this.#watch.givesUp(recordPlace(what, physicalOffset), error)) throw error;
      this.#skip();
      return "GIVEN_UP";
    }
  }

  /**
   * A message stored before the clock was set back is delivered immediately if waiting would make it late by
   * more than its delay. No message is therefore off by more than its delay.
   */
  #isDue(dueMs: number, nowMs: number): boolean {
    return dueMs <= nowMs || dueMs > nowMs + 2 * this.delayMs;
  }

  /** Stores the copy of the message at `#nextOffset`. @throws if the store can't accept it now */
  #deliver(message: MessageRecord | undefined, kind: AppendKind, waitsUntilMs: number | undefined): void {
    const offset = this.#nextOffset;
    if (message !== undefined && this.#options.isDropped?.(message)) return this.#skip();
    const draft = message && restore(message);
    if (draft === undefined) {
      logger.warn("delay level {level}: skipping the message at {offset}: unreadable or no destination", {
        level: this.level,
        offset,
      });
      this.#skip();
      return;
    }
    let appended: Appended;
    try {
      const { append, asTimed } = this.#options;
      appended = append(waitsUntilMs === undefined ? draft : asTimed(draft, waitsUntilMs), kind);
    } catch (error) {
      if (!(error instanceof MessageIllegalError) || waitsUntilMs !== undefined) throw error;
      logger.error("delay level {level}: skipping a message: {error}", { level: this.level, error });
      this.#skip();
      return;
    }
    this.#nextOffset = offset + 1;
    this.#inFlightCount++;
    this.#options.whenStored(appended.endOffset, (outcome) => this.#onStored(offset, outcome));
  }

  #skip(): void {
    if (this.offset === this.#nextOffset) this.offset++;
    this.#nextOffset++;
  }

  #onStored(offset: number, outcome: Outcome): void {
    this.#inFlightCount--;
    if (outcome instanceof Error) this.#nextOffset = this.offset;
    // Also advance past messages skipped after the last copy.
    else if (this.#inFlightCount === 0) this.offset = this.#nextOffset;
    else if (offset + 1 > this.offset && offset < this.#nextOffset) this.offset = offset + 1;
    if (this.#hasMore && this.offset === this.#nextOffset) this.#resumeLater();
    if (this.#inFlightCount === 0) this.#onSettled();
  }
}

/** The offsets of `delayOffset.json` and of the response to GET_ALL_DELAY_OFFSET, by level. */
export function levelOffsets(object: JsonObject): Map<number, number> {
  const offsets = Object.entries(storedTable(object, "offsetTable"));
  return new Map(offsets.map(([level, offset]) => [Number(level), asInteger(offset, 0)]));
}

/** The copy for the destination, or undefined without one. As in Apache, it keeps the delay properties. */
function restore(message: MessageRecord): MessageDraft | undefined {
  const propertyMap = parseProperties(message.properties);
  const place = realPlaceOf(propertyMap, SCHEDULE_TOPIC);
  return place && draftOfRecord(message, place, propertyMap, message.properties);
}
