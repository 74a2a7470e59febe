// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
/** What happened in the cluster, and what was changed here. */
import type { Entry } from "../observe/journal.ts";
import { visible } from "../text/body.ts";
import { Notice, Title } from "../ui/elements.tsx";
import { live, once, type Screen } from "../ui/screen.tsx";
import { type Column, Filter, nameFilter, PagedTable } from "../ui/table.tsx";
import { Refusal, type View } from "../view.ts";
import { href } from "../web/href.ts";

type Change = NonNullable<Entry["change"]>;

const whoOf = ({ user, address }: Change) => user === undefined ? address : `${user} (${address})`;

function outcomeOf({ t }: View, { answers }: Change) {
  const failed = answers.filter(({ error }) => error !== undefined).length;
  if (failed === 0) return { isDone: true, text: t("Done", "已完成") };
  return {
    isDone: false,
    text: failed < answers.length ? t("Partly done", "部分完成") : t("Failed", "失败"),
  };
}

export function changesScreen(view: View): Screen {
  const { t, w, observer, query, dateTime } = view;
  const result = (change: Change) => {
    const { isDone, text } = outcomeOf(view, change);
    return isDone ? text : <b class="red">{text}</b>;
  };
  const columns: Column<Entry>[] = [
    [
      t("What", "事件"),
      (entry) => (
        <a href={entry.change ? href("changes", entry.id) : entry.href}>{visible(t(...entry.what))}</a>
      ),
      "long",
    ],
    [
      t("By", "操作者"),
      ({ change }) => change ? whoOf(change) : <span class="dim">{t("observed", "观察到")}</span>,
      "spare",
    ],
    [t("Result", "结果"), ({ change }) => change && result(change)],
    [w.time, ({ atMs }) => dateTime(atMs).slice(5), "n dim"],
  ];
  const table = () => {
    const matches = nameFilter(query.name);
    const rows = view.events().filter(({ what, change }) =>
      (change || !query.kind) && (matches(t(...what)) || change && matches(whoOf(change)))
    );
    return (
      <PagedTable
        view={view}
        columns={columns}
        rows={rows}
        keyOf={({ id }) => String(id)}
        empty={t("Nothing has changed yet.", "暂无变更。")}
      />
    );
  };
  const since = dateTime(observer.startedMs);
  const head = (
    <>
      <Title text={w.changes}>
        {t(
          `Since ${since}. The console's log has the changes made before.`,
          `自 ${since} 以来。更早的操作见控制台日志。`,
        )}
      </Title>
      <Filter view={view} selects={[["kind", w.type, [["", w.all], ["made", t("Made here", "在此操作")]]]]} />
    </>
  );
  return { title: w.changes, blocks: [once(() => head), live(table)] };
}

export function changeScreen(view: View): Screen {
  const { t, params, dateTime } = view;
  const entry = view.events().find(({ id }) => String(id) === params.id);
  if (!entry?.change) {
    throw new Refusal(
      "This change is not in memory, or is another user's. See the console's log.",
      "内存中没有此变更，或它属于其他用户，请查看控制台日志。",
      404,
    );
  }
  const { change } = entry;
  const title = outcomeOf(view, change).text;
  const content = (
    <div class="form">
      <Title text={title}>{dateTime(entry.atMs)} · {whoOf(change)}</Title>
      <p class="effect">{visible(t(...entry.what))}</p>
      <div class="part">
        {change.answers.map(({ peer, error, remark }) => (
          <Notice level={error === undefined ? "good" : "bad"}>
            <b>{peer}</b> {error ?? remark}
          </Notice>
        ))}
        {change.warnings?.map(({ peer, remark }) => (
          <Notice level="warn">
            <b>{peer}</b> {remark}
          </Notice>
        ))}
      </div>
      {change.details.length > 0 && <pre tabindex={0}>{visible(change.details)}</pre>}
      <div class="actions">
        <a class="button primary" href={entry.href}>{t("Continue", "继续")}</a>
      </div>
    </div>
  );
  return { title, blocks: [once(() => content)] };
}
