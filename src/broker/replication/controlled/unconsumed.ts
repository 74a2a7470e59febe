// SPDX-License-Identifier: Apache-2.0
import { MQTT_STATE_TOPIC } from "../../../protocol/message/private_topics.ts";
import { isDlqTopic } from "../../../protocol/message/retry_topic.ts";
import { isLightName } from "../../../protocol/topic_name.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import type { ConsumerOffsets } from "../../offsets/consumer_offsets.ts";
import type { Topics } from "../../topics/topics.ts";

/**
 * The log offset of the first message that a slave must not delete early: unless tiered storage has it, a dead
 * letter or one that a group with a committed offset has yet to consume.
 * A slave does not know how far MQTT sessions have come, so it keeps everything since their first record.
 * @throws I/O errors
 */
export function firstNeededOffset(
  store: Pick<MessageStore, "minOffset" | "logOffsetFrom">,
  { offsets, topics }: {
    readonly offsets: Pick<ConsumerOffsets, "all">;
    readonly topics: Pick<Topics, "table">;
  },
  uploadedOffset: number,
): number {
  const mqttState = store.logOffsetFrom(MQTT_STATE_TOPIC, 0, 0);
  // The first record is gone, so sessions may be older than the whole log.
  if (mqttState < Infinity && store.minOffset(MQTT_STATE_TOPIC, 0) > 0) return 0;
  let first = mqttState;
  for (const { topic, queueId, offset } of offsets.all()) {
    first = Math.min(
      first,
      Math.max(store.logOffsetFrom(topic, queueId, offset), isLightName(topic) ? 0 : uploadedOffset),
    );
  }
  for (const { topicName: topic, readQueueNums } of topics.table.values()) {
    if (!isDlqTopic(topic)) continue;
    for (let queueId = 0; queueId < readQueueNums; queueId++) {
      first = Math.min(first, Math.max(store.logOffsetFrom(topic, queueId, 0), uploadedOffset));
    }
  }
  return first;
}
