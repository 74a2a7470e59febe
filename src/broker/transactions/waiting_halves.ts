// SPDX-License-Identifier: Apache-2.0
/**
 * The leading range of half messages that wait for a producer or for their immunity time. Rounds start after
 * this range until either arrives, so a million half messages of an offline application are read only once.
 */
export class WaitingHalves {
  /** Every open half message before this queue offset is waiting. */
  end: number;
  count = 0;
  /** The earliest time at which one of them needs attention. */
  wakeAtMs = Infinity;
  #unreadableCount = 0;
  readonly #groups = new Set<string>();

  constructor(end: number) {
    this.end = end;
  }

  /** Makes the next round rescan the range. */
  lookAgain(): void {
    this.wakeAtMs = -Infinity;
  }

  /** Records an unreadable half message and forces a rescan. @returns the count so far */
  passOver(): number {
    this.lookAgain();
    return ++this.#unreadableCount;
  }

  /** The producer groups being waited for. */
  get groups(): Iterable<string> {
    return this.#groups;
  }

  /** False if there are too many groups to track; the next round then rescans the range. */
  get isKept(): boolean {
    return this.#groups.size <= MAX_GROUPS;
  }

  add(group: string, wakeAtMs: number): void {
    this.count++;
    if (this.isKept) this.#groups.add(group);
    this.wakeAtMs = Math.min(this.wakeAtMs, wakeAtMs);
  }
}

const MAX_GROUPS = 1000;

/** The bounds of the half queue, which decide whether waiting messages must be renewed. */
export interface HalfQueueExtent {
  firstOpen: number;
  openCount: number;
  maxOffset: number;
}

/**
 * Whether so many settled offsets follow the first open one that the waiting messages should be renewed,
 * because startup replays that whole range. The threshold grows with the number of messages to renew.
 */
export function isWide({ firstOpen, maxOffset, openCount }: HalfQueueExtent): boolean {
  return maxOffset - firstOpen > MAX_WINDOW + 4 * openCount;
}

const MAX_WINDOW = 1_000_000;
