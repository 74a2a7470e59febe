// SPDX-License-Identifier: Apache-2.0
import * as v from "valibot";
import { printable } from "../base/text/printable.ts";
import { ConfigError, type ConfigProblem } from "./config_error.ts";
import { type GivenValues, textFinder, textsOf, winners } from "./given.ts";
import type { Key, KeyTable, ValuesOf } from "./key.ts";
import type { Machine } from "./machine.ts";
import type { Role } from "./role.ts";
import type { Source } from "./sources.ts";
import { nearestName } from "../base/text/near_name.ts";
import { resemblesSecurityKey } from "./security_typos.ts";
import { strayData } from "./stray_data.ts";
import { typingMistake } from "./typed_value.ts";
import { inOtherHome, misleading, unknownWarning, withoutEffect } from "./warnings.ts";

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
  problems.push(...abandonedData(role, given, problems, machine));
  const unknown = [...given.keys()].filter((name) => !Object.hasOwn(role.keys, name));
  problems.push(...unknown.flatMap((name) => securityTypo(role, name, given.get(name)!) ?? []));
  if (problems.length > 0) throw new ConfigError(problems);

  for (const name of unknown) texts.set(name, given.get(name)!.value);
  const warnings = [
    ...sources.filter(({ javaEntries, entries }) => javaEntries && entries.length === 0)
      .map(({ name }) =>
        `${name} sets no keys, so the defaults apply; ${role.dataKeys[0]} is ${texts.get(role.dataKeys[0])}.`
      ),
    ...inOtherHome(role, given, machine),
    ...misleading(role, given),
    ...unknown.map((name) =>
      unknownWarning(role, name, given.get(name)!.place, texts.get("storePathRootDir"))
    ),
    ...withoutEffect(role.keys, values, texts, given, machine),
    ...role.risks?.(values as ValuesOf<K>) ?? [],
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

function checkedValues<K extends KeyTable>(
  { keys, contradiction }: Role<K>,
  texts: ReadonlyMap<string, string>,
  given: ReadonlyMap<string, GivenValues>,
) {
  const problems: ConfigProblem[] = [];
  const complain = (name: string, what: string) => {
    if (problems.some(({ key }) => key === name)) return;
    const place = given.get(name)?.place ?? placeOfDefault(keys[name]);
    const written = given.get(name)?.writtenKey ?? name;
    const entry = keys[name].secret ? written : `${written}=${printable(texts.get(name) ?? "")}`;
    problems.push({ place, key: name, message: `${entry} ${what}.` });
  };
  const position = ({ key }: ConfigProblem) => given.get(key!)?.position ?? -1;
  for (const [name, { value, isInFile }] of given) {
    const mistake = Object.hasOwn(keys, name) ? typingMistake(keys[name], value, isInFile) : undefined;
    if (mistake !== undefined) complain(name, `is rejected: ${mistake}`);
  }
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

/** A mistyped switch that is set to false asks for no protection, so a warning is enough for it. */
function securityTypo(
  { keys, foreign }: Role<KeyTable>,
  key: string,
  given: GivenValues,
): ConfigProblem | undefined {
  if (Object.hasOwn(foreign.keys, key) || /^false$/i.test(given.value)) return undefined;
  if (!resemblesSecurityKey(key, [...Object.keys(keys), ...Object.keys(foreign.keys)])) return undefined;
  const near = nearestName(key, Object.keys(keys));
  const advice = near === undefined ? "correct or remove it." : `did you mean ${near}?`;
  const message = `${printable(key)} is not a known key, but looks like a security setting; ${advice}`;
  return { place: given.place, key, message };
}

/** A server must not start empty beside its data, neither now nor after a rejected path is corrected. */
function abandonedData(
  { keys, dataKeys }: Role<KeyTable>,
  given: ReadonlyMap<string, GivenValues>,
  problems: readonly ConfigProblem[],
  machine: Machine,
): ConfigProblem[] {
  return dataKeys.filter((key) => given.has(key)).flatMap((key) => {
    const { value, javaValue, place } = given.get(key)!;
    const others = new Map([...given].filter(([name]) => name !== key));
    const isRejected = problems.some((problem) => problem.key === key);
    const path = strayData(
      javaValue ?? textFinder(keys, others, machine)(key)!,
      isRejected ? undefined : value,
    );
    if (path === undefined) return [];
    const message =
      `${key}: there is data in "${printable(path)}", where Apache RocketMQ's reading of this line ` +
      `puts it. Move the data to ${isRejected ? "the corrected path" : value} before you start.`;
    return [{ place, key, message }];
  });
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
