// SPDX-License-Identifier: Apache-2.0
/** The results of health checks, as codes with values that can be told in English and Chinese. */

export type Language = "en" | "zh";
export type FindingState = "ok" | "warning" | "problem";

/** `{name}` stands for a value, and `{name|one|many}` for the word that goes with that number. */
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
  ? Exclude<Name, `${string}|${string}`> | NamesIn<Rest>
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
    describe({ code, values }: Finding<keyof Kinds & string>, language: Language): FindingText {
      const { subject, finding, advice } = kinds[code];
      return {
        subject: fillIn(subject, language, values),
        finding: fillIn(finding, language, values),
        ...advice && { advice: fillIn(advice, language, values) },
      };
    },
  };
}

export function fillIn([en, zh]: Texts, language: Language, values: Values = {}): string {
  return (language === "zh" ? zh : en).replace(/\{(\w+)(?:\|(.*?)\|(.*?))?\}/g, (_, name, one, many) => {
    if (one === undefined) return String(values[name]);
    return values[name] === 1 ? one : many;
  });
}
