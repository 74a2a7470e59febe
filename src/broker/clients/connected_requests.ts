// SPDX-License-Identifier: Apache-2.0
/** LIST_CLIENTS and DISCONNECT_CLIENTS, for the ports of this broker and for the proxies that are its clients. */
import { auditChange } from "../../access/audit.ts";
import { messageOf } from "../../base/message_of.ts";
import { isProxyId } from "../../requests/heartbeats.ts";
import { successful } from "../../requests/answer.ts";
import {
  type ClientList,
  decodeClientList,
  disconnectClientsRequest,
  listClientsRequest,
  type ProxyClients,
} from "../../protocol/bodies/connected_clients.ts";
import { encodeJson } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Visibility } from "../../protocol/visibility.ts";
import type { Response } from "../../remoting/command.ts";
import { type Connected, disconnectSelected, listConnected } from "../../remoting/connected.ts";
import type { Connection } from "../../remoting/connection.ts";
import type { Handler, Request } from "../../remoting/request.ts";
import { withoutCredentials } from "../../remoting/signature.ts";
import type { BrokerContext } from "../context.ts";
import type { Clients, ConnectionGroups } from "./clients.ts";

const PROXY_TIMEOUT_MS = 1500;

export interface ConnectedOptions
  extends Pick<BrokerContext, "clock" | "remotingPorts" | "grpc" | "protocols"> {
  readonly clients: Pick<Clients, "clientIdOf" | "groupsOn">;
  readonly access: { readonly isEnabled: boolean };
}

export function connectedHandlers(options: ConnectedOptions): [number, Handler][] {
  const { clock } = options;
  return [
    [RequestCode.LIST_CLIENTS, (request) => {
      const wanted = listClientsRequest.decode(request.fields);
      const shown = connectedTo(options, request.connection).filter(({ user }) =>
        request.visibility.showsUser(user)
      );
      const own = listConnected(clock, shown, wanted);
      return withProxies(options, request, own, wanted.sampleMs);
    }],
    [RequestCode.DISCONNECT_CLIENTS, (request) => {
      const selection = disconnectClientsRequest.decode(request.fields);
      auditChange(request, `disconnected the clients ${JSON.stringify(selection)}`);
      const own = disconnectSelected(clock, connectedTo(options, request.connection), selection);
      return withProxies(options, request, own, 0);
    }],
  ];
}

/** Everyone but the asking connection. */
function* connectedTo(options: ConnectedOptions, asking: Connection): Generator<Connected> {
  const { clients, access, grpc, protocols } = options;
  for (const connection of remotingConnections(options)) {
    if (connection === asking) continue;
    const { remote, isSecure, connectedMs, traffic, introduction } = connection;
    yield {
      protocol: "remoting",
      clientId: clients.clientIdOf(connection),
      user: access.isEnabled ? introduction.username : undefined,
      library: introduction.library,
      remote,
      isSecure,
      connectedMs,
      traffic,
      disconnect: () => connection.finish(),
    };
  }
  for (const port of [grpc, ...protocols.values()]) yield* port.connected?.() ?? [];
}

function* remotingConnections({ remotingPorts }: Pick<ConnectedOptions, "remotingPorts">) {
  for (const { connections = [] } of remotingPorts) yield* connections;
}

/** By their ids. */
export function connectedProxies(
  options: Pick<ConnectedOptions, "remotingPorts" | "clients">,
): Map<string, Connection> {
  const byId = new Map<string, Connection>();
  for (const connection of remotingConnections(options)) {
    const id = connection.library && options.clients.clientIdOf(connection);
    if (id !== undefined && isProxyId(id)) byId.set(id, connection);
  }
  return byId;
}

/** Whether a proxy has clients of a topic or group that the user may see. A gRPC producer's groups are its topics. */
export function showsProxy(visibility: Visibility, groups: ConnectionGroups | undefined): boolean {
  if (visibility.isWhole || groups === undefined) return visibility.isWhole;
  return groups.producers.values().some(visibility.showsTopic) ||
    groups.consumers.values().some(visibility.showsGroup);
}

async function withProxies(
  options: ConnectedOptions,
  request: Request,
  own: Promise<ClientList>,
  sampleMs: number,
): Promise<Response> {
  const asked = [...connectedProxies(options)].map(async ([id, proxy]) => {
    const isShown = showsProxy(request.visibility, options.clients.groupsOn(proxy));
    const answer = await askProxy(id, proxy, request, sampleMs + PROXY_TIMEOUT_MS);
    return isShown || answer?.total ? answer : undefined;
  });
  const [list, proxies] = await Promise.all([own, Promise.all(asked)]);
  const body = encodeJson({ ...list, proxies: proxies.filter((one) => one !== undefined) });
  return { code: ResponseCode.SUCCESS, body };
}

/** Undefined for a broker that forwards gRPC calls: it is asked for its clients itself. */
async function askProxy(
  id: string,
  proxy: Connection,
  { code, fields, visibility, user }: Request,
  timeoutMs: number,
): Promise<ProxyClients | undefined> {
  const { host } = proxy.remote;
  // A proxy selects before it counts, so it is asked for the user's own clients.
  const selection = { ...withoutCredentials(fields), ...!visibility.isWhole && { user: user! } };
  if (fields?.user && !visibility.showsUser(fields.user)) return undefined;
  try {
    const response = await proxy.request({ code, fields: selection }, timeoutMs);
    if (response.code === ResponseCode.REQUEST_CODE_NOT_SUPPORTED) return undefined;
    return { id, host, error: null, ...decodeClientList(successful(response).body) };
  } catch (error) {
    return { id, host, error: messageOf(error), total: 0, clients: [] };
  }
}
