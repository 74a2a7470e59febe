// SPDX-License-Identifier: Apache-2.0

/** The source of all time, so that tests can control it. */
export interface Clock {
  /** Milliseconds since 1970, as stamped on messages. May jump when an operator sets the time. */
  nowMs(): number;
  /** Milliseconds of a clock that never goes back; only differences are meaningful. */
  monotonicMs(): number;
  /** Calls `callback` once after `delayMs`. Does not keep the process alive. */
  after(delayMs: number, callback: () => void): Timer;
  /**
   * Calls `callback` every `periodMs`, starting after one period. A long period may end up to half a second
   * late, to share a wake-up with other tasks. Exceptions are logged. Does not keep the process alive.
   */
  every(periodMs: number, callback: () => void): Timer;
}

export interface Timer {
  cancel(): void;
}

/** Resolves after `delayMs`. Does not keep the process alive. */
export function sleep(clock: Pick<Clock, "after">, delayMs: number): Promise<void> {
  return new Promise((resolve) => clock.after(delayMs, resolve));
}
