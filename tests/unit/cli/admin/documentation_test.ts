// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { commandPages } from "../../../../src/cli/admin/documentation.ts";
import type { AdminCommand } from "../../../../src/cli/admin/command.ts";
import { FAMILIES } from "../../../../src/cli/admin/families.ts";
import { commandHelp } from "../../../../src/cli/admin/help.ts";

async function allCommands(): Promise<[path: string, command: AdminCommand][]> {
  const families = await Promise.all(FAMILIES.map(async (family) => {
    const commands = await family.load();
    return commands.map((command): [string, AdminCommand] => {
      return [family.isSingle ? family.name : `${family.name} ${command.name}`, command];
    });
  }));
  return families.flat();
}

test("the pages on commands are up to date", async () => {
  const docs = new URL("../../../../docs/", import.meta.url);
  const pages = await commandPages();
  for (const [path, text] of Object.entries(pages)) {
    assert.ok(readFileSync(new URL(path, docs), "utf8") === text, `${path}: run \`deno task docs\``);
  }
  const files = readdirSync(new URL("reference/commands", docs));
  assert.deepEqual(files.filter((name) => !Object.hasOwn(pages, `reference/commands/${name}`)), []);
});

test("every example parses", async () => {
  for (const [path, command] of await allCommands()) {
    assert.ok(command.examples.length > 0, path);
    for (const [line] of command.examples) {
      const words = wordsOf(line);
      // An example may show another command together with this one.
      const own = path.split(" ");
      if (own.some((word, at) => words[at] !== word)) continue;
      assert.doesNotThrow(() => command.parse(words.slice(own.length)), line);
    }
    assert.ok(command.examples.some(([line]) => line.startsWith(path)), `${path} has no example of its own`);
  }
});

/** Splits a command line into words, up to the first shell operator. */
function wordsOf(line: string): string[] {
  const simple = line.split(/ (?:\||>|<|&&) /)[0];
  return [...simple.matchAll(/'([^']*)'|\S+/g)].map(([word, quoted]) => quoted ?? word);
}

test("the help of every command fits a page of 118 columns, and names its options", async () => {
  for (const [path, command] of await allCommands()) {
    const help = commandHelp(path, command);
    assert.deepEqual(help.split("\n").filter((line) => line.length > 118), [], path);
    for (const name of Object.keys(command.options)) {
      assert.ok(help.includes(`--${name}`), `${path} --${name}`);
    }
  }
});

test("no two options of a command have the same letter", async () => {
  for (const [path, command] of await allCommands()) {
    const letters = Object.values(command.options).map(({ short }) => short).filter((short) =>
      short !== undefined
    );
    assert.equal(new Set(letters).size, letters.length, `${path}: ${letters}`);
  }
});
