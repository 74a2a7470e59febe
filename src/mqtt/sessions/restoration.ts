// SPDX-License-Identifier: Apache-2.0
/** Turns the journal's rows into sessions in the background. The session of a client that connects goes first. */
import { nextTurn } from "../../base/slices.ts";
import type { Counts } from "../counts.ts";
import type { Replay, SessionRow } from "./changes.ts";
import type { Sessions } from "./sessions.ts";

const SESSIONS_PER_TURN = 500;

export class Restoration {
  /** By client id: the rows that are not sessions yet. */
  readonly rows: Map<string, SessionRow>;
  /** The earliest log offset that a subscription needs; Infinity if there is none. */
  readonly firstPosition: number = Infinity;
  readonly #sessions: Sessions;
  readonly #counts: Counts;
  readonly #sharedPositions: Replay["sharedPositions"];
  #isStopped = false;

  constructor(sessions: Sessions, counts: Counts, replay: Replay) {
    this.rows = replay.sessions;
    this.#sessions = sessions;
    this.#counts = counts;
    this.#sharedPositions = replay.sharedPositions;
    const hasShares = replay.sharedPositions.size > 0;
    for (const row of this.rows.values()) {
      // The limit on kept sessions holds from the start.
      if (row.expirySeconds > 0) counts.keptSessions++;
      for (const subscription of row.subscriptions) {
        if (subscription[2] > 0) this.firstPosition = Math.min(this.firstPosition, subscription[1]);
        // A group must know all its members before one of them joins, reads or leaves.
        if (hasShares && replay.sharedPositions.has(subscription[0])) this.restore(row.clientId);
      }
    }
  }

  /** Does nothing unless the session is still a row. */
  restore(clientId: string): void {
    const row = this.rows.get(clientId);
    if (row === undefined) return;
    this.rows.delete(clientId);
    if (row.expirySeconds > 0) this.#counts.keptSessions--;
    this.#sessions.restore(row, this.#sharedPositions);
  }

  /** @returns false if it was stopped */
  async restoreAll(): Promise<boolean> {
    let count = 0;
    for (const clientId of this.rows.keys()) {
      if (count++ % SESSIONS_PER_TURN === 0) await nextTurn();
      if (this.#isStopped) return false;
      this.restore(clientId);
    }
    return !this.#isStopped;
  }

  stop(): void {
    this.#isStopped = true;
  }
}
