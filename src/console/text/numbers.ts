// SPDX-License-Identifier: Apache-2.0
/** Numbers as pages show them, the same in both languages. An unknown figure is a dash, never 0. */
export const UNKNOWN = "–";

const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const COMPACT = new Intl.NumberFormat("en", { notation: "compact" });
const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB"];

export function count(value: number | undefined): string {
  return value === undefined ? UNKNOWN : WHOLE.format(value);
}

/** `1 message`, `1,200 messages`. */
export function plural(value: number, noun: string): string {
  return `${count(value)} ${noun}${value === 1 ? "" : "s"}`;
}

export function rate(value: number | undefined): string {
  return value !== undefined && value > 0 && value < 10 ? value.toFixed(1) : count(value);
}

/** `12K`, where there is little room. */
export function compact(value: number): string {
  return COMPACT.format(value);
}

export function size(bytes: number): string {
  const power = Math.max(0, BYTE_UNITS.findLastIndex((_, power) => bytes >= 1024 ** power));
  return `${(bytes / 1024 ** power).toFixed(power === 0 ? 0 : 1)} ${BYTE_UNITS[power]}`;
}
