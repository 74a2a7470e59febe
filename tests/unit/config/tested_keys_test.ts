// SPDX-License-Identifier: Apache-2.0
/** Every key that has an effect needs a test that fails if the key is ignored. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { brokerKeys } from "../../../src/config/broker_settings.ts";
import type { Key } from "../../../src/config/key.ts";
import { nameServerRoleKeys } from "../../../src/config/name_server_settings.ts";

const TESTS = fileURLToPath(new URL("../..", import.meta.url));
/** These folders test how keys are parsed, or measure. */
const NOT_OF_BEHAVIOUR = /^(unit\/config|bench|tools)\/|node_modules/;
const COMMENTS = /^\s*\/\*[^]*?\*\/|(^|\s)\/\/.*/gm;

test("every supported key is named in a test of behaviour", () => {
  const paths = readdirSync(TESTS, { recursive: true, encoding: "utf8" })
    .filter((path) => path.endsWith(".ts") && !NOT_OF_BEHAVIOUR.test(path));
  const words = new Set(
    paths.flatMap((path) =>
      readFileSync(join(TESTS, path), "utf8").replaceAll(COMMENTS, "").match(/\w+(\.\w+)*/g) ?? []
    ),
  );
  const keys = Object.entries<Key>({ ...brokerKeys, ...nameServerRoleKeys });
  const untested = keys.filter(([name, { support }]) => support === "supported" && !words.has(name));
  assert.deepEqual(untested.map(([name]) => name), []);
});
