// SPDX-License-Identifier: Apache-2.0
/** Headers of admin requests about consumer offsets. */
import { bool, header, type HeaderOf, int, long, optional, text, withDefault } from "../header.ts";

/** GET_CONSUME_STATS. */
export const consumeStatsRequest = header({
  consumerGroup: withDefault(text, ""),
  topic: withDefault(text, ""),
  /** Topics separated by `;`, reported even if the group does not subscribe to them. */
  topicList: withDefault(text, ""),
});

/** GET_BROKER_CONSUME_STATS. */
export const brokerConsumeStatsRequest = header({ isOrder: bool });

/** INVOKE_BROKER_TO_RESET_OFFSET. */
export const resetOffsetRequest = header({
  topic: withDefault(text, ""),
  group: withDefault(text, ""),
  /** -1: every queue of the topic. */
  queueId: withDefault(int, -1),
  /** For one queue only; -1 or absent: by `timestamp`. */
  offset: withDefault(long, -1),
  /** A negative value resets to the end of the queue. */
  timestamp: withDefault(long, -1),
  /** Allows moving forwards as well as back. */
  isForce: bool,
});
export type ResetOffsetRequest = HeaderOf<typeof resetOffsetRequest>;

/** QUERY_SUBSCRIPTION_BY_CONSUMER and QUERY_CONSUME_TIME_SPAN. */
export const topicAndGroupRequest = header({ topic: withDefault(text, ""), group: withDefault(text, "") });

/** CLONE_GROUP_OFFSET. */
export const cloneOffsetRequest = header({
  srcGroup: withDefault(text, ""),
  destGroup: withDefault(text, ""),
  /** Absent: every topic of the source. */
  topic: withDefault(text, ""),
  /** Also clone topics that the source group is not currently subscribed to. */
  offline: bool,
});

/** An rmq extension to INVOKE_BROKER_TO_RESET_OFFSET, ignored by Apache. */
export const resetExtras = header({
  /** Earlier messages that are popped and not acknowledged stay. By default they do, in a reset to a time. */
  keepsPending: optional(bool),
  /** The group's POP retries of the topic are skipped. By default they are, if all queues are forced to their end. */
  passesRetries: optional(bool),
});
export type ResetExtras = HeaderOf<typeof resetExtras>;
