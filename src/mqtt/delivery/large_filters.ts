// SPDX-License-Identifier: Apache-2.0
/**
 * Bounds the memory of unusually long or deep filters, which cost up to twenty times as much as others. Ordinary
 * filters don't count, so a client that uses up the room keeps no device from subscribing.
 */
import type { MemoryBudget } from "../../base/memory/memory_budget.ts";
import { LEVEL_BYTES } from "../messages/topic_tree.ts";
import { MqttError } from "../wire/reasons.ts";

const MAX_ORDINARY_LEVELS = 16;
const MAX_ORDINARY_LENGTH = 256;
const MAX_BYTES = 32 << 20;

export class LargeFilters {
  #bytes = 0;

  /** @throws MqttError */
  requireRoom(text: string, { bytesFor }: MemoryBudget): void {
    const bytes = bytesOf(text);
    const maxBytes = Math.min(MAX_BYTES, bytesFor.mqttFilters);
    if (bytes === 0 || this.#bytes + bytes <= maxBytes) return;
    throw new MqttError(
      "quota_exceeded",
      `filters with more than ${MAX_ORDINARY_LEVELS} levels or ${MAX_ORDINARY_LENGTH} characters may use ` +
        `${maxBytes} bytes in all sessions together`,
    );
  }

  /** Counts a filter even beyond the limit: a restored session keeps its subscriptions. */
  add(text: string): void {
    this.#bytes += bytesOf(text);
  }

  remove(text: string): void {
    this.#bytes -= bytesOf(text);
  }
}

/** 0 for an ordinary filter. The text is held whole, and again as levels. */
function bytesOf(text: string): number {
  let levelCount = 1;
  for (let at = text.indexOf("/"); at >= 0; at = text.indexOf("/", at + 1)) levelCount++;
  const isOrdinary = levelCount <= MAX_ORDINARY_LEVELS && text.length <= MAX_ORDINARY_LENGTH;
  return isOrdinary ? 0 : levelCount * LEVEL_BYTES + text.length * 2;
}
