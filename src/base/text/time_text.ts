// SPDX-License-Identifier: Apache-2.0
/** Parses times and durations that people type. */

const DATE = /^\d{4}-\d{2}-\d{2}$/;
const TIME_OF_DAY = /^\d{2}:\d{2}(:\d{2}(\.\d{1,3})?)?$/;
const DATE_TIME = /^(\d{4}-\d{2}-\d{2})[T ](\d{2}:\d{2}(:\d{2}(\.\d{1,3})?)?)(Z|[+-]\d{2}:?\d{2})?$/;

/**
 * Parses `2026-11-21` (or with slashes), `2026-11-21T04:30` (or with a space), `04:30:00.250` (its most recent occurrence) or
 * `@1795264200516` (ms since 1970). Times without a zone are local. Returns undefined for invalid input.
 * @param fromMs if given, a time of day means its first occurrence from then on
 */
export function parseTime(typed: string, nowMs: number, fromMs?: number): number | undefined {
  const text = isoSpelling(typed);
  const sinceEpoch = /^@(\d{1,15})$/.exec(text)?.[1];
  if (sinceEpoch !== undefined) return Number(sinceEpoch);
  if (TIME_OF_DAY.test(text)) {
    if (fromMs !== undefined) return firstFrom(fromMs, text);
    const today = timeOfDay(text, nowMs);
    return today !== undefined && today > nowMs ? timeOfDay(text, nowMs, -1) : today;
  }
  const match = DATE_TIME.exec(text);
  let written: string;
  if (DATE.test(text)) written = `${text}T00:00:00`;
  else if (match !== null) written = `${match[1]}T${match[2]}${match[5] ?? ""}`;
  else return undefined;
  return parsed(written);
}

/** `2026/1/5 7:00`, as spreadsheets write it, becomes `2026-01-05 07:00`. Other text is unchanged. */
export function isoSpelling(text: string): string {
  const two = (digits: string) => digits.padStart(2, "0");
  return text
    .replace(
      /^(\d{4})([-/.])(\d\d?)\2(\d\d?)(?=$|[T ])/,
      (_, year, _mark, month, day) => `${year}-${two(month)}-${two(day)}`,
    )
    .replace(/(?<=^|[T ])\d(?=:\d\d)/, two);
}

function firstFrom(fromMs: number, text: string): number | undefined {
  const sameDay = timeOfDay(text, fromMs);
  return sameDay !== undefined && sameDay < fromMs ? timeOfDay(text, fromMs, 1) : sameDay;
}

/** A time of day, `days` after the date of `ms`. */
function timeOfDay(text: string, ms: number, days = 0): number | undefined {
  const date = new Date(ms);
  date.setDate(date.getDate() + days);
  const two = (value: number) => String(value).padStart(2, "0");
  return parsed(`${date.getFullYear()}-${two(date.getMonth() + 1)}-${two(date.getDate())}T${text}`);
}

function parsed(written: string): number | undefined {
  const timeMs = Date.parse(written);
  return Number.isNaN(timeMs) ? undefined : timeMs;
}

const DURATION_UNITS_MS: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
};

/** Converts `500ms`, `30s`, `5m`, `2h`, `1d` or `1h30m` to milliseconds; undefined for invalid input. */
export function parseDuration(text: string): number | undefined {
  if (!/^(\d+(\.\d+)?(ms|s|m|h|d))+$/.test(text)) return undefined;
  let totalMs = 0;
  for (const [, count, unit] of text.matchAll(/(\d+(?:\.\d+)?)(ms|s|m|h|d)/g)) {
    totalMs += Number(count) * DURATION_UNITS_MS[unit];
  }
  return Math.round(totalMs);
}

/** A time, or a duration before now. @param fromMs as in `parseTime` */
export function parseMoment(text: string, nowMs: number, fromMs?: number): number | undefined {
  const agoMs = parseDuration(text);
  return agoMs === undefined ? parseTime(text, nowMs, fromMs) : nowMs - agoMs;
}
