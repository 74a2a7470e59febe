// SPDX-License-Identifier: Apache-2.0
import { UsageError } from "../../base/usage_error.ts";
import { parseMoment } from "../../base/text/time_text.ts";

/** An undefined end is open. */
export interface TimeRange {
  readonly fromMs: number | undefined;
  readonly toMs: number | undefined;
}

/** Parses `--from` and `--to`. A time of day in `--to` is the first one after `--from`. @throws UsageError */
export function timeRange(
  { from, to }: { from?: string | undefined; to?: string | undefined },
  nowMs: number,
): TimeRange {
  const fromMs = momentOf("--from", from, nowMs);
  return { fromMs, toMs: momentOf("--to", to, nowMs, fromMs) };
}

export function momentOf(
  option: string,
  text: string | undefined,
  nowMs: number,
  fromMs?: number,
): number | undefined {
  if (text === undefined) return undefined;
  const ms = parseMoment(text, nowMs, fromMs);
  if (ms === undefined) throw new UsageError(`${option} takes a time or a duration such as 2h, not ${text}.`);
  return ms;
}
