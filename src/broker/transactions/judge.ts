// SPDX-License-Identifier: Apache-2.0
/** Decides what a check round does with an open half message. [RMQ TransactionalMessageServiceImpl.check] */
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { Property } from "../../protocol/message/properties.ts";
import { checkTimesOf, type Half } from "./half.ts";

export type CheckSettings = Pick<
  BrokerSettings,
  "transactionTimeoutMs" | "transactionCheckMax" | "transactionCheckIntervalMs" | "fileReservedHours"
>;

/**
 * - `YOUNG`: not due, and neither are later ones;
 * - `WAIT`: can't be checked now, but later ones may be due;
 * - `ASK`: check with a producer of its group;
 * - `RENEW`: store it again unchecked, because its log file has expired while the broker was down;
 * - `GIVE_UP`: checked too often, or older than the log retention.
 */
export type Verdict = "YOUNG" | "WAIT" | "ASK" | "RENEW" | "GIVE_UP";

const HOUR_MS = 3_600_000;
/** After a start, producers have this long to return before a transaction is given up for its age. */
const RETURN_MS = HOUR_MS;

/**
 * @param isNew true if stored since the last round. After the clock is set back, this is the only clue to the
 * age of a message with a future timestamp.
 * @param servedMs how long the broker has checked transactions
 */
export function judge(
  half: Half,
  nowMs: number,
  settings: CheckSettings,
  hasProducer: (group: string) => boolean,
  isNew = false,
  servedMs = Infinity,
): Verdict {
  if (checkTimesOf(half) >= Math.max(1, settings.transactionCheckMax)) return "GIVE_UP";
  const isOnline = hasProducer(half.producerGroup);
  // Don't give up on a connected producer because of the born time: its clock may be days behind.
  const oldestMs = isOnline ? half.record.storeTimestampMs : bornMsOf(half);
  const keptFromMs = nowMs - settings.fileReservedHours * HOUR_MS;
  if (oldestMs < keptFromMs && servedMs >= RETURN_MS) return "GIVE_UP";
  if (half.record.storeTimestampMs < keptFromMs) return "RENEW";
  const immunityMs = immunityMsOf(half);
  const sinceMs = timeoutStartMs(half, nowMs);
  const isFuture = sinceMs > nowMs;
  const isOld = isFuture
    ? !isNew && immunityMs === undefined
    : nowMs - sinceMs > (immunityMs ?? settings.transactionTimeoutMs);
  // After a future timestamp, later messages may still be due.
  if (!isOld) return immunityMs === undefined && !isFuture ? "YOUNG" : "WAIT";
  return isOnline ? "ASK" : "WAIT";
}

/** When a waiting half message must be revisited even if no producer connects. */
export function nextLookMs(half: Half, nowMs: number, settings: CheckSettings): number {
  const immuneUntilMs = timeoutStartMs(half, nowMs) + (immunityMsOf(half) ?? 0);
  return immuneUntilMs >= nowMs
    ? immuneUntilMs + 1
    : bornMsOf(half) + settings.fileReservedHours * HOUR_MS + 1;
}

/**
 * When the transaction timeout starts. The store time is preferred, since a producer with a slow clock would
 * be checked too early. The born time is used for a renewed copy, whose store time is too late, and after the
 * clock was set back, when store times stand still.
 */
function timeoutStartMs(half: Half, nowMs: number): number {
  const { storeTimestampMs } = half.record;
  const isFirst = !half.properties.has(Property.TRANSACTION_CHECK_TIMES);
  return isFirst && storeTimestampMs <= nowMs ? storeTimestampMs : bornMsOf(half);
}

/** Capped at the store time, in case the producer's clock is ahead. */
function bornMsOf({ record }: Half): number {
  return Math.min(record.bornTimestampMs, record.storeTimestampMs);
}

/** The producer's own delay before the first check; undefined for the default timeout. */
function immunityMsOf(half: Half): number | undefined {
  const text = half.properties.get(Property.CHECK_IMMUNITY_TIME);
  if (text === undefined || !/^[0-9]{1,9}$/.test(text)) return undefined;
  return Number(text) * 1000;
}

/**
 * Whether an unprompted commit or rollback is too late. After the immunity time, only the response to a check
 * decides. [RMQ EndTransactionProcessor.rejectCommitOrRollback]
 */
export function isTooLate(half: Half, nowMs: number, timeoutMs: number): boolean {
  const text = half.properties.get(Property.CHECK_IMMUNITY_TIME);
  if (text === undefined || text === "") return false;
  return nowMs - timeoutStartMs(half, nowMs) > Math.max(immunityMsOf(half) ?? 0, timeoutMs);
}
