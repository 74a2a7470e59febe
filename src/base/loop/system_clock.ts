// SPDX-License-Identifier: Apache-2.0
import { clearInterval, clearTimeout, setInterval, setTimeout } from "node:timers";
import { BEAT_MS, loggingFailures, PeriodicTasks } from "./periodic_tasks.ts";
import type { Clock } from "./clock.ts";

export const systemClock: Clock = {
  nowMs: () => Date.now(),
  monotonicMs: () => performance.now(),
  after(delayMs, callback) {
    // A deadline may have passed already. The runtime would warn about a negative delay.
    const timer = setTimeout(callback, Math.min(Math.max(0, delayMs), MAX_DELAY_MS)).unref();
    return { cancel: () => clearTimeout(timer) };
  },
  every(periodMs, callback) {
    if (periodMs >= BEAT_MS) return beats.every(periodMs, callback);
    const timer = setInterval(loggingFailures(systemClock, callback), periodMs).unref();
    return { cancel: () => clearInterval(timer) };
  },
};

/** Timers count in 32 bits; a longer delay would fire at once. */
const MAX_DELAY_MS = 0x7fffffff;

const beats = new PeriodicTasks(systemClock);
