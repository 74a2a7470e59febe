// SPDX-License-Identifier: Apache-2.0
import { randomBytes } from "node:crypto";
import { backoffMs } from "../../base/loop/backoff.ts";
import type { Clock } from "../../base/loop/clock.ts";
import { keyToDrop } from "./fair_share.ts";
import type { Reader } from "./verify.ts";

const IDLE_MS = 8 * 3_600_000;
const MAX_SESSIONS = 1000;
const MAX_NAMES = 10_000;
const FREE_ATTEMPTS = 5;
const BACKOFF = { firstMs: 5000, maxMs: 900_000 };

/** Logged-in readers. Their secrets stay in this process; the cookie holds only a random token. */
export class Sessions {
  readonly #clock: Clock;
  /** Least recently used first. */
  readonly #open = new Map<string, { reader: Reader; usedMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @returns the token */
  open(reader: Reader): string {
    for (const token of this.#open.keys()) {
      if (this.peek(token)) break;
      this.close(token);
    }
    if (this.#open.size >= MAX_SESSIONS) {
      this.close(keyToDrop(this.#open, ({ reader }) => reader.credentials?.accessKey));
    }
    const token = randomBytes(32).toString("base64url");
    this.#open.set(token, { reader, usedMs: this.#clock.monotonicMs() });
    return token;
  }

  /** Looks a session up without extending it. */
  peek(token: string): Reader | undefined {
    const session = this.#open.get(token);
    return session && this.#clock.monotonicMs() - session.usedMs < IDLE_MS ? session.reader : undefined;
  }

  has(reader: Reader): boolean {
    return this.#open.keys().some((token) => this.peek(token) === reader);
  }

  extend(token: string): void {
    const reader = this.peek(token);
    if (reader === undefined) return this.close(token);
    this.#open.delete(token);
    this.#open.set(token, { reader, usedMs: this.#clock.monotonicMs() });
  }

  closeAll(): void {
    for (const token of this.#open.keys()) this.close(token);
  }

  close(token: string): void {
    this.#open.get(token)?.reader.cluster.close();
    this.#open.delete(token);
  }
}

/** Slows down password guessing: after five failures a guesser waits, twice as long each time. */
export class Attempts {
  readonly #clock: Clock;
  readonly #byName = new Map<string, { count: number; nextMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Counts an attempt in advance, so that parallel ones count too. @returns the wait in ms; 0 to go ahead */
  begin(name: string): number {
    const nowMs = this.#clock.monotonicMs();
    const { count, nextMs } = this.#byName.get(name) ?? { count: 0, nextMs: nowMs };
    if (nextMs > nowMs) return nextMs - nowMs;
    if (count === 0 && this.#byName.size >= MAX_NAMES) this.#forgetLeastTried();
    const excess = count + 1 - FREE_ATTEMPTS;
    const waitMs = excess < 0 ? 0 : backoffMs(BACKOFF, excess);
    this.#byName.set(name, { count: count + 1, nextMs: nowMs + waitMs });
    return 0;
  }

  succeeded(name: string): void {
    this.#byName.delete(name);
  }

  #forgetLeastTried(): void {
    const [name] = this.#byName.entries().reduce((least, one) => one[1].count < least[1].count ? one : least);
    this.#byName.delete(name);
  }
}
