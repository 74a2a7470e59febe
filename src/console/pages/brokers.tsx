// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
import { inParallel } from "../../base/loop/in_parallel.ts";
import { ALMOST_FULL_DISK, FULL_DISK } from "../../admin/brokers/broker_state.ts";
import { brokerConfig, haRuntimeInfo, runtimeInfo } from "../../requests/brokers.ts";
import { type Broker, type Cluster, memberName } from "../../admin/cluster.ts";
import { parseSettings } from "../../requests/settings_text.ts";
import { slaveName } from "../../admin/brokers/slave_names.ts";
import { MASTER_ID } from "../../protocol/bodies/topic_route.ts";
import type { SeenBroker } from "../observe/brokers.ts";
import { sum } from "../observe/history.ts";
import { count, rate, size, UNKNOWN } from "../text/numbers.ts";
import { masked } from "../text/secrets.ts";
import { Chart } from "../ui/chart.tsx";
import { Actions, Facts, Link, Section, Title } from "../ui/elements.tsx";
import { live, once, type Screen } from "../ui/screen.tsx";
import { type Column, Filter, nameFilter, PagedTable, Table } from "../ui/table.tsx";
import { explain, type View } from "../view.ts";
import { href, withQuery } from "../web/href.ts";
import { brokerSets } from "./broker_sets.tsx";
import { brokerOf, observed } from "./subjects.ts";
import { brokerTroubles, TroubleNotice } from "./troubles.tsx";

const roleOf = ({ t }: View, { broker }: SeenBroker) =>
  broker.id === MASTER_ID ? t("master", "主") : t("slave", "从");

function disk({ w }: View, use: number | undefined) {
  if (use === undefined) return UNKNOWN;
  return (
    <>
      <meter
        class="spare"
        aria-label={w.disk}
        low={FULL_DISK}
        high={ALMOST_FULL_DISK}
        optimum={0}
        value={use.toFixed(2)}
      >
      </meter>
      {Math.round(use * 100)}%
    </>
  );
}

export function BrokerTable({ view }: { view: View }) {
  const { t, w, duration, observer } = view;
  const age = (ms = 0) => ms > 0 ? duration(Date.now() - ms) : UNKNOWN;
  const status = (seen: SeenBroker) =>
    seen.state
      ? <small>{roleOf(view, seen)}</small>
      : <small class="red">{seen.isGone ? t("gone", "已离线") : t("no response", "无响应")}</small>;
  const columns: Column<SeenBroker>[] = [
    [w.broker, (seen) => (
      <>
        <Link to="brokers" name={memberName(seen.broker)} /> {status(seen)}
      </>
    )],
    [w.inRate, ({ state }) => rate(state?.inPerSecond), "n"],
    [w.outRate, ({ state }) => rate(state?.outPerSecond), "n"],
    [w.disk, ({ state }) => disk(view, state?.diskUse), "n"],
    [t("Oldest message", "最早消息"), ({ state }) => age(state?.earliestMessageMs), "n spare"],
    [t("Uptime", "运行时长"), ({ state }) => age(state?.startedMs), "n spare"],
    [w.address, ({ broker }) => broker.address, "n spare dim"],
    [w.version, ({ version }) => version ?? UNKNOWN, "n spare dim"],
  ];
  return (
    <Table
      columns={columns}
      rows={[...observer.brokers.values()]}
      keyOf={({ broker }) => memberName(broker)}
      empty={t("No broker is registered.", "没有已注册的 Broker。")}
    />
  );
}

export function brokersScreen(view: View): Screen {
  const title = view.w.brokers;
  const head = () => (
    <>
      <Title text={title} />
      {brokerTroubles(view).map((trouble) => <TroubleNotice {...trouble} />)}
    </>
  );
  const sets = { ...live((cluster) => brokerSets(view, cluster)), placeholder: () => null };
  return { title, blocks: [live(head), live(() => <BrokerTable view={view} />), sets] };
}

export async function brokerScreen(view: View): Promise<Screen> {
  const { t, w } = view;
  const { state } = await observed(view, brokerOf);
  const choices = [
    ["", t("Changed from the default", "与默认值不同")],
    ["differing", t("Differing between brokers", "各 Broker 不一致")],
    ["all", t("All settings", "全部配置")],
    ["statistics", t("Runtime statistics", "运行统计")],
  ] as const;
  return {
    title: view.params.broker,
    blocks: [
      live(() => head(view, brokerOf(view))),
      live((cluster) => figures(view, cluster, brokerOf(view))),
      once(() =>
        state && (
          <>
            <h2>{w.configuration}</h2>
            <Filter view={view} selects={[["show", w.show, choices]]} />
          </>
        )
      ),
      once((cluster) =>
        state &&
        (view.query.show === "statistics" ? statistics : configuration)(view, cluster, brokerOf(view))
      ),
    ],
  };
}

function head(view: View, seen: SeenBroker) {
  const { t, w, observer, params: { broker: name } } = view;
  const { broker, isGone, version } = seen;
  const link = (label: string, action: string) => [label, href("brokers", name, action)] as const;
  const isDrained = observer.findings.some(({ code, values }) =>
    (code === "drained" || code === "allDrained") && values.broker === name
  );
  const links = isGone ? [link(t("Forget this broker", "不再关注"), "forget")] : [
    broker.id === MASTER_ID &&
    (isDrained ? link(t("Resume", "恢复写入"), "resume") : link(t("Drain", "摘除写流量"), "drain")),
    link(w.settings, "settings"),
    link(t("Clean", "清理"), "clean"),
  ];
  return (
    <>
      <Title text={name} actions={view.mayAdminister && <Actions view={view} links={links} />}>
        <span class="badge">{roleOf(view, seen)}</span>
        {[broker.cluster, broker.address, version].filter(Boolean).join(" · ")}
      </Title>
      {brokerTroubles(view, name).map((trouble) => <TroubleNotice {...trouble} />)}
    </>
  );
}

async function figures(view: View, cluster: Cluster, { broker, state, slowestWriteMs }: SeenBroker) {
  const { t, w, observer, ago, dateTime } = view;
  const name = memberName(broker);
  const positions = observer.userGroups.flatMap(({ topics }) => [...topics.values()].flat()).filter((
    [queue],
  ) => queue.brokerName === broker.name);
  const lines = [["in", state?.inPerSecond, observer.brokerInRates.get(name)], [
    "out",
    state?.outPerSecond,
    observer.brokerOutRates.get(name),
  ]] as const;
  return (
    <div class="pair">
      <Chart view={view} about={href("brokers", name)} lines={lines} />
      {state && (
        <Section title={w.status}>
          <Facts
            facts={[
              [t("Started", "启动"), ago(state.startedMs)],
              [w.disk, disk(view, state.diskUse)],
              [t("Commit log", "CommitLog"), size(state.logMaxOffset - Math.max(0, state.logMinOffset))],
              [t("Oldest message", "最早消息"), dateTime(state.earliestMessageMs)],
              [
                w.lag,
                count(sum(positions, ([, one]) => Math.max(0, one.brokerOffset - one.consumerOffset))),
              ],
              [t("Not yet dispatched", "待分发"), size(state.dispatchBehindBytes)],
              [t("Slowest write", "最慢写入"), `${count(slowestWriteMs)} ms`],
              [
                t("Replication", "复制"),
                await replication(view, cluster, broker).catch((error) => explain(view, error)),
              ],
            ]}
          />
        </Section>
      )}
    </div>
  );
}

async function replication({ t, ago, observer }: View, cluster: Cluster, broker: Broker) {
  const info = await haRuntimeInfo(cluster.at(broker.address));
  if (!info.isMaster) {
    const { masterAddr, lastReadTimestamp } = info.following;
    if (masterAddr === undefined) return <b class="red">{t("no master", "没有主节点")}</b>;
    return t(
      `follows ${broker.name} (${masterAddr}), last heard ${ago(lastReadTimestamp)}`,
      `跟随 ${broker.name}（${masterAddr}），最近通信 ${ago(lastReadTimestamp)}`,
    );
  }
  if (info.slaves.length === 0) return t("no slave", "没有从节点");
  const others = [...observer.brokers.values()].filter(({ broker: { name, id }, state }) =>
    name === broker.name && id !== MASTER_ID && state
  );
  const statuses = await inParallel(
    others,
    ({ broker: slave }) =>
      haRuntimeInfo(cluster.at(slave.address)).then((status) => [[slave, status] as const], () => []),
  );
  return info.slaves.map(({ addr, diff, inSync }) => {
    const slave = slaveName(broker, addr, statuses.flat()) ?? addr;
    const lag = size(Math.max(0, diff));
    return (
      <div>
        {t(`${slave} is ${lag} behind`, `${slave} 落后 ${lag}`)}{" "}
        {!inSync && <b class="red">{t("not in sync", "未同步")}</b>}
      </div>
    );
  });
}

async function statistics(view: View, cluster: Cluster, { broker }: SeenBroker) {
  const matches = nameFilter(view.query.name);
  const rows = [...await runtimeInfo(cluster.at(broker.address))].filter(([key]) => matches(key)).sort();
  return (
    <PagedTable
      view={view}
      rows={rows}
      columns={[[view.w.name, ([key]) => key], [view.w.value, ([, value]) => value, "wrap"]]}
    />
  );
}

async function configuration(view: View, cluster: Cluster, { broker: { address } }: SeenBroker) {
  const { t, w, query, brokerDefaults, observer } = view;
  const responding = (await cluster.brokers()).filter((one) => observer.brokers.get(memberName(one))?.state);
  const answers = await cluster.each(responding, async (broker) => parseSettings(await brokerConfig(broker)));
  const own = answers.find(([broker]) => broker.address === address)?.[1] ?? [];
  const matches = nameFilter(query.name);
  const rows = [...own].filter(([key]) => matches(key)).sort().map(([key, value]) => ({
    key,
    value,
    fallback: brokerDefaults.get(key),
    others: answers.filter(([, settings]) => (settings.get(key) ?? value) !== value),
  })).filter(({ value, fallback, others }) => {
    // Someone who types a name wants that key, changed or not.
    return query.show === "differing"
      ? others.length > 0
      : query.show === "all" || query.name || value !== (fallback ?? value);
  });
  const edit = (key: string) => withQuery(`${view.path}/settings`, { settings: `${key}=` });
  const columns: Column<typeof rows[number]>[] = [
    [w.setting, ({ key }) => view.mayAdminister ? <a href={edit(key)}>{key}</a> : key],
    [w.value, ({ key, value }) => masked(key, value), "wrap"],
    [t("Default", "默认值"), ({ fallback }) => fallback ?? UNKNOWN, "wrap spare dim"],
    [
      t("Other brokers", "其他 Broker"),
      ({ key, others }) =>
        others.map(([one, settings]) => `${memberName(one)}: ${masked(key, settings.get(key)!)}`).join(", "),
      "wrap spare dim",
    ],
  ];
  return <PagedTable view={view} columns={columns} rows={rows} empty={w.noMatch} />;
}
