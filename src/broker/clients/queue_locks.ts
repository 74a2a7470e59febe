// SPDX-License-Identifier: Apache-2.0
/**
 * Queue locks for orderly consumers. A client refreshes its lock every 20 s and considers it lost after 30 s.
 * The broker keeps it for 60 s, so two clients never hold a queue at once, even if one is disconnected.
 * [RMQ RebalanceLockManager]
 *
 * A clean shutdown saves the locks; otherwise the first client to reconnect would take queues that others are
 * still consuming. After a crash the first request wins, as after any restart of Apache.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import type { MessageQueue } from "../../protocol/bodies/message_queue.ts";
import { decoderOf, OwnFiles } from "../../store/files/own_files.ts";
import type { JsonFile } from "../state/json_file.ts";

const logger = getLogger(["rmq", "broker"]);

export interface QueueLocksOptions {
  readonly clock: Clock;
  /** Holds the locks between a stop and the next start. */
  readonly file?: JsonFile;
  /** Bounds the number of locks, since clients choose the names. */
  readonly maxLocks?: number;
}

const LOCK_TTL_MS = 60_000;
/** A client considers its lock lost after this long without a response. */
const CLIENT_TTL_MS = 30_000;
const MAX_LOCKS = 200_000;
const MAX_NAME_LENGTH = 1024;

interface Lock {
  clientId: string;
  /** A time of the monotonic clock. */
  refreshedMs: number;
}

export type HeldLock = [group: string, key: string, clientId: string];

export class QueueLocks {
  /** Rises whenever a queue changes hands. */
  changeCount = 0;
  readonly #clock: Clock;
  readonly #maxLocks: number;
  readonly #file: JsonFile | undefined;
  readonly #groups = new Map<string, Map<string, Lock>>();
  #count = 0;
  #maxKeptMs = CLIENT_TTL_MS;
  /** The file exists and may hold stale locks. */
  #isInFile = false;

  constructor(options: QueueLocksOptions) {
    this.#clock = options.clock;
    this.#maxLocks = options.maxLocks ?? MAX_LOCKS;
    this.#file = options.file;
    this.#load();
  }

  /**
   * Saves the locks for the next start with their remaining time, capped at `CLIENT_TTL_MS`.
   * @throws ResponseError if the write fails
   */
  keep(): void {
    const nowMs = this.#clock.monotonicMs();
    const locks: [group: string, key: string, clientId: string, leftMs: string][] = [];
    for (const [group, ofGroup] of this.#groups) {
      for (const [key, { clientId, refreshedMs }] of ofGroup) {
        const leftMs = Math.min(Math.ceil(refreshedMs + LOCK_TTL_MS - nowMs), this.#maxKeptMs);
        if (leftMs > 0) locks.push([group, key, clientId, String(leftMs)]);
      }
    }
    if (locks.length > 0 || this.#isInFile) this.#file?.write({ keptAtMs: this.#clock.nowMs(), locks });
  }

  *held(): Iterable<HeldLock> {
    for (const [group, locks] of this.#groups) {
      for (const [key, lock] of locks) if (!this.#isExpired(lock)) yield [group, key, lock.clientId];
    }
  }

  /** Replaces all locks with a master's. `keep` saves them for `keptMs`. */
  adopt(locks: readonly HeldLock[], keptMs: number): void {
    const refreshedMs = this.#clock.monotonicMs();
    this.#groups.clear();
    this.#count = 0;
    this.#maxKeptMs = keptMs;
    for (const [group, key, clientId] of locks) this.#put(group, key, { clientId, refreshedMs });
  }

  /** Acquires or refreshes locks. Returns the queues that the client now holds. */
  lock(group: string, clientId: string, queues: readonly MessageQueue[]): MessageQueue[] {
    return queues.filter((queue) => this.#lock(group, clientId, queue));
  }

  /** Ignores queues that the client does not hold. */
  unlock(group: string, clientId: string, queues: readonly MessageQueue[]): void {
    const locks = this.#groups.get(group);
    if (locks === undefined) return;
    for (const queue of queues) {
      const key = keyOf(queue);
      if (locks.get(key)?.clientId === clientId) this.#remove(group, locks, key);
    }
  }

  /** The id of the client that has locked the queue. */
  holderOf(group: string, queue: MessageQueue): string | undefined {
    const lock = this.#groups.get(group)?.get(keyOf(queue));
    return lock === undefined || this.#isExpired(lock) ? undefined : lock.clientId;
  }

  /** Whether any queue is locked for a group, which shows that it consumes in order. */
  hasLiveLock(group: string): boolean {
    for (const lock of this.#groups.get(group)?.values() ?? []) {
      if (!this.#isExpired(lock)) return true;
    }
    return false;
  }

  /** Removes expired locks, one group per step. Call it periodically. */
  *removeExpired(): Iterable<void> {
    for (const [group, locks] of this.#groups) {
      for (const [key, lock] of locks) {
        if (this.#isExpired(lock)) this.#remove(group, locks, key);
      }
      yield;
    }
  }

  /** Restores saved locks. A failure only lets clients acquire them sooner. */
  #load(): void {
    try {
      const stored = this.#file?.load(decoderOf(OwnFiles.queueLocks));
      if (stored === undefined) return;
      this.#isInFile = true;
      const passedMs = Math.max(0, this.#clock.nowMs() - stored.keptAtMs);
      const nowMs = this.#clock.monotonicMs();
      for (const [group, key, clientId, ms] of stored.locks) {
        const leftMs = Number(ms) - passedMs;
        if (leftMs > 0) this.#put(group, key, { clientId, refreshedMs: nowMs + leftMs - LOCK_TTL_MS });
      }
    } catch (error) {
      logger.warn("can't load the saved queue locks: {error}", { error });
    }
  }

  #lock(group: string, clientId: string, queue: MessageQueue): boolean {
    const key = keyOf(queue);
    const lock = this.#groups.get(group)?.get(key);
    if (lock === undefined) return this.#add(group, clientId, key);
    if (lock.clientId !== clientId) {
      if (!this.#isExpired(lock)) return false;
      logger.warn("{clientId} takes {topic} queue {queueId} of {group}, which {before} has not refreshed", {
        clientId,
        topic: queue.topic,
        queueId: queue.queueId,
        group,
        before: lock.clientId,
      });
      lock.clientId = clientId;
    }
    if (this.#isExpired(lock)) this.changeCount++;
    lock.refreshedMs = this.#clock.monotonicMs();
    return true;
  }

  #add(group: string, clientId: string, key: string): boolean {
    if (key.length > MAX_NAME_LENGTH || group.length > MAX_NAME_LENGTH || clientId.length > MAX_NAME_LENGTH) {
      return false;
    }
    if (this.#count >= this.#maxLocks) {
      logger.warn("can't lock a queue for {group}: limit of {count} reached", { group, count: this.#count });
      return false;
    }
    this.#put(group, key, { clientId, refreshedMs: this.#clock.monotonicMs() });
    return true;
  }

  #put(group: string, key: string, lock: Lock): void {
    let locks = this.#groups.get(group);
    if (locks === undefined) {
      locks = new Map();
      this.#groups.set(group, locks);
    }
    locks.set(key, lock);
    this.#count++;
    this.changeCount++;
  }

  #remove(group: string, locks: Map<string, Lock>, key: string): void {
    locks.delete(key);
    this.#count--;
    this.changeCount++;
    if (locks.size === 0) this.#groups.delete(group);
  }

  #isExpired(lock: Lock): boolean {
    return this.#clock.monotonicMs() - lock.refreshedMs > LOCK_TTL_MS;
  }
}

function keyOf(queue: MessageQueue): string {
  return `${queue.queueId}@${queue.brokerName}@${queue.topic}`;
}
