// SPDX-License-Identifier: Apache-2.0
/**
 * Pending timed messages on disk: wheel, timer log and checkpoint, in Apache's formats.
 *
 * All of it is derived from the CommitLog. Inconsistent files (missing, damaged, or of another precision) are
 * rebuilt from the timer topic. Invariants:
 *
 * 1. The checkpoint covers only durable data. A flush syncs the CommitLog (the timed messages and their
 * delivered copies), then the timer log, the wheel and the checkpoint.
 * 2. At startup the timer log after the checkpoint is replayed into the wheel, up to the first unit whose
 * message is not in the CommitLog.
 * 3. Messages from the checkpoint's queue offset on are processed again; `isKnown` detects duplicates.
 */
import { join } from "node:path";
import { getLogger } from "@logtape/logtape";
import { type Files, isSpaceError, lacksDescriptors } from "../files/files.ts";
import { StoreCorruptError } from "../types.ts";
import { TimerCheckpoint, type TimerCheckpointValues } from "./timer_checkpoint.ts";
import { type PlacedUnit, TimerLog } from "./timer_log.ts";
import { type TimerUnit, UNIT_BYTES, UnitMagic } from "./timer_unit.ts";
import { isEmptied, type Slot, TimerWheel } from "./timer_wheel.ts";
import { TopicUnits } from "./topic_units.ts";

const logger = getLogger(["rmq", "store"]);

/** An earlier slot time means that the wheel was written at another precision. */
const EARLIEST_MS = Date.UTC(2014, 0);
/** Dirty slots that trigger an early flush. */
const MAX_DIRTY_SLOTS = 50_000;
/** A timer log up to this size is replayed in full at startup; a longer one only after the checkpoint. */
const MAX_COMPARED_BYTES = 4 << 20;
const SNAPSHOT = /^timerwheel\.[0-9]+$/;

export interface PendingTimersOptions {
  files: Files;
  storeDirectory: string;
  precisionMs: number;
  logFileBytes: number;
  nowMs: () => number;
  /** End of the CommitLog after its recovery. */
  endOffset: number;
  /** The messages before this offset of the CommitLog have later copies, and are not counted. */
  carriedOffset?: number | undefined;
  /** Makes durable what was appended to the CommitLog before. */
  flushCommitLog: () => Promise<void>;
  /** Wheel size, for tests. */
  slotCount?: number;
}

export interface TimerPut extends Omit<TimerUnit, "previousPosition"> {}

export class PendingTimers {
  readonly precisionMs: number;
  /** Grows whenever all units are discarded. */
  resetCount = 0;
  #options: PendingTimersOptions;
  #checkpoint: TimerCheckpoint;
  #log!: TimerLog;
  #wheel!: TimerWheel;
  #topicUnits!: TopicUnits;
  #readTimeMs: number;
  #queueOffset: number;
  #masterQueueOffset: number;
  #masterReadTimeMs: number;
  /** Sum over the slots that are not delivered. */
  #count = 0;
  #countsByTopic: Map<number, number> | undefined;
  /** Cursor of `isKnown` over the previous run's units after its checkpoint, and the earliest valid time. */
  #known = { position: 0, end: 0, fromMs: 0 };
  /** End of the timer log when `#queueOffset` was set; later messages may be processed again. */
  #passedPosition = 0;
  #isDirty = false;
  #flushing: Promise<void> | undefined;
  #deleting: Promise<void> | undefined;
  #syncFailure: unknown;

  /** Opens the files, or starts empty. @throws I/O errors */
  static open(options: PendingTimersOptions): PendingTimers {
    const path = join(options.storeDirectory, "config", "timercheck");
    const checkpoint = TimerCheckpoint.open(path, options.files);
    try {
      return new PendingTimers(options, checkpoint);
    } catch (error) {
      checkpoint.close();
      throw error;
    }
  }

  private constructor(options: PendingTimersOptions, checkpoint: TimerCheckpoint) {
    this.#options = options;
    this.precisionMs = options.precisionMs;
    this.#checkpoint = checkpoint;
    const { readTimeMs, queueOffset, masterQueueOffset, dataVersion } = checkpoint.values;
    const nowMs = options.nowMs();
    // A future read time is valid if the clock was set back, but not beyond the checkpoint's own timestamp.
    this.#masterReadTimeMs = Math.min(readTimeMs, Math.max(nowMs, dataVersion.timestampMs));
    this.#readTimeMs = this.#momentOf(Math.min(this.#masterReadTimeMs, nowMs));
    this.#queueOffset = Math.min(queueOffset, masterQueueOffset);
    this.#masterQueueOffset = masterQueueOffset;
    const files = this.#openFiles();
    const problem = files.problem ?? this.#recover(files);
    if (problem === undefined) {
      this.#log = files.log!;
      this.#wheel = files.wheel!;
      this.#passedPosition = Math.min(checkpoint.values.logFlushPosition, this.#log.endPosition);
    } else {
      files.log?.closeFiles();
      files.wheel?.close();
      this.#reset(problem);
    }
  }

  /** Slots before this time are delivered. */
  get readTimeMs(): number {
    return this.#readTimeMs;
  }

  /** Messages of the timer topic before this offset have been processed. */
  get queueOffset(): number {
    return this.#queueOffset;
  }

  /**
   * Messages before this offset and due before `masterReadTimeMs` were delivered by the master or a past run.
   */
  get masterQueueOffset(): number {
    return this.#masterQueueOffset;
  }

  get masterReadTimeMs(): number {
    return this.#masterReadTimeMs;
  }

  /** Pending messages. */
  get count(): number {
    return this.#count;
  }

  /** Pending messages at startup by topic hash; undefined if there were too many, or during a rebuild. */
  get countsByTopic(): ReadonlyMap<number, number> | undefined {
    return this.#countsByTopic;
  }

  /** Whether `units` or `unitsOf` has missed a unit. */
  get isDamaged(): boolean {
    return this.#log.isDamaged;
  }

  /** Whether changes should be flushed without waiting. */
  get isFull(): boolean {
    return this.#wheel.dirtyCount >= MAX_DIRTY_SLOTS;
  }

  /** The current progress, for slaves. */
  get checkpoint(): TimerCheckpointValues {
    return {
      ...this.#checkpoint.values,
      readTimeMs: this.#savedReadTimeMs,
      queueOffset: this.#queueOffset,
      masterQueueOffset: this.#masterQueueOffset,
    };
  }

  /** While catching up, the old read time still marks which messages were delivered. */
  get #savedReadTimeMs(): number {
    const isCatchingUp = this.#queueOffset < this.#masterQueueOffset;
    return isCatchingUp ? Math.min(this.#masterReadTimeMs, this.#readTimeMs) : this.#readTimeMs;
  }

  countAt(timeMs: number): number {
    return this.#wheel.get(timeMs)?.count ?? 0;
  }

  countBetween(fromMs: number, beforeMs: number): number {
    return this.#count === 0 ? 0 : this.#wheel.countBetween(fromMs, beforeMs);
  }

  /**
   * Adds a message to its slot. @throws I/O errors; nothing is added then
   * @param dueMs later than the slot if the message must be rolled
   * @returns false while the slot holds undelivered messages for another time
   */
  put(put: TimerPut, dueMs = put.slotTimeMs): boolean {
    const { slotTimeMs } = put;
    const occupant = this.#wheel.occupant(slotTimeMs);
    const isOther = occupant !== undefined && occupant.timeMs !== slotTimeMs;
    if (isOther && occupant.timeMs >= this.#readTimeMs && !isEmptied(occupant)) return false;
    const slot = isOther ? undefined : this.slot(slotTimeMs);
    const { magic, writeTimeMs, physicalOffset, messageBytes, topicHash } = put;
    const previousPosition = slot?.lastPosition ?? -1;
    const unit = {
      previousPosition,
      magic,
      writeTimeMs,
      slotTimeMs,
      physicalOffset,
      messageBytes,
      topicHash,
    };
    const position = this.#log.append(unit);
    this.#topicUnits.add(position, unit, dueMs);
    const step = stepOf(put);
    this.#wheel.put({
      timeMs: slotTimeMs,
      firstPosition: slot?.firstPosition ?? position,
      lastPosition: position,
      count: (slot?.count ?? 0) + step,
    });
    this.#count += step;
    this.#isDirty = true;
    return true;
  }

  /** Stops counting an undelivered unit, whose message has a later copy. */
  discount(unit: TimerUnit): void {
    const slot = this.slot(this.#momentOf(unit.slotTimeMs));
    if (slot === undefined) return;
    this.#wheel.put({ ...slot, count: slot.count - stepOf(unit) });
    this.#count -= stepOf(unit);
    this.#isDirty = true;
  }

  /** Writes what was put. @throws I/O errors; the next call retries */
  write(): void {
    this.#log.write();
  }

  /**
   * Whether a previous run already added this message. Call once per message, in order. Units for times
   * before the checkpoint do not count: the clock was set back, and they may not have been delivered.
   */
  isKnown(physicalOffset: number): boolean {
    const known = this.#known;
    while (known.position < known.end) {
      const unit = this.#log.read(known.position);
      if (unit === undefined) {
        known.position = this.#log.nextFileStart(known.position);
        continue;
      }
      if (unit.physicalOffset > physicalOffset) return false;
      known.position += UNIT_BYTES;
      if (unit.physicalOffset === physicalOffset) return this.#momentOf(unit.slotTimeMs) >= known.fromMs;
    }
    return false;
  }

  /** Records that the messages before `queueOffset` are in the wheel, or delivered and stored. */
  passQueue(queueOffset: number): void {
    if (queueOffset === this.#queueOffset) return;
    this.#queueOffset = queueOffset;
    if (this.#known.position >= this.#known.end) this.#passedPosition = this.#log.endPosition;
    if (queueOffset > this.#masterQueueOffset) this.#masterQueueOffset = queueOffset;
    this.#isDirty = true;
  }

  /** Clamps the progress to the timer topic. If the topic lost its tail, the files are rebuilt. */
  fitQueue(minOffset: number, maxOffset: number): void {
    const within = (offset: number) => Math.max(minOffset, Math.min(offset, maxOffset));
    this.#masterQueueOffset = within(this.#masterQueueOffset);
    if (this.#queueOffset > maxOffset) {
      const problem = `the timer topic ends at ${maxOffset}, not at ${this.#queueOffset}`;
      this.#log.closeFiles();
      this.#wheel.close();
      this.#reset(problem);
    }
    this.#queueOffset = within(this.#queueOffset);
    if (this.#queueOffset < maxOffset) this.#makeRoom();
  }

  /**
   * Moves the read time back so that overdue unprocessed messages get slots, using at most half the wheel.
   */
  #makeRoom(): void {
    const halfMs = Math.floor(this.#wheel.slotCount / 2) * this.precisionMs;
    const nowMs = this.#options.nowMs();
    const fromMs = this.#momentOf(Math.max(Math.min(this.#masterReadTimeMs, nowMs), nowMs - halfMs));
    if (fromMs < this.#readTimeMs || this.nextSlot(fromMs) === undefined) this.#readTimeMs = fromMs;
  }

  /** The first time before `beforeMs` whose slot is not delivered. */
  nextSlot(beforeMs: number): number | undefined {
    return this.#wheel.next(this.#readTimeMs, beforeMs);
  }

  slot(timeMs: number): Slot | undefined {
    const slot = this.#wheel.get(timeMs);
    return slot === undefined || isEmptied(slot) ? undefined : slot;
  }

  /** The unit at a position, if it belongs to a slot. */
  unit(position: number, slotTimeMs: number): TimerUnit | undefined {
    const unit = this.#log.read(position);
    return unit !== undefined && this.#momentOf(unit.slotTimeMs) === slotTimeMs ? unit : undefined;
  }

  /** The undelivered units among those of `TopicUnits.find`. Between two steps, the files may change. */
  unitsOf(topicHash: number, beforeMs: () => number): Generator<TimerUnit | undefined> {
    return this.#undelivered(this.#topicUnits.find(topicHash, this.#readTimeMs, beforeMs));
  }

  /** Like `unitsOf`, for all topics, in the order of their messages in the CommitLog. */
  units(): Generator<TimerUnit | undefined> {
    return this.#undelivered(this.#topicUnits.all(this.#readTimeMs));
  }

  *#undelivered(found: Iterable<PlacedUnit | undefined>): Generator<TimerUnit | undefined> {
    const topicUnits = this.#topicUnits;
    for (const placed of found) {
      const slot = placed && this.slot(this.#momentOf(placed.unit.slotTimeMs));
      // After the clock was set back, a slot is used a second time.
      yield slot !== undefined && placed!.position >= slot.firstPosition ? placed!.unit : undefined;
      if (topicUnits !== this.#topicUnits) return;
    }
  }

  /** Positions before this one are deleted: their messages are gone. */
  get minPosition(): number {
    return this.#log.minPosition;
  }

  /** Records that all slots before `timeMs` are delivered and their copies stored. */
  passTime(timeMs: number): void {
    if (timeMs <= this.#readTimeMs) return;
    const slot = this.#wheel.get(this.#readTimeMs);
    if (slot !== undefined) {
      this.#count -= slot.count;
      this.#isDirty = true;
    }
    this.#readTimeMs = timeMs;
  }

  /** Handles a clock that was set back, without delivering twice. Do not call during a slot's delivery. */
  turnBack(timeMs: number): void {
    this.#empty(this.#wheel, timeMs, this.#readTimeMs);
    this.#readTimeMs = Math.min(timeMs, this.#readTimeMs);
    this.#isDirty = true;
  }

  /** Empties delivered slots whose time will repeat. @param endPosition slots with later units stay */
  #empty(wheel: TimerWheel, fromMs: number, beforeMs: number, endPosition = Infinity): void {
    if (fromMs >= beforeMs) return;
    const delivered: number[] = [];
    wheel.scan(({ timeMs, lastPosition }) => {
      if (timeMs >= fromMs && timeMs < beforeMs && lastPosition < endPosition) delivered.push(timeMs);
    });
    for (const timeMs of delivered) wheel.empty(timeMs);
  }

  /**
   * Discards a damaged wheel and timer log. `queueOffset` becomes 0, and the caller adds again all messages
   * due from `readTimeMs` on. Do not call during a slot's delivery.
   * @param onBegun called synchronously after the reset, before a stale `passQueue` could skip messages
   */
  async rebuild(problem: string, onBegun: () => void): Promise<void> {
    // New files may reuse old names. Loop, because one task may restart while the other is awaited.
    while (this.#flushing !== undefined || this.#deleting !== undefined) {
      await Promise.allSettled([this.#flushing, this.#deleting]);
    }
    this.#log.closeFiles();
    this.#wheel.close();
    // Not `#readTimeMs`: overdue messages from a previous run may not have been added yet.
    this.#masterReadTimeMs = this.#savedReadTimeMs;
    this.#reset(problem);
    onBegun();
  }

  /**
   * Makes all changes durable; concurrent calls share one flush. Idle time alone causes no write.
   * @throws I/O errors; after a failed sync, always until a restart
   */
  flush(): Promise<void> {
    if (!this.#isDirty) return this.#flushing ?? Promise.resolve();
    this.#flushing ??= this.#flush().finally(() => {
      this.#flushing = undefined;
    });
    return this.#flushing;
  }

  /** Like `flush`, but also saves an advanced read time. */
  async flushAll(): Promise<void> {
    await this.#flushing?.catch(() => {});
    await this.#deleting?.catch(() => {});
    const { readTimeMs } = this.#checkpoint.values;
    if (readTimeMs > 0 && readTimeMs !== this.#readTimeMs) this.#isDirty = true;
    await this.flush();
  }

  /**
   * Deletes timer log files whose messages have expired. Concurrent calls share one run. @throws I/O errors
   */
  deleteBefore(minPhysicalOffset: number): Promise<void> {
    this.#topicUnits.dropBefore(this.#readTimeMs);
    this.#deleting ??= this.#log.deleteBefore(minPhysicalOffset)
      .finally(() => {
        this.#deleting = undefined;
      });
    return this.#deleting;
  }

  /** Call after a last flush. */
  close(): void {
    this.#log.closeFiles();
    this.#wheel.close();
    this.#checkpoint.close();
  }

  async #flush(): Promise<void> {
    if (this.#syncFailure !== undefined) throw this.#syncFailure;
    this.#log.write();
    this.#isDirty = false;
    const { nowMs, flushCommitLog } = this.#options;
    const { stateVersion, counter } = this.#checkpoint.values.dataVersion;
    const values: TimerCheckpointValues = {
      readTimeMs: this.#savedReadTimeMs,
      logFlushPosition: this.#passedPosition,
      queueOffset: this.#queueOffset,
      masterQueueOffset: this.#masterQueueOffset,
      dataVersion: { stateVersion, timestampMs: nowMs(), counter: counter + 1 },
    };
    this.#wheel.beginFlush();
    try {
      await flushCommitLog();
      await this.#sync(() => this.#log.sync());
      await this.#sync(() => this.#wheel.flush());
      await this.#checkpoint.write(values);
    } catch (error) {
      this.#isDirty = true;
      throw error;
    }
  }

  /** A failed sync is final, because a retry may falsely succeed. */
  async #sync(sync: () => Promise<void>): Promise<void> {
    try {
      await sync();
    } catch (error) {
      if (!isSpaceError(error) && !lacksDescriptors(error)) this.#syncFailure = error;
      throw error;
    }
  }

  #momentOf(timeMs: number): number {
    return timeMs - timeMs % this.precisionMs;
  }

  #openFiles(): { log?: TimerLog | undefined; wheel?: TimerWheel; problem?: string } {
    const { files, storeDirectory, logFileBytes: fileBytes, precisionMs, slotCount } = this.#options;
    const { logFlushPosition, queueOffset } = this.#checkpoint.values;
    const isToBeMade = logFlushPosition === 0 && queueOffset === 0 && this.#masterQueueOffset > 0;
    const hasFiles = files.stat(join(storeDirectory, "timerwheel")) !== undefined ||
      files.list(join(storeDirectory, "timerlog")).length > 0;
    // The files may refer to a different log if this broker has been a slave since.
    if (isToBeMade && hasFiles) return { problem: "the checkpoint does not know of these files" };
    if (files.list(storeDirectory).some((name) => SNAPSHOT.test(name))) {
      return { problem: "the wheel is in snapshots (timerWheelSnapshotFlush)" };
    }
    let log: TimerLog | undefined;
    try {
      log = TimerLog.open({ directory: join(storeDirectory, "timerlog"), fileBytes, files });
      const path = join(storeDirectory, "timerwheel");
      return { log, wheel: TimerWheel.open({ path, files, precisionMs, slotCount }) };
    } catch (error) {
      if (!(error instanceof StoreCorruptError)) throw error;
      return { log, problem: error.message };
    }
  }

  /** @returns why the files cannot be trusted, or undefined */
  #recover({ log, wheel }: { log?: TimerLog | undefined; wheel?: TimerWheel }): string | undefined {
    const { logFlushPosition } = this.#checkpoint.values;
    if (log === undefined || wheel === undefined) return "files are missing";
    const { minPosition, fileEnd } = log;
    if (logFlushPosition > fileEnd || (logFlushPosition > 0 && logFlushPosition < minPosition)) {
      return `the timer log does not reach from ${minPosition} to ${logFlushPosition}`;
    }
    if (!wheel.isInFile && logFlushPosition > minPosition) return "the wheel is missing";
    const deliveredMs = this.#momentOf(this.#masterReadTimeMs);
    const roundMs = this.#readTimeMs + wheel.slotCount * this.precisionMs;
    this.#empty(wheel, this.#readTimeMs, Math.min(roundMs, deliveredMs), logFlushPosition);
    // If the clock starts in 1970, keep the slots in between: they reveal a changed precision.
    this.#empty(wheel, Math.max(roundMs, EARLIEST_MS), deliveredMs, logFlushPosition);
    let from = -1;
    const counts = new Map<number, number>();
    const begin = logFlushPosition - minPosition > MAX_COMPARED_BYTES ? logFlushPosition : minPosition;
    log.recover(begin, logFlushPosition, (position, unit) => {
      if (unit.physicalOffset + unit.messageBytes > this.#options.endOffset) return false;
      const isCovered = position < logFlushPosition;
      if (from < 0 && !isCovered) from = position;
      if (
        this.#replay(wheel, position, unit, isCovered) &&
        unit.physicalOffset >= (this.#options.carriedOffset ?? 0)
      ) {
        counts.set(unit.topicHash, (counts.get(unit.topicHash) ?? 0) + stepOf(unit));
      }
      return true;
    });
    if (begin === minPosition && this.#queueOffset === this.#masterQueueOffset) this.#countsByTopic = counts;
    const end = log.endPosition;
    if (end < logFlushPosition) return `the timer log ends at ${end}, and not at ${logFlushPosition}`;
    if (from >= 0) this.#isDirty = true;
    this.#known = { position: from < 0 ? end : from, end, fromMs: this.#readTimeMs };
    return this.#countSlots(wheel, log);
  }

  /** Applies a unit that the wheel may lack. @returns whether the unit is pending */
  #replay(wheel: TimerWheel, position: number, unit: TimerUnit, isCovered: boolean): boolean {
    const timeMs = this.#momentOf(unit.slotTimeMs);
    if (timeMs < (isCovered ? this.#momentOf(this.#masterReadTimeMs) : this.#readTimeMs)) return false;
    const slot = wheel.get(timeMs);
    const isApplied = slot !== undefined && slot.lastPosition >= position;
    const isThere = !isApplied || slot.firstPosition <= position;
    if (isApplied && isCovered) return isThere;
    const step = isApplied ? 0 : stepOf(unit);
    wheel.put({
      timeMs,
      firstPosition: slot?.firstPosition ?? position,
      lastPosition: isApplied ? slot.lastPosition : position,
      count: (slot?.count ?? 0) + step,
    });
    return isThere;
  }

  /** Whether any pending message was added while the clock was far ahead. */
  get hasTooLate(): boolean {
    const latestMs = this.#latestMs(this.#wheel);
    let isFound = false;
    this.#wheel.scan((slot) => {
      isFound ||= slot.timeMs > latestMs && !isEmptied(slot);
    });
    return isFound;
  }

  /** A later slot would collide with one a full rotation earlier, and block the messages after it. */
  #latestMs(wheel: TimerWheel): number {
    const nowMs = this.#options.nowMs();
    // With an unset clock, use 2058: slots written at half the precision all appear later than that.
    return nowMs < EARLIEST_MS ? 2 * EARLIEST_MS : nowMs + wheel.slotCount * this.precisionMs;
  }

  #countSlots(wheel: TimerWheel, log: TimerLog): string | undefined {
    const { minPosition: logStart, endPosition: logEnd } = log;
    const latestMs = this.#latestMs(wheel);
    let problem: string | undefined;
    let earliestMs = Infinity;
    let pendingPosition = logEnd;
    this.#count = 0;
    wheel.scan((slot) => {
      if (isEmptied(slot)) return;
      const { timeMs, firstPosition, lastPosition, count } = slot;
      if (timeMs < EARLIEST_MS || timeMs > latestMs) {
        problem =
          `the wheel has a slot for ${timeMs}, as if timerPrecisionMs had not been ${this.precisionMs}, ` +
          "or the clock had been far ahead";
      } else if (timeMs >= this.#readTimeMs) {
        if (firstPosition < logStart || lastPosition >= logEnd) {
          const units = `${firstPosition} to ${lastPosition}`;
          problem = `the wheel has units from ${units}, the timer log from ${logStart} to ${logEnd}`;
        }
        this.#count += count;
        earliestMs = Math.min(earliestMs, timeMs);
        pendingPosition = Math.min(pendingPosition, firstPosition);
      }
    });
    this.#topicUnits = new TopicUnits(log, pendingPosition);
    // Skip the time in which nothing is due.
    const quietMs = Math.min(earliestMs, this.#momentOf(this.#options.nowMs()));
    if (problem === undefined) this.#readTimeMs = Math.max(this.#readTimeMs, quietMs);
    return problem;
  }

  /** Discards all units but keeps the delivery progress. */
  #reset(problem: string): void {
    this.resetCount++;
    this.#countsByTopic = undefined;
    this.#queueOffset = 0;
    this.#count = 0;
    this.#known = { position: 0, end: 0, fromMs: 0 };
    this.#passedPosition = 0;
    this.#isDirty = false;
    // Write the checkpoint before removing the files, in case of a crash in between.
    this.#checkpoint.writeNow({
      ...this.#checkpoint.values,
      readTimeMs: this.#masterReadTimeMs,
      logFlushPosition: 0,
      queueOffset: 0,
      masterQueueOffset: this.#masterQueueOffset,
    });
    this.#removeFiles();
    const files = this.#openFiles();
    if (files.problem !== undefined) throw new StoreCorruptError(this.#options.storeDirectory, files.problem);
    this.#log = files.log!;
    this.#wheel = files.wheel!;
    this.#topicUnits = new TopicUnits(this.#log, this.#log.endPosition);
    // The files whose sync failed are gone.
    this.#syncFailure = undefined;
    // Log only on success: failures are retried every second.
    logger.warn("{problem}: rebuilding the timer wheel and timer log from the CommitLog", { problem });
  }

  #removeFiles(): void {
    const { files, storeDirectory } = this.#options;
    const directory = join(storeDirectory, "timerlog");
    for (const name of files.list(directory).sort().reverse()) files.remove(join(directory, name));
    for (const name of files.list(storeDirectory)) {
      if (name === "timerwheel" || SNAPSHOT.test(name)) files.remove(join(storeDirectory, name));
    }
    if (files.stat(directory) !== undefined) files.syncDirectory(directory);
    files.syncDirectory(storeDirectory);
  }
}

/** A unit's contribution to the pending count. */
function stepOf({ magic }: { readonly magic: number }): number {
  return (magic & UnitMagic.DELETE) !== 0 ? -1 : 1;
}
