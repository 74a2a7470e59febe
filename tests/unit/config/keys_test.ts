// SPDX-License-Identifier: Apache-2.0
/** Compares the tables with a reflection dump of Apache 5.5.0's configuration classes. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import * as v from "valibot";
import { brokerAreas, brokerKeys } from "../../../src/config/broker_settings.ts";
import type { Key, KeyTable } from "../../../src/config/key.ts";
import { nameServerAreas, nameServerRoleKeys } from "../../../src/config/name_server_settings.ts";
import { testMachine } from "./test_machine.ts";

interface ApacheKey {
  className: string;
  name: string;
  type: string;
  fallback: string;
  important: boolean;
}

const apacheKeys: ApacheKey[] = readFileSync(new URL("apache_5_5_0_keys.tsv", import.meta.url), "utf8")
  .split("\n").filter((line) => line !== "" && !line.startsWith("#"))
  .map((line) => {
    const [className, name, type, fallback = "", important] = line.split("\t");
    return { className, name, type, fallback, important: important === "important" };
  });

/** The tables that must know a key of a class: Netty's belong to both roles. */
function tablesOf(className: string): KeyTable[] {
  if (className === "NamesrvConfig") return [nameServerRoleKeys];
  return className.startsWith("Netty") ? [brokerKeys, nameServerRoleKeys] : [brokerKeys];
}

function defaultText({ fallback }: Key): string | undefined {
  return typeof fallback === "object" ? fallback.of(testMachine, () => undefined) : fallback;
}

/**
 * Defaults that differ on purpose: values that Apache replaces or derives at startup, one where unset has its
 * own meaning, and one that would lose state in a crash.
 */
const OTHER_DEFAULT = new Set([
  "listenPort",
  "haListenPort",
  "rocketmqHome",
  "readOnlyCommitLogStorePaths",
  "inSyncReplicas",
  "transactionOpBatchInterval",
]);

test("no key of Apache 5.5.0 is missing", () => {
  assert.ok(apacheKeys.length > 500);
  const missing = apacheKeys.filter(({ className, name }) =>
    tablesOf(className).some((table) => !Object.hasOwn(table, name))
  );
  assert.deepEqual(missing, []);
});

test("defaults are those of Apache 5.5.0", () => {
  for (const { className, name, fallback } of apacheKeys) {
    if (OTHER_DEFAULT.has(name)) continue;
    for (const table of tablesOf(className)) {
      assert.equal(defaultText(table[name]) ?? "null", fallback, `${className}.${name}`);
    }
  }
});

test("a key is of the type that it has in Apache 5.5.0", () => {
  const isLong = (key: Key) => key.kind.allowed.includes("9223372036854775807");
  for (const { className, name, type } of apacheKeys) {
    for (const table of tablesOf(className)) {
      const key = table[name];
      const { allowed } = key.kind;
      assert.equal(allowed === "true or false", type === "boolean", name);
      if (type === "long") assert.ok(isLong(key), name);
      if (type === "int") assert.ok(/number|percentage/.test(allowed) && !isLong(key), name);
    }
  }
});

test("-m shows the keys that Apache 5.5.0 calls important", () => {
  const names = (keys: string[]) => [...new Set(keys)].sort();
  const important = apacheKeys.filter((key) => key.important).map(({ name }) => name);
  const ours = Object.entries(brokerKeys).filter(([, key]) => key.important).map(([name]) => name);
  assert.deepEqual(names(ours), names(important));
});

for (
  const [role, table, areas] of [["brokers", brokerKeys, brokerAreas], [
    "name servers",
    nameServerRoleKeys,
    nameServerAreas,
  ]] as const
) {
  test(`every key of ${role} is in exactly one area`, () => {
    const documented = areas.flatMap(({ keys }) => Object.keys(keys));
    assert.deepEqual(documented.toSorted(), Object.keys(table).toSorted());
  });

  test(`every key of ${role} has a valid default and, unless ignored, a description`, () => {
    for (const [name, key] of Object.entries(table as KeyTable)) {
      if (key.support !== "ignored") assert.match(key.meaning!, /^[A-Z0-9].*\.$/, name);
      const text = defaultText(key);
      if (text === undefined) continue;
      const result = v.safeParse(key.kind.schema, text);
      assert.ok(result.success, `${name}=${text}`);
      assert.equal(key.reject?.(result.output), undefined, name);
    }
  });

  test(`only supported keys of ${role} are live`, () => {
    const wrong = Object.entries(table as KeyTable).filter(([, key]) =>
      key.live && key.support !== "supported"
    );
    assert.deepEqual(wrong, []);
  });
}

test("no two keys declare the same setting", () => {
  for (const table of [brokerKeys, nameServerRoleKeys] as KeyTable[]) {
    const names = Object.values(table).flatMap((key) => Object.keys(key.toSetting?.("1") ?? {}));
    assert.ok(names.length > 10);
    assert.deepEqual(names, [...new Set(names)]);
  }
});
