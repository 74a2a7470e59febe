// SPDX-License-Identifier: Apache-2.0
import type { SystemTopicOptions } from "../../src/broker/topics/system_topics.ts";

/** The settings that determine a broker's system topics, with RocketMQ's defaults. */
export const SYSTEM_TOPICS = {
  clusterName: "DefaultCluster",
  brokerName: "broker-a",
  autoCreateTopic: true,
  autoCreatedTopicQueueCount: 8,
  clusterTopic: true,
  brokerTopic: true,
  traceTopic: false,
  traceTopicName: "RMQ_SYS_TRACE_TOPIC",
  reviveQueueCount: 8,
} as const satisfies SystemTopicOptions;
