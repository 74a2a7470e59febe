// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
import { behindMs, consumeTypeText, lagOf } from "../../admin/groups/group_facts.ts";
import { holdupOf } from "../../admin/groups/group_holdup.ts";
import type { GroupStatus } from "../../admin/groups/group_status.ts";
import { broadcasts } from "../../protocol/broadcast.ts";
import { MAX_DELAY, maxDelayMs, silenceOf } from "../../protocol/expectations.ts";
import { boundTopicOf, parseLiteQueue } from "../../protocol/lite.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { mqttNameOf } from "../../protocol/mqtt_groups.ts";
import { backlogOf, type GroupState, type Positions } from "../observe/groups.ts";
import { count, plural, UNKNOWN } from "../text/numbers.ts";
import { Chart } from "../ui/chart.tsx";
import { Actions, Empty, heatOf, Link, Section, Title } from "../ui/elements.tsx";
import { live, type Screen } from "../ui/screen.tsx";
import { type Column, PAGE_ROWS, PagedTable, Table } from "../ui/table.tsx";
import type { View } from "../view.ts";
import { href } from "../web/href.ts";
import { askStatus, broadcastMembers, holdupNotice, statusFigures } from "./group_status.tsx";
import { askMembers, memberTable, ownersOf, queueKey, type Reports } from "./members.tsx";
import { groupOf, observed } from "./subjects.ts";
import { groupTrouble, TroubleNotice } from "./troubles.tsx";
import { GROUP_SETTINGS, settingSummaries } from "../../admin/attribute_settings.ts";

const MAX_GUESSES = 5;
/** Changes that act on the queues of the parent, which a lite group does not read. */
const NOT_FOR_LITE_GROUPS = ["move", "clone", "mode"];
const FINDINGS_OF_HOLDUPS = [
  "groupAbsent",
  "groupUnattended",
  "groupPaused",
  "groupStranded",
  "groupThrottled",
  "groupStalled",
  "groupAtPendingLimit",
];

export async function groupScreen(view: View): Promise<Screen> {
  if (mqttNameOf(view.params.group) !== undefined) {
    const status = await askStatus(view, view.cluster(), view.params.group);
    if (status?.mode === "mqtt") return mqttScreen(view, status.group);
  }
  const { name } = await observed(view, groupOf);
  const exists = () => view.observer.groups.has(name);
  const details = (reports: Reports) => (
    <div class="stack">
      {memberTable(view, groupOf(view), reports)}
      {queueTable(view, groupOf(view), reports)}
    </div>
  );
  return {
    title: name,
    blocks: [
      live(async (cluster) => head(view, groupOf(view), await askStatus(view, cluster, name))),
      live(() => exists() && charts(view, groupOf(view))),
      live(() => exists() && <Section title={view.w.topics}>{topicTable(view, groupOf(view))}</Section>),
      // A stuck consumer takes seconds to time out, and the page must not wait for that.
      {
        ...live(async (cluster) => exists() && details(await askMembers(cluster, groupOf(view)))),
        placeholder: () => details(new Map()),
      },
    ],
  };
}

/** An MQTT session or share has no offsets or settings. */
function mqttScreen(view: View, group: string): Screen {
  const block = live(async (cluster) => {
    const status = await askStatus(view, cluster, group);
    const [label, action] = pauseAction(view, status?.isPaused);
    return (
      <>
        <Title
          text={group}
          actions={<Actions view={view} links={[[label, href("groups", group, action)]]} />}
        >
          <span class="badge">MQTT</span>
        </Title>
        {status && [statusFigures(view, status), holdupNotice(view, status)]}
      </>
    );
  });
  return { title: group, blocks: [block] };
}

function pauseAction({ t }: View, isPaused = false): [label: string, action: string] {
  return isPaused ? [t("Resume", "恢复消费"), "resume"] : [t("Pause", "暂停消费"), "pause"];
}

function head(view: View, group: GroupState, status: GroupStatus | undefined) {
  const { t, w } = view;
  const { name, isPaused, config: { retryMaxTimes } } = group;
  const online = group.membership?.online;
  const isLite = boundTopicOf(group.config) !== undefined;
  const links = [
    [t("Reset offsets", "重置位点"), "move"],
    pauseAction(view, isPaused),
    [t("Copy offsets", "复制位点"), "clone"],
    [t("Pop or pull", "消费模式"), "mode"],
    [w.settings, "settings"],
    [w.delete, "delete"],
  ].filter(([, action]) => !isLite || !NOT_FOR_LITE_GROUPS.includes(action))
    .map(([label, action]) => [label, href("groups", name, action)] as const);
  const badges = [
    isLite && "LITE",
    isPaused && t("paused", "已暂停"),
    status?.mode === "pop" ? "pop" : online && consumeTypeText(online.consumeType),
    status?.isOrdered && "FIFO",
    broadcasts(group.config) ? "BROADCASTING" : online?.messageModel,
  ];
  return (
    <>
      <Title text={name} actions={<Actions view={view} links={links} />}>
        {badges.map((badge) => badge && <span class="badge">{badge}</span>)}
        {t(`Retries up to ${plural(retryMaxTimes, "time")}`, `最多重试 ${retryMaxTimes} 次`)}
        {settingSummaries(GROUP_SETTINGS, [group.config]).map((summary) => ` · ${t(...summary)}`)}
      </Title>
      {status && statusFigures(view, status)}
      {notices(view, group, status)}
      {status && broadcastMembers(view, status)}
    </>
  );
}

/** Whether the group has said when its backlog needs attention, so that only the findings can tell. */
function isBacklogExcused({ attributes }: GroupState["config"]): boolean {
  const isSilenced = silenceOf(attributes, Date.now())?.concerns.includes("backlog") ?? false;
  return isSilenced || maxDelayMs(attributes.get(MAX_DELAY)) !== undefined;
}

/** A finding that tells the same as the holdup says more, unless the holdup names a message. */
function notices(view: View, group: GroupState, status: GroupStatus | undefined) {
  const trouble = groupTrouble(view, group);
  const card = trouble && <TroubleNotice {...trouble} href={undefined} />;
  if (status === undefined) return card;
  if (!card && isBacklogExcused(group.config)) return holdupNotice(view, status, { isExcused: true });
  const isSame = view.observer.findings.some(({ code, values }) =>
    values.group === group.name && FINDINGS_OF_HOLDUPS.includes(code)
  );
  if (!card || !isSame) return [holdupNotice(view, status), card];
  if (holdupOf(status).message === undefined) return card;
  const others = groupTrouble(view, group, FINDINGS_OF_HOLDUPS);
  return [holdupNotice(view, status), others && <TroubleNotice {...others} href={undefined} />];
}

function charts(view: View, group: GroupState) {
  const { observer, t, duration } = view;
  const { name, backlog: { lag }, rate: { perSecond: out } } = group;
  const incoming = observer.inRateOf(group);
  // The rate of a broadcasting group is that of all members, and says nothing of its slowest.
  const gain = out === undefined || incoming === undefined || broadcasts(group.config)
    ? undefined
    : out - incoming;
  // Offsets are committed every few seconds, so a healthy group always shows a little lag.
  const isKeepingUp = lag <= (out ?? 0) * 10;
  const time = gain !== undefined && gain > 0 && duration(lag / gain * 1000);
  const outlook = time ? t(`catches up in ${time}`, `预计 ${time}后追平`) : t("not catching up", "未在追赶");
  const about = href("groups", name);
  return (
    <div class="pair">
      <Chart
        view={view}
        about={about}
        lines={[["lag", lag, observer.groupLags.get(name)]]}
        note={gain !== undefined && !isKeepingUp && outlook}
      />
      <Chart
        view={view}
        about={about}
        lines={[["in", incoming, observer.groupInRates.get(name)], [
          "out",
          out,
          observer.groupRates.get(name),
        ]]}
      />
    </div>
  );
}

function topicTable(view: View, group: GroupState) {
  const { t, w, duration } = view;
  if (group.topics.size === 0) return neverConsumed(view, group);
  const filterOf = (topic: string) =>
    isRetryTopic(topic)
      ? t("failed messages, to be retried", "消费失败，等待重试")
      : group.membership?.online?.subscriptions.get(topic)?.subString ?? UNKNOWN;
  const columns: Column<[string, Positions]>[] = [
    [w.topic, ([topic]) => <Link to="topics" name={topic} />],
    [t("Subscription", "订阅"), ([topic]) => filterOf(topic), "spare wrap dim"],
    [w.lag, ([, positions]) => positions.length > 0 ? count(backlogOf(positions).lag) : UNKNOWN, "n"],
    [w.behind, ([, positions]) => duration(behindMs(backlogOf(positions), Date.now())), "n"],
  ];
  const uncommitted = subscribedTopics(group).filter((topic) => !group.topics.has(topic)).map((
    topic,
  ): [string, Positions] => [topic, []]);
  const rows = [...uncommitted, ...retriesLast(group)].slice(0, PAGE_ROWS);
  return <Table columns={columns} rows={rows} keyOf={([topic]) => topic} />;
}

function subscribedTopics({ membership }: GroupState): string[] {
  return [...membership?.online?.subscriptions.keys() ?? []].filter((topic) => !isRetryTopic(topic));
}

function retriesLast({ topics }: GroupState): [string, Positions][] {
  return [...topics].sort(([a], [b]) => Number(isRetryTopic(a)) - Number(isRetryTopic(b)));
}

function neverConsumed({ t, observer }: View, group: GroupState) {
  const subscribed = subscribedTopics(group);
  const words = group.name.toLowerCase().match(/[a-z]{4,}/g) ?? [];
  const similar = observer.userTopics.map(({ name }) => name).filter((name) =>
    words.some((word) => name.toLowerCase().includes(word))
  );
  const topics = (subscribed.length > 0 ? subscribed : similar).slice(0, MAX_GUESSES);
  const lead = subscribed.length > 0
    ? t(" It subscribes to:", "已订阅：")
    : t(" Topics with a similar name:", "名称相近的主题：");
  return (
    <Empty>
      {t("This group has not committed an offset yet.", "该消费组尚未提交过位点。")}
      {topics.length > 0 && lead}
      {topics.map((name) => [" ", <Link to="topics" name={name} />])}
    </Empty>
  );
}

function queueTable(view: View, group: GroupState, reports: Reports) {
  const { t, w, duration } = view;
  const owners = ownersOf(reports);
  const next = ([{ topic, brokerName, queueId }, { consumerOffset, brokerOffset }]: Positions[number]) =>
    consumerOffset < brokerOffset
      ? <a href={href("messages", topic, brokerName, queueId, consumerOffset)}>{consumerOffset}</a>
      : consumerOffset;
  const owner: Column<Positions[number]> = [
    w.client,
    ([queue]) => owners.get(queueKey(queue)) ?? UNKNOWN,
    "spare wrap dim",
  ];
  const columns: Column<Positions[number]>[] = [
    [w.queue, ([{ topic, brokerName, queueId }]) => (
      <>
        {parseLiteQueue(topic)?.liteTopic ?? topic} <small>{brokerName}/{queueId}</small>
      </>
    )],
    ...owners.size > 0 ? [owner] : [],
    [t("Next offset", "消费位点"), next, "n"],
    [t("End", "最大位点"), ([, { brokerOffset }]) => brokerOffset, "n spare"],
    [
      w.lag,
      ([, position]) => <span class={heatOf(lagOf(position).lag)}>{count(lagOf(position).lag)}</span>,
      "n",
    ],
    [w.behind, ([, position]) => duration(behindMs(lagOf(position), Date.now())), "n spare"],
  ];
  const rows = retriesLast(group).flatMap(([, positions]) => positions);
  // There may be thousands of lite topics, most of them idle.
  if (boundTopicOf(group.config)) rows.sort(([, a], [, b]) => lagOf(b).lag - lagOf(a).lag);
  return rows.length > 0 && (
    <Section title={w.queues}>
      <PagedTable view={view} columns={columns} rows={rows} keyOf={([queue]) => queueKey(queue)} />
    </Section>
  );
}
