// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
/** The messages of a topic: the filter, a page of rows, and the rows that arrive. */
import type { Child } from "hono/jsx";
import { inParallel } from "../../base/loop/in_parallel.ts";
import type { Cluster } from "../../admin/cluster.ts";
import { messagesBetween, type Source } from "../../admin/messages/message_reading.ts";
import type { Found } from "../../admin/messages/message_search.ts";
import { rmqCommand } from "../../base/text/command_line.ts";
import { isDlqTopic } from "../../protocol/message/retry_topic.ts";
import { sum } from "../observe/history.ts";
import type { TopicState } from "../observe/topics.ts";
import { count, plural } from "../text/numbers.ts";
import { Empty, Options } from "../ui/elements.tsx";
import type { Screen } from "../ui/screen.tsx";
import type { View } from "../view.ts";
import { href, withQuery } from "../web/href.ts";
import { MessageHeads, messageRow } from "./row.tsx";
import { cursorOf, MAX_WINDOW, parseCursor, scanBack } from "./scan.ts";
import { selectionOf, wantedSources } from "./wanted.ts";

const PAGE_MESSAGES = 30;
/** Per second: nobody reads more. */
const MAX_NEW_ROWS = 5;

const isLive = ({ query }: View) => !query.until && !query.offset && !query.before;
const isSearch = ({ query }: View) => Boolean(query.tags || query.text || query.sql);

export function MessageFilter({ view, topic }: { view: View; topic?: TopicState }) {
  const { t, w, query } = view;
  const field = (name: string, label: string, hint = label) => (
    <input name={name} value={query[name]} placeholder={label} aria-label={label} title={hint} />
  );
  const queues = topic?.queues.map(({ broker, queueId }) => `${broker}/${queueId}`) ?? [];
  const liveLabel = t("Live", "实时");
  return (
    <>
      {topic && (
        <div class="bar" id="messages">
          <h2>{w.messages}</h2>
          {isLive(view)
            ? (
              <button
                id="live"
                type="button"
                aria-pressed="true"
                data-live={liveLabel}
                data-paused={t("Paused", "已暂停")}
              >
                {liveLabel}
              </button>
            )
            : <a href={view.path}>{t("Back to the latest", "回到最新")}</a>}
          <span
            id="skipped"
            class="dim"
            data-text={isSearch(view)
              ? t("more arrived too fast to search or show", "条消息到达过快，未搜索或未显示")
              : t("more arrived", "条未显示")}
          >
          </span>
        </div>
      )}
      <form class="filter many" action="#messages">
        {field("text", t("Body or property contains", "消息体或属性包含"))}
        {field("tags", w.tag, "paid || shipped")}
        {field("since", t("Since: 2h, 14:30", "起始：2h、14:30"), w.timeHint)}
        {field("until", t("Until", "截止"), w.timeHint)}
        {topic && (
          <>
            <select name="queue" aria-label={w.queue}>
              <Options choices={[["", t("All queues", "全部队列")], ...queues]} chosen={query.queue} />
            </select>
            {field("offset", t("Up to offset", "截止位点"))}
            {field("sql", "SQL92", "amount > 100")}
          </>
        )}
        {query.settled && <input type="hidden" name="settled" value={query.settled} />}
        <button type="submit">{w.show}</button>
      </form>
    </>
  );
}

interface ListOptions {
  readonly rowOf?: (found: Found) => Child;
  readonly hidden?: {
    /** The first offset from `offset` on whose message is listed. */
    nextShown(source: Source, offset: number): number;
  } | undefined;
  /** What to say of a list without messages. */
  readonly empty?: string | undefined;
}

export async function messageList(
  view: View,
  cluster: Cluster,
  topic: string,
  { rowOf = (found) => messageRow(view, found), hidden, empty: none }: ListOptions = {},
) {
  const { t, w, query, path } = view;
  const sources = await wantedSources(view, cluster, topic);
  for (const source of sources) source.offset = hidden?.nextShown(source, source.offset) ?? source.offset;
  const { items, scanned, cursor } = await scanBack(
    cluster,
    sources,
    {
      ...selectionOf(view),
      isHidden: (source, offset) => (hidden?.nextShown(source, offset) ?? offset) > offset,
    },
    PAGE_MESSAGES,
    ([{ name }, message]) => rowOf([name, message]),
  );
  const total = sum(sources, ({ offset, endOffset }) => Math.max(0, endOffset - offset));
  const empty = Object.values(query).some(Boolean) ? <Empty>{view.w.noMatch}</Empty> : (
    <Empty
      commands={topic.startsWith("%") || none !== undefined
        ? undefined
        : [rmqCommand`message send ${topic} hello -n ${cluster.nameServers.join(";")}`]}
    >
      {none ?? t("No message yet.", "暂无消息。")}
    </Empty>
  );
  return (
    <div>
      {items.length > 0 && (
        <MessageHeads
          view={view}
          second={isDlqTopic(topic) ? t("Topic · attempts", "主题 · 尝试次数") : `${w.queue} · ${w.offset}`}
        />
      )}
      <div id="rows" data-cursor={cursorOf(sources)}>{items}</div>
      {items.length === 0 && cluster.failures.length === 0 && empty}
      <p class="pages">
        {isSearch(view) && (
          <span>
            {t(
              `Searched ${count(scanned)} of ${plural(total, "message")}`,
              `已搜索 ${count(scanned)} / ${count(total)} 条`,
            )}
          </span>
        )}
        {cursor && (
          <a href={`${withQuery(path, { ...query, before: cursor })}#messages`}>
            {isSearch(view) ? t("Search further back", "继续向前搜索") : t("Older messages", "更早的消息")}
          </a>
        )}
        {items.length > 0 && (
          <a href={withQuery(href("topics", topic, "export"), { ...query, before: undefined })}>
            {t("Export as JSON lines", "导出为 JSON Lines")}
          </a>
        )}
      </p>
    </div>
  );
}

/** Looks only at the last few messages of each queue, so its cost does not grow with the topic's rate. */
export function newRowsOf(view: View, topic: string): Screen["newRows"] {
  if (!isLive(view)) return undefined;
  const { filter, matches } = selectionOf(view);
  const window = isSearch(view) ? MAX_WINDOW : MAX_NEW_ROWS;
  let cursor = view.query.after ?? "";
  return async (cluster) => {
    // The page's other blocks report a deleted topic or an unreachable cluster.
    const sources = await wantedSources(view, cluster, topic).catch(() => []);
    const seenUntil = parseCursor(cursor);
    let skipped = 0;
    const found = await inParallel(sources, async (source) => {
      const first = seenUntil(source) ?? source.endOffset;
      const begin = Math.max(first, source.endOffset - window);
      const messages = await cluster.attempt(
        source.broker,
        () => messagesBetween(source, begin, source.endOffset, filter),
      );
      skipped += (messages ? begin : source.endOffset) - first;
      return (messages ?? []).filter(matches).map((message) => ({
        atMs: message.storeTimestampMs,
        row: messageRow(view, [source.broker.name, message]),
      }));
    });
    const arrived = found.flat().sort((a, b) => a.atMs - b.atMs);
    const rows = arrived.slice(-MAX_NEW_ROWS).map(({ row }) => String(row));
    if (sources.length > 0) cursor = cursorOf(sources);
    return { rows, skipped: skipped + arrived.length - rows.length, cursor };
  };
}
