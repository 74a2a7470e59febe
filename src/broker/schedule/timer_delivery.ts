// SPDX-License-Identifier: Apache-2.0
/**
 * Delivers slots whose moment is over, one after the other, each in the order in which its messages came. A slot
 * counts as delivered when all its copies are stored; what is stored of it before a crash comes twice.
 * [RMQ TimerMessageStore.dequeue]
 *
 * Units point backwards. A slot is first walked through once, to keep the position of every 256th unit and what is
 * taken back, and then read from there piece by piece: so however many wait for one moment, few are in memory.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/clock.ts";
import { Slices } from "../../base/slices.ts";
import { Property } from "../../protocol/message/properties.ts";
import type { MessageDraft } from "../../store/types.ts";
import type { PendingTimers } from "../../store/timer/pending_timers.ts";
import { type TimerUnit, UnitMagic } from "../../store/timer/timer_unit.ts";
import type { PlaceWatch } from "../files/unreadable_places.ts";
import type { Copier } from "./copier.ts";
import type { MessageReader } from "./message_reader.ts";
import { deliveredCopy, rolledCopy, type TimedMessage } from "./timer_copy.ts";
import type { TimerMetrics } from "./timer_metrics.ts";

const logger = getLogger(["rmq", "broker"]);

const PIECE_UNITS = 256;
const DAMAGED = "the timer log is damaged";

export interface TimerDeliveryOptions {
  pending: PendingTimers;
  copier: Copier;
  reader: MessageReader;
  metrics: TimerMetrics;
  watch: PlaceWatch;
  clock: Clock;
  /** Slots before this moment are due. */
  writeTimeMs: () => number;
  /** Messages that came so long before their moment have gone round. */
  rollWindowMs: () => number;
  /** Resolves after a pause in which the store may have recovered, or at once when everything stops. */
  pause: () => Promise<void>;
  /** Makes wheel and timer log again. */
  rebuild: (problem: string) => Promise<void>;
  /** Whether another slot may be begun. */
  mayBegin: () => boolean;
  isStopped: () => boolean;
}

export class TimerDelivery {
  #options: TimerDeliveryOptions;
  #running: Promise<void> | undefined;
  #failure: string | undefined;
  /** Why wheel and timer log are to be made again before anything else. */
  #problem: string | undefined;
  deliveredCount = 0;

  constructor(options: TimerDeliveryOptions) {
    this.#options = options;
  }

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  /** Has wheel and timer log made again before anything else is delivered. */
  rebuildFirst(problem: string): void {
    this.#problem = problem;
  }

  /** Delivers what is due; a call while it does so changes nothing. */
  run(): Promise<void> {
    return this.#running ??= this.#run().finally(() => this.#running = undefined);
  }

  async #run(): Promise<void> {
    const { clock, pending, writeTimeMs, mayBegin } = this.#options;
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
      this.#failure = undefined;
    } catch (error) {
      if (error instanceof TimerLogError && this.#givesUp(error)) {
        this.#problem = DAMAGED;
        return;
      }
      const failure = String(error);
      if (failure !== this.#failure) {
        logger.error("timed messages can't be delivered, it is tried again: {error}", { error });
      }
      this.#failure = failure;
    }
  }

  /** Should that fail half-way, nothing is known of what waits until it succeeds. */
  async #rebuild(problem = DAMAGED): Promise<void> {
    this.#problem = problem;
    await this.#options.rebuild(problem);
    this.#problem = undefined;
  }

  /** The timer log is derived: where it can't be read, it is made again. */
  #givesUp({ position, cause }: TimerLogError): boolean {
    const consequence = "it is made again of the CommitLog";
    return this.#options.watch.givesUp({ what: "it", of: "the timer log", at: position, consequence }, cause);
  }

  /** @returns false when everything stops, or begins again */
  async #deliverSlot(timeMs: number, slices: Slices): Promise<boolean> {
    const { pending, metrics } = this.#options;
    const takenBack = new Recalls();
    // when it was looked at, the wheel's time may have been behind by nearly two slots
    const travellers = new RolledCopies(this.#options.rollWindowMs() - 2 * pending.precisionMs);
    const marks = await this.#walk(timeMs, takenBack, slices);
    if (marks === undefined) {
      await this.#rebuild();
      return false;
    }
    let lastOffset = -1;
    // An Apache slave puts a message twice when it has come as far as its master meanwhile.
    const isNew = ({ physicalOffset }: TimerUnit) => {
      const isAgain = physicalOffset === lastOffset;
      lastOffset = physicalOffset;
      return !isAgain;
    };
    for (let index = marks.length - 1; index >= 0; index--) {
      const piece: TimerUnit[] = [];
      const visit = (_: number, unit: TimerUnit) => piece.push(unit) < PIECE_UNITS;
      if (!walkBack(pending, marks[index], timeMs, visit)) {
        throw new Error(`the timer log can't be read any more at ${marks[index]}`);
      }
      if (!await this.#deliverPiece(piece.reverse().filter(isNew), takenBack, travellers)) return false;
    }
    // Wishes were subtracted when they came.
    for (const [topic, count] of takenBack.surplus()) if (count !== 0) metrics.add(topic, count);
    return true;
  }

  /** @returns positions of units, from the last one of the slot to the first; undefined where its chain is broken */
  async #walk(
    timeMs: number,
    takenBack: Recalls,
    slices: Slices,
  ): Promise<number[] | undefined> {
    const { pending } = this.#options;
    const marks: number[] = [];
    let position = pending.slot(timeMs)?.lastPosition ?? -1;
    while (position >= pending.minPosition) {
      marks.push(position);
      const deletes: TimerUnit[] = [];
      let count = 0;
      let next = -1;
      const isWhole = walkBack(pending, position, timeMs, (_, unit) => {
        if (isRecall(unit)) deletes.push(unit);
        next = unit.previousPosition;
        return ++count < PIECE_UNITS;
      });
      if (!isWhole) return undefined;
      for (const unit of deletes) takenBack.add(await this.#options.reader.read(unit));
      position = next;
      if (slices.isOver) await slices.pause();
    }
    return marks;
  }

  async #deliverPiece(
    units: readonly TimerUnit[],
    takenBack: Recalls,
    travellers: RolledCopies,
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
            if (message !== undefined && isBefore(unit, message, this.#options.pending.precisionMs)) {
              isForeign = true;
              return undefined;
            }
            return message && this.#copyOf(unit, message, takenBack, travellers);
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

  #copyOf(
    unit: TimerUnit,
    message: TimedMessage,
    takenBack: Recalls,
    travellers: RolledCopies,
  ): MessageDraft | undefined {
    const nowMs = this.#options.clock.nowMs();
    if (travellers.hasCome(message)) return undefined;
    if ((unit.magic & UnitMagic.ROLL) !== 0) return rolledCopy(message, unit.writeTimeMs, nowMs);
    if (takenBack.has(message)) return undefined;
    return deliveredCopy(message, unit.writeTimeMs, nowMs);
  }
}

/** Whether a unit has its message come before its time: it belongs to another one that lay there. */
function isBefore(unit: TimerUnit, { properties }: TimedMessage, precisionMs: number): boolean {
  if ((unit.magic & UnitMagic.ROLL) !== 0) return false;
  return Number(properties.get(Property.TIMER_OUT_MS)) >= unit.slotTimeMs + precisionMs;
}

/** Whether the unit's message takes back another one of its slot. One that goes round again does so later. */
function isRecall({ magic }: TimerUnit): boolean {
  return (magic & UnitMagic.DELETE) !== 0 && (magic & UnitMagic.ROLL) === 0;
}

/**
 * Visits units of a slot from a position backwards, until `visit` wants no more or there are no more.
 * @returns false where the chain is broken
 */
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

/** The messages that are taken back from a slot, by the key that names them. */
class Recalls {
  #keys = new Map<string, { topic: string; wishes: number; places: Set<number> }>();

  add(message: TimedMessage | undefined): void {
    if (message?.deletes === undefined || message.realTopic === undefined) return;
    const known = this.#keys.get(message.deletes);
    if (known !== undefined) known.wishes++;
    else this.#keys.set(message.deletes, { topic: message.realTopic, wishes: 1, places: new Set() });
  }

  /** Keys name the topic, too, or only the message. [RMQ buildDeleteKey, appendTopicForTimerDeleteKey] */
  has({ realTopic, properties, record }: TimedMessage): boolean {
    if (this.#keys.size === 0) return false;
    const key = properties.get(Property.UNIQ_KEY);
    if (key === undefined) return false;
    const found = this.#keys.get(key) ?? this.#keys.get(`${realTopic}+${key}`);
    found?.places.add(record.physicalOffset);
    return found !== undefined;
  }

  /** How many wishes there were beyond the messages that they took back. Either may have come twice. */
  *surplus(): Generator<[topic: string, count: number]> {
    for (const { topic, wishes, places } of this.#keys.values()) yield [topic, wishes - places.size];
  }
}

/**
 * Messages of a slot that came too early for it. They went round, and what is there is a later copy; but where the wheel
 * was made again, they are there themselves, and the copies count no more.
 */
class RolledCopies {
  #rounds = new Map<string, number>();
  #aheadMs: number;

  /** @param aheadMs before its moment a message has to have come */
  constructor(aheadMs: number) {
    this.#aheadMs = aheadMs;
  }

  /** Whether the message has come as it was some rounds before. */
  hasCome({ realTopic, properties, record }: TimedMessage): boolean {
    const due = properties.get(Property.TIMER_OUT_MS);
    const isEarly = Number(due) - record.storeTimestampMs > this.#aheadMs;
    const uniqueKey = properties.get(Property.UNIQ_KEY);
    if (uniqueKey === undefined || !(isEarly || this.#rounds.size > 0)) return false;
    // Senders that use a message again send another one with its key, perhaps for another moment.
    const key = [realTopic, uniqueKey, due, record.bornTimestampMs, record.bodyCrc].join(" ");
    const rounds = Number(properties.get(Property.TIMER_ROLL_TIMES) ?? 0);
    const before = this.#rounds.get(key);
    if (isEarly && before === undefined) this.#rounds.set(key, rounds);
    return before !== undefined && rounds > before;
  }
}
