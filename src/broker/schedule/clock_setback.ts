// SPDX-License-Identifier: Apache-2.0
/**
 * Delays and invisible times are spans, but the wheel holds their ends as clock times. After the clock is set
 * back, a second cursor therefore continues in the former time, and delivers the spans that seem to begin in
 * the future. A span longer than the clock's step waits for its slot, and is late by less than its length.
 *
 * The messages stay in their slots, where recalls and POP acks still find them.
 */
import type { Clock } from "../../base/loop/clock.ts";
import { Property } from "../../protocol/message/properties.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { PendingTimers } from "../../store/timer/pending_timers.ts";
import { isReviveTopic } from "./revive_topic.ts";
import type { TimedMessage } from "./timer_copy.ts";
import { TIMER_TOPIC } from "./timer_request.ts";

/** Smaller steps of the clock just delay delivery. */
const MIN_STEP_MS = 5000;
/** Keys of checkpoints and acks start with `topic@queueId@offset@group@popTime`. */
const POP_TIME_FIELD = 4;

interface FormerTimeOptions {
  clock: Clock;
  store: Pick<MessageStore, "maxOffset" | "storeTimestampOf">;
  pending: PendingTimers;
}

interface Cursor {
  /** The former time at the step. */
  readonly fromMs: number;
  /** The former time minus the monotonic time. */
  readonly leadMs: number;
  /** The first undelivered slot. */
  slotMs: number;
  /** Slots that end by `timeMs` are due once the wheel holds the timer topic up to `queueOffset`. */
  due?: { timeMs: number; queueOffset: number } | undefined;
}

export class ClockSetback {
  readonly #options: FormerTimeOptions;
  #cursor: Cursor | undefined;

  /** Detects a step that precedes the start. */
  constructor(options: FormerTimeOptions) {
    this.#options = options;
    const { store, pending } = options;
    this.continueFrom(pending.masterReadTimeMs);
    if (this.#cursor !== undefined) return;
    try {
      // Store times never decrease, so they show the former time even if the wheel has been turned back.
      this.continueFrom(store.storeTimestampOf(TIMER_TOPIC, 0, store.maxOffset(TIMER_TOPIC, 0) - 1));
    } catch {
      // An unreadable message must not prevent the start; intake or delivery reports it.
    }
  }

  /** Starts the cursor if the clock is well before `timeMs`. Only the latest step is followed. */
  continueFrom(timeMs: number): void {
    const { clock, pending } = this.#options;
    if (!this.#isAhead(timeMs)) return;
    const slotMs = timeMs - timeMs % pending.precisionMs;
    this.#cursor = { fromMs: timeMs, leadMs: timeMs - clock.monotonicMs(), slotMs };
  }

  /** Undefined unless the clock was set back. */
  get deliveredUpToMs(): number | undefined {
    const { readTimeMs } = this.#options.pending;
    // The wheel may not have noticed the step yet.
    return this.#isAhead(readTimeMs) ? readTimeMs : this.#cursor?.slotMs;
  }

  /** The occupied slots that are due. A slot counts as delivered when the next one is requested. */
  *dueSlots(): Generator<number> {
    const { clock, store, pending } = this.#options;
    if (this.#cursor !== undefined && clock.nowMs() >= this.#cursor.fromMs) this.#cursor = undefined;
    const cursor = this.#cursor;
    if (cursor === undefined) return;
    cursor.due ??= {
      timeMs: clock.monotonicMs() + cursor.leadMs,
      queueOffset: store.maxOffset(TIMER_TOPIC, 0),
    };
    if (pending.queueOffset < cursor.due.queueOffset) return;
    for (; cursor.slotMs + pending.precisionMs <= cursor.due.timeMs; cursor.slotMs += pending.precisionMs) {
      if (pending.slot(cursor.slotMs) !== undefined) yield cursor.slotMs;
    }
    cursor.due = undefined;
  }

  #isAhead(timeMs: number): boolean {
    return timeMs - this.#options.clock.nowMs() >= MIN_STEP_MS;
  }
}

/** Whether a message waits for a span that began after `timeMs`. False if it waits for a point in time. */
export function beganAfter({ realTopic = "", properties }: TimedMessage, timeMs: number): boolean {
  if (isReviveTopic(realTopic)) {
    return Number(properties.get(Property.UNIQ_KEY)?.split("@")[POP_TIME_FIELD]) > timeMs;
  }
  const seconds = properties.get(Property.TIMER_DELAY_SEC);
  const spanMs = seconds === undefined
    ? Number(properties.get(Property.TIMER_DELAY_MS))
    : Number(seconds) * 1000;
  return Number(properties.get(Property.TIMER_OUT_MS)) - spanMs > timeMs;
}
