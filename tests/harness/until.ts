// SPDX-License-Identifier: Apache-2.0
import { setImmediate, setTimeout } from "node:timers/promises";

/** Generous, because a step of milliseconds can take many seconds on a busy machine. */
const PATIENCE_MS = 60_000;
const MAX_BACKOFF_MS = 250;

/** Waits until `condition` holds. @throws Error when it does not within `timeoutMs` */
export async function until(condition: () => boolean, timeoutMs = PATIENCE_MS): Promise<void> {
  const endMs = performance.now() + timeoutMs;
  while (!condition()) {
    if (performance.now() > endMs) throw new Error(`still not so after ${timeoutMs} ms: ${condition}`);
    await setTimeout(2);
  }
}

/** Waits until `value` has not changed for `quietMs`. */
export async function settled(value: () => unknown, quietMs = 100): Promise<void> {
  let last = value();
  for (let sinceMs = performance.now(); performance.now() - sinceMs < quietMs;) {
    await setTimeout(2);
    if (value() === last) continue;
    last = value();
    sinceMs = performance.now();
  }
}

/** Like `until`, for an asynchronous condition. Polls every 20 ms. */
export function eventually(condition: () => Promise<boolean>, timeoutMs = PATIENCE_MS): Promise<void> {
  return poll(condition, timeoutMs, 0);
}

/** Like `eventually`, for a condition that costs much processor time. Polls less often the longer it waits. */
export function sparingly(condition: () => Promise<boolean>): Promise<void> {
  return poll(condition, PATIENCE_MS, MAX_BACKOFF_MS);
}

async function poll(
  condition: () => Promise<boolean>,
  timeoutMs: number,
  maxBackoffMs: number,
): Promise<void> {
  const startMs = performance.now();
  while (!await condition()) {
    const waitedMs = performance.now() - startMs;
    if (waitedMs > timeoutMs) throw new Error(`still not so after ${timeoutMs} ms: ${condition}`);
    await setTimeout(20 + Math.min(waitedMs / 4, maxBackoffMs));
  }
}

/** Waits for `count` turns of the event loop. */
export async function turns(count: number): Promise<void> {
  for (; count > 0; count--) await setImmediate();
}
