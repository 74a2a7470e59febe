// SPDX-License-Identifier: Apache-2.0
/**
 * Keeps a queue's old and new owner from working on it at the same time. The old one locks the queue until it has
 * committed, and the new one waits for that lock. Locks are not held otherwise: a broker takes them as the sign of
 * an orderly group, and those of a crashed member would block its queues.
 */
import { decodeLockedQueues, encodeLockBatch } from "../protocol/bodies/lock_batch.ts";
import { RequestCode } from "../protocol/request_code.ts";
import type { Command, OutgoingRequest } from "../remoting/command.ts";
import { pause } from "./reconnect_backoff.ts";
import type { RoutedQueue } from "../requests/routes.ts";

/** The time that the old owner gets to hear of the rebalance. */
const NOTICE_MS = 1000;
const POLL_MS = 200;
/** Well within a lock's life of 60 s. */
const RELOCK_MS = 20_000;

export class Handover {
  constructor(
    readonly group: string,
    readonly clientId: string,
    readonly call: (address: string, request: OutgoingRequest) => Promise<Command>,
  ) {}

  /** Holds the queue's lock during `finish`. */
  async give(queue: RoutedQueue, finish: () => Promise<void>): Promise<void> {
    const timer = setInterval(() => void this.#lock(queue), RELOCK_MS);
    await Promise.allSettled([this.#lock(queue), finish()]);
    clearInterval(timer);
    await this.#unlock(queue);
  }

  /** Resolves once no other member works on the queue, or on abort. */
  async take(queue: RoutedQueue, signal: AbortSignal): Promise<void> {
    await pause(NOTICE_MS, signal);
    while (!signal.aborted) {
      if (await this.#lock(queue)) return await this.#unlock(queue);
      await pause(POLL_MS, signal);
    }
  }

  /** @returns false only if another member has the lock. A broker that gives none must not stop consumption. */
  #lock(queue: RoutedQueue): Promise<boolean> {
    return this.#ask(RequestCode.LOCK_BATCH_MQ, queue)
      .then(({ body }) => decodeLockedQueues(body).length > 0).catch(() => true);
  }

  async #unlock(queue: RoutedQueue): Promise<void> {
    await this.#ask(RequestCode.UNLOCK_BATCH_MQ, queue).catch(() => {});
  }

  #ask(code: number, queue: RoutedQueue): Promise<Command> {
    const { group: consumerGroup, clientId } = this;
    const body = encodeLockBatch({ consumerGroup, clientId, onlyThisBroker: true, queues: [queue] });
    return this.call(queue.address, { code, body });
  }
}
