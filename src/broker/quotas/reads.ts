// SPDX-License-Identifier: Apache-2.0
/**
 * Applies quotas to pulls and pops. One above a rate waits before it reads, so that no lease runs meanwhile. That
 * holds for every read, also of a long poll that is woken. A read reserves its batch until its result is known.
 */
import type { Clock } from "../../base/loop/clock.ts";
import type { Meter } from "../../access/quotas/meter.ts";
import type { Quotas } from "../../access/quotas/quotas.ts";
import type { PullRequest } from "../../protocol/headers/pull.ts";
import { messageCountOf } from "../../protocol/message/records.ts";
import { PullSysFlag } from "../../protocol/message/sys_flag.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Connection } from "../../remoting/connection.ts";
import { type Call, type ReadPace, userOf } from "../call.ts";
import type { Statistics } from "../stats/statistics.ts";

/** How long a request may wait even if it is no long poll. Clients wait at least 3 s for a response. */
const MIN_PATIENCE_MS = 1000;
const MAX_PATIENCE_MS = 30_000;
/** A long poll that is still above its rate ends this long before its client gives up. */
const LAST_ANSWER_MS = 50;
/** Per limit. Requests that wait do not count against their connection, which a proxy shares among its users. */
const MAX_WAITING = 16_384;
/** Requests that wait together ask again together. A pause for each bounds the cost, and the rate saves up. */
const PAUSE_MS_PER_WAITER = 0.05;

/** Where a kind of request has its batch size and the time of its long poll. */
interface ReadFields<Query> {
  readonly count: keyof Query;
  readonly pollMs: keyof Query;
  /** False if the client does not wait for that time. */
  readonly isLongPoll?: (query: Query) => boolean;
}

export const PULL_FIELDS: ReadFields<PullRequest> = {
  count: "maxMsgNums",
  pollMs: "suspendTimeoutMillis",
  isLongPoll: ({ sysFlag }) => (sysFlag & PullSysFlag.SUSPEND) !== 0,
};

interface Read {
  readonly records: readonly Uint8Array[];
}

export function meteredRead<Query extends { topic: string; consumerGroup: string }, Result extends Read>(
  { quotas, clock, statistics }: {
    quotas: Quotas;
    clock: Clock;
    statistics: Pick<Statistics, "onThrottled">;
  },
  fields: ReadFields<Query>,
  read: (query: Query, call: Call<Result>, isLite?: boolean) => void,
): typeof read {
  return (query, call, isLite) => {
    const meterOf = () => quotas.meter("consume", userOf(call), query.topic);
    if (!quotas.isActive || meterOf() === undefined) return read(query, call, isLite);
    const pollMs = Number(query[fields.pollMs]);
    const heldMs = fields.isLongPoll?.(query) === false ? 0 : pollMs;
    const onThrottled = (meter: Meter) => statistics.onThrottled(query.consumerGroup, meter.tightestText);
    const paced = new PacedCall(
      { quotas, clock, meterOf, onThrottled },
      call,
      Number(query[fields.count]),
      heldMs,
    );
    paced.start((waitedMs) =>
      read({ ...query, [fields.pollMs]: Math.max(0, pollMs - waitedMs) }, paced, isLite)
    );
  };
}

interface Rates {
  readonly quotas: Quotas;
  readonly clock: Clock;
  /** Quotas may change while a request waits. */
  readonly meterOf: () => Meter | undefined;
  readonly onThrottled: (meter: Meter) => void;
}

class PacedCall<Result extends Read> implements Call<Result>, ReadPace {
  readonly pace = this;
  readonly connection: Connection;
  maxCount = 0;
  readonly #rates: Rates;
  readonly #call: Call<Result>;
  readonly #wantedCount: number;
  readonly #heldMs: number;
  /** By the monotonic clock. */
  readonly #startMs: number;
  /** Holds `maxCount` messages for the read in progress. */
  #reserved: Meter | undefined;

  /** @param heldMs for how long the client expects its request to be held */
  constructor(rates: Rates, call: Call<Result>, wantedCount: number, heldMs: number) {
    this.connection = call.connection;
    this.#rates = rates;
    this.#call = call;
    this.#wantedCount = Math.max(1, wantedCount);
    this.#heldMs = heldMs;
    this.#startMs = rates.clock.monotonicMs();
  }

  /** Calls `read` once the rates allow it, or rejects the request. */
  start(read: (waitedMs: number) => void): void {
    const patienceMs = Math.min(Math.max(this.#heldMs, MIN_PATIENCE_MS), MAX_PATIENCE_MS);
    this.#reserve(patienceMs, (exceeded) => {
      if (this.connection.closed) return this.count([]);
      if (exceeded !== undefined) return this.fail(exceeded.reject(ResponseCode.FLOW_CONTROL));
      read(Math.floor(this.#elapsedMs));
    });
  }

  whenAllowed(read: () => void): void {
    this.count([]);
    this.#reserve(this.#heldMs - LAST_ANSWER_MS, read);
  }

  count(records: readonly Uint8Array[]): void {
    const meter = this.#reserved;
    this.#reserved = undefined;
    const byteCount = records.reduce((sum, { length }) => sum + length, 0);
    meter?.settle(this.maxCount, messageCountOf(records), byteCount);
  }

  answer(result: Result): void {
    this.count(result.records);
    this.#call.answer(result);
  }

  fail(error: unknown): void {
    this.count([]);
    this.#call.fail(error);
  }

  release(): void {
    this.count([]);
    this.#call.release();
  }

  unwatch(): void {
    this.#call.unwatch?.();
  }

  get #elapsedMs(): number {
    return this.#rates.clock.monotonicMs() - this.#startMs;
  }

  /** @param next gets the meter instead of a reservation if the wait would outlast `patienceMs` */
  #reserve(patienceMs: number, next: (exceeded?: Meter) => void): void {
    const { quotas, meterOf } = this.#rates;
    const meter = meterOf();
    const waitMs = meter?.waitMs ?? 0;
    const waitingCount = meter?.tightest.waitingCount ?? 0;
    const leftMs = patienceMs - this.#elapsedMs;
    if (waitMs === 0 && !this.connection.closed) {
      // Those who wait share a second's worth, so that each has its turn before its poll ends.
      const share = Math.ceil((meter?.messageRate ?? Infinity) / (waitingCount + 1));
      this.maxCount = Math.min(this.#wantedCount, share);
      this.#reserved = meter;
      meter?.reserve(this.maxCount);
      return this.#run(next);
    }
    this.maxCount = 0;
    if (waitMs > 0) this.#rates.onThrottled(meter!);
    if (leftMs <= 0 || waitingCount >= MAX_WAITING || this.connection.closed) {
      return this.#run(() => next(meter));
    }
    this.#call.release();
    const pauseMs = Math.min(Math.max(waitMs, waitingCount * PAUSE_MS_PER_WAITER), leftMs);
    quotas.delay(meter!, pauseMs, () => this.#reserve(patienceMs, next), this.connection);
  }

  #run(step: () => void): void {
    try {
      step();
    } catch (error) {
      this.fail(error);
    }
  }
}
