// SPDX-License-Identifier: Apache-2.0
/**
 * GET_CONSUMER_LIST_BY_GROUP: the members that share the queues of a group.
 * [RMQ ConsumerManageProcessor.getConsumerListByGroup]
 */
import { encodeConsumerList } from "../../protocol/bodies/consumer_list.ts";
import { ALL_MEMBERS_FIELD } from "../../protocol/deploy_guard.ts";
import { consumerListRequest } from "../../protocol/headers/client.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Handler, Request } from "../../remoting/request.ts";
import type { Clients } from "./clients.ts";
import { perMembership } from "./per_membership.ts";

const encodedListOf = perMembership(encodeConsumerList);

export interface GroupMembersOptions {
  readonly clients: Pick<Clients, "consumerGroup">;
}

export function groupMembersHandlers({ clients }: GroupMembersOptions): [number, Handler][] {
  return [[RequestCode.GET_CONSUMER_LIST_BY_GROUP, (request) => handleGetMembers(clients, request)]];
}

/** An empty group is an error, because an empty list would make clients release all their queues. */
function handleGetMembers(clients: GroupMembersOptions["clients"], request: Request): Response {
  const { consumerGroup } = consumerListRequest.decode(request.fields);
  const group = clients.consumerGroup(consumerGroup);
  const members = (request.fields?.[ALL_MEMBERS_FIELD] ? group?.members : group?.queueOwners()) ?? [];
  if (members.length === 0) {
    throw new ResponseError(
      ResponseCode.SYSTEM_ERROR,
      `no consumer for this group, ${consumerGroup.slice(0, 255)}`,
    );
  }
  return { code: ResponseCode.SUCCESS, body: encodedListOf(members) };
}
