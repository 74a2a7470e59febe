// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
import type { Cluster } from "../../admin/cluster.ts";
import { Settlements } from "../../admin/messages/letter_selection.ts";
import type { Source } from "../../admin/messages/message_reading.ts";
import type { Found } from "../../admin/messages/message_search.ts";
import { STATUS_NAMES } from "../../admin/messages/whereabouts_text.ts";
import { DLQ_PREFIX, dlqTopicOf } from "../../protocol/message/retry_topic.ts";
import { MessageFilter, messageList } from "../messages/list.tsx";
import { messageRow } from "../messages/row.tsx";
import type { TopicState } from "../observe/topics.ts";
import { count, plural } from "../text/numbers.ts";
import { Actions, Empty, Link, Title } from "../ui/elements.tsx";
import { live, once, type Screen, unaskedText } from "../ui/screen.tsx";
import { type Column, Filter, nameFilter, PagedTable } from "../ui/table.tsx";
import type { View } from "../view.ts";
import { href, withQuery } from "../web/href.ts";
import { nameOf } from "./lists.tsx";

export function deadLettersScreen(view: View): Screen {
  const { t, w, observer, query, ago } = view;
  const groupOf = ({ name }: TopicState) => name.slice(DLQ_PREFIX.length);
  const columns: Column<TopicState>[] = [
    [w.group, (topic) => <Link to="dead-letters" name={groupOf(topic)} />],
    [w.deadLetters, ({ letterCount }) => count(letterCount), "n"],
    [w.lastMessage, ({ lastMessageMs }) => ago(lastMessageMs), "n"],
  ];
  const table = () => {
    const matches = nameFilter(query.name);
    const rows = [...observer.topics.values()].filter((topic) =>
      topic.kind === "dlq" && topic.letterCount !== 0 && matches(groupOf(topic))
    )
      .sort((a, b) => b.lastMessageMs - a.lastMessageMs);
    return (
      <PagedTable
        view={view}
        columns={columns}
        rows={rows}
        keyOf={nameOf}
        empty={observer.unasked.length > 0
          ? unaskedText(view, observer.unasked)
          : t("No group has dead letters.", "没有死信。")}
      />
    );
  };
  const about = t(
    "Messages that a group gave up on after its last retry.",
    "消费组用尽重试次数后放弃的消息。",
  );
  return {
    title: w.deadLetters,
    blocks: [
      once(() => (
        <>
          <Title text={w.deadLetters}>{about}</Title>
          <Filter view={view} />
        </>
      )),
      live(table),
    ],
  };
}

export function groupLettersScreen(view: View): Screen {
  const { t, observer, params: { group }, query, path } = view;
  const title = t(`Dead letters of ${group}`, `${group} 的死信`);
  const [resend, drop] = ["resend", "drop"].map((action) => href("dead-letters", group, action));
  const head = () => {
    const topic = observer.topics.get(dlqTopicOf(group));
    const { letterCount, extras: { settled } } = topic ?? { extras: { settled: 0 } };
    const all = { since: query.since, until: query.until, which: "all" };
    const links = [
      [t("Resend all, or by time", "全部或按时间重发"), withQuery(resend, all)],
      [t("Drop all, or by time", "全部或按时间丢弃"), withQuery(drop, all)],
    ] as const;
    const toggle = query.settled
      ? t("Hide those resent or dropped", "隐藏已重发或已丢弃的死信")
      : t(`Show ${count(settled)} resent or dropped`, `显示 ${count(settled)} 条已重发或已丢弃的死信`);
    return (
      <Title text={title} actions={<Actions view={view} links={links} />}>
        <Link to="groups" name={group} />
        {letterCount !== undefined && ` · ${t(plural(letterCount, "letter"), `共 ${count(letterCount)} 条`)}`}
        {settled > 0 &&
          [" · ", <a href={withQuery(path, { settled: query.settled ? undefined : "shown" })}>{toggle}</a>]}
      </Title>
    );
  };
  const letters = async (cluster: Cluster) => {
    const answers = await cluster.each(await cluster.readers(), (broker) => Settlements.of(broker, group));
    const byBroker = new Map(answers.map(([{ name }, settlements]) => [name, settlements]));
    const nextShown = ({ broker, queueId }: Source, offset: number) =>
      byBroker.get(broker.name)?.nextOpen(queueId, offset) ?? offset;
    const list = await messageList(view, cluster, dlqTopicOf(group), {
      rowOf: (found) => letterRow(view, found, byBroker.get(found[0])),
      hidden: query.settled ? undefined : { nextShown },
      empty: t("No dead letter is left.", "没有待处理的死信。"),
    });
    return (
      <form action={resend} class={view.mayChange ? "selecting" : undefined}>
        {answers.some(([, settlements]) => settlements === undefined) && (
          <Empty>
            {t(
              "On Apache brokers, letters stay here after a resend, until they expire.",
              "在 Apache Broker 上，死信重发后仍会保留，直至过期。",
            )}
          </Empty>
        )}
        {list}
        {view.mayChange && (
          <div class="actions sticky">
            <button type="submit" class="primary">{t("Resend the selected", "重新发送所选死信")}</button>
            <button type="submit" formaction={drop}>{t("Drop the selected", "丢弃所选死信")}</button>
          </div>
        )}
      </form>
    );
  };
  return { title, blocks: [live(head), once(() => <MessageFilter view={view} />), once(letters)] };
}

function letterRow(view: View, found: Found, settlements: Settlements | undefined) {
  const { t, ago } = view;
  const [, letter] = found;
  const settled = settlements?.at(letter.queueId, letter.queueOffset);
  return (
    <div class="letter">
      {view.mayChange && (
        <input
          type="checkbox"
          name="ids"
          value={letter.messageId}
          aria-label={`${t("Select", "选择")} ${letter.messageId}`}
        />
      )}
      {messageRow(view, found)}
      {settled && <span class="badge">{t(...STATUS_NAMES[settled.action])} {ago(settled.timeMs)}</span>}
    </div>
  );
}
