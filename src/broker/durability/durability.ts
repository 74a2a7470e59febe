// SPDX-License-Identifier: Apache-2.0
/**
 * A message is acknowledged once the required watermarks have passed its end. SYNC flush waits for *flushed*,
 * everything else for *written*. A SYNC_MASTER also waits for slaves, in parallel. A message with WAIT=false
 * waits for *written* only. [RMQ CommitLog.handleDiskFlushAndHA]
 */
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { sendNow } from "../../base/loop/turn.ts";
import { TurnValue } from "../../base/loop/turn_value.ts";
import type { SlaveProblem } from "../../protocol/bodies/slave_problem.ts";
import type { StoreRefusedError } from "../../store/types.ts";
import type { ReplicaPolicy, Replicas } from "./replica_policy.ts";

/**
 * FLUSH_TIMEOUT: stored, but not flushed in time. SLAVE_…: stored locally, but not confirmed by slaves. An
 * error: not stored, or not for certain (see `failedSendError`).
 */
export type Outcome = LocalOutcome | ReplicaOutcome;
type LocalOutcome = "STORED" | "FLUSH_TIMEOUT" | StoreRefusedError;

export interface Watermarks {
  readonly writtenOffset: number;
  readonly flushedOffset: number;
  /** End of the log as appended. */
  readonly maxPhysicalOffset: number;
  /** Sends a large backlog of appended bytes to slaves before the turn ends. Notifies no other listener. */
  writeEarly(): void;
  onWatermark(listener: () => void): void;
  onLoss(listener: (fromOffset: number, error: StoreRefusedError) => void): void;
}

export class Durability {
  #store: Watermarks;
  #clock: Clock;
  #waitsForFlush: boolean;
  #flushTimeoutMs: number;
  #forWritten = new WaiterQueue<LocalOutcome>();
  #forFlushed = new WaiterQueue<LocalOutcome>();
  /** Waiters that move on to `#replicas` once their record is written. */
  #forSlaves = new WaiterQueue<Outcome>();
  #replicas: ReplicaWait | undefined;
  #timer: Timer | undefined;
  /** The cause of the last rollback. */
  #lost: StoreRefusedError | undefined;

  constructor(
    options: {
      store: Watermarks;
      clock: Clock;
      flushMode: "SYNC" | "ASYNC";
      syncFlushTimeoutMs: number;
      /** Undefined if sends don't wait for slaves. */
      replication?: { policy: ReplicaPolicy; replicas: Replicas } | undefined;
    },
  ) {
    this.#store = options.store;
    this.#clock = options.clock;
    this.#waitsForFlush = options.flushMode === "SYNC";
    this.#flushTimeoutMs = options.syncFlushTimeoutMs;
    const { replication } = options;
    if (replication !== undefined) {
      this.#replicas = new ReplicaWait(replication.policy, replication.replicas, options.clock);
      replication.replicas.onDeposed?.((error) => {
        this.#replicas!.failBeyond(-1, error);
        this.#forSlaves.failBeyond(-1, error);
      });
    }
    options.store.onWatermark(() => this.#onWatermark());
    options.store.onLoss((fromOffset, error) => this.#onLoss(fromOffset, error));
  }

  /**
   * Calls `settle` once, when the record ending at `endOffset` meets the policy or has failed to. A waiter
   * that is out of log order waits for those before it, too.
   * @param mayWait false skips waiting for the flush and for slaves
   */
  when(endOffset: number, mayWait: boolean, settle: (outcome: Outcome) => void): void {
    this.add({ endOffset, dueMs: 0, settle }, mayWait);
  }

  /** Like `when`, without allocating a closure. */
  add(waiter: Waiter<Outcome>, mayWait: boolean): void {
    // A later record of the same request rolled this one back, and its offset will be reused.
    if (this.#lost !== undefined && waiter.endOffset > this.#store.maxPhysicalOffset) {
      return waiter.settle(this.#lost);
    }
    if (this.#replicas === undefined || !mayWait) return this.#addLocal(waiter, mayWait);
    if (this.#waitsForFlush) this.#addToBoth(waiter, this.#replicas);
    // Slaves only receive written bytes, so the two waits are sequential.
    else if (waiter.endOffset > this.#store.writtenOffset || !this.#forSlaves.isEmpty) {
      this.#forSlaves.push(waiter);
    } else this.#replicas.add(waiter);
    this.#store.writeEarly();
  }

  /** Waits for disk and slaves at the same time. */
  #addToBoth(waiter: Waiter<Outcome>, replicas: ReplicaWait): void {
    const { endOffset } = waiter;
    const both = new JoinedOutcome((outcome) => waiter.settle(outcome));
    this.#addLocal({ endOffset, dueMs: 0, settle: both.onLocal }, true);
    replicas.add({ endOffset, dueMs: 0, settle: both.onReplicas });
  }

  /** Waits for the local disk. */
  #addLocal(waiter: Waiter<LocalOutcome>, mayWait: boolean): void {
    const { endOffset } = waiter;
    if (!this.#waitsForFlush || !mayWait) {
      if (endOffset <= this.#store.writtenOffset) waiter.settle("STORED");
      else this.#forWritten.push(waiter);
      return;
    }
    if (endOffset <= this.#store.flushedOffset) return waiter.settle("STORED");
    waiter.dueMs = this.#clock.monotonicMs() + this.#flushTimeoutMs;
    this.#forFlushed.push(waiter);
    this.#timer ??= this.#clock.after(this.#flushTimeoutMs, () => this.#onTimeout());
  }

  /** Why a send would not be confirmed by slaves now; undefined if it would, or need not be. */
  get slaveProblem(): SlaveProblem | undefined {
    return this.#replicas?.problem;
  }

  /** Stops the timers; pending waiters are never settled. */
  stop(): void {
    this.#timer?.cancel();
    this.#replicas?.stop();
  }

  readonly #waitForSlaves = (waiter: Waiter<Outcome>): void => this.#replicas!.add(waiter);

  #onWatermark(): void {
    const { writtenOffset } = this.#store;
    this.#forWritten.releaseUpTo(writtenOffset, "STORED");
    this.#forSlaves.takeUpTo(writtenOffset, this.#waitForSlaves);
    if (this.#waitsForFlush) this.#forFlushed.releaseUpTo(this.#store.flushedOffset, "STORED");
  }

  #onLoss(fromOffset: number, error: StoreRefusedError): void {
    if (error.reason !== "SYNC_FAILED") {
      this.#lost = error;
      this.#forWritten.failBeyond(fromOffset, error);
      this.#forSlaves.failBeyond(fromOffset, error);
      this.#replicas?.failBeyond(fromOffset, error);
    }
    this.#forFlushed.failBeyond(fromOffset, error);
  }

  #onTimeout(): void {
    const nextDueMs = this.#forFlushed.expire(this.#clock.monotonicMs(), "FLUSH_TIMEOUT");
    this.#timer = nextDueMs === undefined
      ? undefined
      : this.#clock.after(nextDueMs - this.#clock.monotonicMs(), () => this.#onTimeout());
  }
}

/** Joins the local and replica outcomes; a replica problem takes precedence. An error settles at once. */
class JoinedOutcome {
  readonly #settle: (outcome: Outcome) => void;
  #local: LocalOutcome | undefined;
  #replicas: ReplicaOutcome | undefined;
  #isSettled = false;

  constructor(settle: (outcome: Outcome) => void) {
    this.#settle = settle;
  }

  readonly onLocal = (outcome: LocalOutcome): void => {
    this.#local = outcome;
    this.#settleIfKnown();
  };

  readonly onReplicas = (outcome: ReplicaOutcome): void => {
    this.#replicas = outcome;
    this.#settleIfKnown();
  };

  #settleIfKnown(): void {
    const local = this.#local;
    const replicas = this.#replicas;
    if (this.#isSettled) return;
    const failed = typeof local === "object" ? local : typeof replicas === "object" ? replicas : undefined;
    if (failed === undefined && (local === undefined || replicas === undefined)) return;
    this.#isSettled = true;
    this.#settle(failed ?? (replicas !== "STORED" ? replicas! : local!));
  }
}

/** Waits for a watermark to reach `endOffset`. */
export interface Waiter<O> {
  readonly endOffset: number;
  /** The deadline, set by the queue's owner. */
  dueMs: number;
  /** Called once. */
  settle(outcome: O): void;
}

/** Waiters in offset order, which is also deadline order. */
export class WaiterQueue<O> {
  #waiters: Waiter<O>[] = [];
  #head = 0;

  push(waiter: Waiter<O>): void {
    this.#waiters.push(waiter);
  }

  get isEmpty(): boolean {
    return this.#head === this.#waiters.length;
  }

  get first(): Waiter<O> | undefined {
    return this.#waiters.at(this.#head);
  }

  releaseUpTo(offset: number, outcome: O): void {
    this.takeUpTo(offset, (waiter) => waiter.settle(outcome));
  }

  /** Removes the waiters up to `offset` and passes each to `take`. */
  takeUpTo(offset: number, take: (waiter: Waiter<O>) => void): void {
    // Don't cache the array: a callback may append, and a failed append replaces it.
    while (this.#head < this.#waiters.length && this.#waiters[this.#head].endOffset <= offset) {
      take(this.#waiters[this.#head++]);
    }
    this.#compact();
  }

  failBeyond(offset: number, outcome: O): void {
    const waiters = this.#waiters.slice(this.#head);
    this.#waiters = waiters.filter((waiter) => waiter.endOffset <= offset);
    this.#head = 0;
    for (const waiter of waiters) if (waiter.endOffset > offset) waiter.settle(outcome);
  }

  /** Settles the expired waiters. @returns the next deadline, if any */
  expire(nowMs: number, outcome: O): number | undefined {
    while (this.#head < this.#waiters.length && this.#waiters[this.#head].dueMs <= nowMs) {
      this.#waiters[this.#head++].settle(outcome);
    }
    this.#compact();
    return this.#waiters[this.#head]?.dueMs;
  }

  #compact(): void {
    if (this.#head === this.#waiters.length) {
      this.#waiters.length = 0;
      this.#head = 0;
    } else if (this.#head > 1024 && this.#head * 2 > this.#waiters.length) {
      this.#waiters.splice(0, this.#head);
      this.#head = 0;
    }
  }
}

/** The message is stored locally unless the outcome is an error. */
export type ReplicaOutcome = "STORED" | "SLAVE_NOT_AVAILABLE" | "SLAVE_TIMEOUT" | StoreRefusedError;

/** The waiters that need the same number of slaves. */
interface Waiting {
  readonly queue: WaiterQueue<ReplicaOutcome>;
  /** The highest offset that this many slaves have acknowledged. It stays valid after they disconnect. */
  reachedOffset: number;
  /** The end of a record that has timed out. */
  overdueOffset: number;
}

/** Holds sends until enough slaves have acknowledged them. */
export class ReplicaWait {
  readonly #policy: ReplicaPolicy;
  readonly #replicas: Replicas;
  readonly #clock: Clock;
  readonly #nowMs: TurnValue<number>;
  /** Keyed by the number of slaves required. */
  readonly #waiting = new Map<number, Waiting>();
  #timer: Timer | undefined;
  /** Whether a slave is in sync. */
  readonly #hasSlave: TurnValue<boolean>;

  constructor(policy: ReplicaPolicy, replicas: Replicas, clock: Clock) {
    this.#policy = policy;
    this.#replicas = replicas;
    this.#clock = clock;
    this.#nowMs = new TurnValue(() => clock.monotonicMs());
    this.#hasSlave = new TurnValue(() => replicas.inSyncCount() > 0);
    replicas.onAcked(() => this.#onAcked());
  }

  /** Each waiter is settled once. Call in log order. */
  add(waiter: Waiter<ReplicaOutcome>): void {
    const { timeoutMs, failsFast } = this.#policy;
    const count = this.#policy.slaveCount(this.#replicas);
    if (count === 0) return waiter.settle("STORED");
    const { queue, reachedOffset } = this.#waiting.get(count) ?? this.#begin(count);
    if (waiter.endOffset <= reachedOffset) return waiter.settle("STORED");
    if (failsFast && !this.#hasSlave.value) return waiter.settle("SLAVE_NOT_AVAILABLE");
    waiter.dueMs = this.#nowMs.value + timeoutMs;
    queue.push(waiter);
    this.#timer ??= this.#clock.after(timeoutMs, () => this.#onTimeout());
  }

  get problem(): SlaveProblem | undefined {
    const { requireMembers, timeoutMs } = this.#policy;
    try {
      requireMembers?.(this.#replicas);
    } catch {
      return { kind: "rejected" };
    }
    const count = this.#policy.slaveCount(this.#replicas);
    const inSyncCount = this.#replicas.inSyncCount();
    if (inSyncCount < count) return { kind: "unconfirmed", inSyncCount, count };
    const { overdueOffset = -Infinity, reachedOffset = 0 } = this.#waiting.get(count) ?? {};
    return overdueOffset > reachedOffset ? { kind: "timeout", timeoutMs } : undefined;
  }

  /** Records from `offset` on are not stored. */
  failBeyond(offset: number, error: StoreRefusedError): void {
    for (const { queue } of this.#waiting.values()) queue.failBeyond(offset, error);
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #begin(count: number): Waiting {
    const waiting = {
      queue: new WaiterQueue<ReplicaOutcome>(),
      reachedOffset: this.#replicas.ackedBy(count),
      overdueOffset: -Infinity,
    };
    this.#waiting.set(count, waiting);
    return waiting;
  }

  #onAcked(): void {
    this.#hasSlave.forget();
    for (const [count, waiting] of this.#waiting) {
      waiting.reachedOffset = Math.max(waiting.reachedOffset, this.#replicas.ackedBy(count));
      const { queue } = waiting;
      if (!queue.isEmpty) queue.releaseUpTo(waiting.reachedOffset, "STORED");
      if (!queue.isEmpty && this.#hasLostSlaves(count)) queue.releaseUpTo(Infinity, "SLAVE_NOT_AVAILABLE");
    }
    sendNow();
  }

  /** If new sends would not wait for missing slaves, sends in flight don't either: their clients would time out. */
  #hasLostSlaves(count: number): boolean {
    const { failsFast, requireMembers } = this.#policy;
    return (failsFast || requireMembers !== undefined) && this.#replicas.inSyncCount() < count;
  }

  #onTimeout(): void {
    const nowMs = this.#clock.monotonicMs();
    let nextMs = Infinity;
    for (const waiting of this.#waiting.values()) {
      const { queue, queue: { first } } = waiting;
      if (first !== undefined && first.dueMs <= nowMs) waiting.overdueOffset = first.endOffset;
      nextMs = Math.min(nextMs, queue.expire(nowMs, "SLAVE_TIMEOUT") ?? Infinity);
    }
    this.#timer = nextMs === Infinity
      ? undefined
      : this.#clock.after(nextMs - nowMs, () => this.#onTimeout());
  }
}
