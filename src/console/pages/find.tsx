// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
/** One field for topics, groups, clients, keys and ids. */
import { inParallel } from "../../base/loop/in_parallel.ts";
import type { Cluster } from "../../admin/cluster.ts";
import { canLocate, locatedOf, locateMessages } from "../../admin/messages/message_locating.ts";
import { MAX_FOUND, messageByOffsetId } from "../../admin/messages/message_search.ts";
import { ALL_TIME, findMessages } from "../../requests/messages.ts";
import { MessageHeads, messageRow } from "../messages/row.tsx";
import { locatedRow } from "../messages/whereabouts.tsx";
import type { TopicState } from "../observe/topics.ts";
import { visible } from "../text/body.ts";
import { count, plural } from "../text/numbers.ts";
import { Empty, Link, Section, Title } from "../ui/elements.tsx";
import { once, type Screen, unaskedText } from "../ui/screen.tsx";
import { nameFilter, PAGE_ROWS, Table } from "../ui/table.tsx";
import { moment, type View, wholeNumber } from "../view.ts";
import { href, withQuery } from "../web/href.ts";
import { byRate, groupColumns, topicColumns } from "./lists.tsx";
import { unseen } from "./subjects.ts";

const MAX_NAMES = 10;
const TOPICS_PER_SEARCH = 200;
const MAX_SUGGESTIONS = 5;
const ID = /^[0-9A-F]{32,}$/i;

export function findScreen(view: View): Screen {
  const text = view.query.q?.trim() ?? "";
  const results = text === ""
    ? []
    : [once(() => names(view, text)), once((cluster) => messages(view, cluster, text))];
  return { title: view.w.search, blocks: [once(() => form(view, text)), ...results] };
}

function form({ t, w, query }: View, text: string) {
  const field = (name: string, label: string) => (
    <input name={name} value={query[name]} placeholder={label} aria-label={label} />
  );
  return (
    <>
      <Title text={w.search} />
      <form class="filter many">
        <input
          name="q"
          type="search"
          value={text}
          placeholder={w.searchHint}
          aria-label={w.searchHint}
          autofocus={text === ""}
        />
        {field("topic", t("In all topics", "在全部主题中"))}
        {field("since", t("Since: 2h, 14:30", "起始：2h、14:30"))}
        {field("until", t("Until", "截止"))}
        <button type="submit">{w.search}</button>
      </form>
    </>
  );
}

function names(view: View, text: string) {
  const { w, observer } = view;
  const matches = (name: string) => name.toLowerCase().includes(text.toLowerCase());
  const topics = observer.userTopics.filter(({ name }) => matches(name));
  const groups = observer.listedUserGroups.filter(({ name }) => matches(name));
  const clients = observer.userGroups.flatMap(({ name, membership }) =>
    (membership?.members ?? []).map((member) => ({ ...member, group: name }))
  )
    .filter(({ clientId, clientAddr }) => matches(clientId) || matches(clientAddr));
  const all = (path: string, total: number) =>
    total > MAX_NAMES && <a href={withQuery(path, { name: text })}>{w.all} {count(total)}</a>;
  return topics.length + groups.length + clients.length > 0 && (
    <div class="stack">
      {topics.length > 0 && (
        <Section title={w.topics} more={all("/topics", topics.length)}>
          <Table columns={topicColumns(view)} rows={topics.slice(0, MAX_NAMES)} />
        </Section>
      )}
      {groups.length > 0 && (
        <Section title={w.groups} more={all("/groups", groups.length)}>
          <Table columns={groupColumns(view)} rows={groups.slice(0, MAX_NAMES)} />
        </Section>
      )}
      {clients.length > 0 && (
        <Section title={w.consumers}>
          <Table
            rows={clients.slice(0, PAGE_ROWS)}
            columns={[
              [
                w.client,
                ({ group, clientId }) => (
                  <a href={href("groups", group, "consumers", clientId)}>{visible(clientId)}</a>
                ),
              ],
              [w.group, ({ group }) => <Link to="groups" name={group} />, "wrap"],
              [w.address, ({ clientAddr }) => clientAddr, "spare"],
            ]}
          />
        </Section>
      )}
    </div>
  );
}

async function messages(view: View, cluster: Cluster, key: string) {
  const { t, w, query, observer } = view;
  const direct = await messageByOffsetId(cluster, key);
  if (direct) {
    return (
      <Section title={t("The message with this offset id", "该位点 ID 对应的消息")}>
        <MessageHeads view={view} second={w.topic} />
        {locatedRow(view, await locatedOf(cluster, direct))}
      </Section>
    );
  }
  const matches = nameFilter(query.topic);
  const candidates = [...observer.topics.values()].filter(({ name, kind }) =>
    (kind !== "system" || query.topic) && matches(name)
  )
    .sort((a, b) => byRate(a, b) || b.lastMessageMs - a.lastMessageMs);
  if (query.topic && candidates.length === 0 && !view.seesCluster) throw unseen(query.topic);
  const from = wholeNumber("from", query.from) ?? 0;
  const named = query.topic ? candidates.find(({ name }) => name === query.topic) : undefined;
  const isLocated = (!query.topic || named !== undefined) && await canLocate(cluster);
  const topics = !isLocated ? candidates.slice(from, from + TOPICS_PER_SEARCH) : named ? [named] : candidates;
  const { rows, isCut } = isLocated
    ? await askBrokers(view, cluster, named?.name, key)
    : await askIndexes(view, cluster, topics, key);
  const unasked = cluster.failures.map(({ peer }) => peer);
  const asked = `${count(topics.length)} / ${count(candidates.length)}`;
  return (
    <Section
      title={ID.test(key)
        ? t("Messages with this id", "该 ID 对应的消息")
        : t("Messages with this key", "该 Key 对应的消息")}
    >
      {rows.length > 0 && <MessageHeads view={view} second={w.topic} />}
      {rows}
      {rows.length === 0 &&
        (unasked.length > 0 ? <Empty>{unaskedText(view, unasked)}</Empty> : nothingFound(view, topics, key))}
      <p class="pages">
        <span hidden={isLocated || candidates.length === 0}>
          {t(
            `Searched the index of ${count(topics.length)} of ${
              plural(candidates.length, "topic")
            }, the busiest first`,
            `已查询 ${asked} 个主题的索引，繁忙的优先`,
          )}
        </span>
        {isCut && (
          <span>
            {t(
              "There may be more: narrow the time or the topics.",
              "可能还有更多结果，请缩小时间或主题范围。",
            )}
          </span>
        )}
        {!isLocated && from + topics.length < candidates.length && (
          <a href={withQuery("/find", { ...query, from: from + topics.length })}>
            {t("Search the next topics", "继续搜索其余主题")}
          </a>
        )}
      </p>
    </Section>
  );
}

/** @returns rows, newest first */
async function askBrokers(view: View, cluster: Cluster, topic: string | undefined, key: string) {
  const range = { fromMs: moment(view, view.query.since), toMs: moment(view, view.query.until) };
  const { messages, isCut } = await locateMessages(cluster, { key, topic, ...range }, {});
  const rows = messages.toReversed().slice(0, PAGE_ROWS).map((located) => locatedRow(view, located));
  return { rows, isCut: isCut || messages.length > PAGE_ROWS };
}

/** For a pattern of topics, and for Apache brokers: one query for each topic. @returns rows, newest first */
async function askIndexes(view: View, cluster: Cluster, topics: readonly TopicState[], key: string) {
  const range = {
    fromMs: moment(view, view.query.since) ?? ALL_TIME.fromMs,
    toMs: moment(view, view.query.until) ?? ALL_TIME.toMs,
  };
  // The observer's brokers sign with the console's account; these sign as the reader.
  const readers = await cluster.readers();
  const places = topics.flatMap(({ name, configs }) => {
    return readers.filter((broker) => configs.some(([one]) => one.name === broker.name)).map((broker) => ({
      topic: name,
      broker,
    }));
  });
  const found = await inParallel(places, async ({ topic, broker }) => {
    const ask = (isUniqueKey: boolean) =>
      cluster.attempt(
        broker,
        () => findMessages(broker, { topic, key, isUniqueKey, maxCount: MAX_FOUND, ...range }),
      );
    const byKey = await ask(false);
    const messages = byKey?.length === 0 && ID.test(key) ? await ask(true) : byKey;
    return (messages ?? []).map((message) => ({
      atMs: message.storeTimestampMs,
      row: messageRow(view, [broker.name, message], { showsTopic: true }),
    }));
  });
  const rows = found.flat().sort((a, b) => b.atMs - a.atMs).map(({ row }) => row);
  return {
    rows: rows.slice(0, PAGE_ROWS),
    isCut: rows.length > PAGE_ROWS || found.some(({ length }) => length >= MAX_FOUND),
  };
}

function nothingFound({ t, observer, dateTime, user }: View, topics: readonly TopicState[], text: string) {
  const earliest = [...observer.brokers.values()].map(({ state }) => state?.earliestMessageMs ?? 0).filter((
    ms,
  ) => ms > 0);
  const since = dateTime(Math.min(...earliest));
  const wider = topics.filter(({ stored, kind }) => stored && kind === "user").slice(0, MAX_SUGGESTIONS);
  return (
    <Empty>
      {t("None found. A key or id must match exactly.", "未找到。Key 或 ID 必须完全一致。")}
      {user !== undefined &&
        t(" The search covers only topics that you may read.", "仅搜索你有权读取的主题。")}
      {earliest.length > 0 && t(` Stored messages reach back to ${since}.`, `现存消息最早到 ${since}。`)}
      {wider.length > 0 && t(" Search bodies and properties in: ", "可在以下主题中搜索消息体和属性：")}
      {wider.map((
        { name },
        index,
      ) => [index > 0 && ", ", <a href={`${withQuery(href("topics", name), { text })}#messages`}>{name}</a>])}
    </Empty>
  );
}
