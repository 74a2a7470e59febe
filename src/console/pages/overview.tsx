// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
import { behindMs } from "../../admin/groups/group_facts.ts";
import { shellWord } from "../../base/text/command_line.ts";
import { count } from "../text/numbers.ts";
import { Chart } from "../ui/chart.tsx";
import { Actions, Empty, Section } from "../ui/elements.tsx";
import { live, type Screen } from "../ui/screen.tsx";
import { PAGE_ROWS, Table } from "../ui/table.tsx";
import type { View } from "../view.ts";
import { BrokerTable } from "./brokers.tsx";
import { byLag, byRate, groupColumns, nameOf, noGroups, topicColumns } from "./lists.tsx";
import { TroubleNotice, troublesOf } from "./troubles.tsx";

const TOP_ROWS = 8;
const TOP_TROUBLES = 6;

export function overviewScreen(view: View): Screen {
  const { observer, w } = view;
  const hasTopics = () => observer.userTopics.length > 0;
  return {
    title: w.overview,
    blocks: [
      live(() => headline(view)),
      live(() => hasTopics() ? charts(view) : observer.isCurrent && firstSteps(view)),
      live(() => hasTopics() && leaders(view)),
      live(() =>
        view.seesCluster && observer.brokers.size > 0 && (
          <Section title={w.brokers}>
            <BrokerTable view={view} />
          </Section>
        )
      ),
    ],
  };
}

function headline(view: View) {
  const { observer, t, query, ago } = view;
  const troubles = troublesOf(view);
  const total = count(troubles.length);
  const shown = troubles.slice(0, query.troubles ? PAGE_ROWS : TOP_TROUBLES);
  const allWell = observer.hasLooked
    ? t("Everything works", "一切正常")
    : t("Connecting to the cluster", "正在连接集群");
  const needsLook = t(
    troubles.length === 1 ? "1 thing needs a look" : `${total} things need a look`,
    `${total} 项需要关注`,
  );
  return (
    <>
      <h1 aria-live="polite">{troubles.length === 0 ? allWell : needsLook}</h1>
      <ul class="troubles">
        {shown.map((trouble) => (
          <li>
            <TroubleNotice {...trouble} />
          </li>
        ))}
      </ul>
      {!query.troubles && shown.length < troubles.length && (
        <a href="/?troubles=all">{t("Show more", "显示更多")}</a>
      )}
      {!observer.isCurrent && observer.takenMs > 0 && (
        <p class="red">
          {t(
            `The figures below are from ${ago(observer.takenMs)}.`,
            `以下数据来自 ${ago(observer.takenMs)}。`,
          )}
        </p>
      )}
    </>
  );
}

function firstSteps(view: View) {
  const { t } = view;
  const commands = [
    `export NAMESRV_ADDR=${shellWord(view.cluster().nameServers.join(";"))}`,
    "rmq topic create orders",
    "rmq message send orders hello",
    "rmq message tail orders",
  ];
  return (
    <Section title={t("No topics yet", "还没有主题")}>
      <Empty commands={commands}>
        {t(
          "Create one and send a message. This page updates by itself.",
          "创建主题并发送一条消息，本页会自动更新。",
        )}
      </Empty>
      <Actions view={view} links={[[t("New topic", "新建主题"), "/new/topic"]]} />
    </Section>
  );
}

function charts(view: View) {
  const { observer: { totals, listedUserGroups }, t, duration } = view;
  const oldestMs = listedUserGroups.reduce(
    (oldest, { backlog }) => Math.max(oldest, behindMs(backlog, Date.now()) ?? 0),
    0,
  );
  const note = oldestMs > 0 && t(`up to ${duration(oldestMs)} behind`, `最多延迟 ${duration(oldestMs)}`);
  return (
    <div class="pair">
      <Chart
        view={view}
        lines={[["in", totals.in.latest, totals.in], ["out", totals.out.latest, totals.out]]}
      />
      <Chart view={view} lines={[["lag", totals.lag.latest, totals.lag]]} note={note} />
    </div>
  );
}

function leaders(view: View) {
  const { observer: { listedUserGroups, userTopics }, t, w } = view;
  return (
    <div class="pair">
      <Section
        title={t("Furthest behind", "堆积最多")}
        more={<a href="/groups">{w.all} {count(listedUserGroups.length)}</a>}
      >
        <Table
          columns={groupColumns(view)}
          rows={listedUserGroups.sort(byLag).slice(0, TOP_ROWS)}
          keyOf={nameOf}
          empty={noGroups(view)}
        />
      </Section>
      <Section
        title={t("Busiest topics", "最繁忙的主题")}
        more={<a href="/topics">{w.all} {count(userTopics.length)}</a>}
      >
        <Table
          columns={topicColumns(view)}
          rows={userTopics.sort(byRate).slice(0, TOP_ROWS)}
          keyOf={nameOf}
        />
      </Section>
    </div>
  );
}
