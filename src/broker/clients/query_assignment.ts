// SPDX-License-Identifier: Apache-2.0
/**
 * QUERY_ASSIGNMENT (400): consumers with `clientRebalance=false` ask which queues they own, and whether to
 * pull or pop. Since 5.3.3 such a client consumes nothing if the broker responds with an error.
 * [RMQ QueryAssignmentProcessor]
 */
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { decodeAssignmentRequest, encodeAssignments } from "../../protocol/bodies/query_assignment.ts";
import type { GroupRequestMode } from "../../protocol/bodies/request_mode.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import type { Handler, Request } from "../../remoting/request.ts";
import { popShare, STRATEGIES } from "./assignment.ts";
import type { OnlineGroup } from "./clients.ts";
import type { TopicQueueList } from "./cluster_queues.ts";
import { isLogicalBrokerName } from "../../protocol/bodies/topic_queue_mapping.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { perMembership } from "./per_membership.ts";

const sortedIdsOf = perMembership<readonly string[]>((clientIds) => clientIds.sort());

export interface QueryAssignmentOptions {
  clients: {
    consumerGroup(
      group: string,
    ): Pick<OnlineGroup, "members" | "queueOwners" | "wanted" | "isGuarded"> | undefined;
  };
  /** The topic's queues on all brokers, so that every broker computes the same assignment. */
  queuesOf: (topic: string) => Promise<TopicQueueList>;
  /** The request mode set by an administrator, if any. */
  modeOf: (topic: string, group: string) => GroupMode | undefined;
  settings: () => AssignmentSettings;
}

type GroupMode = Pick<GroupRequestMode, "mode" | "popShareQueueNum">;

export type AssignmentSettings = Pick<
  BrokerSettings,
  "sharesOutQueues" | "defaultRequestMode" | "defaultPopShareCount"
>;

export function queryAssignmentHandlers(options: QueryAssignmentOptions): [number, Handler][] {
  return [[RequestCode.QUERY_ASSIGNMENT, (request) => queryAssignment(options, request)]];
}

/** If the assignment can't be determined, the response tells the client to keep its current one. */
async function queryAssignment(options: QueryAssignmentOptions, request: Request): Promise<Response> {
  const { topic, consumerGroup, clientId, strategyName, messageModel } = decodeAssignmentRequest(
    request.body,
  );
  const queues = await options.queuesOf(topic);
  const { mode: wanted, popShareQueueNum } = modeOf(options, topic, consumerGroup);
  // Clients can't pop from the logical queues of a static topic.
  const mode = isLogicalBrokerName(queues?.[0]?.brokerName ?? "") ? "PULL" : wanted;
  const assigned = (queues: TopicQueueList): Response => ({
    code: ResponseCode.SUCCESS,
    body: encodeAssignments(queues, mode),
  });
  if (messageModel === "BROADCASTING" || !options.settings().sharesOutQueues) return assigned(queues);
  const group = options.clients.consumerGroup(consumerGroup);
  const strategy = STRATEGIES.get(strategyName);
  if (queues === undefined || group === undefined || strategy === undefined) return assigned(undefined);
  const clientIds = sortedIdsOf(group.members);
  if (mode === "POP") {
    // Any queue may hold a message that only this member wants.
    const shareCount = group.wanted.isMixed && group.isGuarded ? 0 : popShareQueueNum;
    return assigned(popShare(strategy, queues, clientIds, clientId, shareCount));
  }
  const share = strategy(queues, sortedIdsOf(group.queueOwners(topic)), clientId);
  return assigned(share ?? (clientIds.includes(clientId) ? [] : undefined));
}

/** Retry topics are pulled regardless of the default mode. */
function modeOf(options: QueryAssignmentOptions, topic: string, group: string): GroupMode {
  const wanted = options.modeOf(topic, group);
  if (wanted !== undefined) return wanted;
  if (isRetryTopic(topic)) return { mode: "PULL", popShareQueueNum: 0 };
  const { defaultRequestMode, defaultPopShareCount } = options.settings();
  return { mode: defaultRequestMode, popShareQueueNum: defaultPopShareCount };
}
