// SPDX-License-Identifier: Apache-2.0
/**
 * Admin requests that list connected clients or are relayed to them.
 * [RMQ AdminBrokerProcessor, Broker2Client]
 */
import {
  encodeConsumerConnection,
  encodeProducerConnection,
  encodeProducerTable,
} from "../../protocol/bodies/client_connections.ts";
import {
  decodeConsumerStatus,
  encodeConsumerStatuses,
  type QueueOffsets,
} from "../../protocol/bodies/reset_offset.ts";
import { type SubscriptionData, subscriptionDataToJson } from "../../protocol/bodies/subscription_data.ts";
import {
  consumeDirectlyRequest,
  consumerClientRequest,
  consumerGroupRequest,
  consumerStatusRequest,
  producerGroupRequest,
} from "../../protocol/headers/admin_clients.ts";
import { parseOffsetMessageId } from "../../protocol/message/message_id.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { Version } from "../../protocol/version.ts";
import type { OutgoingRequest, Response } from "../../remoting/command.ts";
import { formatAddress } from "../../remoting/connection.ts";
import { refused, ResponseError } from "../../protocol/response_error.ts";
import { RemotingIoError } from "../../remoting/errors.ts";
import type { Handler, Request } from "../../remoting/request.ts";
import { withoutCredentials } from "../../remoting/signature.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { Groups } from "../groups/groups.ts";
import type { Topics } from "../topics/topics.ts";
import type { GroupMember, OnlineGroup } from "./clients.ts";

/** A consumer group that is online. */
export interface OnlineConsumers extends Partial<Pick<OnlineGroup, "wanted" | "idleMembers" | "isGuarded">> {
  readonly consumeType: string;
  readonly messageModel: string;
  readonly consumeFromWhere: string;
  readonly members: readonly GroupMember[];
  readonly subscriptions: ReadonlyMap<string, SubscriptionData>;
}

export interface AdminClientsOptions {
  brokerName: string;
  clients: {
    consumerGroup(group: string): OnlineConsumers | undefined;
    consumer(group: string, clientId: string): GroupMember | undefined;
    producers(group: string): readonly GroupMember[] | undefined;
    producerGroups(): Iterable<[group: string, members: readonly GroupMember[]]>;
  };
  topics: Pick<Topics, "get">;
  groups: Pick<Groups, "get">;
  store: Pick<MessageStore, "readRecord">;
}

export function adminClientsHandlers(options: AdminClientsOptions): [number, Handler][] {
  return [
    [RequestCode.GET_CONSUMER_CONNECTION_LIST, (request) => consumerConnections(options, request)],
    [RequestCode.GET_PRODUCER_CONNECTION_LIST, (request) => producerConnections(options, request)],
    [RequestCode.GET_ALL_PRODUCER_INFO, (request) => allProducers(options, request)],
    [RequestCode.GET_CONSUMER_RUNNING_INFO, (request) => runningInfo(options, request)],
    [RequestCode.CONSUME_MESSAGE_DIRECTLY, (request) => consumeDirectly(options, request)],
    [RequestCode.INVOKE_BROKER_TO_GET_CONSUMER_STATUS, (request) => consumerStatus(options, request)],
  ];
}

const RELAY_TIMEOUT_MS = 10_000;
const STATUS_TIMEOUT_MS = 5000;
/** The members of a large group must fit into one response. */
const MAX_SUBSCRIBES_LENGTH = 1000;

function consumerConnections({ clients }: AdminClientsOptions, request: Request): Response {
  const { consumerGroup } = consumerGroupRequest.decode(request.fields);
  const group = clients.consumerGroup(consumerGroup);
  if (group === undefined) {
    throw new ResponseError(
      ResponseCode.CONSUMER_NOT_ONLINE,
      `the consumer group[${consumerGroup}] not online`,
    );
  }
  const { members, consumeType, messageModel, consumeFromWhere } = group;
  const differing = group.wanted?.isMixed ? group.wanted : undefined;
  const subscriptions = new Map(
    [...group.subscriptions].map(([topic, latest]) => {
      // The latest subscription may be that of an idle member.
      const widest = group.isGuarded ? differing?.widestOf(topic) : undefined;
      return [topic, subscriptionDataToJson(widest ?? latest)];
    }),
  );
  const idle = group.idleMembers?.();
  const connections = members.map((member) => ({
    ...connectionOf(member),
    subscribes: differing?.of(member.connection.id)?.text.slice(0, MAX_SUBSCRIBES_LENGTH),
    idle: idle?.get(member),
  }));
  const body = encodeConsumerConnection({
    connections,
    consumeType,
    messageModel,
    consumeFromWhere,
    subscriptions,
  });
  return { code: ResponseCode.SUCCESS, body };
}

function producerConnections({ clients }: AdminClientsOptions, request: Request): Response {
  const { producerGroup } = producerGroupRequest.decode(request.fields);
  const members = clients.producers(producerGroup);
  if (members === undefined) throw refused(`the producer group[${producerGroup}] not exist`);
  return { code: ResponseCode.SUCCESS, body: encodeProducerConnection(members.map(connectionOf)) };
}

function allProducers({ clients }: AdminClientsOptions, { visibility }: Request): Response {
  const isShown = ({ connection }: GroupMember) => visibility.showsUser(connection.introduction?.username);
  const shown = Array.from(
    clients.producerGroups(),
    ([group, members]) => [group, members.filter(isShown)] as const,
  );
  const groups = shown.filter(([, members]) => members.length > 0).map(([group, members]) =>
    [
      group,
      members.map(({ clientId, connection, language, version, lastHeartbeatMs }) => ({
        clientId,
        remoteAddress: formatAddress(connection.remote),
        language,
        version,
        library: connection.library,
        lastUpdateTimestampMs: lastHeartbeatMs,
      })),
    ] as const
  );
  return { code: ResponseCode.SUCCESS, body: encodeProducerTable(groups) };
}

function runningInfo({ clients }: AdminClientsOptions, request: Request): Promise<Response> {
  const { consumerGroup, clientId } = consumerClientRequest.decode(request.fields);
  return relay(clients.consumer(consumerGroup, clientId), consumerGroup, clientId, {
    code: RequestCode.GET_CONSUMER_RUNNING_INFO,
    fields: withoutCredentials(request.fields),
    body: request.body ?? undefined,
  });
}

/** Relays the stored record unchanged. As in Apache, the address in the message id is ignored. */
function consumeDirectly(options: AdminClientsOptions, request: Request): Promise<Response> {
  const { consumerGroup, clientId, msgId, topic } = consumeDirectlyRequest.decode(request.fields);
  const id = parseOffsetMessageId(msgId);
  if (id === undefined) throw refused(`${msgId.slice(0, 128)} is not the offset message id of a message`);
  const body = options.store.readRecord(id.physicalOffset);
  if (body === undefined) throw refused(`the message ${msgId} is not stored here`);
  const fields = { ...withoutCredentials(request.fields), brokerName: options.brokerName };
  const topicConfig = topic === undefined ? undefined : options.topics.get(topic);
  if (topicConfig !== undefined) Object.assign(fields, { topicSysFlag: String(topicConfig.topicSysFlag) });
  const group = options.groups.get(consumerGroup);
  if (group !== undefined) Object.assign(fields, { groupSysFlag: String(group.groupSysFlag) });
  const member = options.clients.consumer(consumerGroup, clientId);
  const call = { code: RequestCode.CONSUME_MESSAGE_DIRECTLY, fields, body };
  return relay(member, consumerGroup, clientId, call);
}

/** Returns the client's response unchanged. */
async function relay(
  member: GroupMember | undefined,
  group: string,
  clientId: string,
  call: OutgoingRequest,
): Promise<Response> {
  if (member === undefined) throw refused(`The Consumer <${group}> <${clientId}> not online`);
  if (member.version < Version.V3_1_8_SNAPSHOT) {
    throw refused(
      `The Consumer <${clientId}> Version <${member.version}> too low to finish, please upgrade it to V3_1_8_SNAPSHOT`,
    );
  }
  try {
    const response = await member.connection.request(call, RELAY_TIMEOUT_MS);
    return {
      code: response.code,
      remark: response.remark ?? undefined,
      fields: response.fields ?? undefined,
      body: response.body ?? undefined,
    };
  } catch (error) {
    if (!(error instanceof RemotingIoError)) throw error;
    const code = member.connection.closed ? ResponseCode.SYSTEM_ERROR : ResponseCode.CONSUME_MSG_TIMEOUT;
    throw new ResponseError(code, `consumer <${group}> <${clientId}>: ${error.message}`, { cause: error });
  }
}

/** Omits clients that fail to respond. */
async function consumerStatus({ clients }: AdminClientsOptions, request: Request): Promise<Response> {
  const { topic, group, clientAddr } = consumerStatusRequest.decode(request.fields);
  const online = clients.consumerGroup(group);
  if (online === undefined) throw refused(`No Any Consumer online in the consumer group: [${group}]`);
  const asked = online.members.filter(({ clientId }) => !clientAddr || clientId === clientAddr);
  const fields = consumerStatusRequest.encode({ topic, group, clientAddr: undefined });
  const statuses = await Promise.all(asked.map((member) => askStatus(member, fields)));
  const byClientId = new Map<string, QueueOffsets>();
  asked.forEach(({ clientId }, at) => {
    const offsets = statuses[at];
    if (offsets !== undefined) byClientId.set(clientId, offsets);
  });
  return { code: ResponseCode.SUCCESS, body: encodeConsumerStatuses(byClientId) };
}

async function askStatus(
  { connection }: GroupMember,
  fields: Record<string, string>,
): Promise<QueueOffsets | undefined> {
  try {
    const call = { code: RequestCode.GET_CONSUMER_STATUS_FROM_CLIENT, fields };
    const response = await connection.request(call, STATUS_TIMEOUT_MS);
    return response.code === ResponseCode.SUCCESS ? decodeConsumerStatus(response.body) : undefined;
  } catch {
    return undefined;
  }
}

function connectionOf({ clientId, connection, language, version }: GroupMember) {
  return {
    clientId,
    clientAddr: formatAddress(connection.remote),
    language,
    version,
    library: connection.library,
  };
}
