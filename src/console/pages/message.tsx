// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
import type { Cluster } from "../../admin/cluster.ts";
import { locatedOf } from "../../admin/messages/message_locating.ts";
import type { Found } from "../../admin/messages/message_search.ts";
import { NoTraceTopicError, TRACE_TOPIC, traceOf } from "../../admin/messages/message_trace.ts";
import type { TraceEvent } from "../../protocol/message/trace_data.ts";
import { isWaitingTopic } from "../../protocol/topic_rules.ts";
import { MessageDetail, messageHref, shownTopicOf } from "../messages/row.tsx";
import { wantedMessage } from "../messages/wanted.ts";
import { whereaboutsSection } from "../messages/whereabouts.tsx";
import { count, UNKNOWN } from "../text/numbers.ts";
import { Empty, Link, Section, Title } from "../ui/elements.tsx";
import { live, once, type Screen } from "../ui/screen.tsx";
import { type Column, Table } from "../ui/table.tsx";
import type { View } from "../view.ts";

export async function messageScreen(view: View): Promise<Screen> {
  const { t, params } = view;
  const found = await wantedMessage(view, view.cluster()).catch(() => undefined);
  // The address may name the message's place in a light queue.
  const { topic, queueId, queueOffset } = found?.[1] ??
    { topic: params.topic, queueId: params.queue, queueOffset: params.offset };
  const isQueued = topic !== undefined && !isWaitingTopic(topic);
  const title = isQueued ? t(`Message ${queueOffset}`, `消息 ${queueOffset}`) : t("Message", "消息");
  const shownTopic = found ? shownTopicOf(found[1]) : topic;
  const head = once(() => (
    <Title text={title} actions={found && isQueued && neighbours(view, found)}>
      {shownTopic && (
        <>
          <Link to="topics" name={shownTopic} />
          {" · "}
        </>
      )}
      {isQueued ? `${params.broker}/${queueId}` : params.broker}
    </Title>
  ));
  // If the first attempt failed, the second one shows why.
  const detail = once(async (cluster) => (
    <MessageDetail view={view} found={found ?? await wantedMessage(view, cluster)} />
  ));
  if (found === undefined) return { title, blocks: [head, detail] };
  const whereabouts = live(async (cluster) => whereaboutsSection(view, await locatedOf(cluster, found)));
  const body = isQueued ? [detail, whereabouts] : [whereabouts, detail];
  return { title, blocks: [head, ...body, once((cluster) => trace(view, cluster, found))] };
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
