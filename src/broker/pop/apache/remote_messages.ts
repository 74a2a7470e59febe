// SPDX-License-Identifier: Apache-2.0
/**
 * Reads messages from other brokers. An acting master forwards its pop checkpoints to another master, which
 * must then fetch the unacknowledged messages to revive them. [RMQ EscapeBridge.getMessageAsync]
 */
import type { LentRequests } from "../../../access/lending.ts";
import type { CheckPoint } from "../../../protocol/bodies/check_point.ts";
import type { TopicRouteData } from "../../../protocol/bodies/topic_route.ts";
import type { MessageRecord } from "../../../protocol/message/record.ts";
import { requireRecord } from "../../../protocol/message/records.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import { type AdminPeer, adminPeer } from "../../../requests/ask.ts";
import { pullRecords } from "../../../requests/messages.ts";
import { queueOffsetIn } from "../../queue_records.ts";
import { normalTopicOf } from "../../../protocol/message/retry_topic.ts";
import { REVIVE_GROUP } from "./revive_log.ts";

/**
 * Fetches a message of another broker's checkpoint; undefined if that broker no longer has it. Rejects if the
 * broker is unavailable.
 */
export type RemoteMessages = (checkPoint: CheckPoint, offset: number) => Promise<MessageRecord | undefined>;

export interface RemoteMessagesOptions {
  client: LentRequests;
  /** Queries a name server; undefined if the topic has no route. */
  route: (topic: string) => Promise<TopicRouteData | undefined>;
}

const TIMEOUT_MS = 10_000;

export function remoteMessages({ client, route }: RemoteMessagesOptions): RemoteMessages {
  return async (checkPoint, offset) => {
    const { topic, group, brokerName } = checkPoint;
    const routed = await route(normalTopicOf(topic, group));
    const members = routed?.brokerDatas.find((data) => data.brokerName === brokerName)?.brokerAddrs;
    // Try the master first, then its slaves.
    const addresses = [...members ?? []].sort(([a], [b]) => a - b).map(([, address]) => address);
    let failure: unknown = new Error(`no name server knows the broker ${brokerName}`);
    for (const address of addresses) {
      try {
        return await pullOne(adminPeer(client, address, TIMEOUT_MS), checkPoint, offset);
      } catch (error) {
        failure = error;
      }
    }
    throw failure;
  };
}

async function pullOne(
  broker: AdminPeer,
  { topic, queueId }: CheckPoint,
  offset: number,
): Promise<MessageRecord | undefined> {
  // Don't pull as the popping group: that could consume its pending offset reset.
  const from = { group: REVIVE_GROUP, topic, queueId, offset, maxCount: 1 };
  const { code, records, minOffset } = await pullRecords(broker, from);
  if (code === ResponseCode.PULL_OFFSET_MOVED && offset < minOffset) return undefined;
  if (records === null) throw new ResponseError(code, "the broker has no such message");
  const record = requireRecord(records);
  // A later offset means that the requested message has expired.
  return queueOffsetIn(topic, record) === offset ? record : undefined;
}
