// SPDX-License-Identifier: Apache-2.0
import { type Clients, connectedClients, disconnectClients, serversOf } from "../../admin/connected.ts";
import { MAX_LISTED_CLIENTS } from "../../protocol/bodies/connected_clients.ts";
import { Refusal, type View } from "../view.ts";
import type { Change, Changes } from "./change.ts";

export const CLIENT_CHANGES: Changes = { "/clients/disconnect": disconnect };

function disconnect({ t, w, query }: View): Change {
  return {
    title: t("Disconnect a client", "断开客户端"),
    fields: [{
      name: "client",
      label: w.client,
      hint: t("A client id, or an address with its port", "客户端 ID，或带端口的地址"),
      value: query.client,
      isRequired: true,
    }],
    async plan(input, cluster) {
      const client = input.required("client");
      const found = await connectedClients(cluster, {}, { client }, {
        limit: MAX_LISTED_CLIENTS,
        sampleMs: 0,
      });
      if (found.clients.length === 0) throw new Refusal(`${client} is not connected.`, `${client} 不在线。`);
      const servers = allServers(found).join(", ");
      return {
        effect: [`Disconnect ${client} from ${servers}`, `断开 ${client} 与 ${servers} 的连接`],
        warnings: [t(
          "Most clients connect again at once. To keep one out, disable its user.",
          "多数客户端会立即重连。如需阻止，请禁用其用户。",
        )],
        async apply(cluster) {
          const closed = allServers(await disconnectClients(cluster, {}, { client }));
          if (closed.length === 0) throw new Refusal(`${client} is not connected.`, `${client} 不在线。`);
          return closed.map((peer) => ({ peer }));
        },
      };
    },
  };
}

function allServers({ clients }: Clients): string[] {
  return [...new Set(clients.flatMap(serversOf))];
}
