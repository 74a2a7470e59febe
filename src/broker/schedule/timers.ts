// SPDX-License-Identifier: Apache-2.0
/**
 * Runs timed messages: `PendingTimers` holds the wheel, `TimerIntake` fills it and `TimerDelivery` drains it.
 * [RMQ TimerMessageStore]
 */
import { join } from "node:path";
import { getLogger } from "@logtape/logtape";
import { atMost } from "../../base/loop/at_most.ts";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import type { BrokerSettings, TimerSettings } from "../../config/broker_settings.ts";
import type { Files } from "../../store/files/files.ts";
import { OwnFiles, ownPath } from "../../store/files/own_files.ts";
import { PendingTimers } from "../../store/timer/pending_timers.ts";
import { encodeTimerCheckpoint } from "../../store/timer/timer_checkpoint.ts";
import type { TimerUnit } from "../../store/timer/timer_unit.ts";
import { WHEEL_SLOTS } from "../../store/timer/timer_wheel.ts";
import type { Appended, AppendKind, MessageDraft } from "../../store/types.ts";
import { isDeposed } from "../durability/put_outcome.ts";
import type { UnreadablePlaces } from "../state/unreadable_places.ts";
import { CopiedTimers } from "./copied_timers.ts";
import { type CopierOptions, MessageCopier } from "./copier.ts";
import { JsonFile } from "../state/json_file.ts";
import { ClockSetback } from "./clock_setback.ts";
import { MessageReader, type MessageReaderStore } from "./message_reader.ts";
import { toReviveTopicOf } from "./revive_topic.ts";
import { TimerCarry, type TimerCarryOptions } from "./timer_carry.ts";
import { TimerDelivery, type TimerDeliveryOptions } from "./timer_delivery.ts";
import { TimerHistory } from "./timer_history.ts";
import { type IntakeStore, TimerIntake } from "./timer_intake.ts";
import { TimerMetrics } from "./timer_metrics.ts";
import { isTimed, TIMER_TOPIC, withTimer } from "./timer_request.ts";

const logger = getLogger(["rmq", "broker"]);

/** How often the timer topic and due slots are polled. */
const POLL_INTERVAL_MS = 500;
/** The poll interval while messages are arriving. */
const BUSY_POLL_MS = 100;
const CLEAN_INTERVAL_MS = 30_000;
const METRICS_INTERVAL_MS = 5000;
/** Retry interval for failed writes. */
const PAUSE_MS = 500;
/** How long shutdown waits for a partly delivered slot, which would otherwise cause duplicates. */
const LAST_SLOT_MS = 3000;
/** Slots kept empty so that the wheel does not wrap onto itself. */
const BLANK_SLOTS = 60;

export interface TimersStore extends IntakeStore, MessageReaderStore {
  readonly minPhysicalOffset: number;
  readonly maxPhysicalOffset: number;
  /** Store time of a message; -1 if it can't be read. */
  readonly refusal?: { readonly reason: string } | undefined;
  storeTimestampOf(topic: string, queueId: number, queueOffset: number): number;
  /** Resolves once all earlier appends are durable. @throws when a flush has failed */
  flush(): Promise<void>;
  /** Calls `listener` when appended records could not be stored. */
  onLoss(listener: () => void): void;
}

export interface TimersOptions {
  store: TimersStore;
  files: Files;
  clock: Clock;
  storeDirectory: string;
  /**
   * A slave is idle until it is started as acting master. It then rebuilds the wheel from the CommitLog,
   * without the messages that its master delivered.
   */
  isSlave?: boolean;
  /** Some of these can change at runtime. */
  settings: () => TimerSettings & Pick<BrokerSettings, "fileReservedHours" | "clusterName">;
  whenStored: CopierOptions["whenStored"];
  /** Stores a message that is due, or a copy that goes on waiting. @throws StoreRefusedError, MessageIllegalError */
  append: (draft: MessageDraft, kind: AppendKind) => Appended;
  carrying: Pick<TimerCarryOptions, "mark" | "hasLaterRoll">;
  unreadable: Pick<UnreadablePlaces, "watch">;
  hasTopic: (topic: string) => boolean;
  isDropped?: TimerDeliveryOptions["isDropped"];
  /** The size of the wheel, for tests. */
  slotCount?: number;
}

/** Runtime statistics for operators. */
export interface TimerStatus {
  /** How long the oldest due slot has been due. */
  readBehindMs: number;
  /** Messages that wait to be put into the wheel. */
  offsetBehind: number;
  /** Messages in the wheel. */
  pendingCount: number;
  enqueueTps: number;
  dequeueTps: number;
}

/** Receives the master's timer state on a slave. */
export type TimersCopy = Pick<CopiedTimers, "adoptMetrics" | "adoptCheckpoint">;

/** The number of pending messages in one due-time bucket. */
export interface TimerBound {
  readonly boundS: number;
  readonly count: number;
}

/** Due-time buckets, from five seconds to one day. [RMQ TimerMetrics.timerDist] */
const BOUNDS_S = [5, 60, 300, 900, 3600, 14_400, 28_800, 86_400];

const IDLE: TimerStatus = { readBehindMs: 0, offsetBehind: 0, pendingCount: 0, enqueueTps: 0, dequeueTps: 0 };

export class Timers {
  #options: TimersOptions;
  #wheel: RunningWheel | undefined;
  #copy: CopiedTimers | undefined;
  readonly #history: TimerHistory;
  /** On a master whose timers are off: how far they had come. */
  readonly #lastProgress: CopiedTimers["progress"];
  readonly #countAt = (timeMs: number) => this.#wheel?.pending.countAt(timeMs) ?? 0;

  /** Opens the wheel, unless timers are off. @throws I/O errors */
  constructor(options: TimersOptions) {
    this.#options = options;
    const { store, files, clock, storeDirectory, isSlave } = options;
    this.#history = new TimerHistory({
      store,
      clock,
      file: new JsonFile(files, clock, ownPath(storeDirectory, OwnFiles.timerHistory)),
      progress: () => this.#progress,
    });
    if (isSlave) this.#copy = this.#openCopy();
    else if (options.settings().timersEnabled) this.#wheel = new RunningWheel(options, this.#history);
    else if (files.stat(join(storeDirectory, "timerlog")) !== undefined) {
      logger.warn("timerWheelEnable is false: pending timed messages are not delivered until it is true");
      const saved = this.#openCopy();
      this.#lastProgress = saved.progress;
      saved.close();
    }
    this.#history.start();
  }

  /** On a slave, starts delivery as acting master. @throws I/O errors */
  start(): void {
    const { isSlave, settings, store } = this.#options;
    if (isSlave && this.#wheel === undefined && settings().timersEnabled) {
      if (this.#copy?.checkpoint() === undefined && store.maxOffset(TIMER_TOPIC, 0) > 0) {
        logger.warn("no timer checkpoint from the master: timed messages wait until it returns");
        return;
      }
      this.#closeCopy();
      try {
        this.#wheel = new RunningWheel(this.#options, this.#history);
      } catch (error) {
        this.#copy = this.#openCopy();
        throw error;
      }
    }
    this.#wheel?.start();
  }

  /** Stops and saves all state. A slave resumes following its master. */
  async stop(): Promise<void> {
    await this.#wheel?.stop();
    if (!this.#options.isSlave || this.#wheel === undefined) return;
    this.#wheel = undefined;
    this.#copy = this.#openCopy();
  }

  /** Call after the final `stop`. */
  async close(): Promise<void> {
    this.#closeCopy();
    await this.#history.close();
  }

  /** Redirects a draft with a future due time to the timer topic. @throws ResponseError if it is rejected */
  draftFor(draft: MessageDraft): MessageDraft {
    if (!isTimed(draft)) return draft;
    const { settings, clock } = this.#options;
    return withTimer(draft, clock.nowMs(), settings(), this.#countAt);
  }

  status(): TimerStatus {
    return this.#wheel?.status() ?? IDLE;
  }

  /** Saves the master's state on a slave. Does nothing while the slave is acting master. */
  readonly copy: TimersCopy = {
    adoptMetrics: (body) => this.#copy?.adoptMetrics(body),
    adoptCheckpoint: (body) => this.#copy?.adoptCheckpoint(body),
  };

  get #progress(): CopiedTimers["progress"] {
    return this.#wheel?.pending.checkpoint ?? this.#copy?.progress ?? this.#lastProgress;
  }

  /** No message before this offset of the timer topic is still to be delivered. */
  firstPendingOffset(): number {
    const { store, isSlave } = this.#options;
    const progress = this.#progress;
    // Such a master has never had its timers on.
    if (progress === undefined) return isSlave ? 0 : store.maxOffset(TIMER_TOPIC, 0);
    const first = this.#history.nextDueFrom(store.minOffset(TIMER_TOPIC, 0), progress.readTimeMs);
    return Math.min(progress.queueOffset, first);
  }

  /** See `LogHolder.carryForward`. */
  async carryForward(endOffset: number): Promise<void> {
    if (this.#wheel === undefined) throw new Error("timerWheelEnable is false");
    await this.#wheel.carry.carryForward(endOffset);
  }

  /** Pending messages by due time, in non-cumulative buckets up to one day. */
  snapshot(): TimerBound[] {
    return this.#wheel?.snapshot() ?? [];
  }

  /** The age of the oldest message that is not in the wheel yet. */
  intakeBehindMs(): number {
    return this.#wheel?.intakeBehindMs() ?? 0;
  }

  /** Every timed message stored and due by this time has been delivered. */
  deliveredUpToMs(): number {
    return this.#wheel?.deliveredUpToMs() ?? this.#options.clock.nowMs();
  }

  /** The messages of the timer topic before this offset are delivered, or among `unitsInWheel`. */
  get wheelEndOffset(): number {
    return this.#wheel?.pending.queueOffset ?? 0;
  }

  /** See `PendingTimers.unitsOf`. Empty on a slave. */
  unitsInWheel(topicHash: number, beforeMs: () => number): Iterable<TimerUnit | undefined> {
    return this.#wheel?.current(this.#wheel.pending.unitsOf(topicHash, beforeMs)) ?? [];
  }

  /** The first offset of the timer topic, from `queueOffset` on, whose message may not be delivered yet. */
  nextPendingFrom(queueOffset: number): number {
    const slotTimeMs = this.deliveredUpToMs() - this.#options.settings().timerPrecisionMs;
    return this.#history.nextDueFrom(queueOffset, slotTimeMs);
  }

  /** After the clock was set back: every earlier span that ends by this former time has been delivered. */
  formerTimeMs(): number | undefined {
    return this.#wheel?.formerTime.deliveredUpToMs;
  }

  /** The response body for GET_TIMER_CHECK_POINT; undefined if timers are off. */
  checkpoint(): Uint8Array | undefined {
    if (this.#copy !== undefined) return this.#copy.checkpoint();
    return this.#wheel && encodeTimerCheckpoint(this.#wheel.pending.checkpoint);
  }

  /** Messages that wait, by topic; undefined if timers are off. */
  metrics(): TimerMetrics | undefined {
    return this.#wheel?.metrics;
  }

  #closeCopy(): void {
    this.#copy?.close();
    this.#copy = undefined;
  }

  #openCopy(): CopiedTimers {
    const { files, clock, storeDirectory } = this.#options;
    const metrics = new JsonFile(files, clock, join(storeDirectory, "config", "timermetrics"));
    return new CopiedTimers(files, storeDirectory, metrics);
  }
}

/** Two thirds of an hour, the default ratio of roll window to retention. A multiple of every precision. */
const ROLL_MS_PER_RESERVED_HOUR = 2_400_000;

/** The effective roll window in slots. Messages due further ahead are rolled. */
export function rollWindowSlots(wanted: number, slotCount = WHEEL_SLOTS): number {
  const half = slotCount / 2 - BLANK_SLOTS;
  return wanted >= 2 && wanted <= half ? wanted : half;
}

/** A message rolls before its log file expires, because Apache would not carry it. */
export function timerRollWindowMs(
  settings: ReturnType<TimersOptions["settings"]>,
  slotCount?: number,
): number {
  const windowMs = rollWindowSlots(settings.timerRollWindowSlots, slotCount) * settings.timerPrecisionMs;
  return Math.min(windowMs, Math.max(1, settings.fileReservedHours) * ROLL_MS_PER_RESERVED_HOUR);
}

class RunningWheel {
  readonly pending: PendingTimers;
  readonly metrics: TimerMetrics;
  readonly formerTime: ClockSetback;
  readonly carry: TimerCarry;
  #options: TimersOptions;
  #copier: MessageCopier;
  #intake: TimerIntake;
  #delivery: TimerDelivery;
  #writeTimeMs: number;
  #timers: Timer[] = [];
  #tick: Timer | undefined;
  #isStopping = false;
  #isStopped = false;
  #wakePaused = new Set<() => void>();
  #flushFailure: string | undefined;
  #taken = new Rate();
  #delivered = new Rate();

  constructor(options: TimersOptions, history: TimerHistory) {
    this.#options = options;
    const { store, files, clock, storeDirectory, slotCount = WHEEL_SLOTS, whenStored, append, unreadable } =
      options;
    const { timerPrecisionMs: precisionMs, timerLogFileBytes } = options.settings();
    const file = new JsonFile(files, clock, join(storeDirectory, "config", "timermetrics"));
    const metrics = new TimerMetrics(file, clock);
    this.metrics = metrics;
    const pending = PendingTimers.open({
      files,
      storeDirectory,
      precisionMs,
      slotCount,
      logFileBytes: timerLogFileBytes,
      nowMs: () => clock.nowMs(),
      endOffset: store.maxPhysicalOffset,
      carriedOffset: options.carrying.mark.offset,
      flushCommitLog: () => store.flush(),
    });
    this.pending = pending;
    this.#fitQueue();
    if (pending.countsByTopic !== undefined) metrics.correct(pending.countsByTopic);
    this.#writeTimeMs = this.#currentSlotMs();
    const toReviveTopic = toReviveTopicOf(options.settings().clusterName);
    const copier = new MessageCopier({
      // A slot that waits for room must not block the carrying, which frees room.
      append: (draft) => append(toReviveTopic(draft), this.carry.isInBatch ? "carry" : "copy"),
      whenStored,
      clock,
    });
    this.#copier = copier;
    const common = {
      store,
      pending,
      copier,
      metrics,
      clock,
      rollWindowMs: () => timerRollWindowMs(options.settings(), slotCount),
      reader: new MessageReader(store, unreadable.watch()),
      watch: unreadable.watch(),
      writeTimeMs: () => this.#writeTimeMs,
      carriedOffset: () => options.carrying.mark.offset,
      pause: () => this.#pause(),
      isStopped: () => this.#isStopped,
    };
    this.#intake = new TimerIntake({
      ...common,
      history,
      openFromMs: () => this.#openFromMs(),
    });
    this.formerTime = new ClockSetback({ clock, store, pending });
    this.#delivery = new TimerDelivery({
      ...common,
      formerTime: this.formerTime,
      isDropped: options.isDropped,
      mayBegin: () => this.#mayDeliver(),
      rebuild: (problem) => this.#rebuild(problem),
    });
    this.carry = new TimerCarry({
      ...common,
      ...options.carrying,
      reader: new MessageReader(store, unreadable.watch()),
      intake: this.#intake,
      delivery: this.#delivery,
      append: (draft) => append(draft, "carry"),
      whenStored,
      isDropped: options.isDropped,
      obstacle: () => {
        if (this.#timers.length === 0) return "the broker is starting or stopping";
        return options.settings().timerIntakeStopped ? "timerStopEnqueue is true" : undefined;
      },
    });
  }

  /** Leaves out the units of carried messages, and ends when the wheel stops, because its files are then closed. */
  *current(units: Iterable<TimerUnit | undefined>): Generator<TimerUnit | undefined> {
    if (this.#isStopped) return;
    for (const unit of units) {
      yield unit && unit.physicalOffset >= this.#options.carrying.mark.offset ? unit : undefined;
      if (this.#isStopped) return;
    }
  }

  start(): void {
    const { clock, settings } = this.#options;
    this.#timers.push(
      clock.every(POLL_INTERVAL_MS, () => this.#poll()),
      clock.every(settings().timerFlushIntervalMs, () => void this.#flush()),
      clock.every(CLEAN_INTERVAL_MS, () => void this.#clean()),
      clock.every(METRICS_INTERVAL_MS, () => void this.#persistMetrics()),
    );
    this.#poll();
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#tick?.cancel();
    for (const timer of this.#timers.splice(0)) timer.cancel();
    // A deposed master can store nothing more, and producers wait for its role change.
    const isReplaced = this.#options.store.refusal?.reason === "REPLACED";
    if (!isReplaced) await atMost(this.#options.clock, LAST_SLOT_MS, this.#delivery.run());
    this.#isStopped = true;
    this.#copier.stop();
    for (const wake of this.#wakePaused) wake();
    await Promise.all([this.#intake.run(), this.#delivery.run()]);
    try {
      await this.pending.flushAll();
    } catch (error) {
      if (!isDeposed(error)) {
        logger.error("timed messages may be delivered again at the next start: {error}", { error });
      }
    }
    await this.#persistMetrics();
    this.pending.close();
  }

  status(): TimerStatus {
    const nowMs = this.#options.clock.nowMs();
    return {
      readBehindMs: Math.max(0, nowMs - this.pending.readTimeMs),
      offsetBehind: this.#intake.behindCount,
      pendingCount: this.pending.count,
      enqueueTps: this.#taken.perSecond(this.#intake.takenCount, nowMs),
      dequeueTps: this.#delivered.perSecond(this.#delivery.deliveredCount, nowMs),
    };
  }

  snapshot(): TimerBound[] {
    const nowMs = this.#currentSlotMs();
    let fromMs = nowMs;
    return BOUNDS_S.map((boundS) => {
      const beforeMs = nowMs + boundS * 1000;
      const count = this.pending.countBetween(fromMs, beforeMs);
      fromMs = beforeMs;
      return { boundS, count };
    });
  }

  intakeBehindMs(): number {
    const { store, clock } = this.#options;
    const behind = this.#intake.behindCount;
    if (behind === 0) return 0;
    const storedMs = store.storeTimestampOf(TIMER_TOPIC, 0, store.maxOffset(TIMER_TOPIC, 0) - behind);
    return storedMs < 0 ? 0 : Math.max(0, clock.nowMs() - storedMs);
  }

  deliveredUpToMs(): number {
    const { store, clock } = this.#options;
    const { queueOffset, readTimeMs } = this.pending;
    const isAllTaken = queueOffset >= store.maxOffset(TIMER_TOPIC, 0);
    const takenUpToMs = isAllTaken ? Infinity : store.storeTimestampOf(TIMER_TOPIC, 0, queueOffset);
    return Math.min(clock.nowMs(), readTimeMs, takenUpToMs);
  }

  async #rebuild(problem: string): Promise<void> {
    await this.pending.rebuild(problem, () => {
      this.#fitQueue();
      this.#intake.restart();
    });
  }

  /** The timer topic may have lost its end, or its beginning, since the checkpoint was written. */
  #fitQueue(): void {
    const { store } = this.#options;
    this.pending.fitQueue(store.minOffset(TIMER_TOPIC, 0), store.maxOffset(TIMER_TOPIC, 0));
  }

  /** Advances the wheel's time and runs intake and delivery. */
  #poll(): void {
    const { clock, settings } = this.#options;
    const { precisionMs } = this.pending;
    const slotMs = this.#currentSlotMs();
    if (slotMs > this.#writeTimeMs) this.#writeTimeMs = slotMs;
    else if (slotMs < this.#writeTimeMs - precisionMs && !this.#delivery.isRunning) {
      this.#turnBack(slotMs);
    }
    const isBusy = this.#intake.behindCount > 0;
    if (!settings().timerIntakeStopped) void this.#intake.run();
    if (!this.carry.isInBatch) void this.#delivery.run();
    const toSlotMs = this.#writeTimeMs + precisionMs - clock.nowMs();
    const toNextMs = isBusy ? Math.min(toSlotMs, BUSY_POLL_MS) : toSlotMs;
    this.#tick?.cancel();
    if (toNextMs < POLL_INTERVAL_MS) this.#tick = clock.after(Math.max(1, toNextMs), () => this.#poll());
  }

  /** Rewinds the wheel after the clock was set back, so that nothing is delivered early. */
  #turnBack(slotMs: number): void {
    logger.warn("the clock was set back: timed messages are delivered from {from} on", {
      from: new Date(slotMs).toISOString(),
    });
    this.formerTime.continueFrom(this.pending.readTimeMs);
    this.pending.turnBack(slotMs);
    this.#writeTimeMs = slotMs;
    if (this.pending.hasTooLate) {
      this.#delivery.rebuildFirst("messages were enqueued while the clock was far ahead");
    }
  }

  /** The first undelivered slot, or the next one if delivery is running. */
  #openFromMs(): number {
    const { readTimeMs, precisionMs } = this.pending;
    return this.#delivery.isRunning ? Math.min(readTimeMs + precisionMs, this.#writeTimeMs) : readTimeMs;
  }

  #mayDeliver(): boolean {
    const { timerDeliveryStopped } = this.#options.settings();
    const { isCatchingUp, isReadingBacklog } = this.#intake;
    return !this.#isStopping && !timerDeliveryStopped && !isCatchingUp && !isReadingBacklog &&
      !this.carry.isInBatch;
  }

  async #flush(): Promise<void> {
    try {
      await this.pending.flush();
      this.#flushFailure = undefined;
    } catch (error) {
      const failure = String(error);
      if (failure !== this.#flushFailure && !isDeposed(error)) {
        logger.error("can't save the progress of timed messages; duplicates are possible: {error}", {
          error,
        });
      }
      this.#flushFailure = failure;
    }
  }

  async #clean(): Promise<void> {
    try {
      await this.pending.deleteBefore(this.#options.store.minPhysicalOffset);
    } catch (error) {
      logger.error("old files of the timer log can't be deleted: {error}", { error });
    }
  }

  async #persistMetrics(): Promise<void> {
    try {
      this.metrics.keepOnly(this.#options.hasTopic);
      await this.metrics.persist();
    } catch (error) {
      logger.error("can't save the counts of timed messages: {error}", { error });
    }
  }

  #currentSlotMs(): number {
    const nowMs = this.#options.clock.nowMs();
    return nowMs - nowMs % this.pending.precisionMs;
  }

  #pause(): Promise<void> {
    if (this.#isStopped) return Promise.resolve();
    return new Promise((resolve) => {
      const wake = () => {
        timer.cancel();
        this.#wakePaused.delete(wake);
        resolve();
      };
      const timer = this.#options.clock.after(PAUSE_MS, wake);
      this.#wakePaused.add(wake);
    });
  }
}

/** The growth rate of a counter, measured between samples at least a second apart. */
class Rate {
  #count = 0;
  #sinceMs = 0;
  #rate = 0;

  perSecond(count: number, nowMs: number): number {
    const elapsedMs = nowMs - this.#sinceMs;
    if (this.#sinceMs > 0 && elapsedMs >= 0 && elapsedMs < 1000) return this.#rate;
    this.#rate = this.#sinceMs === 0 ? 0 : (count - this.#count) * 1000 / Math.max(1, elapsedMs);
    this.#count = count;
    this.#sinceMs = nowMs;
    return this.#rate;
  }
}
