// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
/** The two pages of a change: its form and its preview. Both work without the script. */
import type { Child } from "hono/jsx";
import { visible } from "../text/body.ts";
import { count } from "../text/numbers.ts";
import { Notice, Options, Title } from "../ui/elements.tsx";
import { type Column, PAGE_ROWS, Table } from "../ui/table.tsx";
import type { View } from "../view.ts";
import type { Change, Difference, Field, Plan } from "./change.ts";

export function backOf({ path }: View, { back }: Change): string {
  return back ?? path.slice(0, path.lastIndexOf("/"));
}

function control({ name, kind, choices, isRequired }: Field, value: string) {
  if (choices) {
    return (
      <select name={name}>
        <Options choices={choices} chosen={value} />
      </select>
    );
  }
  switch (kind) {
    case "lines":
      // Browsers drop the first line break of a text area.
      return <textarea name={name} rows={4} required={isRequired} spellcheck={false}>{`\n${value}`}
      </textarea>;
    case "flag":
      return <input type="checkbox" name={name} value="true" checked={value === "true"} />;
    case "password":
      return <input type="password" name={name} required={isRequired} autocomplete="new-password" />;
    default:
      return (
        <input
          name={name}
          value={value}
          required={isRequired}
          inputmode={kind && "numeric"}
          autocomplete="off"
          autocapitalize="none"
        />
      );
  }
}

export function changeForm(view: View, change: Change, values: URLSearchParams, problems?: Child) {
  const { t } = view;
  const valueOf = ({ name, value }: Field) =>
    values.has(name) ? values.getAll(name).join("\n") : String(value ?? "");
  const labelled = (field: Field) => (
    <label class={field.kind}>
      <span>{field.label}</span>
      {control(field, valueOf(field))}
      {field.hint && <small>{field.hint}</small>}
    </label>
  );
  const rare = change.fields.filter(({ isRare }) => isRare);
  return (
    <form class="form" method="post" action={view.path}>
      <Title text={change.title} />
      {problems}
      <div class="fields">{change.fields.filter(({ isRare }) => !isRare).map(labelled)}</div>
      {rare.length > 0 && (
        <details open={rare.some((field) => valueOf(field) !== String(field.value ?? ""))}>
          <summary>{t("More", "更多")}</summary>
          <div class="fields">{rare.map(labelled)}</div>
        </details>
      )}
      <div class="actions">
        <button type="submit" class="primary">{t("Preview", "预览")}</button>
        <a class="button" href={backOf(view, change)}>{t("Cancel", "取消")}</a>
      </div>
    </form>
  );
}

export function previewForm(view: View, change: Change, plan: Plan, token: string, problems: Child) {
  const { t, w } = view;
  const { effect, warnings = [], differences = [], sample, nameToType } = plan;
  const columns: Column<Difference>[] = [
    [w.name, ([name]) => name],
    [w.before, ([, before]) => before, "n wrap dim"],
    [w.after, ([, , after]) => after, "n wrap"],
  ];
  const gone = [...view.observer.brokers].filter(([, { isGone }]) => isGone).map(([name]) => name).join(", ");
  const hidden = differences.length - PAGE_ROWS;
  return (
    <form class="form" method="post" action={view.path}>
      <Title text={change.title}>{t("Preview. Nothing has changed yet.", "预览：尚未做任何更改。")}</Title>
      {problems}
      <p class="effect">{visible(t(...effect))}</p>
      {warnings.map((warning) => warning && <Notice level="warn">{warning}</Notice>)}
      {gone && !view.params.broker && (
        <Notice level="warn">
          {t(
            `Offline, and therefore left out: ${gone}.`,
            `以下 Broker 已离线，不在此次变更范围内：${gone}。`,
          )}
        </Notice>
      )}
      <Table columns={columns} rows={differences.slice(0, PAGE_ROWS)} />
      {hidden > 0 && <p class="dim">{t(`And ${count(hidden)} more.`, `另有 ${count(hidden)} 项。`)}</p>}
      {sample && <pre tabindex={0}>{visible(sample)}</pre>}
      {nameToType !== undefined && (
        <label>
          {t(
            `This cannot be undone. Type ${nameToType} to confirm.`,
            `此操作无法撤销。请输入 ${nameToType} 以确认。`,
          )}
          <input name="typed" required autocomplete="off" autocapitalize="none" />
        </label>
      )}
      <input type="hidden" name="confirmed" value={token} />
      <div class="actions">
        <button type="submit" class={nameToType === undefined ? "primary" : "primary danger"}>
          {t("Confirm", "确认")}
        </button>
        {change.fields.length > 0 && (
          <button type="submit" name="edit" formnovalidate>{t("Edit", "修改")}</button>
        )}
        <a class="button" href={backOf(view, change)}>{t("Cancel", "取消")}</a>
      </div>
    </form>
  );
}
