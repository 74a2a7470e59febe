// SPDX-License-Identifier: Apache-2.0
/** What every change declares: its form, its preview, and how it is applied. */
import {
  type Answers,
  type Broker,
  type BrokerChoice,
  type Cluster,
  memberName,
} from "../../admin/cluster.ts";
import type { ConfigChange } from "../../admin/config_change.ts";
import { brokerName } from "../messages/wanted.ts";
import type { Answer } from "../observe/journal.ts";
import type { Text } from "../text/locale.ts";
import { UNKNOWN } from "../text/numbers.ts";
import type { Choice } from "../ui/elements.tsx";
import { moment, Refusal, type View, wholeNumber } from "../view.ts";

export interface Field {
  readonly name: string;
  readonly label: string;
  readonly kind?: "number" | "lines" | "flag" | "password";
  readonly choices?: readonly Choice[];
  readonly value?: string | number | undefined;
  readonly hint?: string;
  readonly isRequired?: boolean;
  /** Folded away under "More". */
  readonly isRare?: boolean;
}

export type Difference = readonly [name: string, before: string | number, after: string | number];

/** The preview of a change. Its effect and differences are logged, so they hold no bodies or secrets. */
export interface Plan {
  readonly effect: Text;
  readonly differences?: readonly Difference[];
  readonly warnings?: readonly (string | false)[];
  /** Shown but not logged. */
  readonly sample?: string;
  /** If this differs at the confirmation, the preview comes again. Default: effect and differences. */
  readonly basis?: unknown;
  /** Apply the plan that was shown, not the one made at the confirmation. */
  readonly isPinned?: true;
  /** For what cannot be undone: the name that the reader must type. */
  readonly nameToType?: string | undefined;
  /** For what no broker checks, such as requests to Apache's name servers. */
  readonly needsSuper?: boolean;
  /** Where to go afterwards. Default: where the reader came from. */
  readonly next?: string;
  apply(cluster: Cluster): Promise<Answer[]>;
}

export interface Change {
  readonly title: string;
  /** Default: the parent of the form's path. */
  readonly back?: string;
  readonly fields: readonly Field[];
  /** Changes nothing. */
  plan(input: Input, cluster: Cluster): Promise<Plan>;
}

/** The changes, by path. */
export type Changes = Readonly<Record<string, (view: View) => Change>>;

/** A submitted form. Empty fields are undefined; invalid ones throw a Refusal that names their label. */
export class Input {
  /** The time of the preview, so that "2h ago" means the same at the confirmation. */
  readonly nowMs: number;
  readonly #view: View;
  readonly #fields: readonly Field[];
  readonly #form: URLSearchParams;

  constructor(view: View, fields: readonly Field[], form: URLSearchParams, nowMs: number) {
    this.#view = view;
    this.#fields = fields;
    this.#form = form;
    this.nowMs = nowMs;
    for (const { name, choices, isRequired } of fields) {
      const value = isRequired ? this.required(name) : this.text(name);
      const isOffered = choices?.some((choice) =>
        value === (typeof choice === "string" ? choice : choice[0])
      ) ?? true;
      if (value !== undefined && !isOffered) {
        throw this.invalid(
          name,
          `"${value}" is not one of the choices.`,
          `“${value}”不在可选范围内。`,
        );
      }
    }
  }

  invalid(name: string, english: string, chinese: string): Refusal {
    return new Refusal(`${this.#label(name)}: ${english}`, `${this.#label(name)}：${chinese}`);
  }

  /** The text as it was typed. Browsers send line breaks as CR LF. */
  exact(name: string): string {
    return this.#form.getAll(name).join("\n").replaceAll("\r\n", "\n");
  }

  /** Keeps a value from being shown in the form again. */
  erase(name: string): void {
    this.#form.delete(name);
  }

  text(name: string): string | undefined {
    return this.exact(name).trim() || undefined;
  }

  required(name: string): string {
    const text = this.text(name);
    if (text === undefined) throw this.invalid(name, "a value is required.", "不能为空。");
    return text;
  }

  number(name: string, min = 0, max = 2 ** 31 - 1): number | undefined {
    return wholeNumber(this.#label(name), this.text(name), min, max);
  }

  flag(name: string): boolean | undefined {
    return this.text(name) === undefined ? undefined : this.text(name) === "true";
  }

  moment(name: string): number | undefined {
    return moment(this.#view, this.text(name), this.nowMs);
  }

  words(name: string): string[] {
    return this.exact(name).split(/[\s,]+/).filter(Boolean);
  }

  /** Lines of the form `name=value`. */
  pairs(name: string): Map<string, string> {
    return new Map(
      this.exact(name).split("\n").flatMap((line, index) => {
        if (line.trim() === "") return [];
        const [, key, value] = /^([^=]+)=(.*)$/.exec(line.trim()) ?? [];
        if (key === undefined) {
          throw this.invalid(
            name,
            `line ${index + 1} is not name=value.`,
            `第 ${index + 1} 行应为 name=value。`,
          );
        }
        return [[key.trim(), value.trim()] as const];
      }),
    );
  }

  get choice(): BrokerChoice {
    return { cluster: this.text("cluster"), broker: brokerName(this.text("broker")) };
  }

  #label(name: string): string {
    return this.#fields.find((field) => field.name === name)?.label ?? name;
  }
}

/** Empty unless there are several clusters. */
export function clusterField({ observer: { clusterNames }, w }: View): Field[] {
  return clusterNames.length > 1
    ? [{ name: "cluster", label: w.cluster, choices: [["", w.all], ...clusterNames] }]
    : [];
}

/** The fields behind `Input.choice`. */
export function choiceFields(view: View): Field[] {
  const { observer, w } = view;
  const names = new Set([...observer.brokers.values()].map(({ broker }) => broker.name));
  return [...clusterField(view), {
    name: "broker",
    label: w.broker,
    choices: [["", w.all], ...names],
    isRare: true,
  }];
}

/** Yes, no, or left as it is. */
export function switchField({ t, w }: View, name: string, label: string, current: boolean): Field {
  const now = current ? w.yes : w.no;
  return {
    name,
    label,
    choices: [["", t(`unchanged (${now})`, `不变（${now}）`)], ["true", w.yes], ["false", w.no]],
    isRare: true,
  };
}

/** The value to fill in; empty, which changes nothing, if brokers differ. */
export function common<T>(values: readonly T[]): T | undefined {
  return new Set(values).size === 1 ? values[0] : undefined;
}

export function namesOf(brokers: readonly Broker[]): string {
  return brokers.map(memberName).join(", ");
}

export async function answersOf(results: Promise<Answers<Broker | string, unknown>>): Promise<Answer[]> {
  return (await results).map(([peer, answer]) => {
    return {
      peer: typeof peer === "string" ? peer : memberName(peer),
      remark: typeof answer === "string" ? answer : undefined,
    };
  });
}

/** One line per changed setting, or per setting and broker where brokers differ. @throws Refusal if none */
export function differencesOf<C>(
  changes: readonly ConfigChange<C>[],
  valuesOf: (config: C) => Record<string, unknown>,
): Difference[] {
  const all = changes.flatMap(({ broker, before, after }) => {
    const [old, fresh] = [before === undefined ? {} : valuesOf(before), valuesOf(after)];
    return Object.keys({ ...old, ...fresh }).filter((name) => old[name] !== fresh[name])
      .map((name) => ({
        broker,
        name,
        from: String(old[name] ?? UNKNOWN),
        to: String(fresh[name] ?? UNKNOWN),
      }));
  });
  if (all.length === 0) throw new Refusal("This would change nothing.", "没有任何变化。");
  return [...Map.groupBy(all, ({ name, from, to }) => JSON.stringify([name, from, to])).values()].map(
    (same) => {
      const [{ name, from, to }] = same;
      return [
        same.length === changes.length ? name : `${name} (${namesOf(same.map(({ broker }) => broker))})`,
        from,
        to,
      ];
    },
  );
}
