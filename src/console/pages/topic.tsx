// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
import type { Child } from "hono/jsx";
import type { Cluster } from "../../admin/cluster.ts";
import { behindMs, lagOf } from "../../admin/groups/group_facts.ts";
import { mqttSubscriberCount } from "../../admin/mqtt.ts";
import { permsOf } from "../../admin/topics/topic_facts.ts";
import { topicStorage } from "../../admin/topics/topic_storage.ts";
import type { TopicStorage } from "../../protocol/bodies/topic_storage.ts";
import { boundTopicOf } from "../../protocol/lite.ts";
import { RESERVE_TIME } from "../../protocol/retention.ts";
import { MessageFilter, messageList, newRowsOf } from "../messages/list.tsx";
import { backlogOf } from "../observe/groups.ts";
import { sum } from "../observe/history.ts";
import type { QueueState, TopicState } from "../observe/topics.ts";
import { compact, count, plural, size, UNKNOWN } from "../text/numbers.ts";
import { Chart } from "../ui/chart.tsx";
import { Actions, Empty, heatOf, Link, Section, Title } from "../ui/elements.tsx";
import { live, once, type Screen } from "../ui/screen.tsx";
import type { View } from "../view.ts";
import { href } from "../web/href.ts";
import { markShown, observed, topicOf } from "./subjects.ts";
import { settingSummaries, TOPIC_SETTINGS } from "../../admin/attribute_settings.ts";
import { topicTrouble, TroubleNotice } from "./troubles.tsx";

const MAX_GROUPS = 20;
const MAX_NUMBERED_QUEUES = 32;
const MAX_QUEUES = 256;
/** A frozen broker must not hold up the page. */
const BROKER_TIMEOUT_MS = 500;

export async function topicScreen(view: View): Promise<Screen> {
  const topic = await observed(view, topicOf);
  return {
    title: topic.name,
    blocks: [
      live(async (cluster) => {
        const current = topicOf(view);
        return head(view, current, await topicStorage(brokersOf(cluster, current), current.name));
      }),
      live(() => {
        const trouble = topicTrouble(view, topic.name);
        return trouble && <TroubleNotice {...trouble} />;
      }),
      live((cluster) => view.observer.topics.has(topic.name) && figures(view, cluster, topicOf(view))),
      once(() => <MessageFilter view={view} topic={topic} />),
      once((cluster) => messageList(view, cluster, topic.name, { empty: waitingText(view, topic) })),
    ],
    newRows: newRowsOf(view, topic.name),
  };
}

/** An empty list must not suggest sending again what is only waiting. */
function waitingText({ t }: View, { extras: { scheduled, undecided } }: TopicState): string | undefined {
  if (scheduled + undecided === 0) return undefined;
  return t(
    "Scheduled and undecided messages appear here once they are due or committed.",
    "定时消息到期、事务消息提交后才会显示在这里。",
  );
}

function head(
  view: View,
  { name, configs, messageType, stored, extras, lastMessageMs }: TopicState,
  storage: TopicStorage | undefined,
) {
  const { t, w, ago } = view;
  const queues = sum(configs, ([, config]) => config.readQueueNums);
  const links = [
    [t("Send a message", "发送消息"), href("topics", name, "send")],
    [t("Recall", "撤回"), href("topics", name, "recall")],
    [w.settings, href("topics", name, "settings")],
    [w.delete, href("topics", name, "delete")],
  ] as const;
  const waiting = [
    ["scheduled", t(`${count(extras.scheduled)} scheduled`, `定时 ${count(extras.scheduled)}`)],
    ["undecided", t(`${count(extras.undecided)} undecided`, `未决事务 ${count(extras.undecided)}`)],
    ["abandoned", t(`${count(extras.abandoned)} abandoned`, `已放弃事务 ${count(extras.abandoned)}`)],
  ] as const;
  const summaries = settingSummaries(TOPIC_SETTINGS, configs.map(([, config]) => config));
  const facts = [
    t(
      `${plural(queues, "queue")} on ${plural(configs.length, "broker")}`,
      `${configs.length} 个 Broker，${queues} 个队列`,
    ),
    t(`${count(stored)} stored`, `存量 ${count(stored)}`),
    ...storage ? storageFacts(view, storage, configs[0][1].attributes.has(RESERVE_TIME)) : [],
    ...summaries.map((summary) => t(...summary)),
    ...lastMessageMs > 0 ? [t(`last message ${ago(lastMessageMs)}`, `最近消息 ${ago(lastMessageMs)}`)] : [],
  ];
  return (
    <Title text={name} actions={<Actions view={view} links={links} />}>
      <span class="badge">{messageType}</span>
      {configs[0][1].attributes.get("cleanup.policy") === "COMPACTION" && (
        <span class="badge">COMPACTION</span>
      )}
      <span class="badge">{permsOf(configs)}</span>
      {facts.join(" · ")}
      {waiting.map(([state, label]) =>
        extras[state] > 0 && [" · ", <a href={href("topics", name, state)}>{label}</a>]
      )}
    </Title>
  );
}

/** A topic's own retention is among the summaries of its settings. */
function storageFacts(
  { t, duration }: View,
  { bytes, retentionMs, isKeptUntilConsumed }: TopicStorage,
  hasOwnRetention: boolean,
): string[] {
  const facts = bytes > 0 ? [t(`about ${size(bytes)}`, `约 ${size(bytes)}`)] : [];
  if (hasOwnRetention) return facts;
  if (retentionMs === undefined) return [...facts, t("kept forever", "永久保留")];
  const time = duration(retentionMs);
  return [
    ...facts,
    isKeptUntilConsumed
      ? t(`kept for ${time} and until consumed`, `保留 ${time}且至消费完毕`)
      : t(`kept for ${time}`, `保留 ${time}`),
  ];
}

function brokersOf(cluster: Cluster, { configs }: TopicState) {
  return configs.map(([{ address }]) => ({ ...cluster.at(address), timeoutMs: BROKER_TIMEOUT_MS }));
}

async function figures(view: View, cluster: Cluster, topic: TopicState) {
  const mqttCount = await mqttSubscriberCount(brokersOf(cluster, topic), topic.name) ?? 0;
  const history = view.observer.topicRates.get(topic.name);
  return (
    <div class="pair uneven">
      <Chart view={view} lines={[["in", topic.rate.perSecond, history]]} about={href("topics", topic.name)} />
      <Section title={view.t("Lag in each queue", "各队列堆积")}>{lagMatrix(view, topic, mqttCount)}</Section>
    </div>
  );
}

/** Groups by queues. One stuck queue, or a skewed key, stands out as a darker cell. */
function lagMatrix({ observer, t, w, duration }: View, topic: TopicState, mqttCount: number) {
  const groups = observer.userGroups.flatMap((group) => {
    const positions = group.topics.get(topic.name);
    return positions ? [{ group, positions, backlog: backlogOf(positions) }] : [];
  }).sort((a, b) => b.backlog.lag - a.backlog.lag);
  const queues = topic.queues.slice(0, MAX_QUEUES);
  const isDense = queues.length > MAX_NUMBERED_QUEUES;
  const cells = (cell: (queue: QueueState) => Child) => (
    <div class={isDense ? "cells dense" : "cells"}>{queues.map(cell)}</div>
  );
  const cell = (queue: QueueState, value: number | undefined, style: string) => (
    <i class={style} title={`${queue.broker}/${queue.queueId}: ${count(value)}`}>
      {!isDense && (value === undefined ? UNKNOWN : compact(value))}
    </i>
  );
  const row = ({ group, positions, backlog }: typeof groups[number]) => {
    const lags = new Map(
      positions.map(([queue, position]) => [`${queue.brokerName}/${queue.queueId}`, lagOf(position).lag]),
    );
    return (
      <tr data-key={group.name}>
        <th scope="row">
          <Link to="groups" name={markShown(group).name} />
        </th>
        <td class="n">{count(backlog.lag)}</td>
        <td class="n">{duration(behindMs(backlog, Date.now()))}</td>
        <td>
          {boundTopicOf(group.config) === topic.name
            ? (
              <span class="dim">
                {t(`in ${plural(positions.length, "lite topic")}`, `${count(positions.length)} 个轻量主题`)}
              </span>
            )
            : cells((queue) => {
              const lag = lags.get(`${queue.broker}/${queue.queueId}`);
              return cell(queue, lag, heatOf(lag));
            })}
        </td>
      </tr>
    );
  };
  return (
    <>
      <table class="matrix">
        <thead>
          <tr>
            <th>{w.group}</th>
            <th class="n">{w.lag}</th>
            <th class="n">{w.behind}</th>
            <th>
              {isDense || queues.length === 0
                ? w.queues
                : cells(({ broker, queueId }) => <i>{queueId === 0 && <small>{broker}</small>}{queueId}</i>)}
            </th>
          </tr>
        </thead>
        <tbody>
          {groups.slice(0, MAX_GROUPS).map(row)}
          <tr class="dim" data-key="stored messages">
            <th scope="row">{w.stored}</th>
            <td class="n">{count(topic.stored)}</td>
            <td></td>
            <td>{!isDense && cells((queue) => cell(queue, queue.maxOffset - queue.minOffset, "plain"))}</td>
          </tr>
        </tbody>
      </table>
      {mqttCount > 0 && (
        <Empty>
          {t(
            `MQTT subscribers: ${plural(mqttCount, "session")}. `,
            `MQTT 订阅者：${count(mqttCount)} 个会话。`,
          )}
          <a href="/clients?protocol=mqtt">{w.clients}</a>
        </Empty>
      )}
      {groups.length + mqttCount === 0 && (
        <Empty>{t("No group consumes this topic.", "没有消费组订阅此主题。")}</Empty>
      )}
      {(groups.length > MAX_GROUPS || topic.queues.length > MAX_QUEUES) && (
        <Empty>
          {t(
            `Limited to ${MAX_GROUPS} groups and ${MAX_QUEUES} queues. A group's page has all its queues.`,
            `最多显示 ${MAX_GROUPS} 个消费组和 ${MAX_QUEUES} 个队列，完整队列见消费组页面。`,
          )}
        </Empty>
      )}
    </>
  );
}
