// SPDX-License-Identifier: Apache-2.0
/**
 * Carries pending timed messages and recalls out of an old log file, by rolling them ahead of their time. The units
 * of the originals stay in the wheel, and `CarryMark` voids them.
 *
 * The work goes in batches. No slot begins while the copies of a batch are on their way into the wheel, so a slot has
 * either the original or the copy, and a recall meets its message.
 */
import { atMost } from "../../base/loop/at_most.ts";
import type { Clock } from "../../base/loop/clock.ts";
import { nextTurn, Slices } from "../../base/loop/slices.ts";
import type { PendingTimers } from "../../store/timer/pending_timers.ts";
import type { TimerUnit } from "../../store/timer/timer_unit.ts";
import type { CarryMark } from "./carry_mark.ts";
import type { CopierOptions } from "./copier.ts";
import type { MessageReader } from "./message_reader.ts";
import { rolledCopy, type TimedMessage } from "./timer_copy.ts";
import { DAMAGED, type TimerDelivery, type TimerDeliveryOptions } from "./timer_delivery.ts";
import type { IntakeStore, TimerIntake } from "./timer_intake.ts";
import type { TimerMetrics } from "./timer_metrics.ts";
import { TIMER_TOPIC } from "./timer_request.ts";

/** A batch is appended in one turn. */
const BATCH_COUNT = 256;
const BATCH_BYTES = 1 << 20;
/** How long a batch waits for a slot's delivery, or for the intake. The next cleaning round tries again. */
const MAX_WAIT_MS = 5000;

export interface TimerCarryOptions extends Pick<CopierOptions, "append" | "whenStored"> {
  readonly clock: Clock;
  readonly store: IntakeStore;
  readonly pending: PendingTimers;
  readonly intake: TimerIntake;
  readonly delivery: TimerDelivery;
  readonly reader: MessageReader;
  readonly metrics: TimerMetrics;
  readonly mark: CarryMark;
  readonly rollWindowMs: () => number;
  readonly hasLaterRoll: (message: TimedMessage) => Promise<boolean>;
  readonly isDropped: TimerDeliveryOptions["isDropped"];
  /** Why the wheel takes no copies now, if it doesn't. */
  readonly obstacle: () => string | undefined;
}

interface Found {
  readonly unit: TimerUnit;
  readonly message: TimedMessage;
  /** Only a rebuilt wheel has such a message, and does not count it. */
  readonly isRolled: boolean;
}

export class TimerCarry {
  /** No slot may begin meanwhile. */
  isInBatch = false;
  readonly #options: TimerCarryOptions;
  /** `PendingTimers.resetCount` at the start of the work. */
  #resetCount = 0;

  constructor(options: TimerCarryOptions) {
    this.#options = options;
  }

  /** See `LogHolder.carryForward`. */
  async carryForward(endOffset: number): Promise<void> {
    const { store, pending, mark } = this.#options;
    this.#resetCount = pending.resetCount;
    await this.#betweenSlots(async () => {});
    if ((store.placeInOrder(TIMER_TOPIC, 0, pending.queueOffset)?.physicalOffset ?? Infinity) < endOffset) {
      throw new Error("they are not all in the timer wheel yet");
    }
    const units = this.#unitsBetween(mark.offset, endOffset);
    for (let isDone = false; !isDone; await nextTurn()) {
      const batch = await this.#readBatch(units);
      isDone = batch.length === 0;
      if (!isDone) await this.#betweenSlots(() => this.#store(batch));
    }
    this.#requireSameWheel();
  }

  /** Yields undefined where the caller may pause. */
  *#unitsBetween(startOffset: number, endOffset: number): Generator<TimerUnit | undefined> {
    let lastOffset = -1;
    for (const unit of this.#options.pending.units()) {
      if (unit === undefined) yield undefined;
      else if (unit.physicalOffset >= endOffset) return;
      // An Apache slave may have enqueued a message twice.
      else if (unit.physicalOffset >= startOffset && unit.physicalOffset !== lastOffset) {
        lastOffset = unit.physicalOffset;
        yield unit;
      }
    }
  }

  /** Empty after the last unit. */
  async #readBatch(units: Iterator<TimerUnit | undefined>): Promise<Found[]> {
    const { clock, reader, rollWindowMs, hasLaterRoll } = this.#options;
    const slices = new Slices(clock);
    const batch: Found[] = [];
    for (let bytes = 0; batch.length < BATCH_COUNT && bytes < BATCH_BYTES;) {
      if (slices.isOver) await slices.pause();
      this.#requireSameWheel();
      const { done, value: unit } = units.next();
      if (done) break;
      const message = unit && await reader.read(unit);
      if (unit === undefined || message?.realTopic === undefined) continue;
      const mayBeRolled = unit.writeTimeMs - message.record.storeTimestampMs >= rollWindowMs() / 3;
      batch.push({ unit, message, isRolled: mayBeRolled && await hasLaterRoll(message) });
      bytes += unit.messageBytes;
    }
    return batch;
  }

  async #betweenSlots(work: () => Promise<void>): Promise<void> {
    const { clock, intake, delivery } = this.#options;
    this.#requireSameWheel();
    this.isInBatch = true;
    try {
      if (delivery.isRunning) await atMost(clock, MAX_WAIT_MS, delivery.run());
      if (delivery.isRunning) throw new Error("the delivery of due messages has not finished");
      this.#requireSameWheel();
      await work().finally(() => atMost(clock, MAX_WAIT_MS, intake.run()));
    } finally {
      this.isInBatch = false;
    }
    this.#requireSameWheel();
    void delivery.run();
  }

  async #store(batch: readonly Found[]): Promise<void> {
    const { clock, pending, mark, append, whenStored, isDropped } = this.#options;
    const passed: (readonly [Found, Promise<unknown> | undefined])[] = [];
    let failure: unknown;
    try {
      for (const found of batch) {
        const { unit, message, isRolled } = found;
        // Its slot may have been delivered during the reads.
        if (unit.slotTimeMs < pending.readTimeMs) continue;
        const hasEnded = isRolled || (message.deletes === undefined && isDropped?.(message.record));
        const copy = hasEnded ? undefined : append(rolledCopy(message, unit.writeTimeMs, clock.nowMs()));
        passed.push([found, copy && new Promise((settle) => whenStored(copy.endOffset, settle))]);
      }
    } catch (error) {
      failure = error;
    }
    if (passed.length > 0) mark.append(passed.at(-1)![0].unit.physicalOffset + 1);
    for (const [found, stored] of passed) {
      const outcome = await stored;
      if (outcome instanceof Error) throw outcome;
      this.#void(found);
    }
    if (failure !== undefined) throw failure;
  }

  /** The intake counts the copy. */
  #void({ unit, message: { realTopic, deletes }, isRolled }: Found): void {
    const { mark, pending, metrics, obstacle } = this.#options;
    mark.raise(unit.physicalOffset + 1);
    if (obstacle() === undefined) pending.discount(unit);
    if (!isRolled) metrics.add(realTopic!, deletes === undefined ? -1 : 1);
  }

  /** @throws if the units so far may be incomplete, or the wheel's files are closed */
  #requireSameWheel(): void {
    const { pending, delivery, obstacle } = this.#options;
    const problem = obstacle();
    if (problem !== undefined) throw new Error(problem);
    if (pending.isDamaged) delivery.rebuildFirst(DAMAGED);
    if (pending.isDamaged || pending.resetCount !== this.#resetCount) {
      throw new Error("the timer wheel is being rebuilt");
    }
  }
}
