// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { until } from "../../../harness/until.ts";
import { contentsOf, facts, grow, withDirectories } from "./backup_steps.ts";

/** Leaves three flushed messages, and three later ones of which a power cut has spoilt the first. */
async function crashed(store: string, spoil: (log: Buffer, body: string) => void): Promise<string[]> {
  const flushed = await grow(store, 3, {}, 30);
  const flushedMs = Date.now();
  const checkpoint = readFileSync(join(store, "checkpoint"));
  await until(() => Date.now() > flushedMs);
  const [body] = await grow(store, 3, {}, 30);
  const path = join(store, "commitlog", "0".repeat(20));
  const log = readFileSync(path);
  spoil(log, body);
  writeFileSync(path, log);
  writeFileSync(join(store, "checkpoint"), checkpoint);
  writeFileSync(join(store, "abort"), "");
  return flushed;
}

/** From the start of a record to its body, with addresses of IPv4. */
const HEAD_BYTES = 88;
const DAMAGES = {
  "a hole": (log: Buffer, body: string) => log.fill(0, log.indexOf(body) - HEAD_BYTES, log.indexOf(body)),
  "a torn body": (log: Buffer, body: string) => log.fill(0, log.indexOf(body), log.indexOf(body) + 8),
};

for (const [name, spoil] of Object.entries(DAMAGES)) {
  test(`a backup after a power cut ends before ${name} in the unflushed log`, () =>
    withDirectories(async (store, backups, target) => {
      const flushed = await crashed(store, spoil);
      await facts("backup", store, backups);
      await facts("restore", backups, target);
      assert.deepEqual(await contentsOf(target), flushed);
    }));
}
