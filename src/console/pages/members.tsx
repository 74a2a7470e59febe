// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
/** The consumers of a group, and what they report about themselves. */
import { inParallel } from "../../base/loop/in_parallel.ts";
import type { Cluster } from "../../admin/cluster.ts";
import { type GroupMemberFacts, IDLE_TEXTS } from "../../admin/groups/group_facts.ts";
import { consumerRunningInfo } from "../../requests/groups.ts";
import { byQueue } from "../../admin/names.ts";
import { libraryOf } from "../../protocol/bodies/client_connections.ts";
import type { ConsumerRunningInfo } from "../../protocol/bodies/consumer_running_info.ts";
import type { MessageQueue } from "../../protocol/bodies/message_queue.ts";
import { isProxyId } from "../../requests/heartbeats.ts";
import { brokerOfJmsMember } from "../../protocol/jms_groups.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { GroupState } from "../observe/groups.ts";
import { sum } from "../observe/history.ts";
import { visible } from "../text/body.ts";
import { count, plural, rate, UNKNOWN } from "../text/numbers.ts";
import { masked } from "../text/secrets.ts";
import { Empty, Facts, Link, Notice, Section, Title } from "../ui/elements.tsx";
import { live, once, type Screen } from "../ui/screen.tsx";
import { type Column, PAGE_ROWS, PagedTable, Table } from "../ui/table.tsx";
import { explain, Refusal, type View } from "../view.ts";
import { href } from "../web/href.ts";
import { groupOf, observed } from "./subjects.ts";

type Report = { info: ConsumerRunningInfo; error?: never } | { info?: never; error: unknown };

/** The clients' reports, by client id. */
export type Reports = ReadonlyMap<string, Report>;

export const queueKey = ({ topic, brokerName, queueId }: MessageQueue) => `${topic}/${brokerName}/${queueId}`;

export function libraryText(client: Parameters<typeof libraryOf>[0]): string {
  const { language, version } = libraryOf(client);
  return visible(`${language} ${version}`);
}

async function askMember(
  cluster: Cluster,
  group: string,
  member: GroupMemberFacts,
  hasStacks = false,
): Promise<Report> {
  try {
    const [broker] = await cluster.readers({ broker: member.brokers[0] });
    return { info: await consumerRunningInfo(broker, group, member.clientId, hasStacks) };
  } catch (error) {
    return { error };
  }
}

export async function askMembers(cluster: Cluster, { name, membership }: GroupState): Promise<Reports> {
  const members = membership?.members.slice(0, PAGE_ROWS) ?? [];
  return new Map(
    await inParallel(
      members,
      async (member) => [member.clientId, await askMember(cluster, name, member)] as const,
    ),
  );
}

/** The client id by `queueKey`. */
export function ownersOf(reports: Reports): Map<string, string> {
  return new Map([...reports].flatMap(([clientId, { info }]) => {
    return (info?.queues ?? []).filter(([, { isDropped }]) => !isDropped).map(([queue]) =>
      [queueKey(queue), clientId] as const
    );
  }));
}

function whyNoReport(view: View, error: unknown) {
  const { t } = view;
  if (error instanceof ResponseError && error.code === ResponseCode.REQUEST_CODE_NOT_SUPPORTED) {
    return (
      <span class="dim">
        {t("Connected; its library reports no details", "已连接；其客户端库不上报详情")}
      </span>
    );
  }
  return <span class="red">{t("No report: ", "未获得状态：")}{explain(view, error)}</span>;
}

function statusOf(view: View, report: Report | undefined) {
  if (report === undefined) return UNKNOWN;
  if (report.info === undefined) return whyNoReport(view, report.error);
  const { queues, statuses } = report.info;
  const done = rate(sum([...statuses.values()], (status) => status.consumedPerSecond));
  const failed = count(sum([...statuses.values()], (status) => status.failed));
  // A consumer that pops has no queues of its own, and a gRPC client reports no counts.
  if (queues.length + statuses.size === 0) return view.t("Connected", "已连接");
  return view.t(
    `${plural(queues.length, "queue")}, ${done}/s, ${failed} failed in the last hour`,
    `${queues.length} 个队列，${done}/秒，近一小时失败 ${failed} 条`,
  );
}

function subscriptionText({ subscriptions }: ConsumerRunningInfo): string {
  return [...subscriptions].filter(([topic]) => !isRetryTopic(topic)).map(([topic, filter]) =>
    `${topic} (${filter})`
  ).sort().join(", ");
}

function differingSubscriptions({ t }: View, reports: Reports) {
  const variants = Map.groupBy(
    [...reports].filter(([, { info }]) => info?.subscriptions.size),
    ([, { info }]) => subscriptionText(info!),
  );
  return variants.size > 1 && (
    <Notice level="bad">
      {t(
        "Subscriptions differ within this group. Unless a deploy is under way, give all consumers the same topics and filters.",
        "组内订阅关系不一致。若非正在发布，请让所有消费者使用相同的主题和过滤条件。",
      )}
      {[...variants].map(([text, members]) => (
        <small>{visible(`${text}: ${members.map(([id]) => id).join(", ")}`)}</small>
      ))}
    </Notice>
  );
}

/** Links a client that stands in for others to the list that has them. Undefined for any other client. */
export function standInNote({ t }: View, { clientId }: { clientId: string }) {
  if (isProxyId(clientId)) {
    return (
      <a href="/clients?protocol=grpc">{t("A proxy, for its gRPC clients", "Proxy，代表其 gRPC 客户端")}</a>
    );
  }
  if (brokerOfJmsMember(clientId) === undefined) return undefined;
  return (
    <a href="/clients?protocol=jms">{t("A broker, for its JMS consumers", "Broker，代表其 JMS 消费者")}</a>
  );
}

function idleNote({ t }: View, { idle }: GroupMemberFacts): string | undefined {
  return idle && t(`Idle: ${IDLE_TEXTS[idle][0]}`, `空闲：${IDLE_TEXTS[idle][1]}`);
}

export function memberTable(view: View, { name, membership, lastMember }: GroupState, reports: Reports) {
  const { t, w, ago, observer } = view;
  const members = membership?.members ?? [];
  const columns: Column<GroupMemberFacts>[] = [
    [
      w.client,
      ({ clientId }) => <a href={href("groups", name, "consumers", clientId)}>{visible(clientId)}</a>,
    ],
    [w.address, ({ clientAddr }) => clientAddr, "spare"],
    [w.version, (member) => standInNote(view, member) ? UNKNOWN : libraryText(member), "spare"],
    [
      w.status,
      (member) =>
        standInNote(view, member) ?? idleNote(view, member) ?? statusOf(view, reports.get(member.clientId)),
      "wrap",
    ],
  ];
  const empty = lastMember
    ? t(
      `None is connected. The last was ${lastMember.clientId}, ${ago(lastMember.seenMs)}.`,
      `当前无消费者。最后一个是 ${lastMember.clientId}，${ago(lastMember.seenMs)}。`,
    )
    : t(
      `None has been seen since the console started, ${ago(observer.startedMs)}.`,
      `自控制台启动（${ago(observer.startedMs)}）以来未见消费者。`,
    );
  return (
    <Section title={w.consumers} more={<span class="dim">{count(membership?.members.length)}</span>}>
      {differingSubscriptions(view, reports)}
      <Table
        columns={columns}
        rows={members.slice(0, PAGE_ROWS)}
        keyOf={({ clientId, clientAddr, idle }) => idle === "sharedId" ? clientAddr : clientId}
        empty={visible(empty)}
      />
    </Section>
  );
}

export async function memberScreen(view: View): Promise<Screen> {
  const { t, params: { group, client }, query } = view;
  const member = (await observed(view, groupOf)).membership?.members.find(({ clientId }) =>
    clientId === client
  );
  if (member === undefined) {
    throw new Refusal(`${client} is not connected to ${group}.`, `${client} 未连接到 ${group}。`, 404);
  }
  const report = async (cluster: Cluster) => {
    const { info, error } = await askMember(cluster, group, member, Boolean(query.threads));
    return info ? reportOf(view, info) : <Empty>{whyNoReport(view, error)}</Empty>;
  };
  const head = (
    <Title text={client} actions={<a class="button" href="?threads=1">{t("Show threads", "查看线程")}</a>}>
      <Link to="groups" name={group} /> · {member.clientAddr} · {libraryText(member)}
    </Title>
  );
  // A thread dump pauses a JVM, so it is not repeated.
  return { title: client, blocks: [once(() => head), (query.threads ? once : live)(report)] };
}

function reportOf(view: View, info: ConsumerRunningInfo) {
  const { queues, statuses, properties, jstack } = info;
  const { t, w, ago } = view;
  return (
    <div class="stack">
      {jstack && (
        <Section title={t("Threads", "线程")}>
          <pre tabindex={0}>{visible(jstack)}</pre>
        </Section>
      )}
      <Section title={w.topics} more={<span class="dim">{visible(subscriptionText(info))}</span>}>
        <Table
          rows={[...statuses]}
          columns={[
            [w.topic, ([topic]) => <Link to="topics" name={topic} />],
            [w.outRate, ([, status]) => rate(status.consumedPerSecond), "n"],
            [t("Time per call", "消费耗时"), ([, status]) => `${rate(status.consumeMs)} ms`, "n"],
            [t("Failed in 1 h", "一小时内失败"), ([, status]) => count(status.failed), "n"],
          ]}
        />
      </Section>
      <Section title={w.queues}>
        <PagedTable
          view={view}
          rows={queues.toSorted(byQueue)}
          empty={t("No queue is assigned to it.", "未分配到队列。")}
          columns={[
            [w.queue, ([queue]) => queueKey(queue)],
            [w.offset, ([, info]) => info.commitOffset, "n spare"],
            [t("Cached", "缓存"), ([, info]) => count(info.cachedMessages), "n"],
            [t("Pulled", "最近拉取"), ([, info]) => ago(info.lastPullMs), "n spare"],
            [t("Consumed", "最近消费"), ([, info]) => ago(info.lastConsumeMs), "n"],
          ]}
        />
      </Section>
      <Section title={w.settings}>
        <Facts facts={[...properties].sort().map(([key, value]) => [key, masked(key, value)])} />
      </Section>
    </div>
  );
}
