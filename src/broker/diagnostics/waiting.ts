// SPDX-License-Identifier: Apache-2.0
/** The state of a message that is not in its topic: delayed, timed or transactional. */
import type { Whereabouts } from "../../protocol/bodies/whereabouts.ts";
import { Property } from "../../protocol/message/properties.ts";
import { queueTagsCode, SCHEDULE_TOPIC } from "../../store/dispatch/queue_tags.ts";
import { recallHandleOf } from "../schedule/recall_handle.ts";
import { TIMER_TOPIC } from "../schedule/timer_request.ts";
import { GIVEN_UP_TOPIC } from "../transactions/half.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { placeOf, type Trace } from "./records.ts";

export function isRecall({ topic, propertyMap }: Trace): boolean {
  return topic === TIMER_TOPIC && propertyMap.has(Property.TIMER_DEL_UNIQKEY);
}

/** When a record in the schedule topic or the timer topic is due. */
export function dueMsOf({ store, settings }: Diagnostics, trace: Trace): number {
  const { topic, queueId, queueOffset, propertyMap, storedMs } = trace;
  const { delayLevelsMs, timerPrecisionMs } = settings();
  if (topic === SCHEDULE_TOPIC) {
    return store.queueEntry(topic, queueId, queueOffset)?.tagsCode ??
      queueTagsCode(topic, propertyMap, storedMs, delayLevelsMs);
  }
  return (Number(propertyMap.get(Property.TIMER_OUT_MS)) || 0) + timerPrecisionMs;
}

/**
 * @param trace the message's last record, in a topic where messages wait
 * @param others the records with its id, among them any recall
 */
export function waitingWhereabouts(
  diagnostics: Diagnostics,
  trace: Trace,
  others: readonly Trace[],
): Whereabouts {
  const { topic, messageId, origin, propertyMap, queueOffset } = trace;
  const { transactions, settings, isSlave } = diagnostics;
  const common = { messageId, topic: origin, place: placeOf(trace), groups: [] };
  if (topic === SCHEDULE_TOPIC) return { ...common, state: "scheduled", dueMs: dueMsOf(diagnostics, trace) };
  if (topic === TIMER_TOPIC) {
    const dueMs = dueMsOf(diagnostics, trace);
    const recall = others.find((one) =>
      isRecall(one) && one.origin === origin && dueMsOf(diagnostics, one) === dueMs
    );
    if (recall !== undefined) return { ...common, state: "recalled", dueMs, recalledMs: recall.storedMs };
    return {
      ...common,
      state: "scheduled",
      dueMs,
      recallHandle: recallHandleOf(propertyMap, settings().brokerName),
    };
  }
  // Only a master reads which transactions are settled.
  const isAbandoned = topic === GIVEN_UP_TOPIC;
  const isOpen = isSlave ||
    (isAbandoned
      ? !transactions.abandoned.isClosed(queueOffset)
      : transactions.transactions.isOpen(queueOffset));
  return {
    ...common,
    state: !isOpen ? "rolled-back" : isAbandoned ? "abandoned" : "undecided",
    producerGroup: propertyMap.get(Property.PRODUCER_GROUP),
    checkCount: Number(propertyMap.get(Property.TRANSACTION_CHECK_TIMES)) || 0,
  };
}
