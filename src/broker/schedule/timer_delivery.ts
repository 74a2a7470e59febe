// SPDX-License-Identifier: Apache-2.0
/**
 * Delivers due slots in order, and each slot's messages in arrival order. A slot counts as delivered once all
 * its copies are stored, so a crash in mid-slot causes duplicates. [RMQ TimerMessageStore.dequeue]
 *
 * Units link backwards. A first pass collects the recalls and the position of every 256th unit; a second pass
 * delivers piece by piece. Few units are therefore in memory, however large the slot.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { Slices } from "../../base/loop/slices.ts";
import { Property } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import type { MessageDraft } from "../../store/types.ts";
import type { PendingTimers } from "../../store/timer/pending_timers.ts";
import { type TimerUnit, UnitMagic } from "../../store/timer/timer_unit.ts";
import type { PlaceWatch } from "../state/unreadable_places.ts";
import type { MessageCopier } from "./copier.ts";
import { beganAfter, type ClockSetback } from "./clock_setback.ts";
import type { MessageReader } from "./message_reader.ts";
import { Recalls } from "./recalls.ts";
import { RolledCopies } from "./rolled_copies.ts";
import { deliveredCopy, rolledCopy, type TimedMessage, tombstoneOf } from "./timer_copy.ts";
import type { TimerMetrics } from "./timer_metrics.ts";

const logger = getLogger(["rmq", "broker"]);

const PIECE_UNITS = 256;
export const DAMAGED = "the timer log is damaged";

export interface TimerDeliveryOptions {
  pending: PendingTimers;
  formerTime: ClockSetback;
  copier: MessageCopier;
  reader: MessageReader;
  metrics: TimerMetrics;
  watch: PlaceWatch;
  clock: Clock;
  /** Slots before this time are due. */
  writeTimeMs: () => number;
  /** Messages that arrived at least this long before their due time were rolled. */
  rollWindowMs: () => number;
  /** Waits before a retry; resolves immediately on shutdown. */
  pause: () => Promise<void>;
  /** Rebuilds the wheel and the timer log. */
  rebuild: (problem: string) => Promise<void>;
  /** Whether delivery of another slot may start. */
  mayBegin: () => boolean;
  isStopped: () => boolean;
  /** See `CarryMark.offset`. */
  carriedOffset: () => number;
  /** Whether a message has ended while it waited. */
  isDropped: ((record: MessageRecord) => boolean) | undefined;
}

export class TimerDelivery {
  #options: TimerDeliveryOptions;
  #running: Promise<void> | undefined;
  #failure: string | undefined;
  /** The reason for a pending rebuild. */
  #problem: string | undefined;
  deliveredCount = 0;

  constructor(options: TimerDeliveryOptions) {
    this.#options = options;
  }

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  /** Requests a rebuild of the wheel and the timer log before the next delivery. */
  rebuildFirst(problem: string): void {
    this.#problem = problem;
  }

  /** Delivers due slots. Concurrent calls share one run. */
  run(): Promise<void> {
    this.#running ??= this.#run().finally(() => {
      this.#running = undefined;
    });
    return this.#running;
  }

  async #run(): Promise<void> {
    const { clock, pending, formerTime, writeTimeMs, mayBegin } = this.#options;
    const slices = new Slices(clock);
    try {
      if (this.#problem !== undefined) return await this.#rebuild(this.#problem);
      while (mayBegin() && pending.readTimeMs < writeTimeMs()) {
        const dueBeforeMs = writeTimeMs();
        const timeMs = pending.nextSlot(dueBeforeMs);
        pending.passTime(timeMs ?? dueBeforeMs);
        if (timeMs === undefined) continue;
        if (!await this.#deliverSlot(timeMs, slices)) return;
        pending.passTime(timeMs + pending.precisionMs);
      }
      for (const timeMs of formerTime.dueSlots()) {
        if (!mayBegin() || !await this.#deliverSlot(timeMs, slices, "SPANS")) return;
      }
      this.#failure = undefined;
    } catch (error) {
      if (error instanceof TimerLogError && this.#givesUp(error)) {
        this.#problem = DAMAGED;
        return;
      }
      const failure = String(error);
      if (failure !== this.#failure) {
        logger.error("timed messages can't be delivered, will retry: {error}", { error });
      }
      this.#failure = failure;
    }
  }

  /** A failed rebuild leaves the wheel incomplete, so it stays pending until it succeeds. */
  async #rebuild(problem = DAMAGED): Promise<void> {
    this.#problem = problem;
    await this.#options.rebuild(problem);
    this.#problem = undefined;
  }

  /** The timer log is derived data, so an unreadable one is rebuilt. */
  #givesUp({ position, cause }: TimerLogError): boolean {
    const consequence = "the timer log is rebuilt from the CommitLog";
    const place = { what: "a timer unit", of: "the timer log", at: position, consequence };
    return this.#options.watch.givesUp(place, cause);
  }

  /** @returns false on shutdown or after a rebuild */
  async #deliverSlot(timeMs: number, slices: Slices, part: "ALL" | "SPANS" = "ALL"): Promise<boolean> {
    const { pending, metrics } = this.#options;
    const recalls = new Recalls();
    const rolledCopies = new RolledCopies(this.#options.rollWindowMs(), pending.precisionMs);
    const marks = await this.#walk(timeMs, recalls, slices);
    if (marks === undefined) {
      await this.#rebuild();
      return false;
    }
    const carriedOffset = this.#options.carriedOffset();
    let lastOffset = -1;
    // An Apache slave enqueues a message twice if it catches up with its master at that moment.
    const isNew = ({ physicalOffset }: TimerUnit) => {
      const isRepeat = physicalOffset === lastOffset;
      lastOffset = physicalOffset;
      return !isRepeat && physicalOffset >= carriedOffset;
    };
    for (let index = marks.length - 1; index >= 0; index--) {
      const piece: TimerUnit[] = [];
      const visit = (_: number, unit: TimerUnit) => piece.push(unit) < PIECE_UNITS;
      if (!walkBack(pending, marks[index], timeMs, visit)) {
        throw new Error(`the timer log can't be read any more at ${marks[index]}`);
      }
      const units = piece.reverse().filter(isNew);
      const delivery = part === "ALL"
        ? this.#deliverPiece(units, recalls, rolledCopies)
        : this.#deliverSpans(units, recalls);
      if (!await delivery) return false;
    }
    if (part === "SPANS") return true;
    // Each recall was subtracted at intake, whether or not it matches a message.
    for (const [topic, count] of recalls.surplus()) if (count !== 0) metrics.add(topic, count);
    return true;
  }

  /** @returns the position of each piece, newest first; undefined if the chain is broken */
  async #walk(timeMs: number, recalls: Recalls, slices: Slices): Promise<number[] | undefined> {
    const { pending, reader, rollWindowMs } = this.#options;
    const marks: number[] = [];
    const deletes: TimerUnit[] = [];
    let position = pending.slot(timeMs)?.lastPosition ?? -1;
    while (position >= pending.minPosition) {
      marks.push(position);
      let count = 0;
      let next = -1;
      const isWhole = walkBack(pending, position, timeMs, (_, unit) => {
        if (isRecall(unit) && unit.physicalOffset >= this.#options.carriedOffset()) deletes.push(unit);
        next = unit.previousPosition;
        return ++count < PIECE_UNITS;
      });
      if (!isWhole) return undefined;
      position = next;
      if (slices.isOver) await slices.pause();
    }
    const rolledRecalls = new RolledCopies(rollWindowMs(), pending.precisionMs);
    for (const unit of deletes.reverse()) {
      const recall = await reader.read(unit);
      if (recall !== undefined) recalls.add(recall, rolledRecalls.isDuplicate(recall) ? 0 : 1);
      if (slices.isOver) await slices.pause();
    }
    return marks;
  }

  async #deliverPiece(
    units: readonly TimerUnit[],
    recalls: Recalls,
    rolledCopies: RolledCopies,
  ): Promise<boolean> {
    const { copier, reader, metrics, pause, isStopped } = this.#options;
    let isForeign = false;
    let left = units.filter((unit) => !isRecall(unit));
    const topics = new Map<TimerUnit, string>();
    while (left.length > 0) {
      const doneCount = await copier.storeAll(
        left,
        (unit) => {
          const draftOf = (message: TimedMessage | undefined) => {
            if (message?.realTopic !== undefined) topics.set(unit, message.realTopic);
            if (message !== undefined && isStale(unit, message, this.#options.pending.precisionMs)) {
              isForeign = true;
              return undefined;
            }
            return message && this.#copyOf(unit, message, recalls, rolledCopies);
          };
          const message = reader.read(unit);
          return message instanceof Promise ? message.then(draftOf) : draftOf(message);
        },
        (unit) => {
          this.deliveredCount++;
          const isDelete = (unit.magic & UnitMagic.DELETE) !== 0;
          const topic = topics.get(unit);
          if (topic === undefined) return;
          metrics.add(topic, isDelete ? 1 : -1);
          metrics.onDelivered(topic);
        },
      );
      left = left.slice(doneCount);
      if (isForeign) {
        await this.#rebuild();
        return false;
      }
      if (left.length === 0) return true;
      if (isStopped()) return false;
      await pause();
    }
    return true;
  }

  /** Delivers the spans that began before the clock was set back, and then cancels them in their slot. */
  async #deliverSpans(units: readonly TimerUnit[], recalls: Recalls): Promise<boolean> {
    const { reader, clock, pending } = this.#options;
    const tombstones = new Map<TimerUnit, MessageDraft>();
    const copyOf = async (unit: TimerUnit) => {
      const message = await reader.read(unit);
      if (message === undefined || isStale(unit, message, pending.precisionMs)) return undefined;
      if (!tombstones.has(unit) && (!beganAfter(message, clock.nowMs()) || recalls.has(message))) {
        return undefined;
      }
      tombstones.set(unit, tombstoneOf(message));
      return deliveredCopy(message, unit.writeTimeMs, clock.nowMs());
    };
    return await this.#storeAll(units.filter(({ magic }) => magic === UnitMagic.DEFAULT), copyOf) &&
      await this.#storeAll([...tombstones.keys()], (unit) => tombstones.get(unit));
  }

  /** Retries until all drafts are stored. @returns false on shutdown */
  async #storeAll(
    units: readonly TimerUnit[],
    draftOf: (unit: TimerUnit) => MessageDraft | undefined | Promise<MessageDraft | undefined>,
  ): Promise<boolean> {
    const { copier, pause, isStopped } = this.#options;
    for (let left = units;; await pause()) {
      left = left.slice(await copier.storeAll(left, draftOf, () => {}));
      if (left.length === 0 || isStopped()) return left.length === 0;
    }
  }

  #copyOf(
    unit: TimerUnit,
    message: TimedMessage,
    recalls: Recalls,
    rolledCopies: RolledCopies,
  ): MessageDraft | undefined {
    const nowMs = this.#options.clock.nowMs();
    if (rolledCopies.isDuplicate(message)) return undefined;
    if (message.deletes === undefined && this.#options.isDropped?.(message.record)) {
      if (!recalls.has(message)) this.#options.metrics.add(message.realTopic!, -1);
      return undefined;
    }
    if ((unit.magic & UnitMagic.ROLL) !== 0) return rolledCopy(message, unit.writeTimeMs, nowMs);
    if (recalls.has(message)) return undefined;
    return deliveredCopy(message, unit.writeTimeMs, nowMs);
  }
}

/** Whether a unit would deliver its message early, which means it refers to a lost message at that offset. */
function isStale(unit: TimerUnit, { properties }: TimedMessage, precisionMs: number): boolean {
  if ((unit.magic & UnitMagic.ROLL) !== 0) return false;
  return Number(properties.get(Property.TIMER_OUT_MS)) >= unit.slotTimeMs + precisionMs;
}

/** Whether the unit cancels a message of this slot. A rolling recall takes effect in a later slot. */
function isRecall({ magic }: TimerUnit): boolean {
  return (magic & UnitMagic.DELETE) !== 0 && (magic & UnitMagic.ROLL) === 0;
}

/** Visits a slot's units backwards until `visit` returns false. @returns false if the chain is broken */
function walkBack(
  pending: PendingTimers,
  from: number,
  slotTimeMs: number,
  visit: (position: number, unit: TimerUnit) => boolean,
): boolean {
  for (let position = from; position >= pending.minPosition;) {
    const unit = unitAt(pending, position, slotTimeMs);
    if (unit === undefined) return false;
    if (!visit(position, unit)) return true;
    position = unit.previousPosition;
  }
  return true;
}

/** The timer log can't be read now. */
class TimerLogError extends Error {
  constructor(readonly position: number, cause: unknown) {
    super(`the timer log can't be read at ${position}: ${cause}`, { cause });
  }
}

/** @throws TimerLogError */
function unitAt(pending: PendingTimers, position: number, slotTimeMs: number): TimerUnit | undefined {
  try {
    return pending.unit(position, slotTimeMs);
  } catch (error) {
    throw new TimerLogError(position, error);
  }
}
