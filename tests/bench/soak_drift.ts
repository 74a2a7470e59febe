// SPDX-License-Identifier: Apache-2.0
/** Detects figures that grow during a soak test. */

export interface Step {
  readonly messagesPerSecond: number;
  readonly cpuMicrosPerMessage: number;
  readonly residentBytes: number;
  readonly anonymousBytes: number;
  /** From the intended send to the reception. */
  readonly p50Micros: number;
  readonly p99Micros: number;
  /** The one-minute load average, which shows noise from other processes. */
  readonly otherLoad: number;
}

/** Allowed growth from the first half to the second. */
const TOLERANCE = 1.2;
/** The share of initial steps to ignore while the heap and the compiled code settle. */
const WARM_UP_SHARE = 0.1;

const JUDGED = {
  residentBytes: "resident memory",
  anonymousBytes: "anonymous memory",
  cpuMicrosPerMessage: "processor time per message",
  p50Micros: "the median latency",
} as const;

/** Describes each figure whose median grew by more than 20 % from the first half to the second. */
export function drift(steps: readonly Step[]): string[] {
  const judged = steps.slice(Math.ceil(steps.length * WARM_UP_SHARE));
  const half = judged.length >> 1;
  if (half === 0) return [];
  return (Object.keys(JUDGED) as (keyof typeof JUDGED)[]).flatMap((key) => {
    const first = middle(judged.slice(0, half), key);
    const second = middle(judged.slice(half), key);
    return second > first * TOLERANCE
      ? [`${JUDGED[key]} has grown: ${(second / first).toFixed(2)} times`]
      : [];
  });
}

function middle(steps: readonly Step[], key: keyof Step): number {
  const values = steps.map((step) => step[key]).sort((a, b) => a - b);
  return values[values.length >> 1];
}
