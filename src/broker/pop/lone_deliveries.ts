// SPDX-License-Identifier: Apache-2.0
/**
 * Messages that have come alone, so that silence can be blamed on them. A consumer whose leases are renewed fetches
 * ahead, and a crash would take every response that it holds. It therefore gets one suspect of a topic at a time.
 */
import type { Clock } from "../../base/loop/clock.ts";
import { isLastAttempt } from "../../protocol/attempts.ts";
import { asBuffer, reconsumeTimesAt } from "../../protocol/message/record.ts";
import { formatAddress } from "../../remoting/connection.ts";
import type { Cursors } from "./cursors/cursors.ts";
import type { GroupQueue } from "./cursors/cursor.ts";
import { dueMsOf, type Lease } from "./cursors/lease.ts";
import type { Popped, PopQuery } from "./popped.ts";

/** A consumer that has lived this long with a suspect gets the next: one that hangs must not stop all retries. */
const MAX_TRIAL_MS = 60_000;

interface Trial extends GroupQueue {
  readonly offset: number;
  readonly token: number;
  /** By the monotonic clock. */
  readonly endMs: number;
}

export class LoneDeliveries {
  readonly #cursors: Cursors;
  readonly #clock: Pick<Clock, "monotonicMs">;
  /** By `receiverOf`, oldest first. */
  readonly #trials = new Map<string, Trial>();
  /** Each response has a holder of its own, which outlasts the renewals of its lease. */
  readonly #holders = new WeakSet<object>();

  constructor(cursors: Cursors, clock: Pick<Clock, "monotonicMs">) {
    this.#cursors = cursors;
    this.#clock = clock;
  }

  /** Whether the pop's consumer holds a suspect already. */
  isOnTrial(query: PopQuery): boolean {
    const trial = query.isRenewed && this.#trials.size > 0 ? this.#trials.get(receiverOf(query)) : undefined;
    if (trial === undefined) return false;
    const { topic, group, queueId, offset, token, endMs } = trial;
    const lease = this.#cursors.find(topic, group, queueId)?.pending.get(offset);
    const isHeld = lease?.token === token && lease.renewalMs > 0;
    return isHeld && Math.min(endMs, dueMsOf(lease)) > this.#clock.monotonicMs();
  }

  /** Whether the lease keeps its consumer from other suspects. */
  isTrial({ holder }: Lease): boolean {
    return this.#trials.size > 0 && holder !== undefined && this.#holders.has(holder);
  }

  /** Call once a response is complete, before its leases are stored. */
  note(query: PopQuery, popped: Popped): void {
    const { group, maxAttempts, isRenewed, popTimeMs: token } = query;
    if (maxAttempts === undefined || popped.messageCount !== 1 || (isRenewed && !popped.hasSuspect)) return;
    const earlierCount = popped.attempts[0] ?? reconsumeTimesAt(asBuffer(popped.records[0]), 0);
    const isLast = isLastAttempt(earlierCount + 1, maxAttempts);
    if (!isLast && !isRenewed) return;
    const [{ topic, queueId, offsets: [offset] }] = popped.leased;
    const cursor = this.#cursors.find(topic, group, queueId);
    const lease = cursor?.pending.get(offset);
    if (lease?.token !== token || !this.#cursors.isWritable) return;
    if (isLast) this.#cursors.lease(cursor!, cursor!.next, [[offset, { ...lease, isLast }]]);
    if (!isRenewed) return;
    const nowMs = this.#clock.monotonicMs();
    for (const [receiver, { endMs }] of this.#trials) {
      if (endMs > nowMs) break;
      this.#trials.delete(receiver);
    }
    this.#trials.delete(receiverOf(query));
    this.#trials.set(receiverOf(query), {
      topic,
      group,
      queueId,
      offset,
      token,
      endMs: nowMs + MAX_TRIAL_MS,
    });
    if (lease.holder !== undefined) this.#holders.add(lease.holder);
  }
}

function receiverOf({ topic, group, holder }: PopQuery): string {
  return `${topic} ${group} ${holder?.clientId ?? (holder && formatAddress(holder.address))}`;
}
