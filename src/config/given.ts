// SPDX-License-Identifier: Apache-2.0
/** Decides which source sets each key, and fills in the defaults. Validates nothing. */
import type { KeyTable } from "./key.ts";
import type { Machine } from "./machine.ts";
import { placeOf, type Source } from "./sources.ts";
import { trimBlanks } from "./typed_value.ts";

export interface GivenValues {
  value: string;
  /** What Java reads for this key: untrimmed ISO-8859-1. Undefined if Java would not find the key. */
  javaValue: string | undefined;
  place: string;
  writtenKey: string;
  isInFile: boolean;
  /** Index among the entries of all sources. */
  position: number;
  /** An earlier line of the same file that sets a different value. */
  hiddenLine?: number | undefined;
}

/** Later sources win over earlier ones, later lines over earlier ones. */
export function winners(sources: readonly Source[]): Map<string, GivenValues> {
  const given = new Map<string, GivenValues>();
  const javaEntries = sources.flatMap((source) => source.javaEntries ?? source.entries);
  const javaValues = new Map(javaEntries.map(({ key, value }) => [key, value]));
  let position = 0;
  for (const { name, entries, isInFile = false } of sources) {
    for (const { key, value: text, line, writtenKey = key } of entries) {
      const value = trimBlanks(text);
      const place = placeOf(name, line);
      const hiddenLine = entries.find((other) => other.key === key && trimBlanks(other.value) !== value)
        ?.line;
      given.set(key, {
        value,
        javaValue: javaValues.get(key),
        place,
        writtenKey,
        isInFile,
        position: position++,
        hiddenLine,
      });
    }
  }
  return given;
}

export function textFinder(keys: KeyTable, given: ReadonlyMap<string, GivenValues>, machine: Machine) {
  return function textOf(name: string): string | undefined {
    const fallback = keys[name]?.fallback;
    return given.get(name)?.value ?? (typeof fallback === "object" ? fallback.of(machine, textOf) : fallback);
  };
}

export function textsOf(
  keys: KeyTable,
  given: ReadonlyMap<string, GivenValues>,
  machine: Machine,
): Map<string, string> {
  const textOf = textFinder(keys, given, machine);
  const texts = new Map<string, string>();
  for (const name of Object.keys(keys)) {
    const text = textOf(name);
    if (text !== undefined) texts.set(name, text);
  }
  return texts;
}
