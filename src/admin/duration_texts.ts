// SPDX-License-Identifier: Apache-2.0

const UNITS = [[1000, "s", "秒"], [60_000, "min", "分钟"], [3_600_000, "h", "小时"], [
  86_400_000,
  "d",
  "天",
]] as const;

/** A duration in the last unit of which it has at least two. */
export function durationTexts(ms: number): readonly [en: string, zh: string] {
  const [unitMs, english, chinese] = UNITS.findLast(([unitMs]) => ms >= 2 * unitMs) ?? UNITS[0];
  const count = Math.max(0, Math.round(ms / unitMs));
  return [`${count} ${english}`, `${count} ${chinese}`];
}
