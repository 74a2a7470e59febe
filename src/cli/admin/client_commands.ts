// SPDX-License-Identifier: Apache-2.0
import { UsageError } from "../../base/usage_error.ts";
import {
  type Client,
  connectedClients,
  disconnectClients,
  libraryName,
  serversOf,
} from "../../admin/connected.ts";
import { CLIENT_PROTOCOLS, MAX_LISTED_CLIENTS } from "../../protocol/bodies/connected_clients.ts";
import { confirm } from "../command/confirm.ts";
import { counted, formatAge, formatBytes, listed } from "../command/text.ts";
import { adminCommand, brokerOptions, numberOption, yesOption } from "./command.ts";

const selectionOptions = {
  ...brokerOptions,
  protocol: { value: "NAME", help: `Only ${CLIENT_PROTOCOLS.join(", ")}` },
  user: { value: "NAME", help: "Only the clients of this user" },
} as const;

const CLIENTS_JSON = `"clients": [{"clientId", "protocol", "user", "address", "library", "version", "tls",
  "connectedMs", "inBytesPerSecond", "outBytesPerSecond", "connections": [{"server", "address", "tls"}]}]`;

function selectionOf(given: { protocol: string | undefined; user: string | undefined }) {
  const protocol = given.protocol?.toLowerCase();
  if (protocol !== undefined && !CLIENT_PROTOCOLS.some((name) => name === protocol)) {
    throw new UsageError(`--protocol takes ${CLIENT_PROTOCOLS.join(", ")}, not ${given.protocol}.`);
  }
  return { protocol, user: given.user };
}

const list = adminCommand({
  name: "list",
  summary: "List the connected clients of every protocol, the busiest first",
  help:
    "TEXT selects by a part of the client id, user, address or library. IN/S and OUT/S are the bytes from " +
    "and to the client, measured for one second. Clients behind rmq proxy are included. A remoting client has " +
    "no id until its first heartbeat, and tools and brokers have none.",
  operands: [{ name: "TEXT", isOptional: true }],
  options: {
    ...selectionOptions,
    limit: { value: "N", help: `Connections per server (default 100, at most ${MAX_LISTED_CLIENTS})` },
  },
  examples: [
    ["client list", "Show who is connected"],
    ["client list --protocol mqtt 10.0.7.", "Show the devices of one network"],
  ],
  json: `{${CLIENTS_JSON},
  "unlisted", "unsupported": [names], "failures"}`,
  isListing: true,
  async run({ cluster, given, operands: [contains], out }) {
    const limit = numberOption("--limit", given.limit, 100, { min: 1, max: MAX_LISTED_CLIENTS });
    const { clients, unlistedCount, unsupported } = await connectedClients(cluster, given, {
      ...selectionOf(given),
      contains,
    }, { limit });
    if (out.isJson) {
      const { failures } = cluster;
      return await out.json({
        clients: clients.map(clientJson),
        unlisted: unlistedCount,
        unsupported,
        failures,
      });
    }
    if (clients.length === 0) {
      await out.line(cluster.nothing("No matching client is connected.", "such a client is connected"));
    } else await out.table(tableOf(clients));
    if (unlistedCount > 0) {
      await out.line(`${counted(unlistedCount, "more connection")}; pass TEXT or --limit to see others.`);
    }
    if (unsupported.length > 0) await out.line(unsupportedText(unsupported));
  },
});

function tableOf(clients: readonly Client[]) {
  const nowMs = Date.now();
  const bytes = (perSecond: number | null) => perSecond === null ? "-" : formatBytes(perSecond);
  return {
    columns: [
      { head: "CLIENT", isFlexible: true },
      { head: "PROTOCOL" },
      { head: "USER" },
      { head: "ADDRESS" },
      { head: "LIBRARY" },
      { head: "TLS", isOptional: true },
      { head: "IN/S", isNumber: true },
      { head: "OUT/S", isNumber: true },
      { head: "CONNECTED", isNumber: true, isOptional: true },
      { head: "SERVERS", isFlexible: true, isOptional: true },
    ] as const,
    rows: clients.map((one) => [
      one.clientId ?? "-",
      one.protocol,
      one.user ?? "-",
      one.address,
      libraryName(one.library) ?? "-",
      one.tls,
      bytes(one.inBytesPerSecond),
      bytes(one.outBytesPerSecond),
      formatAge(one.connectedMs, nowMs),
      listed(serversOf(one)),
    ]),
  };
}

function clientJson({ library, connections, ...client }: Client) {
  return {
    ...client,
    library: library?.name ?? null,
    version: library?.version ?? null,
    connections: connections.map(({ server, address, isTls }) => ({ server, address, tls: isTls })),
  };
}

function unsupportedText(brokers: readonly string[]): string {
  return `${
    listed(brokers)
  } cannot list or disconnect clients. Use rmq producer list and rmq group members there.`;
}

const disconnect = adminCommand({
  name: "disconnect",
  summary: "Close the connections of a client, or of all clients of a user",
  help:
    "CLIENT is a client id or an address from client list. Most clients connect again at once; to keep one " +
    "out, disable its user. Its unacknowledged messages are delivered again, and an MQTT will is published.",
  operands: [{ name: "CLIENT", isOptional: true }],
  options: { ...selectionOptions, ...yesOption },
  examples: [
    ["client disconnect 10.0.7.3:50312", "Close one connection"],
    ["client disconnect --user billing", "Make all clients of a user connect again"],
  ],
  json: `{${CLIENTS_JSON},
  "connections", "unsupported": [names], "failures"}`,
  async run({ cluster, given, operands: [client], out, surroundings }) {
    const selection = { ...selectionOf(given), client };
    if (!client && !selection.user) throw new UsageError("pass CLIENT or --user.");
    const subject = client ? `the client ${client}` : `all clients of ${selection.user}`;
    await confirm(surroundings, given.yes, `Disconnect ${subject}`);
    const { clients, unlistedCount, unsupported } = await disconnectClients(cluster, given, selection);
    const connections = clients.reduce((sum, one) => sum + one.connections.length, unlistedCount);
    if (connections === 0) {
      const advice = unsupported.length > 0 ? unsupportedText(unsupported) : "See rmq client list.";
      throw new Error(
        cluster.nothing(`no connection of ${subject} is open. ${advice}`, `${subject} is connected`),
      );
    }
    if (out.isJson) {
      const { failures } = cluster;
      return await out.json({ clients: clients.map(clientJson), connections, unsupported, failures });
    }
    const servers = listed(new Set(clients.flatMap(serversOf)));
    await out.line(`Closed ${counted(connections, "connection")} of ${subject} on ${servers}.`);
    if (unsupported.length > 0) await out.line(unsupportedText(unsupported));
  },
});

export const clientCommands = [list, disconnect];
