// SPDX-License-Identifier: Apache-2.0
import { producers } from "../../requests/groups.ts";
import { libraryOf, type ProducerInfo } from "../../protocol/bodies/client_connections.ts";
import { adminCommand, brokerOptions } from "./command.ts";
import { isProxyId } from "../../requests/heartbeats.ts";
import { noteProxies } from "./proxy_note.ts";
import { byName, matcher } from "../../admin/names.ts";
import { formatAge, listed } from "../command/text.ts";
import { brokersOf } from "../../admin/cluster.ts";
import { oneTopic } from "../../admin/topics/topic_facts.ts";

const list = adminCommand({
  name: "list",
  summary: "List connected producers",
  operands: [{ name: "PATTERN", isOptional: true }],
  options: {
    ...brokerOptions,
    topic: { short: "t", value: "TOPIC", help: "Only brokers that have this topic" },
  },
  examples: [["producer list", "List all producers by group"]],
  json: `{"producers": [{"group", "clientId", "isProxy", "address", "language", "version", "lastHeartbeatMs",
  "brokers": [names]}], "failures"}`,
  isListing: true,
  async run({ cluster, given, operands, out }) {
    const isWanted = matcher(operands[0]);
    const found = new Map<string, ReturnType<typeof described>>();
    const asked = given.topic === undefined
      ? await cluster.readers(given)
      : brokersOf((await oneTopic(cluster, given.topic, given)).configs);
    for (const [broker, table] of await cluster.each(asked, producers)) {
      for (const [group, clients] of table) {
        if (!isWanted(group)) continue;
        for (const client of clients) {
          const key = `${group}\n${client.clientId}`;
          const known = found.get(key);
          const brokers = [...known?.brokers ?? [], broker.name];
          found.set(key, { ...described(group, client), brokers });
        }
      }
    }
    const list = [...found.values()].sort((a, b) =>
      byName(a.group, b.group) || byName(a.clientId, b.clientId)
    );
    if (out.isJson) return await out.json({ producers: list, failures: cluster.failures });
    if (list.length === 0) {
      return await out.line(
        cluster.nothing("No matching producer is connected.", "such a producer is connected"),
      );
    }
    const nowMs = Date.now();
    await out.table({
      columns: [
        { head: "GROUP", isFlexible: true },
        { head: "CLIENT", isFlexible: true },
        { head: "ADDRESS" },
        { head: "LANGUAGE", isOptional: true },
        { head: "VERSION" },
        { head: "HEARD", isNumber: true },
        { head: "BROKERS", isFlexible: true, isOptional: true },
      ],
      rows: list.map((one) => [
        one.group,
        one.clientId,
        one.address,
        one.language,
        one.version,
        formatAge(one.lastHeartbeatMs, nowMs),
        listed(one.brokers),
      ]),
    });
    await noteProxies(out, list);
  },
});

function described(group: string, client: ProducerInfo) {
  return {
    group,
    clientId: client.clientId,
    isProxy: isProxyId(client.clientId),
    address: client.remoteAddress,
    ...libraryOf(client),
    lastHeartbeatMs: client.lastUpdateTimestampMs,
    brokers: [] as string[],
  };
}

export const producerCommands = [list];
