// SPDX-License-Identifier: Apache-2.0
/** The requests by which feeds learn about groups and commits. */
import { type AdminPeer, ask, askFor } from "../../requests/ask.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import { decodeConsumerList } from "../../protocol/bodies/consumer_list.ts";
import { decodeIndexes, encodeJmsCommit } from "../../protocol/bodies/jms_commit.ts";
import { decodeGroupConfig, type GroupConfig } from "../../protocol/bodies/subscription_group.ts";
import { ALL_MEMBERS_FIELD } from "../../protocol/deploy_guard.ts";
import { groupRequest } from "../../protocol/headers/admin_group.ts";
import { consumerListRequest } from "../../protocol/headers/client.ts";
import {
  offsetResponse,
  popStateRequest,
  popStateResponse,
  queryOffsetRequest,
} from "../../protocol/headers/offset.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";

/**
 * The indexes of the messages that the group has consumed in a commit; none if the broker fails to tell.
 * @returns undefined if the broker knows no JMS commits
 */
export async function findConsumed(
  { peer, timeoutMs }: AdminPeer,
  group: string,
  messages: readonly ReceivedMessage[],
): Promise<number[] | undefined> {
  const asked = messages.filter(hasLogOffset);
  const receipts = asked.map(({ physicalOffset, storeTimestampMs }) => ({
    group,
    physicalOffset,
    storeTimestampMs,
  }));
  const request = { code: RequestCode.FIND_JMS_CONSUMED, body: encodeJmsCommit({ sends: [], receipts }) };
  const response = await peer.request(request, timeoutMs).catch(() => undefined);
  if (response?.code === ResponseCode.REQUEST_CODE_NOT_SUPPORTED) return undefined;
  if (response?.code !== ResponseCode.SUCCESS) return [];
  return decodeIndexes(response.body).map((index) => messages.indexOf(asked[index]));
}

/** Receipts name log offsets, which an old message of a compacted topic has lost. A commit only acknowledges it. */
export function hasLogOffset({ physicalOffset }: ReceivedMessage): boolean {
  return physicalOffset >= 0;
}

/** Creates the group if the broker allows that; otherwise undefined for a missing one. */
export async function findGroup(broker: AdminPeer, group: string): Promise<GroupConfig | undefined> {
  const absent = ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST;
  const response = await askFor(
    broker,
    absent,
    RequestCode.GET_SUBSCRIPTIONGROUP_CONFIG,
    groupRequest.encode({ group }),
  );
  return response && decodeGroupConfig(response.body);
}

/** The first offset that the group has not received; undefined for a new group. */
export async function committedOffset(
  broker: AdminPeer,
  queue: { consumerGroup: string; topic: string; queueId: number },
): Promise<number | undefined> {
  const fields = {
    ...queryOffsetRequest.encode({ ...queue, setZeroIfNotFound: false }),
    ...popStateRequest.encode({ popState: true, receiver: undefined }),
  };
  const response = await askFor(
    broker,
    ResponseCode.QUERY_NOT_FOUND,
    RequestCode.QUERY_CONSUMER_OFFSET,
    fields,
  );
  if (response === undefined) return undefined;
  // An rmq broker commits only what is acknowledged without a gap.
  const offset = popStateResponse.decode(response.fields).popOffset ??
    offsetResponse.decode(response.fields).offset;
  return offset < 0 ? undefined : offset;
}

/** Whether any of the brokers knows a member of the group other than `clientId`. Never rejects. */
export async function hasOtherMembers(
  brokers: readonly AdminPeer[],
  group: string,
  clientId: string,
): Promise<boolean> {
  const fields = { ...consumerListRequest.encode({ consumerGroup: group }), [ALL_MEMBERS_FIELD]: "true" };
  const lists = await Promise.all(
    brokers.map((broker) =>
      ask(broker, RequestCode.GET_CONSUMER_LIST_BY_GROUP, fields).then(({ body }) => decodeConsumerList(body))
        .catch(() => [])
    ),
  );
  return lists.flat().some((member) => member !== clientId);
}
