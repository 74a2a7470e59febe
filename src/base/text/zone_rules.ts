// SPDX-License-Identifier: Apache-2.0
/** Reads the two forms in which a system describes its time zone without naming it. */
import type { Buffer } from "node:buffer";

/** Gives the offset from UTC at a moment, in milliseconds east. */
export type ZoneRules = (atMs: number) => number;

const HOUR_MS = 3_600_000;
const NAME = "(?:[A-Za-z]{3,}|<[^>]+>)";
const TIME = "([+-]?\\d+(?::\\d+){0,2})";
const CHANGE = `,M(\\d+\\.\\d\\.\\d)(?:/${TIME})?`;
const POSIX_ZONE = new RegExp(`^${NAME}${TIME}(?:${NAME}${TIME}?${CHANGE}${CHANGE})?$`);

/** Reads `CST-8` or `CET-1CEST,M3.5.0,M10.5.0/3`; undefined for other forms. [POSIX 8.3, TZ] */
export function posixZoneRules(text: string): ZoneRules | undefined {
  const [, standard, summer, startDay, startTime = "2", endDay, endTime = "2"] = POSIX_ZONE.exec(text) ?? [];
  if (standard === undefined) return undefined;
  const standardMs = -spanMs(standard);
  if (startDay === undefined) return () => standardMs;
  const summerMs = summer === undefined ? standardMs + HOUR_MS : -spanMs(summer);
  return (atMs) => {
    const year = new Date(atMs).getUTCFullYear();
    const startMs = dayMs(year, startDay) + spanMs(startTime) - standardMs;
    const endMs = dayMs(year, endDay) + spanMs(endTime) - summerMs;
    const isSummer = startMs < endMs ? atMs >= startMs && atMs < endMs : atMs >= startMs || atMs < endMs;
    return isSummer ? summerMs : standardMs;
  };
}

/** Reads `[+-]h[:m[:s]]`. */
export function spanMs(text: string): number {
  const [hours, minutes = 0, seconds = 0] = text.split(":").map((part) => Math.abs(Number(part)));
  return (text.startsWith("-") ? -1000 : 1000) * (hours * 3600 + minutes * 60 + seconds);
}

/** The start of the day `month.week.weekday`, where week 5 means the last. */
function dayMs(year: number, rule: string): number {
  const [month, week, weekday] = rule.split(".").map(Number);
  const firstWeekday = new Date(Date.UTC(year, month - 1, 1)).getUTCDay();
  const day = 1 + (weekday - firstWeekday + 7) % 7 + (week - 1) * 7;
  const lastDay = new Date(Date.UTC(year, month, 0)).getUTCDate();
  return Date.UTC(year, month - 1, day > lastDay ? day - 7 : day);
}

const HEADER_BYTES = 44;
const TRANSITION_COUNT_AT = 32;
const TIME_BYTES = 8;
const TYPE_BYTES = 6;

/** Reads a file such as /etc/localtime, of version 2 or later. [RFC 8536] @throws RangeError if it is cut off */
export function zoneFileRules(file: Buffer): ZoneRules | undefined {
  // The second header starts the block with 64-bit times.
  const headerAt = file.indexOf("TZif", HEADER_BYTES);
  if (headerAt < 0) return undefined;
  const count = file.readUInt32BE(headerAt + TRANSITION_COUNT_AT);
  const timesAt = headerAt + HEADER_BYTES;
  const indexesAt = timesAt + count * TIME_BYTES;
  const offsetOfType = (type: number) => file.readInt32BE(indexesAt + count + type * TYPE_BYTES) * 1000;
  const firstOffsetMs = offsetOfType(0);
  const transitions = Array.from({ length: count }, (_, index) => ({
    fromMs: Number(file.readBigInt64BE(timesAt + index * TIME_BYTES)) * 1000,
    offsetMs: offsetOfType(file[indexesAt + index]),
  }));
  const footer = posixZoneRules(file.toString("latin1").split("\n").at(-2) ?? "");
  return (atMs) => {
    const latest = transitions.findLast(({ fromMs }) => fromMs <= atMs);
    return footer && latest === transitions.at(-1) ? footer(atMs) : latest?.offsetMs ?? firstOffsetMs;
  };
}
