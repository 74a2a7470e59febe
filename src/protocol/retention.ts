// SPDX-License-Identifier: Apache-2.0
/** The attributes by which operators say how long messages are kept. */
import { parseDuration } from "../base/text/time_text.ts";

/** A topic attribute. Apache takes hours, and only with its tiered store. [RMQ FlatMessageFile] */
export const RESERVE_TIME = "reserve.time";

/** A group attribute, only in rmq: `RESERVE_TIME` for its dead letters. */
export const DLQ_RESERVE_TIME = "dlq.reserve.time";

const HOUR_MS = 3_600_000;
const MIN_RETENTION_MS = 1000;

export const RETENTION_FORMS = "a duration of at least 1s, such as 90m or 30d";

/** Whether a value stands for the broker's retention, as in Apache. */
export function isDefaultRetention(value: string): boolean {
  return value === "-1" || value === "0";
}

/** @param value hours, or one of `RETENTION_FORMS` @returns undefined for any other text */
export function retentionMsOf(value: string | undefined): number | undefined {
  if (value === undefined) return undefined;
  const ms = /^[0-9]{1,19}$/.test(value) ? Number(value) * HOUR_MS : parseDuration(value);
  return ms !== undefined && ms >= MIN_RETENTION_MS ? Math.min(ms, Number.MAX_SAFE_INTEGER) : undefined;
}

/** The attribute's value for a duration: hours where possible, which Apache understands too. */
export function reserveTimeOf(duration: string): string | undefined {
  const ms = parseDuration(duration) === undefined ? undefined : retentionMsOf(duration);
  return ms === undefined ? undefined : ms % HOUR_MS === 0 ? String(ms / HOUR_MS) : duration;
}

/** An attribute's value as people write it; undefined if the broker's retention applies. */
export function retentionText(value: string | undefined): string | undefined {
  const ms = retentionMsOf(value);
  if (ms === undefined) return undefined;
  if (ms % (24 * HOUR_MS) === 0) return `${ms / (24 * HOUR_MS)}d`;
  return ms % HOUR_MS === 0 ? `${ms / HOUR_MS}h` : value;
}
