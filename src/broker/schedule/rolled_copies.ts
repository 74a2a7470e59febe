// SPDX-License-Identifier: Apache-2.0
import { Property } from "../../protocol/message/properties.ts";
import { decodeRecords } from "../../protocol/message/records.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { type TimedMessage, timedMessage } from "./timer_copy.ts";
import { TIMER_TOPIC } from "./timer_request.ts";

const MAX_NAMESAKES = 32;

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
  isDuplicate(message: TimedMessage): boolean {
    const { properties, record } = message;
    const due = properties.get(Property.TIMER_OUT_MS);
    const isEarly = Number(due) - record.storeTimestampMs > this.#aheadMs;
    const uniqueKey = properties.get(Property.UNIQ_KEY);
    if (uniqueKey === undefined || !(isEarly || this.#rounds.size > 0)) return false;
    const [key, rounds] = [identityOf(message), rollsOf(message)];
    const before = this.#rounds.get(key);
    if (isEarly && before === undefined) this.#rounds.set(key, rounds);
    return before !== undefined && rounds > before;
  }
}

/** Whether the key index knows a later roll of the message. Rejects with read errors. */
export async function hasLaterRoll(
  store: Pick<MessageStore, "queryByKey">,
  message: TimedMessage,
): Promise<boolean> {
  const key = message.properties.get(Property.UNIQ_KEY);
  if (key === undefined) return false;
  const { records } = await store.queryByKey(TIMER_TOPIC, key, MAX_NAMESAKES, 0, Number.MAX_SAFE_INTEGER);
  return decodeRecords(records).map(timedMessage).some((other) =>
    other !== undefined && other.record.physicalOffset > message.record.physicalOffset &&
    identityOf(other) === identityOf(message) && rollsOf(other) > rollsOf(message)
  );
}

/** Producers that reuse a message object send different messages with the same key. */
function identityOf({ realTopic, properties, record }: TimedMessage): string {
  const [key, due] = [properties.get(Property.UNIQ_KEY), properties.get(Property.TIMER_OUT_MS)];
  return [realTopic, key, due, record.bornTimestampMs, record.bodyCrc].join(" ");
}

function rollsOf({ properties }: TimedMessage): number {
  return Number(properties.get(Property.TIMER_ROLL_TIMES) ?? 0);
}
