// SPDX-License-Identifier: Apache-2.0
import type { Call } from "../call.ts";
import type { Cursors } from "./cursors/cursors.ts";
import type { Popped, PopQuery } from "./popped.ts";

/**
 * Answers a pop once its leases are stored: a message whose lease is lost could never be acknowledged. If that
 * fails, no consumer has seen the messages, so their next delivery does not count as an attempt.
 */
export function deliverWhenStored<R>(
  cursors: Cursors,
  { group, popTimeMs, invisibleMs }: PopQuery,
  { leased, records, byteCount }: Popped,
  call: Call<R>,
  result: R,
): void {
  call.pace?.count(records);
  cursors.undelivered.enter(byteCount);
  cursors.whenLeased(invisibleMs, (error) => {
    cursors.undelivered.leave(byteCount);
    if (error === undefined) return call.answer(result);
    for (const { topic, queueId, offsets } of cursors.isWritable ? leased : []) {
      const cursor = cursors.find(topic, group, queueId);
      for (const offset of offsets) {
        const lease = cursor?.pending.get(offset);
        if (lease?.token !== popTimeMs) continue;
        cursors.change(cursor!, offset, { ...lease, isSuspended: true, renewalMs: 0 });
      }
    }
    call.fail(error);
  });
}

/**
 * Answers an empty pop that asked whether a message is there now. The same client's long poll may just have taken
 * the last one, and must be answered first.
 */
export function answerAfterDeliveries<R>(cursors: Cursors, call: Call<R>, result: R): void {
  if (cursors.undelivered.isEmpty) call.answer(result);
  else cursors.whenStored(false, () => call.answer(result));
}
