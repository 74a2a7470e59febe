// SPDX-License-Identifier: Apache-2.0
/** Formats times, sizes, counts and untrusted text. */
import { formatTime } from "../../base/text/local_time.ts";
import { printable } from "../../base/text/printable.ts";

export { formatTime };

export { formatBytes } from "../../base/text/format_bytes.ts";

const LINE_CHARS = 110;

/** `1 topic`, `2 topics`. */
export function counted(count: number, one: string, many = `${one}s`): string {
  return `${count} ${count === 1 ? one : many}`;
}

/** Quotes the text unless it is a single plain word. The result has no control characters. */
export function asWord(text: string): string {
  return /^[\p{L}\p{N}_.,:;%@#$&*+\/|~^!?<>()-]+$/u.test(text) ? text : quote(text);
}

/** JSON text without any control character. */
export function quote(value: unknown): string {
  return printable(JSON.stringify(value));
}

/** Wraps at `maxChars` and indents each line. */
export function wrap(text: string, indent: string, maxChars = LINE_CHARS): string {
  const lines: string[] = [];
  let line = "";
  for (const word of text.split(" ")) {
    if (line !== "" && indent.length + line.length + 1 + word.length > maxChars) {
      lines.push(line);
      line = word;
    } else line = line === "" ? word : `${line} ${word}`;
  }
  return [...lines, line].map((one) => indent + one).join("\n");
}

/** Rates below 100 get one decimal. */
export function formatRate(perSecond: number): string {
  if (perSecond === 0) return "0";
  return perSecond < 100 ? perSecond.toFixed(1) : String(Math.round(perSecond));
}

/** `45s`, `3m`, `2h`, `5d`; `-` if unknown. */
export function formatDuration(ms: number | undefined): string {
  if (ms === undefined || Number.isNaN(ms)) return "-";
  const seconds = Math.max(0, Math.floor(ms / 1000));
  if (seconds < 120) return `${seconds}s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)}m`;
  if (seconds < 172_800) return `${Math.floor(seconds / 3600)}h`;
  return `${Math.floor(seconds / 86_400)}d`;
}

/** The time since `timeMs`; `-` if that is unset (0 or less). */
export function formatAge(timeMs: number, nowMs: number): string {
  return timeMs > 0 ? formatDuration(nowMs - timeMs) : "-";
}

/** A local time, or `-`. */
export function formatMoment(timeMs: number): string {
  return timeMs > 0 ? formatTime(timeMs) : "-";
}

export function formatPercent(fraction: number): string {
  return fraction >= 0 ? `${Math.round(fraction * 100)}%` : "-";
}

/** A comma-separated list; `-` if empty. */
export function listed(names: Iterable<string>): string {
  return [...names].join(",") || "-";
}
