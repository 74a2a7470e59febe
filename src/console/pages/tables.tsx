// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
/** Producers and name servers, as plain tables. */
import type { Cluster } from "../../admin/cluster.ts";
import { producers } from "../../requests/groups.ts";
import { byName } from "../../admin/names.ts";
import { parseSettings } from "../../requests/settings_text.ts";
import { isProxyId } from "../../requests/heartbeats.ts";
import { UNKNOWN } from "../text/numbers.ts";
import { masked } from "../text/secrets.ts";
import { Section, Title } from "../ui/elements.tsx";
import { live, once, type Screen } from "../ui/screen.tsx";
import { type Column, Filter, nameFilter, PagedTable } from "../ui/table.tsx";
import type { View } from "../view.ts";
import { libraryText, standInNote } from "./members.tsx";

const DEFAULT_NAMESPACE = "ORDER_TOPIC_CONFIG";

export function producersScreen(view: View): Screen {
  const { t, w, query } = view;
  const table = async (cluster: Cluster) => {
    const matches = nameFilter(query.name);
    const all = (await cluster.each(await cluster.readers(), producers)).flatMap(([{ name }, groups]) => {
      return [...groups].flatMap(([group, clients]) =>
        clients.map((client) => ({ ...client, group, broker: name }))
      );
    }).filter(({ group, clientId }) => matches(group) || matches(clientId));
    const rows = [...Map.groupBy(all, ({ group, clientId }) => `${group} ${clientId}`)].sort(([a], [b]) =>
      byName(a, b)
    );
    const empty = t(
      "No producer is connected. Producers appear with their first heartbeat.",
      "没有生产者在线。生产者在首次心跳后出现。",
    );
    return (
      <PagedTable
        view={view}
        rows={rows}
        keyOf={([key]) => key}
        empty={empty}
        columns={[
          [t("Producer group", "生产者组"), ([, [{ group }]]) => group],
          [
            w.client,
            ([, [{ clientId }]]) => <>{clientId} {isProxyId(clientId) && standInNote(view, { clientId })}</>,
            "wrap",
          ],
          [w.address, ([, [{ remoteAddress }]]) => remoteAddress, "spare"],
          [w.version, ([, [client]]) => libraryText(client), "spare"],
          [w.brokers, ([, connections]) =>
            connections.map(({ broker }) => broker).join(", "), "spare wrap dim"],
        ]}
      />
    );
  };
  return {
    title: w.producers,
    blocks: [
      once(() => (
        <>
          <Title text={w.producers} />
          <Filter view={view} />
        </>
      )),
      live(table),
    ],
  };
}

export function nameServersScreen(view: View): Screen {
  const { t, w, query } = view;
  const namespace = query.namespace || DEFAULT_NAMESPACE;
  const chooser = (
    <form class="filter">
      <input name="namespace" value={namespace} aria-label={t("Namespace", "命名空间")} />
      <button type="submit">{w.show}</button>
    </form>
  );
  const keys = async (cluster: Cluster) => (
    <Section title={t("Key-value table", "KV 配置")}>
      {chooser}
      {sideBySide(
        view,
        await cluster.eachNameServer(async (server) => await server.listKv(namespace) ?? new Map()),
      )}
    </Section>
  );
  const configuration = async (cluster: Cluster) => (
    <Section title={w.configuration}>
      {sideBySide(view, await cluster.eachNameServer(async (server) => parseSettings(await server.config())))}
    </Section>
  );
  const head = (cluster: Cluster) => (
    <>
      <Title text={w.nameServers}>{cluster.nameServers.join(" · ")}</Title>
      <Filter view={view} />
    </>
  );
  return { title: w.nameServers, blocks: [once(head), once(keys), once(configuration)] };
}

/** One column of values for each name server. */
function sideBySide(view: View, answers: readonly (readonly [string, ReadonlyMap<string, string>])[]) {
  const keys = [...new Set(answers.flatMap(([, table]) => [...table.keys()]))].filter(
    nameFilter(view.query.name),
  ).sort(byName);
  const values = answers.map((
    [address, table],
  ): Column<string> => [address, (key) => masked(key, table.get(key) ?? UNKNOWN), "wrap"]);
  return (
    <PagedTable
      view={view}
      rows={keys}
      columns={[[view.w.name, (key) => key], ...values]}
      empty={view.t("No entries.", "没有条目。")}
    />
  );
}
