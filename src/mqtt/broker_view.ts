// SPDX-License-Identifier: Apache-2.0
/** What the MQTT server needs from its broker, and the queues in which it keeps its own records. */
import type { Operations } from "../broker/operations.ts";
import { PrivateQueue } from "../broker/state/private_queue.ts";
import {
  MQTT_BACKLOG_TOPIC,
  MQTT_COPIES_TOPIC,
  MQTT_STATE_TOPIC,
} from "../protocol/message/private_topics.ts";
import type { OwnRecord } from "../store/record_draft.ts";
import type { AppendKind } from "../store/types.ts";

export type Broker = Pick<
  Operations,
  | "settings"
  | "clock"
  | "storeHost"
  | "store"
  | "durability"
  | "fastSend"
  | "topics"
  | "groupTable"
  | "deletedTopics"
  | "isSystemTopic"
  | "access"
  | "quotas"
  | "mqttMaster"
  | "clusterInfo"
>;

export const STATE_TOPIC = MQTT_STATE_TOPIC;
/** The queues of `STATE_TOPIC`. */
export const [CHANGES, CHECKPOINTS, PACKS] = [0, 1, 2];
export const BACKLOG_TOPIC = MQTT_BACKLOG_TOPIC;
export const COPIES_TOPIC = MQTT_COPIES_TOPIC;

/** The store reads no record above 64 MiB, and writes none above a log file. Half is left for the rest of a record. */
export function maxRowBytes({ store }: Pick<Broker, "store">): number {
  return Math.min(64 << 20, store.logFileBytes) / 2;
}

/** @throws StoreRefusedError, MessageIllegalError */
export function appendOwn(
  broker: Broker,
  { topic, queueId, body, propertyMap }: OwnRecord,
  kind?: AppendKind,
) {
  return new PrivateQueue(broker, topic, queueId).append(body, propertyMap, kind);
}

/** Whether a topic was deleted after a message was appended at this log offset. */
export function isDeleted(
  { deletedTopics }: Pick<Broker, "deletedTopics">,
  storedTopic: string,
  offset: number,
): boolean {
  return offset < (deletedTopics.ends.get(storedTopic) ?? 0);
}
