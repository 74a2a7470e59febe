// SPDX-License-Identifier: Apache-2.0
/** Admin requests about consumer groups and connected clients. */
import { ON_ALL_SETS_FIELD } from "../protocol/bodies/catalog.ts";
import {
  decodeConsumerConnection,
  decodeProducerTable,
  type OnlineGroup,
  type ProducerInfo,
} from "../protocol/bodies/client_connections.ts";
import { encodeRequestMode, type GroupRequestMode } from "../protocol/bodies/request_mode.ts";
import {
  type ConsumerRunningInfo,
  decodeConsumerRunningInfo,
} from "../protocol/bodies/consumer_running_info.ts";
import { encodeGroupConfig, type GroupConfig } from "../protocol/bodies/subscription_group.ts";
import { consumerGroupRequest } from "../protocol/headers/admin_clients.ts";
import { deleteGroupRequest } from "../protocol/headers/admin_group.ts";
import { boundTopicOf } from "../protocol/lite.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { ACCEPTS_PARTIAL } from "../protocol/visibility.ts";
import { type AdminPeer, ask, askFor } from "./ask.ts";
import { pagedTables } from "./large_tables.ts";

/** Creates a group or replaces its settings. */
export async function putGroup(broker: AdminPeer, config: GroupConfig): Promise<void> {
  const code = RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP;
  await ask(broker, code, undefined, encodeGroupConfig(config));
}

/** @param cleanOffset also delete the group's consumer offsets */
export async function deleteGroup(
  broker: AdminPeer,
  groupName: string,
  cleanOffset: boolean,
  { onAllSets = false } = {},
): Promise<void> {
  const fields = {
    ...deleteGroupRequest.encode({ groupName, cleanOffset }),
    ...onAllSets && { [ON_ALL_SETS_FIELD]: "true" },
  };
  await ask(broker, RequestCode.DELETE_SUBSCRIPTIONGROUP, fields);
}

/** The groups that the user may see. */
export async function groupConfigs(broker: AdminPeer): Promise<ReadonlyMap<string, GroupConfig>> {
  return (await pagedTables(broker).groups()).groups;
}

/**
 * Undefined if the broker lacks the group. Reads the table, because the request for one group would create it.
 * @throws ResponseError if the user may not see the group
 */
export async function groupConfigOf(broker: AdminPeer, group: string): Promise<GroupConfig | undefined> {
  let isPartial = false;
  const { groups } = await pagedTables(broker, () => {
    isPartial = true;
  }).groups();
  // A request that needs the right tells a hidden group from a missing one.
  if (isPartial && !groups.has(group)) await onlineGroup(broker, group);
  return groups.get(group);
}

/** The groups that consume the lite topics of a parent. They have no offsets in the parent itself. */
export async function groupsBoundTo(broker: AdminPeer, parent: string): Promise<string[]> {
  return [...await groupConfigs(broker)].filter(([, config]) => boundTopicOf(config) === parent).map((
    [name],
  ) => name);
}

/** The group's consumers on this broker; undefined if none is connected. */
export async function onlineGroup(broker: AdminPeer, group: string): Promise<OnlineGroup | undefined> {
  const fields = consumerGroupRequest.encode({ consumerGroup: group });
  const answer = await askFor(
    broker,
    ResponseCode.CONSUMER_NOT_ONLINE,
    RequestCode.GET_CONSUMER_CONNECTION_LIST,
    fields,
  );
  return answer && decodeConsumerConnection(answer.body);
}

/** Producer groups with the clients that are connected to this broker. */
export async function producers(broker: AdminPeer): Promise<Map<string, ProducerInfo[]>> {
  return decodeProducerTable((await ask(broker, RequestCode.GET_ALL_PRODUCER_INFO, ACCEPTS_PARTIAL)).body);
}

/** Sets pop or pull mode for 5.x clients with `clientRebalance=false`. Not supported by Apache 4.9. */
export async function setRequestMode(broker: AdminPeer, mode: GroupRequestMode): Promise<void> {
  await ask(broker, RequestCode.SET_MESSAGE_REQUEST_MODE, undefined, encodeRequestMode(mode));
}

/** Longer than the broker's own timeout for the relayed request. */
const RELAY_TIMEOUT_MS = 12_000;

/** A consumer's status, relayed by its broker. @param hasStacks include thread stack traces */
export async function consumerRunningInfo(
  broker: AdminPeer,
  group: string,
  clientId: string,
  hasStacks: boolean,
): Promise<ConsumerRunningInfo> {
  const fields = { consumerGroup: group, clientId, jstackEnable: String(hasStacks) };
  const patient = { ...broker, timeoutMs: Math.max(broker.timeoutMs, RELAY_TIMEOUT_MS) };
  const answer = await ask(patient, RequestCode.GET_CONSUMER_RUNNING_INFO, fields);
  return decodeConsumerRunningInfo(answer.body);
}
