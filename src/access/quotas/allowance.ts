// SPDX-License-Identifier: Apache-2.0
/** One limit of one quota, with what has been counted against it. */
import { EXCEEDED_FIELD, isRate, type Limit, type QuotaType } from "../../protocol/bodies/quotas.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { shown } from "../scheme.ts";

/** What was not used of a rate is saved up for this long. */
const BURST_MS = 1000;
const MIN_SWEPT_ACCOUNTS = 1024;

export class QuotaExceeded extends ResponseError {
  constructor(code: number, remark: string, limit: string) {
    super(code, remark, { fields: { [EXCEEDED_FIELD]: limit } });
  }
}

export class Allowance {
  /** The total of a rate. */
  used = 0;
  delayed = 0;
  rejected = 0;
  /** Requests that wait for this allowance now. */
  waitingCount = 0;
  /**
   * By user or topic, of which a default has many: the monotonic time at which the rate has paid for all that was
   * counted. A time in the future is a debt.
   */
  readonly #paidAtMs = new Map<string, number>();
  #sweptAtSize = MIN_SWEPT_ACCOUNTS;
  /** A flood is rejected many times alike, and an error costs more than a send. */
  #lastRejection: { account: string; error: QuotaExceeded } | undefined;

  constructor(
    readonly type: QuotaType,
    readonly name: string,
    readonly limit: Limit,
    public amount: number,
  ) {}

  /** Forgives all debts, which were run up at the former rate. */
  setAmount(amount: number): void {
    if (amount !== this.amount) this.#paidAtMs.clear();
    this.amount = amount;
    this.#lastRejection = undefined;
  }

  debtMs(account: string, nowMs: number): number {
    return Math.max(0, (this.#paidAtMs.get(account) ?? nowMs) - nowMs);
  }

  add(account: string, amount: number, nowMs: number): void {
    this.used += amount;
    this.charge(account, amount, nowMs);
  }

  /** Like `add`, without counting the amount as used. A negative amount takes a charge back. */
  charge(account: string, amount: number, nowMs: number): void {
    const accounts = this.#paidAtMs;
    const fromMs = Math.max(accounts.get(account) ?? -Infinity, nowMs - BURST_MS);
    accounts.set(account, fromMs + amount * 1000 / this.amount);
    if (accounts.size < this.#sweptAtSize) return;
    for (const [idle, paidAtMs] of accounts) if (paidAtMs <= nowMs - BURST_MS) accounts.delete(idle);
    this.#sweptAtSize = Math.max(MIN_SWEPT_ACCOUNTS, accounts.size * 2);
  }

  /** Counts a rejection. */
  reject(account: string, code: number = ResponseCode.SYSTEM_BUSY): QuotaExceeded {
    const { type, limit, amount } = this;
    this.rejected++;
    const last = this.#lastRejection;
    if (last?.account === account && last.error.code === code) return last.error;
    const quota = `${limit}=${amount}${isRate(limit) ? " a second" : ""}`;
    const remark = `the ${type.toLowerCase()} ${
      shown(account)
    } has reached its quota ${quota}; see rmq quota list`;
    this.#lastRejection = { account, error: new QuotaExceeded(code, remark, limit) };
    return this.#lastRejection.error;
  }
}
