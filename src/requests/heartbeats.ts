// SPDX-License-Identifier: Apache-2.0
/** Requests that register and unregister clients. */
import { randomBytes } from "node:crypto";
import {
  type ConsumerData,
  type ConsumeType,
  encodeHeartbeat,
  type Heartbeat,
} from "../protocol/bodies/heartbeat.ts";
import type { SubscriptionData } from "../protocol/bodies/subscription_data.ts";
import { unregisterClientRequest } from "../protocol/headers/client.ts";
import { RequestCode } from "../protocol/request_code.ts";
import type { OutgoingRequest } from "../remoting/command.ts";

/** Brokers drop a client after a few minutes without a heartbeat. */
export const HEARTBEAT_MS = 30_000;

/** The producer group that consumers use when a send-back fails. [RMQ CLIENT_INNER_PRODUCER_GROUP] */
export const INNER_PRODUCER = "CLIENT_INNER_PRODUCER";

export function newClientId(): string {
  return `${randomBytes(6).toString("hex")}@rmq`;
}

const PROXY_SUFFIX = "@proxy";

/** The id under which a proxy stands in for its clients. */
export function newProxyId(): string {
  return newClientId() + PROXY_SUFFIX;
}

export function isProxyId(clientId: string): boolean {
  return clientId.endsWith(PROXY_SUFFIX);
}

export function producerHeartbeat(clientId: string, group: string): OutgoingRequest {
  return heartbeat({ clientId, producerGroups: [group], consumers: [] });
}

export function consumerHeartbeat(
  clientId: string,
  consumeType: ConsumeType,
  { group, from }: { group: string; from: "first" | "last" },
  subscriptions: readonly SubscriptionData[],
): OutgoingRequest {
  const consumer: ConsumerData = {
    groupName: group,
    consumeType,
    messageModel: "CLUSTERING",
    consumeFromWhere: from === "first" ? "CONSUME_FROM_FIRST_OFFSET" : "CONSUME_FROM_LAST_OFFSET",
    unitMode: false,
    subscriptionDataSet: subscriptions,
  };
  return heartbeat({ clientId, producerGroups: [], consumers: [consumer] });
}

/** Makes the rest of the group rebalance immediately. */
export function unregisterConsumerRequest(clientId: string, group: string): OutgoingRequest {
  const fields = unregisterClientRequest.encode({
    clientID: clientId,
    producerGroup: undefined,
    consumerGroup: group,
  });
  return { code: RequestCode.UNREGISTER_CLIENT, fields };
}

export function unregisterProducerRequest(clientId: string, group: string): OutgoingRequest {
  const fields = unregisterClientRequest.encode({
    clientID: clientId,
    producerGroup: group,
    consumerGroup: undefined,
  });
  return { code: RequestCode.UNREGISTER_CLIENT, fields };
}

function heartbeat(said: Pick<Heartbeat, "clientId" | "producerGroups" | "consumers">): OutgoingRequest {
  const body = encodeHeartbeat({ ...said, fingerprint: 0, withoutSubscriptions: false });
  return { code: RequestCode.HEART_BEAT, body };
}
