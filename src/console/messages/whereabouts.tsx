// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
/** Where a message is, and what has become of it for each group. */
import type { Located } from "../../admin/messages/message_locating.ts";
import {
  deliveryDetailTexts,
  STATUS_NAMES,
  whereaboutsTexts,
} from "../../admin/messages/whereabouts_text.ts";
import type { DeliveryState, Whereabouts } from "../../protocol/bodies/whereabouts.ts";
import { isDlqTopic } from "../../protocol/message/retry_topic.ts";
import { visible } from "../text/body.ts";
import { Empty, Link, Notice, Section } from "../ui/elements.tsx";
import { type Column, PagedTable } from "../ui/table.tsx";
import type { View } from "../view.ts";
import { href, withQuery } from "../web/href.ts";
import { messageHref, messageRow } from "./row.tsx";

const MAX_SUMMARIZED_GROUPS = 5;

function sentence({ t, dateTime }: View, { broker, whereabouts }: Located): string {
  return visible(t(...whereaboutsTexts(whereabouts, broker, dateTime)));
}

function recallLink({ t, mayChange }: View, { topic, recallHandle: handle }: Whereabouts) {
  return mayChange && handle !== undefined && (
    <a href={withQuery(href("topics", topic, "recall"), { handle })}>{t("Recall", "撤回")}</a>
  );
}

function stateName({ t }: View, { state }: DeliveryState) {
  return <b class={state === "dead" ? "red" : undefined}>{t(...STATUS_NAMES[state])}</b>;
}

/** The section of a message's page that tells where the message is. */
export function whereaboutsSection(view: View, located: Located) {
  const { t, w, dateTime } = view;
  const { broker, message, whereabouts } = located;
  const { state, place, groups, hasMoreGroups } = whereabouts;
  if (state !== "stored" && state !== "copy") {
    return <Notice level="warn">{sentence(view, located)} {recallLink(view, whereabouts)}</Notice>;
  }
  const isElsewhere = (other: DeliveryState["place"]) =>
    other !== undefined && other.physicalOffset !== message.physicalOffset;
  const text = (outcome: DeliveryState) => visible(t(...deliveryDetailTexts(outcome, dateTime)));
  const detail = (outcome: DeliveryState) => (
    <>
      {text(outcome) && `· ${text(outcome)}`}{" "}
      {isElsewhere(outcome.place) && (
        <a class="in-text" href={messageHref([outcome.broker ?? broker, outcome.place!])}>
          {isDlqTopic(outcome.place!.topic)
            ? t("Open the dead letter", "查看死信")
            : t("Open the retry", "查看重试消息")}
        </a>
      )}
    </>
  );
  const columns: Column<DeliveryState>[] = [
    [w.group, ({ group }) => <Link to="groups" name={group} />],
    [w.status, (outcome) => <>{stateName(view, outcome)} {detail(outcome)}</>, "wrap"],
  ];
  const original = isElsewhere(place) && (
    <a href={messageHref([broker, place])}>{t("Open the original", "查看原消息")}</a>
  );
  return (
    <Section title={w.groups} more={original}>
      {state === "copy" && <Empty>{sentence(view, located)}</Empty>}
      <PagedTable
        view={view}
        rows={groups}
        columns={columns}
        keyOf={({ group }) => group}
        empty={t("No group consumes this topic.", "没有消费组订阅此主题。")}
      />
      {hasMoreGroups && <Empty>{t("There are more groups.", "还有更多消费组。")}</Empty>}
    </Section>
  );
}

/** A message's row, and a line that says what has become of it. */
export function locatedRow(view: View, located: Located) {
  const { broker, message, whereabouts } = located;
  const { groups } = whereabouts;
  return (
    <div class="located">
      {messageRow(view, [broker, message], { showsTopic: true })}
      <p>
        <span>{sentence(view, located)} {recallLink(view, whereabouts)}</span>
        {groups.slice(0, MAX_SUMMARIZED_GROUPS).map((outcome) => (
          <span>{visible(outcome.group)} {stateName(view, outcome)}</span>
        ))}
        {groups.length > MAX_SUMMARIZED_GROUPS && <a href={messageHref([broker, message])}>{view.w.all}</a>}
      </p>
    </div>
  );
}
