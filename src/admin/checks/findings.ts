// SPDX-License-Identifier: Apache-2.0
/** The results of health checks, as codes with values that can be told in English and Chinese. */
import { rmqCommand } from "../../base/text/command_line.ts";
import { formatBytes } from "../../base/text/format_bytes.ts";
import { durationTexts } from "../duration_texts.ts";

export type Language = "en" | "zh";
export type FindingState = "ok" | "warning" | "problem";

/**
 * `{name}` stands for a value, `{name:time}` for one in ms, `{name:count}` for one with separators, `{name:size}`
 * for bytes, and `{name|one|many}` for the word that goes with that number. Values in a command, which stands in
 * backticks, are quoted for a shell.
 */
export type Texts = readonly [en: string, zh: string];

interface FindingKind {
  readonly state: FindingState;
  readonly subject: Texts;
  readonly finding: Texts;
  readonly advice?: Texts;
}

type Values = Readonly<Record<string, string | number>>;

/** The names in the placeholders of a text. */
type NamesIn<T> = T extends `${string}{${infer Name}}${infer Rest}`
  ? (Name extends `${infer Plain}:${string}` ? Plain : Exclude<Name, `${string}|${string}`>) | NamesIn<Rest>
  : never;

/** A missing value does not compile. */
export type ValuesOf<K extends FindingKind> =
  & Values
  & Record<NamesIn<Extract<K[keyof K], Texts>[number]>, string | number>;

export interface Finding<Code extends string = string> {
  readonly code: Code;
  readonly state: FindingState;
  /** The subject in English, on which scripts match. */
  readonly check: string;
  readonly values: Values;
  /** A sentence that follows the finding. */
  readonly reason?: Texts;
}

export interface FindingText {
  readonly subject: string;
  readonly finding: string;
  /** What to do about it. */
  readonly advice?: string;
}

/** Makes and describes findings of the given kinds, whose keys are the codes. */
export function catalog<const Kinds extends Record<string, FindingKind>>(kinds: Kinds) {
  return {
    found<Code extends keyof Kinds & string>(code: Code, values: ValuesOf<Kinds[Code]>): Finding<Code> {
      const { state, subject } = kinds[code];
      return { code, state, check: fillIn(subject, "en", values), values };
    },
    describe({ code, values, reason }: Finding<keyof Kinds & string>, language: Language): FindingText {
      const { subject, finding, advice } = kinds[code];
      return {
        subject: fillIn(subject, language, values),
        finding: fillIn(finding, language, values) +
          (reason === undefined ? "" : language === "zh" ? `。${reason[1]}` : `. ${reason[0]}`),
        ...advice && { advice: fillIn(advice, language, values) },
      };
    },
  };
}

const PLACEHOLDER = /`rmq ([^`]*)`|\{(\w+)(?::(time|count|size)|\|(.*?)\|(.*?))?\}/g;

function filledCommand(command: string, values: Values): string {
  const names = Array.from(command.matchAll(/\{(\w+)\}/g), ([, name]) => name);
  if (names.length === 0) return `rmq ${command}`;
  return rmqCommand(command.split(/\{\w+\}/), ...names.map((name) => values[name]));
}

export function fillIn([en, zh]: Texts, language: Language, values: Values = {}): string {
  return (language === "zh" ? zh : en).replace(PLACEHOLDER, (_, command, name, format, one, many) => {
    if (command !== undefined) return `\`${filledCommand(command, values)}\``;
    const value = values[name];
    if (format === "time") return durationTexts(Number(value))[language === "zh" ? 1 : 0];
    if (format === "size") return formatBytes(Number(value));
    if (format === "count") return value.toLocaleString("en");
    if (one === undefined) return String(value);
    return value === 1 ? one : many;
  });
}
