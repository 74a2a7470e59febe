// SPDX-License-Identifier: Apache-2.0
/**
 * Defers work to the end of the current turn of the event loop, to batch it: one write to the log for all
 * appends, then one socket write per connection for all responses.
 *
 * A turn ends when every socket that was ready has been read. All "write" callbacks run before the first
 * "send" callback, with the promises that they settle in between, so answers released by a write leave in
 * the same turn.
 */
import { getLogger } from "@logtape/logtape";
import { setImmediate } from "node:timers";

export type TurnPhase = "write" | "send";

const logger = getLogger(["rmq", "base"]);
const writes: (() => void)[] = [];
const sends: (() => void)[] = [];
let scheduled = false;
let isSending = false;
let count = 0;

/**
 * Calls `callback` once at the end of this turn, in call order within its phase. Callers should reuse one
 * function instead of allocating a closure. A "write" requested by a "send" callback runs in the next turn.
 * Exceptions are logged.
 */
export function atEndOfTurn(phase: TurnPhase, callback: () => void): void {
  (phase === "write" ? writes : sends).push(callback);
  if (!scheduled) schedule();
}

/** Runs the pending "send" callbacks early, so that responses don't wait for the rest of a long turn. */
export function sendNow(): void {
  if (!isSending) runSends();
}

/**
 * Increases at the end of each turn, before its writes and after its sends. Undefined while nothing is
 * deferred, because turns are not tracked then.
 */
export function turnCount(): number | undefined {
  return scheduled ? count : undefined;
}

function schedule(): void {
  scheduled = true;
  // Two immediates of one turn: promise callbacks run between them.
  setImmediate(endWrites);
  setImmediate(endSends);
}

function endWrites(): void {
  count++;
  run(writes);
}

function endSends(): void {
  scheduled = false;
  // Promise callbacks may have requested writes after this turn's write phase.
  if (writes.length > 0) schedule();
  runSends();
  count++;
}

function runSends(): void {
  isSending = true;
  run(sends);
  isSending = false;
}

/** Callbacks that join while the phase runs are part of it. */
function run(callbacks: (() => void)[]): void {
  for (let i = 0; i < callbacks.length; i++) {
    try {
      callbacks[i]();
    } catch (error) {
      logger.error("a callback at the end of a turn failed: {error}", { error });
    }
  }
  callbacks.length = 0;
}
