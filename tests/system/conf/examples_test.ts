// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { brokerKeys } from "../../../src/config/broker_config.ts";

const EXAMPLES = new URL("../../../examples/", import.meta.url);
const read = (path: string) => readFileSync(new URL(path, EXAMPLES), "utf8");

test("the commands of the examples' README provide every key and jar that the examples name", () => {
  const sources = readdirSync(EXAMPLES, { recursive: true, encoding: "utf8" }).filter((path) =>
    /\.(ts|java)$/.test(path)
  );
  const names = sources.flatMap((path) => read(path).match(/(?<=`|\{@code )[\w-]+/g) ?? []);
  const keys = names.filter((name) => brokerKeys[name]?.fallback === "false");
  assert.ok(keys.includes("enablePropertyFilter"));
  for (const key of keys) assert.ok(read("broker.conf").includes(`\n${key}=true\n`), key);
  assert.match(read("java/pom.xml"), /<artifactId>rocketmq-tools</);
  assert.match(read("README.md"), /start -c examples\/broker.conf.*mvn -q -f examples\/java /s);
});
