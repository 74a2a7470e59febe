// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
/** The lists of topics and of groups. */
import { behindMs } from "../../admin/groups/group_facts.ts";
import { dlqTopicOf } from "../../protocol/message/retry_topic.ts";
import type { ListedGroup } from "../observe/groups.ts";
import { sum } from "../observe/history.ts";
import type { TopicState } from "../observe/topics.ts";
import { count, rate } from "../text/numbers.ts";
import { Spark } from "../ui/chart.tsx";
import { Actions, Link, Title } from "../ui/elements.tsx";
import { live, once, type Screen } from "../ui/screen.tsx";
import { type Column, Filter, nameFilter, PagedTable, type Select } from "../ui/table.tsx";
import type { View } from "../view.ts";
import { href } from "../web/href.ts";
import { markShown } from "./subjects.ts";
import { NO_CONSUMER_CODES } from "./troubles.tsx";

// The observer's maps are sorted by name and sorting is stable, so ties stay in that order.
export const byRate = (a: TopicState, b: TopicState) => (b.rate.perSecond ?? 0) - (a.rate.perSecond ?? 0);
export const byLag = (a: ListedGroup, b: ListedGroup) => b.backlog.lag - a.backlog.lag;
export const nameOf = ({ name }: { name: string }) => name;

export function topicColumns({ w, observer }: View): Column<TopicState>[] {
  return [
    [w.topic, (topic) => <Link to="topics" name={markShown(topic).name} />],
    [w.inRate, (topic) => rate(topic.rate.perSecond), "n"],
    [w.trend, ({ name }) => <Spark history={observer.topicRates.get(name)} figure="in" />, "spare trend"],
    [w.stored, ({ stored }) => count(stored), "n"],
  ];
}

export function groupColumns({ w, observer, duration }: View): Column<ListedGroup>[] {
  const link = ({ name }: ListedGroup) => {
    const polled = observer.groups.get(name);
    if (polled !== undefined) markShown(polled);
    return <Link to="groups" name={name} />;
  };
  // The findings know whether a backlog is normal for the group, or silenced.
  const lacksConsumers = (name: string) =>
    observer.findings.some(({ code, values }) => NO_CONSUMER_CODES.includes(code) && values.group === name);
  return [
    [w.group, link],
    [w.lag, ({ backlog }) => count(backlog.lag), "n"],
    [w.trend, ({ name }) => <Spark history={observer.groupLags.get(name)} figure="lag" />, "spare trend"],
    [w.behind, ({ backlog }) => duration(behindMs(backlog, Date.now())), "n"],
    [
      w.consumers,
      ({ name, memberCount }) =>
        memberCount === 0 && lacksConsumers(name) ? <b class="red">0</b> : count(memberCount),
      "n",
    ],
  ];
}

export function noGroups({ t }: View): string {
  return t(
    "No groups yet. A group appears when its first consumer connects.",
    "还没有消费组。首个消费者连接后即会出现。",
  );
}

function selects({ t, w }: View, kinds: Select[2], orders: Select[2]): Select[] {
  return [
    ["kind", w.type, [["", t("Application", "业务")], ...kinds, ["system", w.system], ["all", w.all]]],
    ["sort", t("Order", "排序"), [...orders, ["name", t("By name", "按名称")]]],
  ];
}

function isWantedKind({ query }: View, kind: string): boolean {
  return query.kind === "all" || kind === (query.kind || "user");
}

export function topicsScreen(view: View): Screen {
  const { t, w, query, observer, ago } = view;
  const columns: Column<TopicState>[] = [
    ...topicColumns(view),
    [w.lastMessage, ({ lastMessageMs }) => ago(lastMessageMs), "n spare"],
    [w.queues, ({ configs }) => count(sum(configs, ([, config]) => config.readQueueNums)), "n spare"],
    [w.type, ({ messageType }) => messageType, "n spare dim"],
  ];
  const table = () => {
    const matches = nameFilter(query.name);
    const rows = [...observer.topics.values()].filter(({ name, kind }) =>
      isWantedKind(view, kind) && matches(name)
    );
    if (query.sort !== "name") {
      rows.sort(query.sort === "stored" ? (a, b) => (b.stored ?? 0) - (a.stored ?? 0) : byRate);
    }
    return (
      <PagedTable
        view={view}
        columns={columns}
        rows={rows}
        keyOf={nameOf}
        empty={t("No topics yet.", "还没有主题。")}
      />
    );
  };
  const kinds = [["retry", t("Retries", "重试")], ["dlq", w.deadLetters]] as const;
  const orders = [["", t("Busiest first", "按写入速率")], ["stored", t("Largest first", "按存量")]] as const;
  const head = (
    <>
      <Title
        text={w.topics}
        actions={<Actions view={view} links={[[t("New topic", "新建主题"), "/new/topic"]]} />}
      />
      <Filter view={view} selects={selects(view, kinds, orders)} />
    </>
  );
  return { title: w.topics, blocks: [once(() => head), live(table)] };
}

function deadCell({ observer }: View, group: string) {
  const dead = observer.statuses.get(group)?.dead ?? observer.topics.get(dlqTopicOf(group))?.letterCount ?? 0;
  return dead === 0 ? count(dead) : <a href={href("dead-letters", group)}>{count(dead)}</a>;
}

export function groupsScreen(view: View): Screen {
  const { t, w, query, observer } = view;
  const columns: Column<ListedGroup>[] = [
    ...groupColumns(view),
    [t("Retrying", "等待重试"), ({ name }) => count(observer.statuses.get(name)?.retrying), "n spare"],
    [w.deadLetters, ({ name }) => deadCell(view, name), "n spare"],
    [w.outRate, (group) => rate(group.rate?.perSecond), "n spare"],
  ];
  const table = () => {
    const matches = nameFilter(query.name);
    const rows = [...observer.listedGroups.values()].filter(({ name, isSystem }) =>
      isWantedKind(view, isSystem ? "system" : "user") && matches(name)
    );
    if (query.sort !== "name") rows.sort(byLag);
    return <PagedTable view={view} columns={columns} rows={rows} keyOf={nameOf} empty={noGroups(view)} />;
  };
  const head = (
    <>
      <Title
        text={w.groups}
        actions={<Actions view={view} links={[[t("New group", "新建消费组"), "/new/group"]]} />}
      />
      <Filter view={view} selects={selects(view, [], [["", t("Most lag", "按堆积")]])} />
    </>
  );
  return { title: w.groups, blocks: [once(() => head), live(table)] };
}
