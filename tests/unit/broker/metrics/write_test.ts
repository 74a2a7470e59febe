// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { gauge } from "../../../../src/base/metric_family.ts";
import { metricsPage } from "../../../../src/broker/metrics/page.ts";
import { writeMetrics } from "../../../../src/broker/metrics/metrics.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryBroker, memoryBrokerConfig } from "../../../harness/memory_broker.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { turns } from "../../../harness/until.ts";

test("each sample is a line of the log, every interval", async () => {
  const clock = new ManualClock();
  let value = 0;
  const families = [
    gauge("a_number", "Counts", () => ++value),
    gauge("another", "Is", () => 7, { of: "it" }),
  ];
  const page = await metricsPage({ families, labels: { cluster: "C" }, maxSamples: 10, clock });
  const lines = await logged(async () => {
    const writing = writeMetrics(page, clock, 10_000);
    clock.advance(10_000);
    await turns(3);
    clock.advance(10_000);
    await turns(3);
    writing.stop();
  }, "info");
  const another = 'another{cluster="C",of="it"} 7';
  assert.deepEqual(lines.map((line) => line.replace('of="it",cluster="C"', 'cluster="C",of="it"')), [
    ...['a_number{cluster="C"} 1', another],
    ...['a_number{cluster="C"} 2', another],
  ]);
  assert.equal(clock.timerCount, 0);
});

test("a rendering failure is logged and retried", async () => {
  const clock = new ManualClock();
  const page = { contentType: "", text: () => Promise.reject(new Error("no page")) };
  const lines = await logged(async () => {
    const writing = writeMetrics(page, clock, 10_000);
    clock.advance(10_000);
    await turns(2);
    writing.stop();
  });
  assert.match(lines.join(), /the metrics can't be written, will retry: .*no page/);
});

test("a broker with metricsExporterType=LOG writes its metrics, and opens no port for them", async () => {
  const clock = new ManualClock();
  const config = memoryBrokerConfig(["metricsExporterType=LOG", "metricLoggingExporterIntervalInMills=5000"]);
  const broker = (await MemoryBroker.start(config, new MemoryFiles(), clock))!;
  const lines = await logged(async () => {
    clock.advance(5000);
    await turns(5);
  }, "info");
  const sample = lines.find((line) => line.startsWith("rocketmq_broker_permission{"));
  assert.match(sample ?? lines.join("\n"), /cluster="DefaultCluster".*\} 6$/);
  await broker.stop();
  assert.equal(clock.timerCount, 0);
});
