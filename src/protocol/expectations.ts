// SPDX-License-Identifier: Apache-2.0
/** Only in rmq: attributes by which a group states what is normal for it, and by which findings are silenced. */
import { parseDuration, parseTime } from "../base/text/time_text.ts";

type Attributes = ReadonlyMap<string, string> | undefined;

/** How long a group's messages may wait: a duration, or `default`. */
export const MAX_DELAY = "health.max.delay";
/** How many percent of a group's deliveries may fail. */
export const MAX_FAILURES = "health.max.failures";
export const DEFAULT_MAX_FAILURES_PERCENT = 50;
/** For groups and topics: `off`, or the end in ms, optionally followed by concerns as in `/backlog+failures`. */
export const SILENCE = "health.silence";

/** Findings that are silenced together. A topic has only the last. */
export const CONCERNS = ["backlog", "failures", "subscription", "losses", "sends"] as const;
export type Concern = typeof CONCERNS[number];

/** Lost messages are silenced only by name. */
const USUAL_CONCERNS = CONCERNS.filter((concern) => concern !== "losses");
const MAX_SILENCE_MS = 366 * 86_400_000;
const MAX_DATE_MS = 8.64e15;

export interface Silence {
  readonly untilMs: number;
  readonly concerns: readonly Concern[];
}

/** Undefined unless the value is a positive duration. */
export function maxDelayMs(value: string | undefined): number | undefined {
  return parseDuration(value ?? "") || undefined;
}

export function maxFailuresPercent(attributes: Attributes): number {
  return Number(attributes?.get(MAX_FAILURES) ?? DEFAULT_MAX_FAILURES_PERCENT);
}

/** Undefined if the value is invalid. */
export function parseSilence(value: string): Silence | undefined {
  if (value === "off") return { untilMs: 0, concerns: [] };
  const [, until, names] = /^(\d{1,16})(?:\/(.+))?$/.exec(value) ?? [];
  if (!(Number(until) <= MAX_DATE_MS)) return undefined;
  const concerns = names?.split("+").map((name) => CONCERNS.find((known) => known === name)) ??
    USUAL_CONCERNS;
  return concerns.every((one) => one !== undefined) ? { untilMs: Number(until), concerns } : undefined;
}

/** The silence that is in force, if any. */
export function silenceOf(attributes: Attributes, nowMs: number): Silence | undefined {
  const value = attributes?.get(SILENCE);
  const silence = value === undefined ? undefined : parseSilence(value);
  return silence !== undefined && silence.untilMs > nowMs ? silence : undefined;
}

/** The value for what people type: `off`, `2h`, `2h/backlog` or an end time. Undefined if the text is invalid. */
export function silenceValueOf(text: string, nowMs: number): string | undefined {
  if (text === "off") return text;
  const [, end, concerns = ""] = /^([^/]*)(.*)$/s.exec(text)!;
  const durationMs = parseDuration(end);
  const untilMs = durationMs === undefined ? parseTime(end, nowMs) : nowMs + durationMs;
  if (untilMs === undefined || untilMs < nowMs || untilMs > nowMs + MAX_SILENCE_MS) return undefined;
  return parseSilence(untilMs + concerns) && untilMs + concerns;
}

/** A value as people type it; undefined once the silence has ended. */
export function silenceText(value: string): string | undefined {
  const untilMs = parseSilence(value)?.untilMs ?? 0;
  if (untilMs <= Date.now()) return undefined;
  return value.replace(/^\d+/, new Date(untilMs).toISOString().replace(/\.\d+/, ""));
}
