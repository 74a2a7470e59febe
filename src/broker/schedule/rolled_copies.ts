// SPDX-License-Identifier: Apache-2.0
import { Property } from "../../protocol/message/properties.ts";
import type { TimedMessage } from "./timer_copy.ts";

/**
 * Detects duplicates of rolled messages. Normally a slot holds only the latest copy, but after a rebuild it
 * can also hold the original, and the later copies must then be dropped.
 */
export class RolledCopies {
  #rounds = new Map<string, number>();
  /** A message stored more than this long before its due time may have been rolled. */
  #aheadMs: number;

  constructor(rollWindowMs: number, precisionMs: number) {
    // At intake, the wheel's time may have lagged by almost two slots.
    this.#aheadMs = rollWindowMs - 2 * precisionMs;
  }

  /** Whether an earlier roll of the message was already seen. Call in the order of the timer topic. */
  isDuplicate({ realTopic, properties, record }: TimedMessage): boolean {
    const due = properties.get(Property.TIMER_OUT_MS);
    const isEarly = Number(due) - record.storeTimestampMs > this.#aheadMs;
    const uniqueKey = properties.get(Property.UNIQ_KEY);
    if (uniqueKey === undefined || !(isEarly || this.#rounds.size > 0)) return false;
    // Producers that reuse a message object send different messages with the same key.
    const key = [realTopic, uniqueKey, due, record.bornTimestampMs, record.bodyCrc].join(" ");
    const rounds = Number(properties.get(Property.TIMER_ROLL_TIMES) ?? 0);
    const before = this.#rounds.get(key);
    if (isEarly && before === undefined) this.#rounds.set(key, rounds);
    return before !== undefined && rounds > before;
  }
}
