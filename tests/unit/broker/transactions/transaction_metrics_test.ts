// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { JsonFile } from "../../../../src/broker/state/json_file.ts";
import { TransactionMetrics } from "../../../../src/broker/transactions/transaction_metrics.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";

const PATH = "/config/transactionMetrics";

let clock: ManualClock;
let files: MemoryFiles;

function open(): TransactionMetrics {
  return new TransactionMetrics(new JsonFile(files, clock, PATH), clock);
}

const stored = () => JSON.parse(new TextDecoder().decode(files.read(PATH)));

beforeEach(() => {
  clock = new ManualClock(1_795_286_603_959);
  files = new MemoryFiles();
  files.makeDirectory("/config");
});

test("open transactions are counted by topic, and kept as Apache keeps them", async () => {
  const metrics = open();
  for (const topic of ["A", "A", "A", "A", "B"]) metrics.onBegun(topic);
  metrics.onEnded("A", "COMMIT", clock.nowMs());
  metrics.onEnded("A", "ROLLBACK", clock.nowMs());
  metrics.onGivenUp("A");
  await metrics.persist();
  assert.deepEqual(stored().transactionCount, {
    A: { count: 1, timeStamp: clock.nowMs() },
    B: { count: 1, timeStamp: clock.nowMs() },
  });
  assert.deepEqual([...open().counts()], [["A", 1], ["B", 1]]);
});

test("counts continue from Apache's file", () => {
  const text = '{"dataVersion":{"counter":8,"stateVersion":0,"timestamp":1795286603959},' +
    '"transactionCount":{"Orders":{"count":3,"timeStamp":1795286603959}}}';
  files.replace(PATH, new TextEncoder().encode(text));
  assert.deepEqual([...open().counts()], [["Orders", 3]]);
});

test("an unreadable file does not prevent startup", () => {
  files.replace(PATH, new TextEncoder().encode("{"));
  assert.deepEqual([...open().counts()], []);
});

test("commits, rollbacks and commit latency are counted", () => {
  const metrics = open();
  const bornMs = clock.nowMs();
  clock.advance(61_500);
  metrics.onEnded("A", "COMMIT", bornMs);
  metrics.onEnded("A", "ROLLBACK", bornMs);
  metrics.onEnded("A", "COMMIT", bornMs + 120_000);
  const { committed, rolledBack, commitLatenciesS } = metrics.totals.get("A")!;
  assert.deepEqual([committed, rolledBack], [2, 1]);
  const counts = [...commitLatenciesS.samples({})].map(({ value }) => value);
  assert.deepEqual(counts, [1, 1, 2, 2, 2, 2, 2, 61, 2]);
});

test("drift after a crash is corrected where possible", () => {
  const metrics = open();
  metrics.add("A", -2);
  metrics.add("B", 5);
  metrics.correct(4);
  assert.deepEqual([...metrics.counts()], [["A", 0], ["B", 5]], "their topics are unknown");
  metrics.correct(4);
  assert.equal(metrics.countOf("B"), 4);
  metrics.correct(0);
  assert.deepEqual([...metrics.counts()], [["A", 0], ["B", 0]]);
});

test("topics that are gone are forgotten", async () => {
  const metrics = open();
  metrics.onBegun("A");
  metrics.onEnded("B", "COMMIT", 0);
  metrics.keepOnly((topic) => topic === "A");
  await metrics.persist();
  assert.deepEqual(Object.keys(stored().transactionCount), ["A"]);
  assert.equal(metrics.totals.size, 0);
});

test("no write is in flight when persist() resolves, even without changes", async () => {
  const metrics = open();
  metrics.onBegun("A");
  const first = metrics.persist();
  await metrics.persist();
  assert.deepEqual(files.openPaths, []);
  assert.deepEqual(files.list("/config"), ["transactionMetrics"]);
  await first;
});
