// SPDX-License-Identifier: Apache-2.0
/**
 * Reads messages of other brokers. A slave that stands in for its master sends check points of what was popped there
 * to another master; what is not acknowledged, that one has to give out again. [RMQ EscapeBridge.getMessageAsync]
 */
import type { CheckPoint } from "../../protocol/bodies/check_point.ts";
import type { TopicRouteData } from "../../protocol/bodies/topic_route.ts";
import { pullRequest, pullResponse } from "../../protocol/headers/pull.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { requireRecord } from "../../protocol/message/records.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { PullSysFlag } from "../../protocol/message/sys_flag.ts";
import type { RemotingClient } from "../../remoting/client.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { queueOffsetIn } from "./queue_offset.ts";
import { normalTopicOf } from "../../protocol/message/retry_topic.ts";
import { REVIVE_GROUP } from "./revive_log.ts";

/**
 * The message that a check point of another broker names; undefined where that broker does not have it any more.
 * Rejects where nobody can be asked now.
 */
export type RemoteMessages = (checkPoint: CheckPoint, offset: number) => Promise<MessageRecord | undefined>;

export interface RemoteMessagesOptions {
  client: Pick<RemotingClient, "request">;
  /** Asks a name server; undefined where the topic is nowhere. */
  route: (topic: string) => Promise<TopicRouteData | undefined>;
}

const TIMEOUT_MS = 10_000;

export function remoteMessages({ client, route }: RemoteMessagesOptions): RemoteMessages {
  return async (checkPoint, offset) => {
    const { topic, group, brokerName } = checkPoint;
    const routed = await route(normalTopicOf(topic, group));
    const members = routed?.brokerDatas.find((data) => data.brokerName === brokerName)?.brokerAddrs;
    // the master first, then those that may stand in for it
    const addresses = [...members ?? []].sort(([a], [b]) => a - b).map(([, address]) => address);
    let failure: unknown = new Error(`no name server knows the broker ${brokerName}`);
    for (const address of addresses) {
      try {
        return await pullOne(client, address, checkPoint, offset);
      } catch (error) {
        failure = error;
      }
    }
    throw failure;
  };
}

async function pullOne(
  client: RemoteMessagesOptions["client"],
  address: string,
  { topic, queueId }: CheckPoint,
  offset: number,
): Promise<MessageRecord | undefined> {
  // not the group that popped: it may have to be told that it was moved
  const fields = pullRequest.encode({
    ...{ consumerGroup: REVIVE_GROUP, topic, queueId, queueOffset: offset, maxMsgNums: 1 },
    ...{ sysFlag: PullSysFlag.SUBSCRIPTION, commitOffset: 0, suspendTimeoutMillis: 0 },
    ...{ subscription: "*", subVersion: 0, expressionType: "TAG" },
  });
  const answer = await client.request(address, { code: RequestCode.PULL_MESSAGE, fields }, TIMEOUT_MS);
  const isMoved = answer.code === ResponseCode.PULL_OFFSET_MOVED;
  if (isMoved && offset < pullResponse.decode(answer.fields).minOffset) return undefined;
  if (answer.code !== ResponseCode.SUCCESS || answer.body === null) {
    throw new ResponseError(answer.code, answer.remark ?? "it has no such message");
  }
  const record = requireRecord(answer.body);
  // it begins further on: the one that is asked for has expired
  return queueOffsetIn(topic, record) === offset ? record : undefined;
}
