// SPDX-License-Identifier: Apache-2.0
/**
 * When a message may be acknowledged: when the log's watermarks that the policy names have passed its end.
 * SYNC flush waits for *flushed*, everything else for *written*; a SYNC_MASTER waits at the same time until slaves
 * have it. A message that says WAIT=false waits for *written* only. [RMQ CommitLog.handleDiskFlushAndHA]
 */
import type { Clock, Timer } from "../../base/clock.ts";
import { sendNow } from "../../base/turn.ts";
import { TurnValue } from "../../base/turn_value.ts";
import type { StoreRefusedError } from "../../store/types.ts";
import type { ReplicaPolicy, Replicas } from "./replica_policy.ts";

/**
 * How waiting ended. FLUSH_TIMEOUT: stored, but not flushed in time. SLAVE_…: stored here, but no slave is known to
 * have it. An error: not stored.
 */
export type Outcome = LocalOutcome | ReplicaOutcome;
type LocalOutcome = "STORED" | "FLUSH_TIMEOUT" | StoreRefusedError;

/** What is watched of the store. */
export interface Watermarks {
  readonly writtenOffset: number;
  readonly flushedOffset: number;
  /** End of the log as appended. */
  readonly maxPhysicalOffset: number;
  /** Hands to slaves what was appended, if it is much, before the turn ends. Tells nobody else. */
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
  /** Who waits for slaves once it is written here. */
  #forSlaves = new WaiterQueue<Outcome>();
  #replicas: ReplicaWait | undefined;
  #timer: Timer | undefined;
  /** Why records were taken back last. */
  #lost: StoreRefusedError | undefined;

  constructor(
    options: {
      store: Watermarks;
      clock: Clock;
      flushMode: "SYNC" | "ASYNC";
      syncFlushTimeoutMs: number;
      /** Absent: nobody waits for slaves. */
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
    }
    options.store.onWatermark(() => this.#onWatermark());
    options.store.onLoss((fromOffset, error) => this.#onLoss(fromOffset, error));
  }

  /**
   * Calls `settle` once, when the record that ends at `endOffset` is as safe as the policy asks, or never will
   * be. Records must be given in the order of the log.
   * @param mayWait false: the sender does not want to wait for a flush, nor for slaves
   */
  when(endOffset: number, mayWait: boolean, settle: (outcome: Outcome) => void): void {
    this.add({ endOffset, dueMs: 0, settle }, mayWait);
  }

  /** The same for one who waits, without a function made for it. */
  add(waiter: Waiter<Outcome>, mayWait: boolean): void {
    // Taken back before anybody waited, by a later one of the same request: others will have its place.
    if (this.#lost !== undefined && waiter.endOffset > this.#store.maxPhysicalOffset) {
      return waiter.settle(this.#lost);
    }
    if (this.#replicas === undefined || !mayWait) return this.#addHere(waiter, mayWait);
    if (this.#waitsForFlush) this.#addToBoth(waiter, this.#replicas);
    // No slave has what is not written here, so that one comes after the other.
    else if (waiter.endOffset > this.#store.writtenOffset || !this.#forSlaves.isEmpty) {
      this.#forSlaves.push(waiter);
    } else this.#replicas.add(waiter);
    this.#store.writeEarly();
  }

  /** Waits for disk and slaves at the same time. */
  #addToBoth(waiter: Waiter<Outcome>, replicas: ReplicaWait): void {
    const { endOffset } = waiter;
    const both = new Both((outcome) => waiter.settle(outcome));
    this.#addHere({ endOffset, dueMs: 0, settle: both.onHere }, true);
    replicas.add({ endOffset, dueMs: 0, settle: both.onReplicas });
  }

  /** Waits for what concerns this broker's own disk. */
  #addHere(waiter: Waiter<LocalOutcome>, mayWait: boolean): void {
    const { endOffset } = waiter;
    if (!this.#waitsForFlush || !mayWait) {
      if (endOffset <= this.#store.writtenOffset) waiter.settle("STORED");
      else this.#forWritten.push(waiter);
      return;
    }
    if (endOffset <= this.#store.flushedOffset) {
      waiter.settle("STORED");
      return;
    }
    waiter.dueMs = this.#clock.monotonicMs() + this.#flushTimeoutMs;
    this.#forFlushed.push(waiter);
    this.#timer ??= this.#clock.after(this.#flushTimeoutMs, () => this.#onTimeout());
  }

  /** Stops the timer; who still waits is not answered. */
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

/** Settles when both are known: with what slaves came to, if that is worse. What is not stored is told at once. */
class Both {
  readonly #settle: (outcome: Outcome) => void;
  #here: LocalOutcome | undefined;
  #replicas: ReplicaOutcome | undefined;
  #isSettled = false;

  constructor(settle: (outcome: Outcome) => void) {
    this.#settle = settle;
  }

  readonly onHere = (outcome: LocalOutcome): void => {
    this.#here = outcome;
    this.#settleIfKnown();
  };

  readonly onReplicas = (outcome: ReplicaOutcome): void => {
    this.#replicas = outcome;
    this.#settleIfKnown();
  };

  #settleIfKnown(): void {
    const here = this.#here;
    const replicas = this.#replicas;
    if (this.#isSettled) return;
    const failed = typeof here === "object" ? here : typeof replicas === "object" ? replicas : undefined;
    if (failed === undefined && (here === undefined || replicas === undefined)) return;
    this.#isSettled = true;
    this.#settle(failed ?? (replicas !== "STORED" ? replicas! : here!));
  }
}

/** Who waits until the log's watermark has reached `endOffset`. */
export interface Waiter<O> {
  readonly endOffset: number;
  /** When waiting ends in any case; set by whoever keeps the queue. */
  dueMs: number;
  /** Called once. */
  settle(outcome: O): void;
}

/** Who waits for a watermark, in the order of offsets, and so of deadlines. */
export class WaiterQueue<O> {
  #waiters: Waiter<O>[] = [];
  #head = 0;

  push(waiter: Waiter<O>): void {
    this.#waiters.push(waiter);
  }

  get isEmpty(): boolean {
    return this.#head === this.#waiters.length;
  }

  releaseUpTo(offset: number, outcome: O): void {
    this.takeUpTo(offset, (waiter) => waiter.settle(outcome));
  }

  /** Gives away those who wait for no more than `offset`. */
  takeUpTo(offset: number, take: (waiter: Waiter<O>) => void): void {
    // Who is told may store more, which may fail, and then there is another array.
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

  /** Settles those whose time is up. @returns when the next one is due; undefined without any */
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

/** What waiting for slaves came to. In each of the first three cases the message is stored. */
export type ReplicaOutcome = "STORED" | "SLAVE_NOT_AVAILABLE" | "SLAVE_TIMEOUT" | StoreRefusedError;

/** Who waits for a number of slaves. */
interface Waiting {
  readonly queue: WaiterQueue<ReplicaOutcome>;
  /** How far the log was ever acknowledged by so many: what they have, they keep when they leave. */
  reachedOffset: number;
}

/** Senders that wait until enough slaves have their messages. */
export class ReplicaWait {
  readonly #policy: ReplicaPolicy;
  readonly #replicas: Replicas;
  readonly #clock: Clock;
  readonly #nowMs: TurnValue<number>;
  /** By the number of slaves that are waited for. */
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

  /** Settles one who waits, once. Records must be given in the order of the log. */
  add(waiter: Waiter<ReplicaOutcome>): void {
    const { timeoutMs, tellsAtOnce } = this.#policy;
    const count = this.#policy.slaveCount(this.#replicas);
    if (count === 0) return waiter.settle("STORED");
    const { queue, reachedOffset } = this.#waiting.get(count) ?? this.#begin(count);
    if (waiter.endOffset <= reachedOffset) return waiter.settle("STORED");
    if (tellsAtOnce && !this.#hasSlave.value) return waiter.settle("SLAVE_NOT_AVAILABLE");
    waiter.dueMs = this.#nowMs.value + timeoutMs;
    queue.push(waiter);
    this.#timer ??= this.#clock.after(timeoutMs, () => this.#onTimeout());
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
    };
    this.#waiting.set(count, waiting);
    return waiting;
  }

  #onAcked(): void {
    this.#hasSlave.forget();
    for (const [count, waiting] of this.#waiting) {
      waiting.reachedOffset = Math.max(waiting.reachedOffset, this.#replicas.ackedBy(count));
      if (!waiting.queue.isEmpty) waiting.queue.releaseUpTo(waiting.reachedOffset, "STORED");
    }
    sendNow();
  }

  #onTimeout(): void {
    const nowMs = this.#clock.monotonicMs();
    let nextMs = Infinity;
    for (const { queue } of this.#waiting.values()) {
      nextMs = Math.min(nextMs, queue.expire(nowMs, "SLAVE_TIMEOUT") ?? Infinity);
    }
    this.#timer = nextMs === Infinity
      ? undefined
      : this.#clock.after(nextMs - nowMs, () => this.#onTimeout());
  }
}
