// SPDX-License-Identifier: Apache-2.0
import { GROUP_LIMIT, limitsDeliveries, maxAttemptsOf } from "../../protocol/attempts.ts";
import type { GroupConfig } from "../../protocol/bodies/subscription_group.ts";
import { isReadable, type TopicConfig } from "../../protocol/bodies/topic_config.ts";
import type { PopRequest } from "../../protocol/headers/pop.ts";
import { isRetryTopic, popRetryTopicV1 } from "../../protocol/message/retry_topic.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { topicNameProblem } from "../../protocol/topic_name.ts";
import { requirePoppable } from "../topics/queue_kinds.ts";

/** If topic and group together are shorter than this, the retry topic's name needs no check. */
const SURELY_SHORT = 200;
/** An ordered pop keeps its attempt id in memory and on disk, once for each queue. Clients send a UUID. */
const MAX_ATTEMPT_ID_LENGTH = 1024;

export interface PopTargetOptions {
  topics: { get(topic: string): TopicConfig | undefined };
  groups: { find(group: string): GroupConfig | undefined };
  settings: () => { readonly brokerPermission: number };
}

export interface PopTarget {
  readonly topic: string;
  readonly consumerGroup: string;
  /** Negative: all queues. */
  readonly queueId: number;
  readonly attemptId?: string | undefined;
}

/** @throws ResponseError NO_PERMISSION if the broker is not readable */
export function requireReadableBroker({ settings }: PopTargetOptions): void {
  if (!isReadable(settings().brokerPermission)) {
    throw new ResponseError(ResponseCode.NO_PERMISSION, "the broker is not readable (brokerPermission)");
  }
}

/** The limit of attempts that a pop states, if any. @throws ResponseError INVALID_PARAMETER */
export function statedLimitOf(
  { groups }: Pick<PopTargetOptions, "groups">,
  { topic, consumerGroup, maxAttempts }: Pick<PopRequest, "topic" | "consumerGroup" | "maxAttempts">,
): number | undefined {
  if (maxAttempts === undefined || !limitsDeliveries(topic)) return undefined;
  if (maxAttempts < 0) throw new ResponseError(ResponseCode.INVALID_PARAMETER, "maxAttempts is negative");
  if (maxAttempts !== GROUP_LIMIT) return maxAttempts;
  const config = groups.find(consumerGroup);
  return config && maxAttemptsOf(config);
}

/** @throws ResponseError if the topic, queue or group does not exist, or reading is forbidden */
export function requirePopTarget(options: PopTargetOptions, target: PopTarget): TopicConfig {
  const { topic, consumerGroup, queueId, attemptId = "" } = target;
  if (attemptId.length > MAX_ATTEMPT_ID_LENGTH) {
    throw new ResponseError(
      ResponseCode.INVALID_PARAMETER,
      `attemptId is longer than ${MAX_ATTEMPT_ID_LENGTH} characters`,
    );
  }
  const config = requireTopic(options, topic);
  if (!isReadable(config.perm)) {
    throw new ResponseError(ResponseCode.NO_PERMISSION, `the topic[${topic}] peeking message is forbidden`);
  }
  requirePoppable(config);
  if (queueId >= config.readQueueNums) {
    throw new ResponseError(ResponseCode.INVALID_PARAMETER, illegalQueue(config, queueId));
  }
  requireRetryTopic(topic, consumerGroup);
  const group = options.groups.find(consumerGroup);
  if (group === undefined) {
    throw new ResponseError(
      ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST,
      `subscription group [${consumerGroup}] does not exist`,
    );
  }
  if (!group.consumeEnable) {
    throw new ResponseError(ResponseCode.NO_PERMISSION, `subscription group no permission, ${consumerGroup}`);
  }
  return config;
}

/** @throws ResponseError INVALID_PARAMETER if unacknowledged messages could have no retry topic */
function requireRetryTopic(topic: string, group: string): void {
  if (topic.length + group.length < SURELY_SHORT || isRetryTopic(topic)) return;
  const problem = topicNameProblem(popRetryTopicV1(topic, group));
  if (problem === undefined) return;
  throw new ResponseError(
    ResponseCode.INVALID_PARAMETER,
    `${topic} can't be popped by this group, because the name of its retry topic would be invalid: ${problem}`,
  );
}

/** @throws ResponseError TOPIC_NOT_EXIST */
function requireTopic({ topics }: Pick<PopTargetOptions, "topics">, topic: string): TopicConfig {
  const config = topics.get(topic);
  if (config !== undefined) return config;
  throw new ResponseError(
    ResponseCode.TOPIC_NOT_EXIST,
    `topic[${topic}] not exist, apply first please! See https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details.`,
  );
}

/**
 * Checks the queue that an ack names. The topic may have had more queues at the time of the pop.
 * @throws ResponseError TOPIC_NOT_EXIST, MESSAGE_ILLEGAL
 */
export function requireAckTarget(
  options: Pick<PopTargetOptions, "topics"> & {
    store: { maxOffset(topic: string, queueId: number): number };
  },
  topic: string,
  queueId: number,
): void {
  const config = requireTopic(options, topic);
  const isRead = queueId >= 0 && queueId < config.readQueueNums;
  if (!isRead && options.store.maxOffset(topic, queueId) <= 0) {
    throw new ResponseError(ResponseCode.MESSAGE_ILLEGAL, illegalQueue(config, queueId));
  }
}

function illegalQueue({ topicName, readQueueNums }: TopicConfig, queueId: number): string {
  return `queueId[${queueId}] is illegal, topic:[${topicName}] topicConfig.readQueueNums:[${readQueueNums}]`;
}
