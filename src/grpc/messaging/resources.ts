// SPDX-License-Identifier: Apache-2.0
/** Validates the topics, groups and filters that requests name. All throw StatusError. [RMQ GrpcValidator] */
import {
  SQL_EXPRESSION,
  type SubscriptionData,
  TAG_EXPRESSION,
} from "../../protocol/bodies/subscription_data.ts";
import type { GroupConfig } from "../../protocol/bodies/subscription_group.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { groupNameProblem, isBrokerGroup, topicNameProblem } from "../../protocol/topic_name.ts";
import { isInternalTopic } from "../../protocol/topic_rules.ts";
import type { Backend } from "../backend.ts";
import {
  Code,
  type FilterExpression,
  FilterType,
  MessageType,
  type Resource,
} from "../generated/definition_pb.ts";
import { StatusError } from "./status.ts";

/** The field `name` of a `Resource`. */
export const RESOURCE_NAME = 2;
export const RESOURCE_NAMESPACE = 1;

const MAX_EXPRESSION_LENGTH = 64 << 10;
/** Without PRIORITY: a client from before that type rejects any route that lists it. */
const MIXED_TYPES = [MessageType.NORMAL, MessageType.FIFO, MessageType.DELAY, MessageType.TRANSACTION];
const ACCEPTED_TYPES = new Map(
  [...MIXED_TYPES, MessageType.PRIORITY, MessageType.LITE].map((type) => [MessageType[type], [type]]),
).set("MIXED", MIXED_TYPES);

/** As in Apache since 5.2, the namespace is not part of the name. */
export function nameOf(resource: Resource | undefined): string {
  return resource?.name ?? "";
}

/** Consecutive calls mostly have the same names. */
let lastTopic: string | undefined;
let lastGroup: string | undefined;

export function validTopic(topic: string): string {
  if (topic === lastTopic) return topic;
  const problem = isInternalTopic(topic) ? "cannot access system topic" : topicNameProblem(topic);
  if (problem !== undefined) throw new StatusError(Code.ILLEGAL_TOPIC, problem);
  lastTopic = topic;
  return topic;
}

export function validGroup(group: string): string {
  if (group === lastGroup) return group;
  const problem = isBrokerGroup(group) ? "cannot use system consumer group" : groupNameProblem(group);
  if (problem !== undefined) throw new StatusError(Code.ILLEGAL_CONSUMER_GROUP, problem);
  lastGroup = group;
  return group;
}

export function topicNotFound(topic: string): StatusError {
  return new StatusError(
    Code.TOPIC_NOT_FOUND,
    `the topic ${topic} does not exist; create it with \`rmq topic create\``,
  );
}

/** Creates the group if the broker allows that. */
export function requireGroup(broker: Backend, group: string): GroupConfig {
  const config = broker.groups.find(group);
  if (config !== undefined) return config;
  throw new StatusError(
    Code.CONSUMER_GROUP_NOT_FOUND,
    `the group ${group} does not exist; create it with \`rmq group create\``,
  );
}

export function topicTypeOf(config: TopicConfig): string {
  return config.attributes.get("message.type") ?? "NORMAL";
}

/** @param config undefined if it is not known here; the topic's own broker then checks each message */
export function acceptedTypes(broker: Backend, config: TopicConfig | undefined): MessageType[] {
  if (config === undefined || !broker.settings().grpcChecksMessageType) return MIXED_TYPES;
  return ACCEPTED_TYPES.get(topicTypeOf(config)) ?? [MessageType.MESSAGE_TYPE_UNSPECIFIED];
}

export function subscriptionOf(
  broker: Backend,
  topic: string,
  filter: Pick<FilterExpression, "type" | "expression"> | undefined,
): SubscriptionData {
  const expression = filter?.expression.trim() ?? "";
  if (expression.length > MAX_EXPRESSION_LENGTH) {
    throw new StatusError(
      Code.ILLEGAL_FILTER_EXPRESSION,
      `the filter is longer than ${MAX_EXPRESSION_LENGTH} characters`,
    );
  }
  return broker.subscription(
    topic,
    expression,
    filter?.type === FilterType.SQL ? SQL_EXPRESSION : TAG_EXPRESSION,
  );
}
