// SPDX-License-Identifier: Apache-2.0
/**
 * Bounds the time that all connections together spend on bulk input in one turn. A time slice for each is not
 * enough, because a client decides how many connections it has. Small reads are always served at once.
 */
import { setImmediate } from "node:timers";
import type { Clock } from "./clock.ts";
import { systemClock } from "./system_clock.ts";

/** The time per turn for new input, and again for connections that have waited. */
const TURN_MS = 8;
const BULK_BYTES = 16_384;
/** The runtime reads every resumed socket in the next turn, up to 512 KiB of each, before any code can stop it. */
const RESUMED_PER_TURN = 16;

const waiting: (() => void)[] = [];
let turnEndMs: number | undefined;

/** Whether a chunk that was just read should wait for `resumeInputLater`. */
export function mustDeferInput(chunk: Uint8Array, clock: Clock = systemClock): boolean {
  if (chunk.length < BULK_BYTES) return false;
  if (turnEndMs !== undefined) return clock.monotonicMs() > turnEndMs;
  turnEndMs = clock.monotonicMs() + TURN_MS;
  setImmediate(endTurn);
  return false;
}

/** Calls `resume` after this turn's reads or in a later turn, in the order of the calls. */
export function resumeInputLater(resume: () => void, clock: Clock = systemClock): void {
  if (waiting.push(resume) === 1) setImmediate(resumeSome, clock);
}

function endTurn(): void {
  turnEndMs = undefined;
}

function resumeSome(clock: Clock): void {
  const endMs = clock.monotonicMs() + TURN_MS;
  // Connections that join meanwhile have just had their slice.
  const dueCount = Math.min(waiting.length, RESUMED_PER_TURN);
  let count = 0;
  try {
    do waiting[count++](); while (count < dueCount && clock.monotonicMs() < endMs);
  } finally {
    waiting.splice(0, count);
    if (waiting.length > 0) setImmediate(resumeSome, clock);
  }
}
