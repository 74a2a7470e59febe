// SPDX-License-Identifier: Apache-2.0
/** LIST_CLIENTS and DISCONNECT_CLIENTS, which only rmq has. Brokers pass both on to their proxies. */
import { header, type HeaderOf, int, optional, text, withDefault } from "../header.ts";
import { type Json, parseJsonObject } from "../java_json.ts";
import { MAX_TABLE_VALUES, requireBoundedJson } from "../json_bounds.ts";
import { asArray, asBoolean, asInteger, asObject, asText, isObject } from "./json_fields.ts";

export const CLIENT_PROTOCOLS = ["remoting", "grpc", "mqtt", "jms"] as const;
export type ClientProtocol = typeof CLIENT_PROTOCOLS[number];

export const MAX_LISTED_CLIENTS = 5000;
export const MAX_SAMPLE_MS = 10_000;

const selection = {
  /** A whole client id or `host:port`. */
  client: optional(text),
  /** A part of the client id, user, address or library, in any case. */
  contains: optional(text),
  user: optional(text),
  protocol: optional(text),
};

export const listClientsRequest = header({
  ...selection,
  /** The busiest connections are listed. */
  limit: withDefault(int, 100),
  /** The server measures the rates for this long before it responds. */
  sampleMs: withDefault(int, 0),
});

export const disconnectClientsRequest = header(selection);

export type ListClientsRequest = HeaderOf<typeof listClientsRequest>;
export type ClientSelection = HeaderOf<typeof disconnectClientsRequest>;

/** A client library as it names itself. */
export interface Library {
  readonly name: string;
  readonly version: string | null;
}

export interface ConnectedClient {
  readonly protocol: string;
  /** Null until the client has named itself. */
  readonly clientId: string | null;
  /** Null without access control. */
  readonly user: string | null;
  readonly address: string;
  readonly library: Library | null;
  readonly isTls: boolean;
  readonly connectedMs: number;
  /** From and to the client. Null if it shares its connection with others, or nothing was measured. */
  readonly inBytesPerSecond: number | null;
  readonly outBytesPerSecond: number | null;
}

export interface ClientList {
  /** The matching connections, including those beyond the limit. */
  readonly total: number;
  readonly clients: readonly ConnectedClient[];
}

export interface ProxyClients extends ClientList {
  /** A proxy has the same id at every broker. */
  readonly id: string;
  readonly host: string;
  /** Set if the proxy did not give its list. */
  readonly error: string | null;
}

export interface BrokerClients extends ClientList {
  readonly proxies: readonly ProxyClients[];
}

/** @throws MalformedError if it is not a JSON object */
export function decodeClientList(body: Uint8Array | null): ClientList {
  return listFromJson(parseJsonObject(requireBoundedJson(body, MAX_TABLE_VALUES)));
}

/** @throws MalformedError if it is not a JSON object */
export function decodeBrokerClients(body: Uint8Array | null): BrokerClients {
  const object = parseJsonObject(body);
  const proxies = asArray(object.proxies).map(asObject).map((proxy) => ({
    ...listFromJson(proxy),
    id: asText(proxy.id, ""),
    host: asText(proxy.host, ""),
    error: asText(proxy.error) ?? null,
  }));
  return { ...listFromJson(object), proxies };
}

function listFromJson(value: Json): ClientList {
  const { total, clients } = asObject(value);
  return { total: asInteger(total, 0), clients: asArray(clients).map(clientFromJson) };
}

function clientFromJson(value: Json): ConnectedClient {
  const object = asObject(value);
  const rate = (value: Json | undefined) => typeof value === "number" ? value : null;
  return {
    protocol: asText(object.protocol, ""),
    clientId: asText(object.clientId) ?? null,
    user: asText(object.user) ?? null,
    address: asText(object.address, ""),
    library: libraryFromJson(object.library) ?? null,
    isTls: asBoolean(object.isTls, false),
    connectedMs: asInteger(object.connectedMs, 0),
    inBytesPerSecond: rate(object.inBytesPerSecond),
    outBytesPerSecond: rate(object.outBytesPerSecond),
  };
}

export function libraryFromJson(value: Json | undefined): Library | undefined {
  return isObject(value)
    ? { name: asText(value.name, ""), version: asText(value.version) ?? null }
    : undefined;
}
