// SPDX-License-Identifier: Apache-2.0
/** The names by which operators and producers ask for sends without duplicates. Only rmq has them. */
import { parseDuration } from "../base/text/time_text.ts";

/** A topic attribute: how long a repeated send gets the first one's result. */
export const DEDUP_WINDOW = "dedup.window";

/** A message property that identifies a message in place of its unique key and its content. */
export const DEDUP_KEY = "DEDUP_KEY";

const MIN_WINDOW_MS = 1000;
/** A broker that starts reads this much of its log again. */
const MAX_WINDOW_MS = 3_600_000;

export const DEDUP_WINDOW_RANGE = "a duration from 1s to 1h, such as 2m";

/** Undefined if the text is missing or not in `DEDUP_WINDOW_RANGE`. */
export function dedupWindowMs(text: string | undefined): number | undefined {
  const ms = parseDuration(text ?? "");
  return ms !== undefined && ms >= MIN_WINDOW_MS && ms <= MAX_WINDOW_MS ? ms : undefined;
}
