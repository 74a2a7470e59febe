// SPDX-License-Identifier: Apache-2.0
/** Borderless tables, aligned by display width. */
import { printable } from "../../base/text/printable.ts";
import stringWidth from "string-width";

export interface Column {
  /** One upper-case word, so that `awk` splits the heading like the rows. */
  readonly head: string;
  /** Right-aligned. */
  readonly isNumber?: true;
  /** May be truncated on a narrow terminal. */
  readonly isFlexible?: true;
  /** May be dropped on a narrow terminal, rightmost first. */
  readonly isOptional?: true;
}

export type Cell = string | number | { readonly text: string; readonly colour: Colour };

export interface Table {
  readonly columns: readonly Column[];
  readonly rows: readonly (readonly Cell[])[];
}

type Paint = (text: string, ...how: Colour[]) => string;

const GAP = 2;
/** Optional columns are dropped before a flexible column shrinks below this width. */
const MIN_FLEXIBLE_WIDTH = 32;
/** The minimum once no optional column is left. */
const LAST_FLEXIBLE_WIDTH = 10;

/** @param terminalColumns undefined for unlimited width */
export function layOut(table: Table, terminalColumns: number | undefined, paint: Paint): string {
  const texts = table.rows.map((row) => row.map(textOf));
  let shown = table.columns.map((_, index) => index);
  const widths = table.columns.map(({ head }) => head.length);
  for (const row of texts) {
    for (const [index, text] of row.entries()) widths[index] = Math.max(widths[index], widthOf(text));
  }
  if (terminalColumns !== undefined) shown = fit(table.columns, widths, terminalColumns);
  const line = (cells: readonly string[], colours: readonly (Colour | undefined)[]) => {
    const parts = shown.map((index, at) => {
      const isLast = at === shown.length - 1;
      return cell(cells[index], widths[index], table.columns[index], isLast, colours[index], paint);
    });
    return `${parts.join(" ".repeat(GAP)).trimEnd()}\n`;
  };
  const head = line(table.columns.map((column) => column.head), table.columns.map(() => "bold"));
  return head + table.rows.map((row, at) => line(texts[at], row.map(colourOf))).join("");
}

/** Shrinks `widths` until a row fits, if possible. @returns the indexes of the remaining columns */
function fit(columns: readonly Column[], widths: number[], terminalColumns: number): number[] {
  let shown = columns.map((_, index) => index);
  const excess = () => shown.reduce((sum, index) => sum + widths[index] + GAP, -GAP) - terminalColumns;
  const least = (index: number) =>
    columns[index].isFlexible ? Math.min(widths[index], MIN_FLEXIBLE_WIDTH) : widths[index];
  const leastExcess = () => shown.reduce((sum, index) => sum + least(index) + GAP, -GAP) - terminalColumns;
  while (leastExcess() > 0) {
    const dropped = shown.findLast((index) => columns[index].isOptional);
    if (dropped === undefined) break;
    shown = shown.filter((index) => index !== dropped);
  }
  while (excess() > 0) {
    const widest = shown.filter((index) => columns[index].isFlexible && widths[index] > LAST_FLEXIBLE_WIDTH)
      .sort((a, b) => widths[b] - widths[a])[0];
    if (widest === undefined) break;
    widths[widest]--;
  }
  return shown;
}

function cell(
  text: string,
  width: number,
  column: Column,
  isLast: boolean,
  colour: Colour | undefined,
  paint: Paint,
): string {
  const cut = cutMiddle(text, width);
  const painted = colour === undefined ? cut : paint(cut, colour);
  const padding = " ".repeat(Math.max(0, width - widthOf(cut)));
  if (column.isNumber) return padding + painted;
  return isLast ? painted : painted + padding;
}

const ASCII = /^[\x20-\x7e]*$/;

/** Display width. Most cells are ASCII names, which skip the slow measurement. */
export function widthOf(text: string): number {
  return ASCII.test(text) ? text.length : stringWidth(text);
}

const segmenter = new Intl.Segmenter();

/** Truncates in the middle with `…`, because names often differ only at the end. */
export function cutMiddle(text: string, width: number): string {
  if (widthOf(text) <= width) return text;
  const tailWidth = Math.floor((width - 1) / 3);
  const segments = [...segmenter.segment(text)].map(({ segment }) => segment);
  let tail = "";
  while (widthOf(segments.at(-1)! + tail) <= tailWidth) tail = segments.pop()! + tail;
  const head = cutTo(segments.join(""), width - widthOf(tail));
  return head + tail;
}

/** Truncates at the end with `…`. */
export function cutTo(text: string, width: number): string {
  if (widthOf(text) <= width) return text;
  let cut = "";
  let left = width - 1;
  for (const { segment } of segmenter.segment(text)) {
    left -= widthOf(segment);
    if (left < 0) break;
    cut += segment;
  }
  return `${cut}…`;
}

function textOf(cell: Cell): string {
  return printable(typeof cell === "object" ? cell.text : String(cell));
}

function colourOf(cell: Cell): Colour | undefined {
  return typeof cell === "object" ? cell.colour : undefined;
}

export type Colour = "red" | "yellow" | "green" | "cyan" | "dim" | "bold";
