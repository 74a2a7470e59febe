// SPDX-License-Identifier: Apache-2.0
/** Finds the first timed or half message that its service, here or on the master, has yet to deliver or copy. */
import type { MessageStore } from "../../store/message_store.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import { TIMER_TOPIC } from "../schedule/timer_request.ts";
import type { Timers } from "../schedule/timers.ts";
import { HALF_QUEUE_ID, HALF_TOPIC, TRANSACTION_GROUP } from "../transactions/half.ts";

/** @returns a log offset at or before that message; Infinity if none waits @throws I/O errors */
export function firstWaitingOffset(
  store: Pick<MessageStore, "minOffset" | "offsetByTime" | "queueEntry">,
  timers: Pick<Timers, "firstPendingOffset" | "passedStoreTimeMs">,
  offsets: Pick<ConsumerOffsets, "query">,
): number {
  const firstHalf = offsets.query(TRANSACTION_GROUP, HALF_TOPIC, HALF_QUEUE_ID);
  const half = logOffsetFrom(store, HALF_TOPIC, HALF_QUEUE_ID, firstHalf);
  const passedMs = timers.passedStoreTimeMs();
  if (passedMs === undefined) return half;
  // Either bound alone may lie far before the first pending message.
  const firstTimed = Math.max(
    timers.firstPendingOffset(),
    store.offsetByTime(TIMER_TOPIC, 0, passedMs, "LOWER"),
  );
  return Math.min(half, logOffsetFrom(store, TIMER_TOPIC, 0, firstTimed));
}

/** Where the log has a queue's first message from `offset` on; Infinity if there is none. @throws I/O errors */
export function logOffsetFrom(
  store: Pick<MessageStore, "minOffset" | "queueEntry">,
  topic: string,
  queueId: number,
  offset: number,
): number {
  const entry = store.queueEntry(topic, queueId, Math.max(offset, store.minOffset(topic, queueId)));
  return entry?.physicalOffset ?? Infinity;
}
