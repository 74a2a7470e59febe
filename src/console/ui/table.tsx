// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
/** Tables and lists. Filtering, sorting and paging happen here, so a browser never gets more than a page. */
import type { Child } from "hono/jsx";
import { matcher } from "../../admin/names.ts";
import { count } from "../text/numbers.ts";
import { type View, wholeNumber } from "../view.ts";
import { withQuery } from "../web/href.ts";
import { type Choice, Empty, Options, shown } from "./elements.tsx";

export const PAGE_ROWS = 100;

/** Styles: `n` is a number, `spare` is left out on phones, `wrap` may take several lines. */
export type Column<T> = readonly [head: string, cell: (row: T) => Child, style?: string];

interface TableProps<T> {
  /** The first column names the row. */
  readonly columns: readonly Column<T>[];
  readonly rows: readonly T[];
  /** Identifies a row across updates. */
  readonly keyOf?: (row: T) => string;
  readonly empty?: string;
}

export function Table<T>({ columns, rows, keyOf, empty }: TableProps<T>) {
  if (rows.length === 0) return empty ? <Empty>{empty}</Empty> : null;
  const cells = (row: T) =>
    columns.map(([, cell, style], index) => {
      const content = shown(cell(row));
      return index === 0 ? <th scope="row" class={style}>{content}</th> : <td class={style}>{content}</td>;
    });
  return (
    <table>
      <thead>
        <tr>{columns.map(([head, , style]) => <th class={style}>{head}</th>)}</tr>
      </thead>
      <tbody>{rows.map((row) => <tr data-key={keyOf?.(row)}>{cells(row)}</tr>)}</tbody>
    </table>
  );
}

/** One page of a table; the parameter `from` holds its first row. */
export function PagedTable<T>({ view, rows, ...table }: TableProps<T> & { view: View }) {
  const { t, w, path, query } = view;
  const wanted = wholeNumber("from", query.from) ?? 0;
  const from = wanted < rows.length ? wanted : 0;
  const to = Math.min(rows.length, from + PAGE_ROWS);
  const link = (first: number) => withQuery(path, { ...query, from: first > 0 ? first : undefined });
  return (
    <>
      <Table {...table} {...query.name ? { empty: w.noMatch } : {}} rows={rows.slice(from, to)} />
      {to - from < rows.length && (
        <p class="pages">
          <span>{count(from + 1)}–{count(to)} / {count(rows.length)}</span>
          {from > 0 && <a href={link(from - PAGE_ROWS)}>{t("Previous", "上一页")}</a>}
          {to < rows.length && <a href={link(to)}>{t("Next", "下一页")}</a>}
        </p>
      )}
    </>
  );
}

/** Matches a part of a name, or a pattern with `*` and `?`. */
export function nameFilter(pattern = ""): (name: string) => boolean {
  return matcher(pattern.trim() || undefined);
}

export type Select = readonly [name: string, label: string, choices: readonly Choice[]];

/** The form above a list. The script applies it while the reader types. */
export function Filter({ view: { w, query }, selects = [] }: { view: View; selects?: readonly Select[] }) {
  return (
    <form class="filter" data-typing>
      <input
        name="name"
        type="search"
        value={query.name}
        aria-label={w.filter}
        placeholder={w.filter}
        autocomplete="off"
      />
      {selects.map(([name, label, choices]) => (
        <select name={name} aria-label={label}>
          <Options choices={choices} chosen={query[name]} />
        </select>
      ))}
      <noscript>
        <button type="submit">{w.show}</button>
      </noscript>
    </form>
  );
}
