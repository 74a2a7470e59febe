// SPDX-License-Identifier: Apache-2.0
import * as v from "valibot";
import { ConfigError, type ConfigProblem } from "./config_error.ts";
import type { Key, KeyTable, ValuesOf } from "./key.ts";
import type { Machine } from "./machine.ts";
import { nearestName } from "./near_name.ts";

/** A source of keys, such as a file or `--set`. */
export interface Source {
  /** Shown in errors and warnings. */
  readonly name: string;
  readonly entries: readonly { readonly key: string; readonly value: string; readonly line?: number }[];
}

/** How a broker or a name server is configured. */
export interface Role<K extends KeyTable, S = unknown> {
  /** In the plural: `brokers`. */
  readonly title: string;
  readonly keys: K;
  /** Keys of the other role, to recognise a mix-up. */
  readonly foreign: { readonly title: string; readonly keys: KeyTable };
  /** The key that reports the path of the configuration file. */
  readonly fileKey: string;
  /** Keys that can't be changed over the network, whatever `configBlackList` says. */
  readonly unchangeable: readonly string[];
  /** Finds values that are valid alone but conflict with each other. */
  contradiction?(values: ValuesOf<K>): { key: string; reason: string } | undefined;
  toSettings(values: ValuesOf<K>): S;
}

export interface Resolved<K extends KeyTable> {
  readonly values: ValuesOf<K>;
  /** Every key that has a value, defaults included, in the table's order; then the unknown ones. */
  readonly texts: ReadonlyMap<string, string>;
  readonly warnings: readonly string[];
}

/**
 * Fills in defaults, checks and converts every key. Later sources win over earlier ones, later lines over
 * earlier ones; only the text that wins is checked.
 *
 * @throws ConfigError listing every problem
 */
export function resolve<K extends KeyTable>(
  role: Role<K>,
  sources: readonly Source[],
  machine: Machine,
): Resolved<K> {
  const given = winners(sources);
  const texts = textsOf(role.keys, given, machine);
  const { values, problems } = checkedValues(role, texts, given);
  if (problems.length > 0) throw new ConfigError(problems);

  const unknown = [...given.keys()].filter((name) => !Object.hasOwn(role.keys, name));
  for (const name of unknown) texts.set(name, given.get(name)!.value);
  const warnings = [
    ...misleading(role.keys, given),
    ...unknown.map((name) => unknownWarning(role, name, given.get(name)!)),
    ...withoutEffect(role.keys, values, texts, given, machine),
  ];
  return { values: values as ValuesOf<K>, texts, warnings };
}

/** The unvalidated text of one key, or its default. */
export function textOfKey(
  keys: KeyTable,
  name: string,
  sources: readonly Source[],
  machine: Machine,
): string | undefined {
  return textFinder(keys, winners(sources), machine)(name);
}

interface Given {
  value: string;
  place: string;
  /** Index among the entries of all sources. */
  position: number;
  /** An earlier line of the same file that sets a different value. */
  hiddenLine?: number | undefined;
}

function winners(sources: readonly Source[]): Map<string, Given> {
  const given = new Map<string, Given>();
  let position = 0;
  for (const { name, entries } of sources) {
    for (const { key, value, line } of entries) {
      const place = line === undefined ? name : `${name}:${line}`;
      const hidden = entries.find((other) => other.key === key && other.value !== value);
      given.set(key, { value, place, position: position++, hiddenLine: hidden?.line });
    }
  }
  return given;
}

/** Warns about entries that are valid but probably mistakes. */
function misleading(keys: KeyTable, given: ReadonlyMap<string, Given>): string[] {
  return [...given].flatMap(([name, { value, place, hiddenLine }]) => {
    const warnings = [];
    if (hiddenLine !== undefined) {
      warnings.push(`${place}: ${name} overrides a different value on line ${hiddenLine}.`);
    }
    const [, variable] = /^\s*(~|\$\w+|\$\{[^}/]+\})(?:\/|$)/.exec(value) ?? [];
    if (variable !== undefined && Object.hasOwn(keys, name) && keys[name].kind.unit === "path") {
      warnings.push(`${place}: ${name}=${value}: ${variable} is not expanded; use the full path.`);
    }
    return warnings;
  });
}

function textFinder(keys: KeyTable, given: ReadonlyMap<string, Given>, machine: Machine) {
  return function textOf(name: string): string | undefined {
    const fallback = keys[name]?.fallback;
    return given.get(name)?.value ?? (typeof fallback === "object" ? fallback.of(machine, textOf) : fallback);
  };
}

function textsOf(keys: KeyTable, given: ReadonlyMap<string, Given>, machine: Machine): Map<string, string> {
  const textOf = textFinder(keys, given, machine);
  const texts = new Map<string, string>();
  for (const name of Object.keys(keys)) {
    const text = textOf(name);
    if (text !== undefined) texts.set(name, text);
  }
  return texts;
}

function checkedValues<K extends KeyTable>(
  { keys, contradiction }: Role<K>,
  texts: ReadonlyMap<string, string>,
  given: ReadonlyMap<string, Given>,
) {
  const problems: ConfigProblem[] = [];
  const complain = (name: string, what: string) => {
    const place = given.get(name)?.place ?? placeOfDefault(keys[name]);
    problems.push({ place, key: name, message: `${name}=${texts.get(name)} ${what}.` });
  };
  const position = ({ key }: ConfigProblem) => given.get(key!)?.position ?? -1;
  const result = v.safeParse(schemaOf(keys), Object.fromEntries(texts));
  for (const issue of result.issues ?? []) complain(String(issue.path![0].key), issue.message);
  const broken = new Set(problems.map(({ key }) => key));
  const values = result.output as Record<string, unknown>;
  for (const [name, { reject }] of Object.entries(keys)) {
    if (reject === undefined || values[name] === undefined || broken.has(name)) continue;
    const reason = reject(values[name]);
    if (reason !== undefined) complain(name, `is rejected: ${reason}`);
  }
  const contradicted = problems.length > 0 ? undefined : contradiction?.(values as ValuesOf<K>);
  if (contradicted !== undefined) complain(contradicted.key, `is rejected: ${contradicted.reason}`);
  return { values, problems: problems.sort((a, b) => position(a) - position(b)) };
}

/** Only a computed default can be invalid, such as one from the environment. */
function placeOfDefault({ fallback }: Key): string {
  return typeof fallback === "object" ? `default (${fallback.words})` : "default";
}

function schemaOf(keys: KeyTable) {
  return v.object(
    Object.fromEntries(Object.entries(keys).map(([name, { kind }]) => [name, v.optional(kind.schema)])),
  );
}

function unknownWarning(role: Role<KeyTable>, name: string, { place }: Given): string {
  if (Object.hasOwn(role.foreign.keys, name)) {
    return `${place}: ${name} is a key of ${role.foreign.title}; ${role.title} ignore it.`;
  }
  const near = nearestName(name, Object.keys(role.keys));
  return `${place}: ${name} is not a known key${near === undefined ? "" : `; did you mean ${near}?`}`;
}

/** One warning that names every ignored key set to a non-default value. */
function withoutEffect(
  keys: KeyTable,
  values: Readonly<Record<string, unknown>>,
  texts: ReadonlyMap<string, string>,
  given: ReadonlyMap<string, Given>,
  machine: Machine,
): string[] {
  const defaults = textsOf(keys, new Map(), machine);
  const isDefault = (name: string) => {
    const text = defaults.get(name);
    if (text === undefined) return false;
    const standard = v.safeParse(keys[name].kind.schema, text);
    return standard.success && JSON.stringify(standard.output) === JSON.stringify(values[name]);
  };
  const named = Object.entries(keys)
    .filter(([name, key]) => key.support === "ignored" && given.has(name) && !isDefault(name))
    .map(([name, key]) => (key.secret ? name : `${name}=${texts.get(name)}`));
  return named.length === 0 ? [] : [`These keys have no effect in rmq: ${named.join(", ")}.`];
}
