// SPDX-License-Identifier: Apache-2.0
/**
 * The lease of an ordered message ends with the message's time to live, so that it does not block its key. The journal
 * only notes that a lease has such an end, because 0.2.0 must be able to read it. The time is in the message.
 */
import type { Clock } from "../../../base/loop/clock.ts";
import { PropertyText } from "../../../protocol/message/properties.ts";
import type { MessageRecord } from "../../../protocol/message/record.ts";
import { SysFlag } from "../../../protocol/message/sys_flag.ts";
import { messageExpiryOf } from "../../../protocol/message/time_to_live.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import type { Cursor } from "./cursor.ts";

type Clocks = Pick<Clock, "monotonicMs" | "nowMs">;

/** The `expiryMs` of a replayed lease, until `restoreExpiries` has read its message. */
export const UNREAD_EXPIRY = Infinity;

/** By the monotonic clock; undefined without a time to live. */
export function leaseExpiryOf(record: MessageRecord, clock: Clocks): number | undefined {
  if ((record.sysFlag & SysFlag.EXPIRES) === 0) return undefined;
  // +1 ms, so that the store finds the message expired when the lease has ended.
  return clock.monotonicMs() + messageExpiryOf(new PropertyText(record.properties), record) - clock.nowMs() +
    1;
}

/** Reads only the leased messages that have a time to live. @throws I/O errors */
export function restoreExpiries(
  log: Pick<MessageStore, "queueEntry" | "readMessage">,
  cursor: Cursor,
  clock: Clocks,
): void {
  for (const [offset, lease] of cursor.pending) {
    if (lease.expiryMs !== UNREAD_EXPIRY) continue;
    const entry = log.queueEntry(cursor.topic, cursor.queueId, offset);
    const record = entry && log.readMessage(entry.physicalOffset);
    if (record !== undefined) cursor.hold(offset, { ...lease, expiryMs: leaseExpiryOf(record, clock) });
  }
}
