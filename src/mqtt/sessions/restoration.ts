// SPDX-License-Identifier: Apache-2.0
/** Turns the journal's rows into sessions in the background. The session of a client that connects goes first. */
import { getLogger } from "@logtape/logtape";
import { sleep } from "../../base/loop/clock.ts";
import { messageOf } from "../../base/message_of.ts";
import { nextTurn, Slices } from "../../base/loop/slices.ts";
import type { Broker } from "../broker_view.ts";
import type { Counts } from "../counts.ts";
import { MqttError } from "../wire/reasons.ts";
import type { SessionRow } from "./changes.ts";
import type { Replay } from "./replay.ts";
import type { Sessions } from "./sessions.ts";

const logger = getLogger(["rmq", "mqtt"]);

const SESSIONS_PER_TURN = 500;
const RETRY_MS = 10_000;

export interface RestorationContext extends Pick<Broker, "clock"> {
  readonly sessions: Sessions;
  readonly counts: Counts;
}

export class Restoration {
  readonly #context: RestorationContext;
  /** Undefined once every row is a session. */
  #replay: Replay | undefined;
  /** The rows among `counts.keptSessions`: the limit on kept sessions holds from the start. */
  #countedRows = 0;
  #isStopped = false;

  constructor(context: RestorationContext, replay: Replay) {
    this.#context = context;
    this.#replay = replay;
    this.#countRows(replay.keptCount);
    // A group must know all its members before one of them joins, reads or leaves.
    for (const clientId of replay.urgent) this.restore(clientId);
  }

  get isDone(): boolean {
    return this.#replay === undefined;
  }

  /** The rows that are not sessions yet. @throws I/O errors */
  *rows(): Generator<SessionRow> {
    const replay = this.#replay;
    for (const clientId of replay?.clientIds(false) ?? []) {
      const row = replay!.rowOf(clientId);
      if (row !== undefined) yield row;
    }
  }

  /** Does nothing unless the session is still a row. @throws MqttError if the row can't be read */
  restore(clientId: string): void {
    const replay = this.#replay;
    let row: SessionRow | undefined;
    try {
      row = replay?.take(clientId);
    } catch (error) {
      throw new MqttError("server_unavailable", `the session can't be read: ${messageOf(error)}`);
    }
    if (row === undefined) return;
    if (row.expirySeconds > 0) this.#countRows(-1);
    this.#context.sessions.restore(row, replay!.sharedPositions);
  }

  /** @returns false if it was stopped */
  async restoreAll(): Promise<boolean> {
    const replay = this.#replay!;
    await this.#load(replay);
    let count = 0;
    for (const clientId of this.#isStopped ? [] : replay.clientIds(true)) {
      if (count++ % SESSIONS_PER_TURN === 0) await nextTurn();
      if (this.#isStopped) break;
      this.restore(clientId);
    }
    if (this.#isStopped) return false;
    this.#countRows(-this.#countedRows);
    this.#replay = undefined;
    return true;
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #load({ packs }: Replay): Promise<void> {
    const { clock } = this.#context;
    // The clients that have waited for the start go first.
    if (packs.changes.length > 0) await nextTurn();
    while (!this.#isStopped) {
      try {
        return await packs.load(new Slices(clock), () => this.#isStopped);
      } catch (error) {
        if (this.#isStopped) return;
        logger.error("MQTT sessions can't be read, and subscribers get no messages until they are: {error}", {
          error,
        });
        await sleep(clock, RETRY_MS);
      }
    }
  }

  #countRows(count: number): void {
    this.#countedRows += count;
    this.#context.counts.keptSessions += count;
  }
}
