// SPDX-License-Identifier: Apache-2.0
/** Validation of topic and group names, and the reserved names. [RMQ TopicValidator, MixAll] */
import { DEFAULT_TOPIC } from "./bodies/topic_config.ts";
import { ResponseCode } from "./response_code.ts";
import { isDlqTopic, isRetryTopic } from "./message/retry_topic.ts";
import { ResponseError } from "./response_error.ts";

/** The topics that the broker itself fills. */
export const SystemTopic = {
  AUTO_CREATE: DEFAULT_TOPIC,
  SCHEDULE: "SCHEDULE_TOPIC_XXXX",
  BENCHMARK: "BenchmarkTest",
  TRANS_HALF: "RMQ_SYS_TRANS_HALF_TOPIC",
  TRANS_OP_HALF: "RMQ_SYS_TRANS_OP_HALF_TOPIC",
  TRANS_CHECK_MAX_TIME: "TRANS_CHECK_MAX_TIME_TOPIC",
  TRACE: "RMQ_SYS_TRACE_TOPIC",
  SELF_TEST: "SELF_TEST_TOPIC",
  OFFSET_MOVED_EVENT: "OFFSET_MOVED_EVENT",
  CHECKPOINT: "CHECKPOINT_TOPIC",
  ROCKSDB_TRANS_HALF: "RMQ_SYS_ROCKSDB_TRANS_HALF_TOPIC",
  ROCKSDB_TRANS_OP_HALF: "RMQ_SYS_ROCKSDB_TRANS_OP_HALF_TOPIC",
  WHEEL_TIMER: "rmq_sys_wheel_timer",
} as const;

/** Every topic with this prefix is a system topic. */
export const SYSTEM_TOPIC_PREFIX = "rmq_sys_";

/** Groups with this prefix are created on first use even if automatic creation is off. */
const SYSTEM_GROUP_PREFIX = "CID_RMQ_SYS_";

/** Whether a group is internal to brokers. */
export function isBrokerGroup(group: string): boolean {
  return group.startsWith(SYSTEM_GROUP_PREFIX);
}

/** The group under which tools read a queue. Every broker has it. [RMQ MixAll.TOOLS_CONSUMER_GROUP] */
export const TOOLS_GROUP = "TOOLS_CONSUMER";

/** The topic of `rmq doctor --probe`. Each probe has a group whose name starts with it. */
export const PROBE_TOPIC = "RMQ_PROBE";
/** Each run of `rmq bench` has such a group. */
export const BENCH_GROUP_PREFIX = "rmq-bench-";

const TOOL_GROUPS: ReadonlySet<string> = new Set([
  "DEFAULT_CONSUMER",
  TOOLS_GROUP,
  "SCHEDULE_CONSUMER",
  "FILTERSRV_CONSUMER",
  "__MONITOR_CONSUMER",
  "SELF_TEST_C_GROUP",
  "CID_ONS-HTTP-PROXY",
  "CID_ONSAPI_PERMISSION",
  "CID_ONSAPI_OWNER",
  "CID_ONSAPI_PULL",
]);

/** Whether a group is reserved for brokers and tools, and so exempt from some pull restrictions. */
export function isSystemGroup(group: string): boolean {
  return TOOL_GROUPS.has(group) || isBrokerGroup(group);
}

/** The fixed system topics. `Topics` adds those named after the broker or cluster. */
export const SYSTEM_TOPICS: ReadonlySet<string> = new Set(Object.values(SystemTopic));

/** Whether a topic is a system topic on every broker. Apache 4.9 does not list all of those that it uses. */
export function isSystemTopic(topic: string): boolean {
  return SYSTEM_TOPICS.has(topic) || topic.startsWith(SYSTEM_TOPIC_PREFIX);
}

const MAX_TOPIC_LENGTH = 127;
const MAX_RETRY_TOPIC_LENGTH = 255;
export const MAX_GROUP_LENGTH = 120;

const LEGAL_NAME = /^[%|a-zA-Z0-9_-]+$/;

const NOT_FOR_CLIENTS: ReadonlySet<string> = new Set([
  SystemTopic.SCHEDULE,
  SystemTopic.TRANS_HALF,
  SystemTopic.TRANS_OP_HALF,
  SystemTopic.ROCKSDB_TRANS_HALF,
  SystemTopic.ROCKSDB_TRANS_OP_HALF,
  SystemTopic.TRANS_CHECK_MAX_TIME,
  SystemTopic.SELF_TEST,
  SystemTopic.OFFSET_MOVED_EVENT,
]);

/** Whether clients must not send to a topic because the broker keeps its own messages there. */
export function isForbiddenToSend(topic: string): boolean {
  return NOT_FOR_CLIENTS.has(topic);
}

/** Apache's error message for an invalid topic name; undefined if it is valid. */
export function topicNameProblem(topic: string): string | undefined {
  if (isBlank(topic)) return "The specified topic is blank.";
  if (!LEGAL_NAME.test(topic)) return illegalCharacters("topic", topic);
  if (isRetryTopic(topic) || isDlqTopic(topic)) {
    return topic.length > MAX_RETRY_TOPIC_LENGTH
      ? `The specified topic is DLQ or Retry topic: ${
        shown(topic)
      }, and it's longer than topic max length: ${MAX_RETRY_TOPIC_LENGTH}`
      : undefined;
  }
  return topic.length > MAX_TOPIC_LENGTH ? tooLong("topic", topic, MAX_TOPIC_LENGTH) : undefined;
}

/** Apache's error message for an invalid group name; undefined if it is valid. */
export function groupNameProblem(group: string): string | undefined {
  if (isBlank(group)) return "The specified group is blank.";
  if (!LEGAL_NAME.test(group)) return illegalCharacters("group", group);
  return group.length > MAX_GROUP_LENGTH ? tooLong("group", group, MAX_GROUP_LENGTH) : undefined;
}

/** @throws ResponseError INVALID_PARAMETER */
export function requireTopicName(topic: string): void {
  refuse(topicNameProblem(topic));
}

/** @throws ResponseError INVALID_PARAMETER */
export function requireGroupName(group: string): void {
  refuse(groupNameProblem(group));
}

function refuse(problem: string | undefined): void {
  if (problem !== undefined) throw new ResponseError(ResponseCode.INVALID_PARAMETER, problem);
}

function isBlank(name: string): boolean {
  return name.trim() === "";
}

function illegalCharacters(kind: string, name: string): string {
  return `The specified ${kind}: ${
    shown(name)
  }, contains illegal characters, allowing only ${LEGAL_NAME.source}`;
}

function tooLong(kind: string, name: string, max: number): string {
  return `The specified ${kind}: ${shown(name)}, is longer than ${kind} max length: ${max}`;
}

/** Truncates an untrusted name for use in a remark. */
function shown(name: string): string {
  return name.slice(0, 512);
}

/**
 * Whether a name belongs to a light queue or its group (`enableLmq`); these need no configuration.
 * [RMQ MixAll.isLmq]
 */
export function isLightName(name: string): boolean {
  return name.startsWith("%LMQ%") && name.length > "%LMQ%".length;
}
