// SPDX-License-Identifier: Apache-2.0
/** The clients of every protocol, at all brokers and behind their proxies. */
import {
  type ClientList,
  type ClientSelection,
  type ConnectedClient,
  decodeBrokerClients,
  disconnectClientsRequest,
  type Library,
  listClientsRequest,
} from "../protocol/bodies/connected_clients.ts";
import type { Fields } from "../protocol/header.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { ACCEPTS_PARTIAL } from "../protocol/visibility.ts";
import { askFor } from "../requests/ask.ts";
import { type BrokerChoice, type Cluster, memberName } from "./cluster.ts";
import { byName } from "./names.ts";

export const SAMPLE_MS = 1000;
/** A broker waits for its proxies, and must be able to report one that is silent. */
const PROXY_PATIENCE_MS = 2000;

export interface ServerConnection extends ConnectedClient {
  /** A broker, or `proxy HOST`. */
  readonly server: string;
}

/** A client with all its connections. The rates are their sums. */
export interface Client extends Omit<ConnectedClient, "isTls"> {
  readonly tls: "yes" | "no" | "partly";
  readonly connections: readonly ServerConnection[];
}

export interface Clients {
  /** The busiest first. */
  readonly clients: readonly Client[];
  /** Matching connections beyond the limit of their server. */
  readonly unlistedCount: number;
  /** Brokers that cannot list their clients: Apache's, and older versions of rmq. */
  readonly unsupported: readonly string[];
}

/** @param limit connections per server */
export function connectedClients(
  cluster: Cluster,
  choice: BrokerChoice,
  selection: Partial<ClientSelection>,
  { limit, sampleMs = SAMPLE_MS }: { limit: number; sampleMs?: number },
): Promise<Clients> {
  const fields = {
    ...listClientsRequest.encode({ ...whole(selection), limit, sampleMs }),
    ...ACCEPTS_PARTIAL,
  };
  return askAll(cluster, choice, RequestCode.LIST_CLIENTS, fields, sampleMs);
}

/** @returns the clients whose connections were closed */
export function disconnectClients(
  cluster: Cluster,
  choice: BrokerChoice,
  selection: Partial<ClientSelection>,
): Promise<Clients> {
  const fields = disconnectClientsRequest.encode(whole(selection));
  return askAll(cluster, choice, RequestCode.DISCONNECT_CLIENTS, fields, 0);
}

function whole({ client, contains, user, protocol }: Partial<ClientSelection>): ClientSelection {
  return { client, contains, user, protocol };
}

async function askAll(
  cluster: Cluster,
  choice: BrokerChoice,
  code: number,
  fields: Fields,
  sampleMs: number,
): Promise<Clients> {
  const answers = await cluster.each(await cluster.brokers(choice), async (broker) => {
    const patient = { ...broker, timeoutMs: broker.timeoutMs + sampleMs + PROXY_PATIENCE_MS };
    const answer = await askFor(patient, ResponseCode.REQUEST_CODE_NOT_SUPPORTED, code, fields);
    return answer && decodeBrokerClients(answer.body);
  });
  const lists: [server: string, list: ClientList][] = answers.flatMap(([broker, list]) =>
    list === undefined ? [] : [[memberName(broker), list]]
  );
  // Every broker that knows a proxy has asked it. Only the first of them finds a client to disconnect.
  const proxies = Map.groupBy(answers.flatMap(([, list]) => list?.proxies ?? []), ({ id }) => id);
  for (const copies of proxies.values()) {
    const [fullest] = copies.filter(({ error }) => error === null).sort((a, b) => b.total - a.total);
    const [{ host, error }] = copies;
    if (fullest === undefined) cluster.fail({ peer: `proxy ${host}`, address: host, error: error! });
    else lists.push([`proxy ${host}`, fullest]);
  }
  const connections = lists.flatMap(([server, { clients }]) => clients.map((one) => ({ ...one, server })));
  const clients = [...Map.groupBy(connections, clientKey).values()].map(clientOf);
  return {
    clients: clients.sort(busiestFirst),
    unlistedCount: lists.reduce((sum, [, { total }]) => sum + total, 0) - connections.length,
    unsupported: answers.filter(([, list]) => list === undefined).map(([broker]) => memberName(broker)),
  };
}

/** What selects this client. */
export function nameOf({ clientId, address }: Pick<Client, "clientId" | "address">): string {
  return clientId ?? address;
}

export function clientKey(client: Pick<Client, "protocol" | "clientId" | "address" | "user">): string {
  return JSON.stringify([client.protocol, nameOf(client), client.user]);
}

export function serversOf({ connections }: Client): string[] {
  return [...new Set(connections.map(({ server }) => server))].sort(byName);
}

export function libraryName(library: Library | null): string | undefined {
  return library === null ? undefined : `${library.name} ${library.version ?? ""}`.trim();
}

/** Among idle clients, those with an id come first: the others are mostly tools and brokers. */
function busiestFirst(a: Client, b: Client): number {
  return rateOf(b) - rateOf(a) || Number(a.clientId === null) - Number(b.clientId === null) ||
    byName(nameOf(a), nameOf(b));
}

function rateOf({ inBytesPerSecond, outBytesPerSecond }: Client): number {
  return (inBytesPerSecond ?? 0) + (outBytesPerSecond ?? 0);
}

function clientOf(connections: ServerConnection[]): Client {
  const [{ protocol, clientId, user, address, library, connectedMs }] = connections
    .sort((a, b) => a.connectedMs - b.connectedMs);
  const sum = (rates: (number | null)[]) =>
    rates.includes(null) ? null : rates.reduce((sum: number, rate) => sum + rate!, 0);
  const tlsCount = connections.filter(({ isTls }) => isTls).length;
  return {
    protocol,
    clientId,
    user,
    address,
    library,
    connectedMs,
    tls: tlsCount === 0 ? "no" : tlsCount === connections.length ? "yes" : "partly",
    inBytesPerSecond: sum(connections.map(({ inBytesPerSecond }) => inBytesPerSecond)),
    outBytesPerSecond: sum(connections.map(({ outBytesPerSecond }) => outBytesPerSecond)),
    connections,
  };
}
