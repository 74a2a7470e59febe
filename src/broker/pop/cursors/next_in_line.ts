// SPDX-License-Identifier: Apache-2.0
/**
 * The usual pop by key under a backlog: the oldest ready line fills the response with adjacent messages that have
 * only waited so far. `Selection` would choose the same, but their key is known and none needs to be decoded.
 */
import type { Cursor } from "./cursor.ts";
import { NO_KEY, NO_TOKEN } from "./lease.ts";
import type { SelectionRules } from "./selection.ts";

export interface NextInLine {
  readonly offset: number;
  readonly count: number;
  readonly key: number;
}

/** Undefined if the pop needs a `Selection`. */
export function nextInLine(
  cursor: Cursor,
  { room, isOneKey, attemptId, nowMs }: Pick<SelectionRules, "room" | "isOneKey" | "attemptId" | "nowMs">,
): NextInLine | undefined {
  const lines = cursor.linesAt(nowMs, true);
  const line = lines.oldestReady;
  if (line === undefined || room <= 0 || (line.size < room && !isOneKey)) return undefined;
  if (lines.isHeldBy(attemptId) || lines.ofKey(NO_KEY) !== undefined) return undefined;
  const offset = line.at(0);
  const count = Math.min(line.size, room);
  if (line.at(count - 1) !== offset + count - 1) return undefined;
  for (let index = 0; index < count; index++) {
    const { token, attempts } = cursor.pending.get(offset + index)!;
    if (token !== NO_TOKEN || attempts > 0) return undefined;
  }
  return { offset, count, key: cursor.pending.get(offset)!.key };
}
