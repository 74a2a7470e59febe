// SPDX-License-Identifier: Apache-2.0
/** Warnings about a valid configuration that probably does not do what its author expects. */
import { resolve } from "node:path";
import * as v from "valibot";
import { printable } from "../base/text/printable.ts";
import { type GivenValues, textFinder, textsOf } from "./given.ts";
import type { KeyTable } from "./key.ts";
import type { Machine } from "./machine.ts";
import { nearestName } from "../base/text/near_name.ts";
import { writeProperty } from "./properties_file.ts";
import type { Role } from "./role.ts";
import { strayData } from "./stray_data.ts";

/** Keys that tutorials set although RocketMQ has none of them, with the fixed name of each file in the store. */
const FIXED_PATHS: ReadonlyMap<string, string> = new Map([
  ["storePathConsumeQueue", "consumequeue"],
  ["storePathConsumerQueue", "consumequeue"],
  ["storePathIndex", "index"],
  ["storeCheckpoint", "checkpoint"],
  ["abortFile", "abort"],
]);

const VARIABLE = /\$\{[^}]+\}|^\$\w+/;
const PATH_VARIABLE = /^~(?=\/|$)|\$\w+|\$\{[^}/]+\}/;

/** Warns about entries that are valid but probably mistakes. */
export function misleading(
  { keys, fileKey }: Role<KeyTable>,
  given: ReadonlyMap<string, GivenValues>,
): string[] {
  return [...given].flatMap(([name, { value, javaValue, place, hiddenLine }]) => {
    const warnings = [];
    if (hiddenLine !== undefined) {
      warnings.push(`${place}: ${name} overrides a different value on line ${hiddenLine}.`);
    }
    if (!Object.hasOwn(keys, name) || keys[name].secret || name === fileKey) return warnings;
    const [variable] = (keys[name].kind.unit === "path" ? PATH_VARIABLE : VARIABLE).exec(
      value,
    ) ?? [];
    if (variable !== undefined) {
      const remedy = keys[name].kind.unit === "path" ? "use the full path" : "write the value itself";
      warnings.push(`${place}: ${name}=${value}: ${variable} is not expanded; ${remedy}.`);
    }
    if (keys[name].support !== "ignored" && javaValue?.trim() !== value) {
      warnings.push(
        `${place}: Apache RocketMQ reads this line differently, because it has characters outside ASCII. ` +
          `Both read ${writeProperty(name, value)} the same way.`,
      );
    } else if (/^true\s+$/i.test(javaValue ?? "")) {
      warnings.push(
        `${place}: ${name} is true; Apache RocketMQ reads it as false because of the blank after it.`,
      );
    }
    return warnings;
  });
}

/** `~` is $HOME here and the account's home in Java. They differ under sudo and in containers. */
export function inOtherHome(
  role: Role<KeyTable>,
  given: ReadonlyMap<string, GivenValues>,
  machine: Machine,
): string[] {
  const [name] = role.dataKeys;
  if (given.has(name) || machine.accountDirectory === undefined) return [];
  const under = (homeDirectory: string) => textFinder(role.keys, given, { ...machine, homeDirectory })(name)!;
  const used = under(machine.homeDirectory);
  const other = strayData(under(machine.accountDirectory), used);
  return other === undefined ? [] : [
    `${name} defaults to ${used} because of $HOME, but ${other}, which Apache RocketMQ would use, has data. ` +
    `Set ${name} to the one that you mean.`,
  ];
}

export function unknownWarning(
  role: Role<KeyTable>,
  name: string,
  place: string,
  store: string | undefined,
): string {
  if (Object.hasOwn(role.foreign.keys, name)) {
    return `${place}: ${name} is a key of ${role.foreign.title}; ${role.title} ignore it.`;
  }
  const fixedPath = FIXED_PATHS.get(name);
  if (fixedPath !== undefined && store !== undefined) {
    return `${place}: ${name} has no effect, as in Apache RocketMQ: ` +
      `the path is ${resolve(store, fixedPath)}, under storePathRootDir.`;
  }
  const near = nearestName(name, Object.keys(role.keys));
  const hint = near === undefined ? "" : `; did you mean ${near}?`;
  const caution = near?.startsWith("mappedFileSize") ? " An existing store must keep its file sizes." : "";
  return `${place}: ${printable(name)} is not a known key${hint}${caution}`;
}

/** One warning that names every ignored key set to a non-default value. */
export function withoutEffect(
  keys: KeyTable,
  values: Readonly<Record<string, unknown>>,
  texts: ReadonlyMap<string, string>,
  given: ReadonlyMap<string, GivenValues>,
  machine: Machine,
): string[] {
  const defaults = textsOf(keys, new Map(), machine);
  const isDefault = (name: string) => {
    const text = defaults.get(name);
    if (text === undefined) return false;
    const standard = v.safeParse(keys[name].kind.schema, text);
    return standard.success && JSON.stringify(standard.output) === JSON.stringify(values[name]);
  };
  const found = Object.entries(keys)
    .filter(([name, key]) => key.support === "ignored" && given.has(name) && !isDefault(name));
  const named = found.map(([name, key]) => (key.secret ? name : `${name}=${texts.get(name)}`));
  const reasons = found.map(([name, { meaning }]) => meaning === undefined ? "" : ` ${name}: ${meaning}`);
  return named.length === 0
    ? []
    : [`These keys have no effect in rmq: ${named.join(", ")}.${reasons.join("")}`];
}
