// SPDX-License-Identifier: Apache-2.0
/**
 * The rights that each request to a broker needs. Bodies are read by the handlers' own decoders, so that both
 * see the same names. [RMQ DefaultAuthorizationContextBuilder]
 */
import { Buffer } from "node:buffer";
import { decodeBatchAckRequest } from "../../protocol/bodies/batch_ack.ts";
import { decodeGroupDeletions, decodeTopicDeletions } from "../../protocol/bodies/deletions.ts";
import { decodeHeartbeat } from "../../protocol/bodies/heartbeat.ts";
import { asArray } from "../../protocol/bodies/json_fields.ts";
import { decodeLiteChanges } from "../../protocol/bodies/lite_subscription.ts";
import { decodeLockBatch } from "../../protocol/bodies/lock_batch.ts";
import { decodeAssignmentRequest } from "../../protocol/bodies/query_assignment.ts";
import { decodeRequestMode } from "../../protocol/bodies/request_mode.ts";
import { decodeGroupConfig, decodeGroupConfigList } from "../../protocol/bodies/subscription_group.ts";
import { topicConfigFromJson } from "../../protocol/bodies/topic_config.ts";
import type { Action } from "../../protocol/bodies/users.ts";
import { type Fields, int, long } from "../../protocol/header.ts";
import { parseJsonObject } from "../../protocol/java_json.ts";
import { parseOffsetMessageId } from "../../protocol/message/message_id.ts";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import { normalTopicOf, retryTopicOf } from "../../protocol/message/retry_topic.ts";
import { PullSysFlag } from "../../protocol/message/sys_flag.ts";
import { mqttGroupOf } from "../../protocol/mqtt_groups.ts";
import { TOOLS_GROUP } from "../../protocol/topic_name.ts";
import { ALWAYS_SUPER_USER, type Need, onCluster, onGroup, onTopic, SUPER_USER } from "../access.ts";
import {
  type ConsumesTopic,
  MAY_CONSUME,
  onMessage,
  onMessagesOf,
  onPoppedFrom,
  onSending,
  type StoredMessage,
} from "../copies.ts";
import { KNOWN_VERSION_FIELD } from "../quotas/copy.ts";
import { diagnosticsNeeds } from "./diagnostics_needs.ts";
import { mirrorNeeds } from "./mirror_needs.ts";
import {
  alwaysSuperUser,
  anyUser,
  type NeedsByName,
  type NeedsOf,
  type NeedsTable,
  needsTable,
  userNeeds,
} from "./needs.ts";
import { listing, narrowing } from "./visibility.ts";

/**
 * Reads the message at an offset of the commit log. A record that no queue points to may be an imitation inside
 * a producer's body, so its topic proves nothing.
 */
export type MessageAt = (
  physicalOffset: number,
) => StoredMessage | "UNQUEUED" | undefined;

export function brokerNeeds(
  cluster: string,
  messageAt: MessageAt,
  consumes: ConsumesTopic = MAY_CONSUME,
): NeedsTable {
  return needsTable({
    ...producerNeeds(cluster, consumes),
    ...consumerNeeds(consumes),
    ...storedMessageNeeds(messageAt, consumes),
    ...topicAndGroupNeeds(cluster),
    ...diagnosticsNeeds(cluster, consumes),
    ...mirrorNeeds(cluster, consumes),
    ...clusterNeeds(cluster),
    ...userNeeds(cluster),
  });
}

function topic(...actions: Action[]): NeedsOf {
  return ({ topic = "" }) => [onTopic(topic, ...actions)];
}

function group(field: string, ...actions: Action[]): NeedsOf {
  return (fields) => [onGroup(fields[field] ?? "", ...actions)];
}

/** The group's pop retry topic stands for the topic that it pops. */
function groupAndTopic(field: string, ...actions: Action[]): NeedsOf {
  return (
    { topic = "", [field]: group = "" },
  ) => [onTopic(normalTopicOf(topic, group), ...actions), onGroup(group, ...actions)];
}

function consuming(group: string, items: readonly { topic: string }[]): Need[] {
  return [onGroup(group, "Sub"), ...items.map(({ topic }) => onTopic(normalTopicOf(topic, group), "Sub"))];
}

/** A message is also published to the light queues that its properties name. */
function onLightQueues(properties: string): Need[] {
  const { INNER_MULTI_DISPATCH } = Property;
  const others = properties.includes(INNER_MULTI_DISPATCH)
    ? parseProperties(properties).get(INNER_MULTI_DISPATCH)
    : undefined;
  return others?.split(",").map((name) => onTopic(name, "Pub")) ?? [];
}

function producerNeeds(cluster: string, consumes: ConsumesTopic): NeedsByName {
  const sending = (
    topic = "",
    properties = "",
  ) => [...onSending({ topic, properties }, consumes), ...onLightQueues(properties)];
  // Any user may reply, but only a reply with `Pub` on its topic is stored.
  const replying = (topic?: string, properties = "") =>
    topic === `${cluster}_REPLY_TOPIC` ? onLightQueues(properties) : sending(topic, properties);
  return {
    SEND_MESSAGE: ({ topic, properties }) => sending(topic, properties),
    SEND_MESSAGE_V2: ({ b, i }) => sending(b, i),
    SEND_BATCH_MESSAGE: ({ b, i }) => sending(b, i),
    SEND_REPLY_MESSAGE: ({ topic, properties }) => replying(topic, properties),
    SEND_REPLY_MESSAGE_V2: ({ b, i }) => replying(b, i),
    RECALL_MESSAGE: topic("Pub"),
  };
}

/** Tools read a queue under a group that all users share. A pull that commits nothing needs no right on it. */
function isBrowsing({ consumerGroup, sysFlag }: Partial<Fields>): boolean {
  return consumerGroup === TOOLS_GROUP && (int.read(sysFlag, "sysFlag") & PullSysFlag.COMMIT_OFFSET) === 0;
}

function consumerNeeds(consumes: ConsumesTopic): NeedsByName {
  const consume = groupAndTopic("consumerGroup", "Sub");
  const read = topic("Sub", "Get");
  // An expired lease writes a copy to the retry topic that was popped, where other groups would receive it.
  const pop: NeedsOf = (
    fields,
    body,
  ) => [...consume(fields, body), ...onPoppedFrom(fields.topic ?? "", ["Sub"], consumes)];
  const acknowledge: NeedsOf = ({ consumerGroup = "", topic = "" }) =>
    pop({ consumerGroup, topic: normalTopicOf(topic, consumerGroup) }, null);
  const lock: NeedsOf = (_, body) => {
    const { consumerGroup, queues } = decodeLockBatch(body);
    return consuming(consumerGroup, queues);
  };
  return {
    HEART_BEAT: (_, body) =>
      decodeHeartbeat(body, 0).consumers.flatMap((one) => consuming(one.groupName, one.subscriptionDataSet)),
    UNREGISTER_CLIENT: ({ consumerGroup }) => consumerGroup ? consuming(consumerGroup, []) : [],
    CHECK_CLIENT_CONFIG: anyUser,
    PULL_MESSAGE: (fields, body) => isBrowsing(fields) ? topic("Sub")(fields, body) : consume(fields, body),
    LITE_PULL_MESSAGE: consume,
    POP_MESSAGE: pop,
    POP_LITE_MESSAGE: consume,
    LITE_SUBSCRIPTION_CTL: (_, body) =>
      decodeLiteChanges(body).flatMap((change) => consuming(change.group, [change])),
    PEEK_MESSAGE: consume,
    NOTIFICATION: consume,
    ACK_MESSAGE: acknowledge,
    CHANGE_MESSAGE_INVISIBLETIME: acknowledge,
    BATCH_ACK_MESSAGE: (_, body) =>
      decodeBatchAckRequest(body ?? Buffer.alloc(0)).acks.flatMap(({ group, topic }) =>
        acknowledge({ consumerGroup: group, topic }, null)
      ),
    LOCK_BATCH_MQ: lock,
    UNLOCK_BATCH_MQ: lock,
    QUERY_ASSIGNMENT(_, body) {
      const request = decodeAssignmentRequest(body);
      return consuming(request.consumerGroup, [request]);
    },
    GET_CONSUMER_LIST_BY_GROUP: group("consumerGroup", "Sub", "Get"),
    QUERY_CONSUMER_OFFSET: groupAndTopic("consumerGroup", "Sub", "Get"),
    UPDATE_CONSUMER_OFFSET: groupAndTopic("consumerGroup", "Sub", "Update"),
    QUERY_MESSAGE: ({ topic = "" }) => [onMessagesOf(topic, ["Sub", "Get"])],
    // Apache requires Get for these, although its consumers send them.
    SEARCH_OFFSET_BY_TIMESTAMP: read,
    GET_MAX_OFFSET: read,
    GET_MIN_OFFSET: read,
    GET_EARLIEST_MSG_STORETIME: read,
  };
}

/** These requests name a place in the log. The topic stored there counts, not the one that they state. */
export function storedMessageNeeds(messageAt: MessageAt, consumes: ConsumesTopic): NeedsByName {
  const offsetOf = (msgId = "") => parseOffsetMessageId(msgId)?.physicalOffset;
  const onMessageAt = (offset: number | undefined, ...actions: Action[]) => {
    const message = offset === undefined ? undefined : messageAt(offset);
    if (message === undefined) return [];
    return message === "UNQUEUED" ? [SUPER_USER] : onMessage(message, actions, consumes);
  };
  return {
    VIEW_MESSAGE_BY_ID: ({ offset }) => onMessageAt(long.read(offset, "offset"), "Sub", "Get"),
    END_TRANSACTION: ({ commitLogOffset }) =>
      onMessageAt(long.read(commitLogOffset, "commitLogOffset"), "Pub"),
    RESUME_CHECK_HALF_MESSAGE: ({ msgId }) => onMessageAt(offsetOf(msgId), "Update"),
    CONSUME_MESSAGE_DIRECTLY: (
      { consumerGroup = "", msgId },
    ) => [onGroup(consumerGroup, "Sub"), ...onMessageAt(offsetOf(msgId), "Sub")],
    CONSUMER_SEND_MSG_BACK({ group = "", offset, originTopic = "", queueOffset }) {
      const needs = [onGroup(group, "Sub"), ...onPoppedFrom(retryTopicOf(group), ["Pub", "Sub"], consumes)];
      if (queueOffset !== undefined) needs.push(onTopic(originTopic, "Sub"));
      const message = messageAt(long.read(offset, "offset"));
      if (message === undefined) return needs;
      if (message === "UNQUEUED") return [SUPER_USER];
      // Unlike a lookup, this delivers the message, so a waiting one needs the right on the topic where it waits.
      const topic = normalTopicOf(message.topic, group);
      return [...needs, onTopic(topic, "Sub"), ...onMessage(message, ["Sub"], consumes)];
    },
  };
}

function topicAndGroupNeeds(cluster: string): NeedsByName {
  const inspect = (field: string): NeedsOf => ({ [field]: group = "", topic = "", topicList = "" }) => [
    onGroup(group, "Get"),
    ...[topic, ...topicList.split(";")].filter(Boolean).map((name) =>
      onTopic(normalTopicOf(name, group), "Get")
    ),
  ];
  return {
    UPDATE_AND_CREATE_TOPIC: topic("Create"),
    UPDATE_AND_CREATE_TOPIC_LIST: (_, body) =>
      asArray(parseJsonObject(body).topicConfigList).map((item) =>
        onTopic(topicConfigFromJson(item).topicName, "Create")
      ),
    DELETE_TOPIC_IN_BROKER: topic("Delete"),
    DELETE_TOPIC_IN_BROKER_LIST: (_, body) =>
      decodeTopicDeletions(body).map((name) => onTopic(name, "Delete")),
    GET_TOPIC_CONFIG: topic("Get"),
    GET_TOPIC_STATS_INFO: topic("Get"),
    QUERY_TOPIC_CONSUME_BY_WHO: ({ topic = "" }) => [onTopic(topic, "Get"), narrowing(cluster)],
    CHECK_ROCKSDB_CQ_WRITE_PROGRESS: topic("Get"),
    UPDATE_AND_CREATE_SUBSCRIPTIONGROUP: (_, body) => [onGroup(decodeGroupConfig(body).groupName, "Create")],
    UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST: (_, body) =>
      decodeGroupConfigList(body).map(({ groupName }) => onGroup(groupName, "Create")),
    DELETE_SUBSCRIPTIONGROUP: group("groupName", "Delete"),
    DELETE_SUBSCRIPTION_GROUP_LIST: (_, body) =>
      decodeGroupDeletions(body).groupNames.map((name) => onGroup(name, "Delete")),
    GET_SUBSCRIPTIONGROUP_CONFIG: group("group", "Get"),
    QUERY_TOPICS_BY_CONSUMER: group("group", "Get"),
    GET_CONSUMER_CONNECTION_LIST: group("consumerGroup", "Get"),
    GET_CONSUMER_RUNNING_INFO: group("consumerGroup", "Get"),
    GET_CONSUME_STATS: inspect("consumerGroup"),
    LIST_PENDING_MESSAGES: inspect("consumerGroup"),
    QUERY_CONSUME_QUEUE: (fields, body) =>
      (fields.consumerGroup ? inspect("consumerGroup") : topic("Get"))(fields, body),
    GET_PARENT_TOPIC_INFO: ({ topic = "" }) => [onTopic(topic, "Get"), narrowing(cluster)],
    GET_LITE_TOPIC_INFO: ({ parentTopic = "" }) => [onTopic(parentTopic, "Get"), narrowing(cluster)],
    GET_LITE_CLIENT_INFO: group("group", "Get"),
    GET_LITE_GROUP_INFO: group("group", "Get"),
    TRIGGER_LITE_DISPATCH: group("group", "Update"),
    POLLING_INFO: inspect("consumerGroup"),
    INVOKE_BROKER_TO_GET_CONSUMER_STATUS: inspect("group"),
    QUERY_CONSUME_TIME_SPAN: inspect("group"),
    QUERY_SUBSCRIPTION_BY_CONSUMER: inspect("group"),
    QUERY_CORRECTION_OFFSET: inspect("compareGroup"),
    INVOKE_BROKER_TO_RESET_OFFSET: groupAndTopic("group", "Update"),
    GET_RESET_EFFECT: groupAndTopic("consumerGroup", "Get"),
    UPDATE_AND_GET_GROUP_FORBIDDEN: groupAndTopic("group", "Update"),
    CLONE_GROUP_OFFSET: groupAndTopic("destGroup", "Update"),
    SET_MESSAGE_REQUEST_MODE(_, body) {
      const { consumerGroup, topic } = decodeRequestMode(body);
      const ofOwner = [onGroup(consumerGroup, "Update"), onTopic(topic, "Sub", "Update")];
      return ofOwner.map((need) => ({ ...need, otherwise: onCluster(cluster, "Update") }));
    },
  };
}

/** The change that drains or resumes a broker. Other keys name files and servers, or weaken access control. */
const PERMISSION_CHANGE = /^brokerPermission=\d\s*$/;

function clusterNeeds(cluster: string): NeedsByName {
  const get = () => [onCluster(cluster, "Get")];
  const list = listing(cluster);
  const update = () => [onCluster(cluster, "Update")];
  return {
    UPDATE_BROKER_CONFIG: (_, body) =>
      PERMISSION_CHANGE.test(Buffer.from(body ?? []).toString()) ? update() : [ALWAYS_SUPER_USER],
    GET_ALL_TOPIC_CONFIG: list,
    GET_ALL_SUBSCRIPTIONGROUP_CONFIG: list,
    GET_ALL_CONSUMER_OFFSET: get,
    GET_ALL_DELAY_OFFSET: get,
    GET_ALL_MESSAGE_REQUEST_MODE: get,
    GET_ALL_PRODUCER_INFO: list,
    GET_BROKER_CONFIG: list,
    GET_BROKER_LITE_INFO: get,
    GET_BROKER_RUNTIME_INFO: list,
    GET_BROKER_CONSUME_STATS: list,
    GET_BROKER_HA_STATUS: get,
    GET_BROKER_HEALTH: list,
    REPORT_REFUSED_SENDS: () => [SUPER_USER],
    GET_BROKER_EPOCH_CACHE: get,
    GET_BROKER_CLUSTER_ACL_INFO: get,
    GET_TIMER_CHECK_POINT: get,
    GET_TIMER_METRICS: get,
    GET_RETAINED_SEGMENTS: () => [SUPER_USER],
    GET_LOG_BYTES: () => [SUPER_USER],
    GET_TABLE_FILE: () => [SUPER_USER],
    GET_QUOTAS: (fields) => fields[KNOWN_VERSION_FIELD] === undefined ? list(fields) : get(),
    UPDATE_QUOTA: alwaysSuperUser,
    ASK_CATALOG: alwaysSuperUser,
    REOPEN_TOPIC: update,
    LIST_MQTT_SESSIONS: list,
    KICK_MQTT_SESSION: (
      { clientId = "" },
    ) => [{ ...onGroup(mqttGroupOf(clientId), "Update"), otherwise: onCluster(cluster, "Update") }],
    MOVE_MQTT_SESSIONS: update,
    GET_MQTT_COPIES: get,
    // It reads every topic, and admits clients.
    ASK_MQTT_MASTER: () => [SUPER_USER],
    LIST_CLIENTS: list,
    DISCONNECT_CLIENTS: update,
    // Brokers send these for their JMS clients, whose rights they have checked.
    COMMIT_JMS_TRANSACTION: () => [SUPER_USER],
    FIND_JMS_CONSUMED: () => [SUPER_USER],
    AUTO_CREATE_TOPIC: () => [SUPER_USER],
    GET_PRODUCER_CONNECTION_LIST: get,
    GET_SYSTEM_TOPIC_LIST_FROM_BROKER: get,
    GET_COLD_DATA_FLOW_CTR_INFO: get,
    VIEW_BROKER_STATS_DATA: get,
    EXPORT_ROCKSDB_CONFIG_TO_JSON: get,
    CLEAN_EXPIRED_CONSUMEQUEUE: update,
    CLEAN_UNUSED_TOPIC: update,
    DELETE_EXPIRED_COMMITLOG: update,
    POP_ROLLBACK: update,
    NOTIFY_MIN_BROKER_ID_CHANGE: update,
    NOTIFY_BROKER_ROLE_CHANGED: update,
    // A slave signs as a super user towards the master that is announced.
    FORGET_BROKER: update,
    EXCHANGE_BROKER_HA_INFO: ({ masterHaAddress }) => masterHaAddress === undefined ? update() : [SUPER_USER],
    RESET_MASTER_FLUSH_OFFSET: update,
    UPDATE_AND_CREATE_STATIC_TOPIC: update,
    UPDATE_COLD_DATA_FLOW_CTR_CONFIG: update,
    REMOVE_COLD_DATA_FLOW_CTR_CONFIG: update,
    SET_COMMITLOG_READ_MODE: update,
    SWITCH_TIMER_ENGINE: update,
    UPDATE_AND_CREATE_ACL_CONFIG: alwaysSuperUser,
    DELETE_ACL_CONFIG: alwaysSuperUser,
    UPDATE_GLOBAL_WHITE_ADDRS_CONFIG: alwaysSuperUser,
    GET_BROKER_CLUSTER_ACL_CONFIG: alwaysSuperUser,
  };
}
