// SPDX-License-Identifier: Apache-2.0
/**
 * Reads the timer topic in order and puts each message into its slot, or delivers it if it is overdue.
 * Progress advances once all earlier messages are enqueued or stored. [RMQ TimerMessageStore.enqueue]
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { Slices } from "../../base/loop/slices.ts";
import { javaHashCode } from "../../protocol/message/java_string.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import type { PendingTimers } from "../../store/timer/pending_timers.ts";
import { UnitMagic } from "../../store/timer/timer_unit.ts";
import type { MessageCopier } from "./copier.ts";
import { entryPlace, type PlaceWatch, recordPlace } from "../state/unreadable_places.ts";
import type { MessagePlace, MessageReader } from "./message_reader.ts";
import { RolledCopies } from "./rolled_copies.ts";
import { deliveredCopy, dueTimeOf, type TimedMessage, timedMessage } from "./timer_copy.ts";
import type { TimerHistory } from "./timer_history.ts";
import type { TimerMetrics } from "./timer_metrics.ts";
import { TIMER_TOPIC } from "./timer_request.ts";

const logger = getLogger(["rmq", "broker"]);

/** Messages per batch; requests are served between batches. */
const BATCH = 256;

export interface IntakeStore {
  minOffset(topic: string, queueId: number): number;
  maxOffset(topic: string, queueId: number): number;
  placeInOrder(
    topic: string,
    queueId: number,
    queueOffset: number,
  ): { physicalOffset: number; size: number } | undefined;
  readMessage(physicalOffset: number): MessageRecord | undefined;
}

export interface TimerIntakeOptions {
  store: IntakeStore;
  pending: PendingTimers;
  history: Pick<TimerHistory, "add" | "nextDueFrom">;
  copier: MessageCopier;
  reader: MessageReader;
  metrics: TimerMetrics;
  watch: PlaceWatch;
  clock: Clock;
  /** Slots from this time on are not due yet. */
  writeTimeMs: () => number;
  /** Slots from this time on still accept messages, because their delivery has not started. */
  openFromMs: () => number;
  /** A message due further ahead than this is rolled. */
  rollWindowMs: () => number;
  /** See `CarryMark.offset`. */
  carriedOffset: () => number;
  /** Waits before a retry; resolves immediately on shutdown. */
  pause: () => Promise<void>;
  isStopped: () => boolean;
}

/** A message of the timer topic on its way into the wheel. */
interface Arrival {
  readonly queueOffset: number;
  readonly physicalOffset: number;
  readonly messageBytes: number;
  readonly realTopic: string;
  /** The message's TIMER_OUT_MS. */
  readonly slotMs: number;
  readonly bornMs: number;
  /** Whether a recount has met an earlier roll of the message. Only one of them is delivered. */
  readonly isDuplicate: boolean;
  readonly isRecall?: boolean;
}

export class TimerIntake {
  #options: TimerIntakeOptions;
  /** The next offset to read. Offsets before `pending.queueOffset` are done. */
  #nextOffset: number;
  /** Overdue messages whose copies are not stored yet. */
  #late: MessagePlace[] = [];
  #running: Promise<void> | undefined;
  #failure: string | undefined;
  /** The next message waits for a slot to be delivered. */
  #isBlocked = false;
  /** Incremented by `restart` to invalidate work in progress. */
  #restartCount = 0;
  /** Set while the counts by topic lack the messages that are replayed. */
  #recount: RolledCopies | undefined;
  takenCount = 0;

  /** The end of the timer queue at startup. */
  #startOffset: number;

  constructor(options: TimerIntakeOptions) {
    this.#options = options;
    this.#nextOffset = options.pending.queueOffset;
    this.#startOffset = options.store.maxOffset(TIMER_TOPIC, 0);
    this.#recountIfEmpty();
  }

  /** A new master fills an empty wheel, and the counts that it has copied may be old. */
  #recountIfEmpty(): void {
    const { pending, metrics, rollWindowMs } = this.#options;
    this.#recount = pending.count === 0 ? new RolledCopies(rollWindowMs(), pending.precisionMs) : undefined;
    if (this.#recount !== undefined) metrics.replace(new Map());
  }

  /**
   * Whether previously enqueued messages are still being replayed, so slots are incomplete. False while
   * intake waits for a slot to be delivered, which would otherwise deadlock.
   */
  get isCatchingUp(): boolean {
    const { pending } = this.#options;
    return pending.queueOffset < pending.masterQueueOffset && !this.#isBlocked;
  }

  /** Whether the backlog from before startup is being read. It may contain recalls for slots now due. */
  get isReadingBacklog(): boolean {
    const isBehind = this.#options.pending.queueOffset < this.#startOffset;
    return isBehind && this.#running !== undefined && this.#failure === undefined && !this.#isBlocked;
  }

  /** The number of unread messages in the timer topic. */
  get behindCount(): number {
    return Math.max(0, this.#options.store.maxOffset(TIMER_TOPIC, 0) - this.#nextOffset);
  }

  /** Begins again at `pending.queueOffset`. */
  restart(): void {
    this.#nextOffset = this.#options.pending.queueOffset;
    this.#late = [];
    this.#isBlocked = false;
    this.#restartCount++;
    this.#recountIfEmpty();
  }

  /** Processes the backlog. Concurrent calls share one run. */
  run(): Promise<void> {
    this.#running ??= this.#run().finally(() => {
      this.#running = undefined;
    });
    return this.#running;
  }

  async #run(): Promise<void> {
    try {
      const slices = new Slices(this.#options.clock);
      while (!this.#options.isStopped() && await this.#takeBatch(slices)) {
        if (slices.isOver) await slices.pause();
      }
      this.#failure = undefined;
    } catch (error) {
      const failure = String(error);
      if (failure !== this.#failure) {
        logger.error("timed messages can't be put into the wheel, will retry: {error}", { error });
      }
      this.#failure = failure;
    }
  }

  /** @returns whether there may be more */
  async #takeBatch(slices: Slices): Promise<boolean> {
    const { store, pending } = this.#options;
    const minOffset = store.minOffset(TIMER_TOPIC, 0);
    if (this.#nextOffset < minOffset) {
      logger.warn("timed messages before {minOffset} have expired; the wheel was at {offset}", {
        minOffset,
        offset: this.#nextOffset,
      });
      this.#nextOffset = minOffset;
    }
    this.#skipDelivered();
    const endOffset = Math.min(store.maxOffset(TIMER_TOPIC, 0), this.#nextOffset + BATCH);
    let hasTaken = true;
    let failure: unknown;
    try {
      while (this.#nextOffset < endOffset && hasTaken) {
        hasTaken = this.#take(this.#nextOffset);
        if (hasTaken) this.#nextOffset++;
        this.#skipDelivered();
        if (slices.isOver) break;
      }
    } catch (error) {
      failure = error;
    }
    this.#isBlocked = !hasTaken;
    pending.write();
    const restartCount = this.#restartCount;
    if (this.#late.length > 0 && !await this.#deliverLate()) return false;
    if (restartCount !== this.#restartCount) return true;
    pending.passQueue(this.#nextOffset);
    if (this.#nextOffset >= pending.masterQueueOffset) this.#recount = undefined;
    if (failure !== undefined) throw failure;
    if (pending.isFull) await pending.flush();
    return hasTaken && this.#nextOffset < store.maxOffset(TIMER_TOPIC, 0);
  }

  /** Passes, without reading them, replayed messages that `#take` would find delivered. */
  #skipDelivered(): void {
    const { history, pending: { masterQueueOffset, masterReadTimeMs } } = this.#options;
    if (this.#nextOffset >= masterQueueOffset) return;
    this.#nextOffset = Math.min(masterQueueOffset, history.nextDueFrom(this.#nextOffset, masterReadTimeMs));
  }

  /** @returns false if the message must wait because its slot is occupied by another time */
  #take(queueOffset: number): boolean {
    const { pending, history } = this.#options;
    const message = this.#arrivalAt(queueOffset);
    if (message !== undefined) history.add(queueOffset, message.slotMs);
    if (message === undefined || pending.isKnown(message.physicalOffset)) return true;
    if (message.physicalOffset < this.#options.carriedOffset()) return true;
    const isReplayed = queueOffset < pending.masterQueueOffset;
    if (isReplayed && message.slotMs < pending.masterReadTimeMs) return true;
    // A due message still joins its slot if that is undelivered, which preserves the order.
    if (message.slotMs < this.#options.openFromMs()) {
      if (!message.isRecall) this.#late.push(message);
      else logger.warn("ignoring a recall: the message is already due");
      return true;
    }
    return this.#put(message, isReplayed && (this.#recount === undefined || message.isDuplicate));
  }

  /** Undefined for a message that must be skipped. @throws I/O errors */
  #arrivalAt(queueOffset: number): Arrival | undefined {
    const found = this.#read(queueOffset);
    if (found === "GIVEN_UP") return undefined;
    const { entry, message } = found;
    if (entry === undefined || message === undefined) {
      logger.error("the timed message {queueOffset} can't be found; skipped", { queueOffset });
      return undefined;
    }
    if (message.realTopic === undefined) {
      logger.warn("the timed message {queueOffset} has no destination; skipped", { queueOffset });
      return undefined;
    }
    return {
      queueOffset,
      physicalOffset: entry.physicalOffset,
      messageBytes: entry.size,
      realTopic: message.realTopic,
      slotMs: dueTimeOf(message),
      bornMs: message.record.bornTimestampMs,
      isRecall: message.deletes !== undefined,
      isDuplicate: this.#recount?.isDuplicate(message) ?? false,
    };
  }

  /** Reads a message, or skips it if it has stayed unreadable. @throws I/O errors until then */
  #read(queueOffset: number) {
    const { store, watch } = this.#options;
    let entry;
    try {
      entry = store.placeInOrder(TIMER_TOPIC, 0, queueOffset);
      return { entry, message: timedMessage(entry && store.readMessage(entry.physicalOffset)) };
    } catch (error) {
      const place = entry === undefined
        ? entryPlace(`the entry of the timed message ${queueOffset}`, TIMER_TOPIC, 0, queueOffset)
        : recordPlace(`the timed message ${queueOffset}`, entry.physicalOffset);
      if (watch.givesUp(place, error)) return "GIVEN_UP";
      throw error;
    }
  }

  /** [RMQ TimerMessageStore.doEnqueue] */
  #put(message: Arrival, wasCounted: boolean): boolean {
    const { pending, metrics } = this.#options;
    const rollWindowMs = this.#options.rollWindowMs();
    const { precisionMs } = pending;
    const writeTimeMs = this.#options.writeTimeMs();
    const { realTopic: topic, slotMs: dueMs, physicalOffset, messageBytes } = message;
    let { slotTimeMs, magic } = placeInWheel(dueMs, writeTimeMs, rollWindowMs, precisionMs);
    if (message.isRecall) magic |= UnitMagic.DELETE;
    const topicHash = javaHashCode(topic);
    const put = { physicalOffset, messageBytes, slotTimeMs, magic, writeTimeMs, topicHash };
    if (!pending.put(put, dueMs)) return false;
    this.takenCount++;
    if (!wasCounted) metrics.add(topic, message.isRecall ? -1 : 1);
    metrics.onTaken(topic, dueMs - message.bornMs);
    return true;
  }

  /** @returns false on shutdown */
  async #deliverLate(): Promise<boolean> {
    const { copier, reader, clock, pause, isStopped } = this.#options;
    const draftOf = (message: TimedMessage | undefined) =>
      message && deliveredCopy(message, undefined, clock.nowMs());
    const restartCount = this.#restartCount;
    for (;;) {
      const doneCount = await copier.storeAll(
        this.#late,
        (place) => {
          const message = reader.read(place);
          return message instanceof Promise ? message.then(draftOf) : draftOf(message);
        },
        () => {},
      );
      if (restartCount !== this.#restartCount) return true;
      this.#late.splice(0, doneCount);
      if (this.#late.length === 0) return true;
      if (isStopped()) return false;
      await pause();
    }
  }
}

/** The slot of a message: that of its due time, or an earlier one from which it is rolled. */
export function placeInWheel(dueMs: number, writeTimeMs: number, rollWindowMs: number, precisionMs: number) {
  const slotTimeMs = dueMs - dueMs % precisionMs;
  const beyondMs = slotTimeMs - writeTimeMs - rollWindowMs;
  if (beyondMs < 0) return { slotTimeMs, magic: UnitMagic.DEFAULT as number };
  const slots = rollWindowMs / precisionMs;
  // Leave enough time after the roll to enqueue the message again.
  const isNear = beyondMs < Math.floor(slots / 3) * precisionMs;
  const rollTimeMs = writeTimeMs + (isNear ? Math.floor(slots / 2) : slots) * precisionMs;
  return { slotTimeMs: rollTimeMs, magic: UnitMagic.DEFAULT | UnitMagic.ROLL };
}
