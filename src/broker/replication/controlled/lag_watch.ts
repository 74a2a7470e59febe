// SPDX-License-Identifier: Apache-2.0
/**
 * Judges whether one slave keeps up. Time is counted in ticks of the master's own timer, so a stall of the
 * master counts once and is not blamed on the slave.
 */
import type { Follower } from "../log_shipping/controlled/master_stream.ts";

export const TICK_MS = 250;

export interface LagLimits {
  /** A slave that owes a report may make no progress for this long. */
  readonly stuckMs: number;
  /** `haMaxTimeSlaveNotCatchup` */
  readonly behindMs: number;
  readonly maxGapBytes: number;
}

/** How far a broker has the log, and the master's changes to topics, groups and users. */
export interface Progress {
  readonly offset: number;
  readonly tableVersion: number;
}

export class LagWatch {
  /** The table version that it has copied; -1 before its first copy. Infinity if it doesn't tell. */
  tableVersion = -1;
  /** The slave's last report came after this monotonic time. */
  heardMs = -Infinity;
  readonly #limits: LagLimits;
  #last = { offset: -1, reportCount: 0 };
  #target: Progress = { offset: 0, tableVersion: 0 };
  #stuckTicks = 0;
  #behindTicks = 0;

  constructor(limits: LagLimits) {
    this.#limits = limits;
  }

  get stuckMs(): number {
    return this.#stuckTicks * TICK_MS;
  }

  get isStuck(): boolean {
    return this.stuckMs >= this.#limits.stuckMs;
  }

  /** @param owed what the master had at the last tick, whose time was `lastTickMs` */
  tick(follower: Follower | undefined, owed: Progress, lastTickMs: number): void {
    const { reportedOffset: offset = -1, reportCount = 0 } = follower ?? {};
    if (reportCount > this.#last.reportCount) this.heardMs = lastTickMs;
    const isStuck = offset < owed.offset
      ? offset <= this.#last.offset
      : this.tableVersion < owed.tableVersion && reportCount === this.#last.reportCount;
    this.#stuckTicks = isStuck ? this.#stuckTicks + 1 : 0;
    this.#last = { offset, reportCount };
    if (offset >= this.#target.offset && this.tableVersion >= this.#target.tableVersion) this.restart(owed);
    else this.#behindTicks++;
  }

  restart(owed: Progress): void {
    this.#target = owed;
    this.#behindTicks = 0;
  }

  /** Why the master should not wait for this slave; undefined if it keeps up. */
  problem(follower: Follower | undefined, confirmedOffset: number, endOffset: number): string | undefined {
    const { behindMs, maxGapBytes } = this.#limits;
    if (follower === undefined || follower.reportedOffset < 0) return "its connection ended";
    const gapBytes = endOffset - follower.reportedOffset;
    if (follower.reportedOffset < confirmedOffset) return "it has lost the end of its log";
    if (this.isStuck) return `no progress for ${(this.stuckMs / 1000).toFixed(1)} s`;
    if (this.#behindTicks * TICK_MS >= behindMs) {
      return `behind for ${behindMs} ms (haMaxTimeSlaveNotCatchup)`;
    }
    return gapBytes >= maxGapBytes ? `behind by ${gapBytes} bytes (haMaxGapNotInSync)` : undefined;
  }
}
