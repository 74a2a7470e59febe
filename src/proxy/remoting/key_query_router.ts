// SPDX-License-Identifier: Apache-2.0
/**
 * A Java client that looks a key up sends the same request once for each broker in the route, names none, and
 * joins the responses. So equal requests of one connection go to the topic's brokers in turn.
 * [RMQ MQAdminImpl.queryMessage]
 */
import { createHash } from "node:crypto";
import type { Clock } from "../../base/loop/clock.ts";
import type { Fields } from "../../protocol/header.ts";

/** The requests of one lookup are sent together. */
const ROUND_MS = 10_000;
const MAX_ROUNDS = 1024;

export class KeyQueryRouter {
  readonly #clock: Clock;
  /** Lookups that have not reached every broker yet, oldest first. */
  readonly #rounds = new Map<string, { readonly startMs: number; turn: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @returns which of `brokerCount` brokers gets this request */
  next(fields: Fields, brokerCount: number): number {
    const nowMs = this.#clock.monotonicMs();
    for (const [key, { startMs }] of this.#rounds) {
      if (nowMs - startMs < ROUND_MS && this.#rounds.size < MAX_ROUNDS) break;
      this.#rounds.delete(key);
    }
    const key = createHash("sha256").update(JSON.stringify(fields)).digest("base64");
    const round = this.#rounds.get(key) ?? { startMs: nowMs, turn: 0 };
    const turn = round.turn++;
    if (round.turn < brokerCount) this.#rounds.set(key, round);
    else this.#rounds.delete(key);
    return turn % brokerCount;
  }
}
