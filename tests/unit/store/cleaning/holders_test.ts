// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { draft, openStore, temporaryDirectory } from "../../../harness/store.ts";
import { until } from "../../../harness/until.ts";

test("a store closes while a holder waits for a slave that never answers, and keeps the file", async (t) => {
  const directory = temporaryDirectory();
  t.after(() => directory.remove());
  const store = await openStore(directory.path, {
    fileReservedHours: 0,
    cleanIntervalMs: 10,
    consumeQueueFlushIntervalMs: 10,
    consumeQueueFlushThoroughIntervalMs: 10,
  });
  let isCarrying = false;
  const carryForward = () => new Promise<void>(() => isCarrying = true);
  store.holders.add({ name: "things", firstNeededOffset: () => 0, carryForward });
  while (store.maxPhysicalOffset <= store.logFileBytes) store.append(draft("T", "x".repeat(500)));
  await store.flush();
  await until(() => (store.deleteExpiredFiles(), isCarrying));
  await store.close();
  assert.equal(store.minPhysicalOffset, 0);
});
