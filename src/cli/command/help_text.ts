// SPDX-License-Identifier: Apache-2.0
import type { Surroundings } from "./command.ts";
import { wrap } from "./text.ts";

/** Longer lines are hard to read, however wide the terminal is. */
const MAX_COLUMNS = 110;
/** With less space than this, a description goes below its option. */
const MIN_TEXT_COLUMNS = 24;

/** Prints a help text as wide as the terminal allows. */
export function printHelp({ print, terminal }: Pick<Surroundings, "print" | "terminal">, text: string): void {
  print(fitHelp(text, Math.min(terminal?.columns ?? MAX_COLUMNS, MAX_COLUMNS)));
}

/** Like `printHelp`, to standard error, for a command line that lacks its command. */
export function printUsage({ complain, terminal }: Surroundings, text: string): void {
  printHelp({ print: complain, terminal }, text);
}

/** Wraps long lines, keeping option descriptions aligned. */
export function fitHelp(text: string, columns: number): string {
  const lines = text.split("\n");
  if (lines.every((line) => line.length <= columns)) return text;
  return unwrap(lines).map((line) => line.length <= columns ? line : wrapLine(line, columns)).join("\n");
}

/** Joins lines that were wrapped by hand. */
function unwrap(lines: readonly string[]): string[] {
  const whole: string[] = [];
  for (const line of lines) {
    const last = whole.at(-1);
    const indent = indentOf(line);
    if (last && line !== "" && textColumn(last) === indent && (indent === 0 || indent > indentOf(last))) {
      whole[whole.length - 1] = `${last} ${line.trimStart()}`;
    } else whole.push(line);
  }
  return whole;
}

function wrapLine(line: string, columns: number): string {
  const at = textColumn(line);
  if (columns - at >= MIN_TEXT_COLUMNS) {
    return line.slice(0, at) + wrap(line.slice(at), " ".repeat(at), columns).slice(at);
  }
  const below = indentOf(line) + 4;
  return `${line.slice(0, at).trimEnd()}\n${wrap(line.slice(at), " ".repeat(below), columns)}`;
}

/** The column at which an option's description starts; for other lines, the indentation. */
function textColumn(line: string): number {
  return /^ *\S.*? {2,}(?=\S)/.exec(line)?.[0].length ?? indentOf(line);
}

function indentOf(line: string): number {
  return line.length - line.trimStart().length;
}
