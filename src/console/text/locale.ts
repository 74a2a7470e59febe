// SPDX-License-Identifier: Apache-2.0
/** A reader's language and time zone. */
import { isoSpelling, parseMoment } from "../../base/text/time_text.ts";
import { durationTexts } from "../../admin/duration_texts.ts";
import type { Language, Texts } from "../../admin/checks/findings.ts";
import { UNKNOWN } from "./numbers.ts";
import { WORDS } from "./words.ts";

/** English and Chinese. A text that lacks one of them does not compile. */
export type Text = Texts;

const DAY_MS = 86_400_000;
const WALL_TIME = /^(\d{4}-\d\d-\d\d)?[T ]?(\d\d:\d\d(?::\d\d(?:\.\d{1,3})?)?)?$/;

export type Locale = ReturnType<typeof localeOf>;

/** @param wantedZone an IANA name; by default, or if it is unknown, the zone of this machine */
export function localeOf(language: Language, wantedZone?: string) {
  const t = (english: string, chinese: string) => language === "zh" ? chinese : english;
  const format = formatIn(wantedZone);
  const duration = (ms: number | undefined) => {
    if (ms === undefined || !Number.isFinite(ms)) return UNKNOWN;
    return t(...durationTexts(ms));
  };
  /** `2026-11-21 04:30:00`. Producers can send any number as a time. */
  const dateTime = (ms: number) =>
    ms > 0 && !Number.isNaN(new Date(ms).getTime()) ? format.format(ms) : UNKNOWN;
  const words = Object.entries(WORDS).map(([name, [english, chinese]]) => [name, t(english, chinese)]);
  return {
    language,
    zone: format.resolvedOptions().timeZone,
    t,
    w: Object.fromEntries(words) as Record<keyof typeof WORDS, string>,
    duration,
    dateTime,
    ago: (ms: number) => ms > 0 ? duration(Date.now() - ms) + t(" ago", "前") : UNKNOWN,
    /** Today's times to the millisecond, others with month and day. */
    clock(ms: number) {
      const [date, time] = dateTime(ms).split(" ");
      if (time === undefined) return UNKNOWN;
      return dateTime(Date.now()).startsWith(date)
        ? `${time}.${String(ms % 1000).padStart(3, "0")}`
        : `${date.slice(5)} ${time}`;
    },
    parseMoment: (text: string, nowMs: number) => parseIn(format, text, nowMs),
  };
}

function formatIn(timeZone: string | undefined): Intl.DateTimeFormat {
  try {
    // Swedish dates are those of ISO 8601.
    return new Intl.DateTimeFormat("sv", { timeZone, dateStyle: "short", timeStyle: "medium" });
  } catch {
    return formatIn(undefined);
  }
}

/** Accepts what commands accept, but reads a time without a zone in the zone of `format`. */
function parseIn(format: Intl.DateTimeFormat, text: string, nowMs: number): number | undefined {
  const [, date, time] = WALL_TIME.exec(isoSpelling(text)) ?? [];
  if (!date && !time) return parseMoment(text, nowMs);
  const offsetMs = (ms: number) =>
    Date.parse(`${format.format(ms).replace(" ", "T")}Z`) - Math.floor(ms / 1000) * 1000;
  // The second look-up corrects the first near a change to or from daylight saving time.
  const instant = (wallMs: number) => wallMs - offsetMs(wallMs - offsetMs(wallMs));
  const day = date ?? format.format(nowMs).slice(0, 10);
  const wallMs = Date.parse(`${day}T${time ?? "00:00"}Z`);
  if (!(wallMs >= 0) || !new Date(wallMs).toISOString().startsWith(day)) return undefined;
  return instant(!date && instant(wallMs) > nowMs ? wallMs - DAY_MS : wallMs);
}
