// SPDX-License-Identifier: Apache-2.0
/** Responses to GET_CONSUMER_CONNECTION_LIST and related requests. */
import { encodeJson, type Json, parseJsonObject } from "../java_json.ts";
import { releaseOf } from "../version.ts";
import { type Library, libraryFromJson } from "./connected_clients.ts";
import { asArray, asInteger, asObject, asText, type JsonObject } from "./json_fields.ts";
import { type SubscriptionData, subscriptionDataFromJson } from "./subscription_data.ts";

/** Why a member that pulls gets no messages: another subscribes to more, or has its client id. */
const IDLE_REASONS = ["narrower", "sharedId"] as const;
export type IdleReason = typeof IDLE_REASONS[number];

/** One client of a group. [RMQ Connection] */
export interface ClientConnection {
  readonly clientId: string;
  /** `host:port` */
  readonly clientAddr: string;
  /** By name; readers fail on names they don't know. */
  readonly language: string;
  readonly version: number;
  /** From rmq, where `language` and `version` are stand-ins. */
  readonly library?: Library | undefined;
  /** From rmq: a consumer's own subscriptions, if the members of its group differ. */
  readonly subscribes?: string | undefined;
  /** From rmq. */
  readonly idle?: IdleReason | undefined;
}

/** A consumer group that is online. [RMQ ConsumerConnection] */
export interface ConsumerConnection {
  readonly connections: Iterable<ClientConnection>;
  readonly consumeType: string;
  readonly messageModel: string;
  readonly consumeFromWhere: string;
  /** Topic to subscription, as values for `stringifyJson`. */
  readonly subscriptions: ReadonlyMap<string, unknown>;
}

/** One client of a producer group. [RMQ ProducerInfo] */
export interface ProducerInfo {
  readonly clientId: string;
  /** `host:port`; written with a slash before it, as Java prints addresses. */
  readonly remoteAddress: string;
  readonly language: string;
  readonly version: number;
  /** From rmq, where `language` and `version` are stand-ins. */
  readonly library?: Library | undefined;
  readonly lastUpdateTimestampMs: number;
}

export function encodeConsumerConnection(group: ConsumerConnection): Uint8Array {
  return encodeJson({
    connectionSet: [...group.connections].map(connectionToJson),
    consumeFromWhere: group.consumeFromWhere,
    consumeType: group.consumeType,
    messageModel: group.messageModel,
    subscriptionTable: group.subscriptions,
  });
}

export function encodeProducerConnection(connections: Iterable<ClientConnection>): Uint8Array {
  return encodeJson({ connectionSet: [...connections].map(connectionToJson) });
}

/** The response to GET_ALL_PRODUCER_INFO: producer groups and their clients. */
export function encodeProducerTable(
  groups: Iterable<readonly [group: string, producers: readonly ProducerInfo[]]>,
): Uint8Array {
  const data = new Map([...groups].map(([group, producers]) => [group, producers.map(producerToJson)]));
  return encodeJson({ data });
}

function connectionToJson(
  { clientAddr, clientId, language, version, library, subscribes, idle }: ClientConnection,
) {
  return {
    clientAddr,
    clientId,
    language,
    version,
    ...library && { rmqLibrary: library },
    ...subscribes && { rmqSubscribes: subscribes },
    ...idle && { rmqIdle: idle },
  };
}

function producerToJson(producer: ProducerInfo): Record<string, unknown> {
  return {
    clientId: producer.clientId,
    language: producer.language,
    lastUpdateTimestamp: producer.lastUpdateTimestampMs,
    remoteIP: `/${producer.remoteAddress}`,
    version: producer.version,
    ...producer.library && { rmqLibrary: producer.library },
  };
}

/** An online consumer group, as reported by a broker. */
export interface OnlineGroup {
  readonly connections: readonly ClientConnection[];
  readonly consumeType: string;
  readonly messageModel: string;
  readonly consumeFromWhere: string;
  readonly subscriptions: ReadonlyMap<string, SubscriptionData>;
}

/** @throws MalformedError if it is not a JSON object */
export function decodeConsumerConnection(body: Uint8Array | null): OnlineGroup {
  const object = parseJsonObject(body);
  return {
    connections: asArray(object.connectionSet).map(connectionFromJson),
    consumeType: asText(object.consumeType, ""),
    messageModel: asText(object.messageModel, ""),
    consumeFromWhere: asText(object.consumeFromWhere, ""),
    subscriptions: new Map(
      Object.entries(asObject(object.subscriptionTable)).map(([topic, data]) => [
        topic,
        subscriptionDataFromJson(data, 0),
      ]),
    ),
  };
}

/** Producer groups and their clients. @throws MalformedError if it is not a JSON object */
export function decodeProducerTable(body: Uint8Array | null): Map<string, ProducerInfo[]> {
  const data = asObject(parseJsonObject(body).data);
  return new Map(
    Object.entries(data).map(([group, producers]) => [group, asArray(producers).map(producerFromJson)]),
  );
}

function connectionFromJson(value: Json): ClientConnection {
  const object = asObject(value);
  const subscribes = asText(object.rmqSubscribes);
  const idle = IDLE_REASONS.find((reason) => reason === object.rmqIdle);
  return {
    clientId: asText(object.clientId, ""),
    clientAddr: asText(object.clientAddr, ""),
    language: asText(object.language, ""),
    version: asInteger(object.version, 0),
    ...libraryIn(object),
    ...subscribes && { subscribes },
    ...idle && { idle },
  };
}

function producerFromJson(value: Json): ProducerInfo {
  const object = asObject(value);
  return {
    clientId: asText(object.clientId, ""),
    remoteAddress: asText(object.remoteIP, "").replace(/^\//, ""),
    language: asText(object.language, ""),
    version: asInteger(object.version, 0),
    ...libraryIn(object),
    lastUpdateTimestampMs: asInteger(object.lastUpdateTimestamp, 0),
  };
}

function libraryIn({ rmqLibrary }: JsonObject): { library?: Library } {
  const library = libraryFromJson(rmqLibrary);
  return library === undefined ? {} : { library };
}

/** A client's language and version, for display. */
export function libraryOf(client: Pick<ClientConnection, "language" | "version" | "library">) {
  const { language, version, library } = client;
  return library === undefined
    ? { language, version: releaseOf(version) }
    : { language: library.name, version: library.version ?? "-" };
}
