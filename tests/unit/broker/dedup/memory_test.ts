// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { RecentTable } from "../../../../src/broker/dedup/recent_table.ts";
import fc from "../../../harness/fast_check.ts";
import { page, sample } from "../../../harness/metrics.ts";
import { sendRequest } from "../../../harness/requests.ts";
import { grpcTest } from "../../grpc/world.ts";
import { createTopic, keyed } from "./steps.ts";

test("the table returns the newest unexpired entries of a hash, like a list of its capacity", () => {
  const step = fc.record({
    hash: fc.integer({ min: -40, max: 40 }).map((seed) => Math.imul(seed, 0x9e3779b1)),
    lifeSeconds: fc.nat(30),
    passSeconds: fc.nat(1),
  });
  fc.assert(fc.property(fc.array(step, { maxLength: 300, size: "max" }), (steps) => {
    const table = new RecentTable(28 * 20);
    const entries: { hash: number; offset: number; expiry: number }[] = [];
    let now = 1000;
    for (const [index, { hash, lifeSeconds, passSeconds }] of steps.entries()) {
      now += passSeconds;
      if (index % 7 === 0) table.dropExpired(now);
      const expected = entries.slice(-20).filter((one) => one.hash === hash && one.expiry >= now).reverse();
      assert.deepEqual(table.offsetsOf(hash, now), expected.slice(0, 8).map(({ offset }) => offset));
      entries.push({ hash, offset: 2 ** 40 + index, expiry: now + lifeSeconds });
      table.add(hash, 2 ** 40 + index, now + lifeSeconds, now);
    }
  }));
});

grpcTest("a full table forgets the oldest messages, and the metrics show it", [
  "dedupMaxMemory=1120",
  "metricsExporterType=PROM",
  "metricsPromExporterPort=0",
  "metricsPromExporterHost=127.0.0.1",
], async ({ admin, cluster }) => {
  await createTopic(admin);
  const offsetOf = async (index: number) =>
    Number(
      (await admin.peer.request(sendRequest(keyed(`K${index}`, "a")), admin.timeoutMs)).fields!.queueOffset,
    );
  for (let index = 0; index < 45; index++) await offsetOf(index);
  assert.deepEqual([await offsetOf(5), await offsetOf(44), await offsetOf(4)], [5, 44, 45]);
  const metrics = await page(cluster);
  const names = ["rmq_dedup_repeats_total", "rmq_dedup_evicted_total", "rmq_dedup_memory_used_ratio"];
  assert.deepEqual(names.map((name) => Number(sample(metrics, name).value)), [2, 6, 1]);
});
