// SPDX-License-Identifier: Apache-2.0
/**
 * Takes over the ordered pops that Apache or an older version has left in `config/consumerOrderInfo.json`. Their
 * queues stay blocked, and their receipts can be acknowledged.
 */
import type { Clock } from "../../../base/loop/clock.ts";
import type { OrderInfo, QueueOrder } from "../../../protocol/bodies/order_info.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import { type Leased, NO_KEY } from "../cursors/lease.ts";
import type { Cursors } from "../cursors/cursors.ts";

export function adoptOrderedPops(
  { cursors, log, clock }: { cursors: Cursors; log: MessageStore; clock: Clock },
  batches: readonly QueueOrder[],
): void {
  for (const batch of batches) {
    const { topic, group, queueId, info } = batch;
    const leases = leasesOf(info, clock);
    const last = info.offsets[info.offsets.length - 1];
    // The file is saved apart from offsets and log. A batch that does not fit them is delivered again.
    if (leases.length === 0 || leases[0][0] !== cursors.floorOf(topic, group, queueId)) continue;
    const storedMs = log.storeTimestampOf(topic, queueId, last);
    if (storedMs < 0 || storedMs > info.popTimeMs) continue;
    const cursor = cursors.open(batch, leases[0][0]);
    cursor.isOrdered = true;
    cursors.lease(cursor, last + 1, leases);
  }
}

function leasesOf(info: OrderInfo, clock: Clock): Leased[] {
  const { offsets, acked, popTimeMs, invisibleMs, visibleAtMs, counts, attemptId } = info;
  // The clock may have been set back since the pop.
  const wallMs = Math.max(clock.nowMs(), popTimeMs);
  return offsets.filter((_, index) => (acked & (1 << index)) === 0).map((offset) => [offset, {
    token: popTimeMs,
    dueMs: clock.monotonicMs() + (visibleAtMs.get(offset) ?? popTimeMs + invisibleMs) - wallMs,
    attempts: Math.max(0, counts.get(offset) ?? 0),
    isSuspended: false,
    key: NO_KEY,
    attemptId,
    renewalMs: 0,
    inherited: undefined,
  }]);
}
