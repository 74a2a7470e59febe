// SPDX-License-Identifier: Apache-2.0
import { MQTT_STATE_TOPIC } from "../../../protocol/message/private_topics.ts";
import { isDlqTopic } from "../../../protocol/message/retry_topic.ts";
import { isLightName } from "../../../protocol/topic_name.ts";
import { SCHEDULE_TOPIC } from "../../../store/dispatch/queue_tags.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import { logOffsetFrom } from "../../copies/first_waiting.ts";
import type { ConsumerOffsets } from "../../offsets/consumer_offsets.ts";
import type { Schedule } from "../../schedule/open.ts";
import { TIMER_TOPIC } from "../../schedule/timer_request.ts";
import type { Topics } from "../../topics/topics.ts";
import { HALF_QUEUE_ID, HALF_TOPIC, TRANSACTION_GROUP } from "../../transactions/half.ts";
import { OP_TOPIC } from "../../transactions/op_message.ts";

/**
 * The log offset of the first message that the disk must keep: one that waits for its delay, timer or transaction,
 * or, unless tiered storage has it, a dead letter or one that a group with a committed offset has yet to consume.
 * A slave does not know how far MQTT sessions have come, so it keeps everything since their first record.
 * @throws I/O errors
 */
export function firstNeededOffset(
  store: Pick<MessageStore, "minOffset" | "queueEntry">,
  { offsets, topics, delay, timers }: Schedule & {
    readonly offsets: Pick<ConsumerOffsets, "all" | "query">;
    readonly topics: Pick<Topics, "table">;
  },
  uploadedOffset: number,
): number {
  const placeOf = (topic: string, queueId: number, offset: number) =>
    logOffsetFrom(store, topic, queueId, offset);
  const mqttState = placeOf(MQTT_STATE_TOPIC, 0, 0);
  // The first record is gone, so sessions may be older than the whole log.
  if (mqttState < Infinity && store.minOffset(MQTT_STATE_TOPIC, 0) > 0) return 0;
  let first = Math.min(
    mqttState,
    placeOf(TIMER_TOPIC, 0, timers.firstPendingOffset()),
    ...delay.progress().map(({ level, offset }) => placeOf(SCHEDULE_TOPIC, level - 1, offset)),
    ...[HALF_TOPIC, OP_TOPIC].map((topic) =>
      placeOf(topic, HALF_QUEUE_ID, offsets.query(TRANSACTION_GROUP, topic, HALF_QUEUE_ID))
    ),
  );
  for (const { topic, queueId, offset } of offsets.all()) {
    first = Math.min(
      first,
      Math.max(placeOf(topic, queueId, offset), isLightName(topic) ? 0 : uploadedOffset),
    );
  }
  for (const { topicName: topic, readQueueNums } of topics.table.values()) {
    if (!isDlqTopic(topic)) continue;
    for (let queueId = 0; queueId < readQueueNums; queueId++) {
      first = Math.min(first, Math.max(placeOf(topic, queueId, 0), uploadedOffset));
    }
  }
  return first;
}
