// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
/** The connected clients of every protocol. */
import type { Cluster } from "../../admin/cluster.ts";
import {
  type Client,
  clientKey,
  connectedClients,
  libraryName,
  nameOf,
  SAMPLE_MS,
  serversOf,
} from "../../admin/connected.ts";
import { CLIENT_PROTOCOLS, type ClientProtocol } from "../../protocol/bodies/connected_clients.ts";
import { visible } from "../text/body.ts";
import { count, plural, size, UNKNOWN } from "../text/numbers.ts";
import { Empty, Title } from "../ui/elements.tsx";
import { live, once, type Screen } from "../ui/screen.tsx";
import { type Column, Filter, PagedTable } from "../ui/table.tsx";
import type { View } from "../view.ts";
import { withQuery } from "../web/href.ts";

/** The connections that are listed for each server. */
const MAX_CONNECTIONS = 1000;
const PROTOCOL_NAMES: Record<ClientProtocol, string> = {
  remoting: "Remoting",
  grpc: "gRPC",
  mqtt: "MQTT",
  jms: "JMS",
};

export function clientsScreen(view: View): Screen {
  const { t, w } = view;
  const choices = [
    ["", w.all],
    ...CLIENT_PROTOCOLS.map((name) => [name, PROTOCOL_NAMES[name]] as const),
  ] as const;
  const head = (
    <>
      <Title text={w.clients}>{t("The busiest first", "按流量排序")}</Title>
      <Filter view={view} selects={[["protocol", w.protocol, choices]]} />
    </>
  );
  // Measuring takes a second, so the page first comes without rates.
  const table = {
    ...live((cluster) => clientTable(view, cluster, SAMPLE_MS)),
    placeholder: (cluster: Cluster) => clientTable(view, cluster, 0),
  };
  return { title: w.clients, blocks: [once(() => head), table] };
}

async function clientTable(view: View, cluster: Cluster, sampleMs: number) {
  const { t, query } = view;
  const selection = { contains: query.name?.trim(), protocol: query.protocol };
  const { clients, unlistedCount, unsupported } = await connectedClients(cluster, {}, selection, {
    limit: MAX_CONNECTIONS,
    sampleMs,
  });
  const others = unsupported.join(", ");
  return (
    <>
      <PagedTable
        view={view}
        rows={clients}
        keyOf={clientKey}
        columns={columnsOf(view)}
        empty={t("No client is connected.", "没有客户端在线。")}
      />
      {unlistedCount > 0 && (
        <Empty>
          {t(
            `${plural(unlistedCount, "more connection")}. Use the filter to find one.`,
            `另有 ${count(unlistedCount)} 个连接，请通过筛选查找。`,
          )}
        </Empty>
      )}
      {others && (
        <Empty>
          {t(
            `${others} cannot list clients. See the producers and each group's consumers.`,
            `${others} 无法列出客户端，请查看生产者及各消费组的消费者。`,
          )}
        </Empty>
      )}
    </>
  );
}

function columnsOf({ t, w, duration, mayAdminister }: View): Column<Client>[] {
  const bytes = (perSecond: number | null) => perSecond === null ? UNKNOWN : size(perSecond);
  const tlsWords = { yes: w.yes, no: w.no, partly: t("partly", "部分") };
  const disconnect = (client: Client) => (
    <a href={withQuery("/clients/disconnect", { client: nameOf(client) })}>
      {w.disconnect}
    </a>
  );
  const identity = (client: Client) => (
    <>
      {visible(nameOf(client))}
      {client.clientId !== null && <small>{visible(client.address)}</small>}
    </>
  );
  const protocol = ({ protocol, library }: Client) => (
    <>
      {PROTOCOL_NAMES[protocol as ClientProtocol] ?? visible(protocol)}
      <small>{visible(libraryName(library) ?? "")}</small>
    </>
  );
  return [
    [w.client, identity, "wrap two-lines"],
    [t("Protocol, library", "协议与客户端库"), protocol, "two-lines"],
    [w.user, ({ user }) => user ?? UNKNOWN, "spare"],
    ["TLS", ({ tls }) => tlsWords[tls], "spare"],
    [t("In/s", "上行/秒"), ({ inBytesPerSecond }) => bytes(inBytesPerSecond), "n spare"],
    [t("Out/s", "下行/秒"), ({ outBytesPerSecond }) => bytes(outBytesPerSecond), "n spare"],
    [t("Connected", "连接时长"), ({ connectedMs }) => duration(Date.now() - connectedMs), "n spare"],
    [t("Servers", "服务端"), (client) => serversOf(client).join(", "), "spare wrap dim"],
    ...mayAdminister ? [[t("Action", "操作"), disconnect] as const] : [],
  ];
}
