// SPDX-License-Identifier: Apache-2.0
/** The rates that apply to one user's traffic on one topic, in one direction. */
import type { Clock } from "../../base/loop/clock.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Allowance, QuotaExceeded } from "./allowance.ts";

/** Clients wait 3 s for a response. A send that would wait longer than this is rejected. */
export const MAX_SEND_DELAY_MS = 1000;
/** Remoting producers repeat a rejected send at once, so the broker backs off for them. */
export const REJECTION_DELAY_MS = 250;

export interface Account {
  readonly allowance: Allowance;
  /** The user or the topic. */
  readonly name: string;
  readonly countsBytes: boolean;
}

/** Traffic is counted even if it exceeds a rate, so that a message of any size passes. Later traffic waits for that. */
export class Meter {
  readonly #clock: Clock;
  readonly #accounts: readonly Account[];

  /** @param accounts not empty */
  constructor(clock: Clock, accounts: readonly Account[]) {
    this.#clock = clock;
    this.#accounts = accounts;
  }

  /** How long it takes until the traffic so far is within every rate. */
  get waitMs(): number {
    const nowMs = this.#clock.monotonicMs();
    let waitMs = 0;
    for (const { allowance, name } of this.#accounts) {
      waitMs = Math.max(waitMs, allowance.debtMs(name, nowMs));
    }
    // Timers count whole milliseconds.
    return Math.floor(waitMs);
  }

  /** The lowest rate of messages, per second. */
  get messageRate(): number {
    return Math.min(...this.#accounts.map((one) => one.countsBytes ? Infinity : one.allowance.amount));
  }

  /** The allowance that decides `waitMs`. */
  get tightest(): Allowance {
    return this.#tightest.allowance;
  }

  /** That allowance for people, such as `User:shop consumeMessages=100`. */
  get tightestText(): string {
    const { allowance: { type, limit, amount }, name } = this.#tightest;
    return `${type}:${name} ${limit}=${amount}`;
  }

  add(messageCount: number, byteCount: number): void {
    const nowMs = this.#clock.monotonicMs();
    for (const { allowance, name, countsBytes } of this.#accounts) {
      allowance.add(name, countsBytes ? byteCount : messageCount, nowMs);
    }
  }

  /** Holds messages against the rates until `settle`, so that reads which overlap can't all take the same room. */
  reserve(messageCount: number): void {
    this.#charge(messageCount);
  }

  /** Replaces a reservation with what was read. */
  settle(reservedCount: number, messageCount: number, byteCount: number): void {
    this.#charge(-reservedCount);
    this.add(messageCount, byteCount);
  }

  #charge(messageCount: number): void {
    const nowMs = this.#clock.monotonicMs();
    for (const { allowance, name, countsBytes } of this.#accounts) {
      if (!countsBytes) allowance.charge(name, messageCount, nowMs);
    }
  }

  /** @throws QuotaExceeded if a send would have to wait too long */
  requireSendable(): void {
    if (this.waitMs > MAX_SEND_DELAY_MS) throw this.reject(ResponseCode.SYSTEM_BUSY);
  }

  /** Counts a rejection. */
  reject(code: number): QuotaExceeded {
    const { allowance, name } = this.#tightest;
    return allowance.reject(name, code);
  }

  get #tightest(): Account {
    if (this.#accounts.length === 1) return this.#accounts[0];
    const nowMs = this.#clock.monotonicMs();
    const debtOf = ({ allowance, name }: Account) => allowance.debtMs(name, nowMs);
    return this.#accounts.reduce((tightest, one) => debtOf(one) > debtOf(tightest) ? one : tightest);
  }
}
