// SPDX-License-Identifier: Apache-2.0
/** Turns the journal's rows into sessions in the background. The session of a client that connects goes first. */
import { nextTurn } from "../../base/slices.ts";
import type { Counts } from "../counts.ts";
import type { Replay, SessionRow } from "./changes.ts";
import { PackedRow } from "./records.ts";
import type { Sessions } from "./sessions.ts";

const SESSIONS_PER_TURN = 500;

export class Restoration {
  readonly #sessions: Sessions;
  readonly #counts: Counts;
  /** It loses each row that becomes a session. */
  readonly #replay: Replay;
  #isStopped = false;

  constructor(sessions: Sessions, counts: Counts, replay: Replay) {
    this.#sessions = sessions;
    this.#counts = counts;
    this.#replay = replay;
    replay.sessions.forEach((row, clientId) => {
      // The limit on kept sessions holds from the start.
      if (row instanceof PackedRow || row.expirySeconds > 0) counts.keptSessions++;
      if (row instanceof PackedRow || replay.sharedPositions.size === 0) return;
      // A group must know all its members before one of them joins, reads or leaves.
      if (row.subscriptions.some(([filter]) => replay.sharedPositions.has(filter))) this.restore(clientId);
    });
  }

  get isDone(): boolean {
    return this.#replay.sessions.size === 0;
  }

  /** The rows that are not sessions yet. */
  *rows(): Generator<SessionRow> {
    for (const clientId of this.#replay.sessions.keys()) yield this.#replay.rowOf(clientId)!;
  }

  /** Does nothing unless the session is still a row. */
  restore(clientId: string): void {
    const row = this.#replay.rowOf(clientId);
    if (row === undefined) return;
    this.#replay.sessions.delete(clientId);
    if (row.expirySeconds > 0) this.#counts.keptSessions--;
    this.#sessions.restore(row, this.#replay.sharedPositions);
  }

  /** @returns false if it was stopped */
  async restoreAll(): Promise<boolean> {
    let count = 0;
    for (const clientId of this.#replay.sessions.keys()) {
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
