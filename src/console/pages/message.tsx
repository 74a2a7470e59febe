// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
import type { Cluster } from "../../client/admin/cluster.ts";
import type { Found } from "../../client/admin/message_search.ts";
import { NoTraceTopicError, TRACE_TOPIC, traceOf } from "../../client/admin/message_trace.ts";
import type { TraceEvent } from "../../client/admin/trace_data.ts";
import { boundTopicOf, litePlaceOf, liteQueueOf } from "../../protocol/lite.ts";
import { MessageDetail, messageHref } from "../messages/row.tsx";
import { wantedMessage } from "../messages/wanted.ts";
import type { GroupState } from "../observe/groups.ts";
import { count, plural, UNKNOWN } from "../text/numbers.ts";
import { Empty, Link, Section, Title } from "../ui/elements.tsx";
import { live, once, type Screen } from "../ui/screen.tsx";
import { type Column, PagedTable, Table } from "../ui/table.tsx";
import type { View } from "../view.ts";

export async function messageScreen(view: View): Promise<Screen> {
  const { t, params } = view;
  const found = await wantedMessage(view, view.cluster()).catch(() => undefined);
  // The address may name the message's place in a light queue.
  const { topic, queueId, queueOffset } = found?.[1] ??
    { topic: params.topic, queueId: params.queue, queueOffset: params.offset };
  const title = t(`Message ${queueOffset}`, `消息 ${queueOffset}`);
  const head = once(() => (
    <Title text={title} actions={found && neighbours(view, found)}>
      <Link to="topics" name={topic} /> · {params.broker}/{queueId}
    </Title>
  ));
  // If the first attempt failed, the second one shows why.
  const detail = once(async (cluster) => (
    <MessageDetail view={view} found={found ?? await wantedMessage(view, cluster)} />
  ));
  const delivery = found
    ? [live(() => positions(view, found)), once((cluster) => trace(view, cluster, found))]
    : [];
  return { title, blocks: [head, detail, ...delivery] };
}

function neighbours({ t }: View, found: Found) {
  return (
    <div class="actions">
      {found[1].queueOffset > 0 && (
        <a class="button" href={messageHref(found, -1)}>{t("Previous", "上一条")}</a>
      )}
      <a class="button" href={messageHref(found, 1)}>{t("Next", "下一条")}</a>
    </div>
  );
}

function positions(view: View, [broker, message]: Found) {
  const { t, w, observer } = view;
  const { topic } = message;
  const lite = litePlaceOf(message.properties);
  const stateOf = (group: GroupState) => {
    const filter = group.membership?.online?.subscriptions.get(topic);
    if (
      filter?.expressionType === "TAG" && filter.tagsSet.length > 0 &&
      !filter.tagsSet.includes(message.tags ?? "")
    ) {
      return t(
        `filters it out: it subscribes to ${filter.subString}`,
        `已过滤：订阅条件为 ${filter.subString}`,
      );
    }
    const place = lite && boundTopicOf(group.config) === topic
      ? { topic: liteQueueOf(topic, lite.liteTopic), queueId: 0, queueOffset: lite.offset }
      : message;
    const position = group.topics.get(topic)!.find(([queue]) =>
      queue.topic === place.topic && queue.brokerName === broker && queue.queueId === place.queueId
    );
    if (position === undefined) return t("has no offset in this queue", "在该队列没有位点");
    const distance = place.queueOffset - position[1].consumerOffset;
    if (distance < 0) return t("is past it", "已越过此消息");
    if (distance === 0) return <b>{t("is at this message", "正位于此消息")}</b>;
    return <b>{t(`is ${plural(distance, "message")} before it`, `还差 ${count(distance)} 条`)}</b>;
  };
  return (
    <Section title={w.groups}>
      <PagedTable
        view={view}
        rows={observer.userGroups.filter(({ topics }) => topics.has(topic))}
        columns={[[w.group, ({ name }) => <Link to="groups" name={name} />], [
          t("Position", "消费进度"),
          stateOf,
          "wrap",
        ]]}
        empty={t("No group consumes this topic.", "没有消费组订阅此主题。")}
      />
    </Section>
  );
}

async function trace(view: View, cluster: Cluster, [, { messageId }]: Found) {
  const { t, w, query } = view;
  const traceTopic = query.traceTopic || TRACE_TOPIC;
  const events = await traceOf(cluster, messageId, { traceTopic }).catch((error) => {
    if (error instanceof NoTraceTopicError) return undefined;
    throw error;
  });
  const reason = events === undefined
    ? t(
      `There is no topic ${traceTopic}. To record traces, set traceTopicEnable=true on brokers and enableMsgTrace in clients.`,
      `主题 ${traceTopic} 不存在。如需记录轨迹，请在 Broker 上设置 traceTopicEnable=true，并在客户端开启 enableMsgTrace。`,
    )
    : t(
      "No client recorded a trace, or it has expired. Set enableMsgTrace in producers and consumers.",
      "客户端未记录轨迹，或轨迹已过期。请在生产者和消费者中开启 enableMsgTrace。",
    );
  return (
    <Section title={t("Trace", "消息轨迹")}>
      <Table columns={traceColumns(view)} rows={events ?? []} />
      {!events?.length && cluster.failures.length === 0 && (
        <>
          <Empty>{reason}</Empty>
          <form class="filter">
            <input
              name="traceTopic"
              value={query.traceTopic}
              placeholder={t("Another trace topic", "其他轨迹主题")}
              aria-label={w.topic}
            />
            <button type="submit">{w.show}</button>
          </form>
        </>
      )}
    </Section>
  );
}

function traceColumns({ t, w, clock }: View): Column<TraceEvent>[] {
  const chinese = {
    sent: "已发送",
    consuming: "消费中",
    consumed: "已消费",
    "transaction ended": "事务结束",
  };
  const result = ({ isSuccess, outcome }: TraceEvent) =>
    isSuccess === false
      ? <b class="red">{outcome ?? t("failed", "失败")}</b>
      : outcome ?? (isSuccess ? "ok" : UNKNOWN);
  return [
    [t("Event", "事件"), ({ event, group }) => `${t(event, chinese[event])} · ${group ?? UNKNOWN}`],
    [w.time, ({ timeMs }) => clock(timeMs)],
    [w.client, ({ clientHost }) => clientHost ?? UNKNOWN, "spare"],
    [
      t("Took", "耗时"),
      ({ durationMs }) => durationMs === null ? UNKNOWN : `${count(durationMs)} ms`,
      "n spare",
    ],
    [t("Result", "结果"), result, "n"],
  ];
}
