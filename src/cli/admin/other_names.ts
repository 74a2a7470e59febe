// SPDX-License-Identifier: Apache-2.0
/** The names that people know from other tools. */
import { FAMILIES } from "./families.ts";
import { ALIASES } from "./mqadmin/aliases.ts";

const SYNONYMS: readonly (readonly string[])[] = [
  ["list", "ls"],
  ["delete", "rm", "remove", "del"],
  ["create", "add"],
  ["update", "edit"],
  ["show", "status", "describe", "info"],
  ["send", "produce", "publish", "pub"],
  ["use", "select"],
];

/** The one of `names` that `word` stands for; otherwise `word`. */
export function commandName(word: string, names: readonly string[]): string {
  if (names.includes(word)) return word;
  return SYNONYMS.find((words) => words.includes(word))?.find((name) => names.includes(name)) ?? word;
}

/** The commands that `word` may mean when it is typed without its family, as in `rmq ls topics`. */
export async function commandsMeant(word: string, next = ""): Promise<string[]> {
  if (word === "mqadmin") return ["rmq admin"];
  const alias = ALIASES.find(({ name }) => name.toLowerCase() === word.toLowerCase());
  if (alias !== undefined) return [`rmq admin ${alias.name}`, `rmq ${alias.command}`];
  const named = FAMILIES.filter(({ name }) => next === name || next === `${name}s`);
  const meant = [];
  for (const family of named.length > 0 ? named : FAMILIES) {
    const names = (await family.load()).map(({ name }) => name);
    const name = commandName(word, names);
    if (names.includes(name)) meant.push(`rmq ${family.name} ${name}`);
  }
  return meant;
}
