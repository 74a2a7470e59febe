// SPDX-License-Identifier: Apache-2.0
/** Pushed metrics, as OpenTelemetry's own service code decodes them. */
import assert from "node:assert/strict";
import { MetricsPush } from "../../src/broker/metrics/otlp/push.ts";
import { Buckets } from "../../src/broker/stats/buckets.ts";
import type { Family } from "../../src/base/metric_family.ts";
import { AdminApi, Producer } from "../../src/client/mod.ts";
import { opensslMissing, withAuthority } from "../harness/certificates.ts";
import { startTestCluster } from "../harness/cluster.ts";
import { logged } from "../harness/logged.ts";
import { ManualClock } from "../harness/manual_clock.ts";
import { testUnless } from "../harness/skips.ts";
import { until } from "../harness/until.ts";
import { Child } from "../harness/processes/child.ts";
import { freePort } from "../harness/processes/ports.ts";
import { PYTHON_ENV, PYTHON_SOURCE, whyNoPython } from "./python_packages.ts";

const skip = whyNoPython();
const test = testUnless(skip);
const options = { timeout: 300_000 };

async function startCollector(port: number, ...tls: string[]) {
  const spawn = { name: "collector", cwd: PYTHON_SOURCE, env: PYTHON_ENV };
  const child = new Child("python3", ["collector.py", String(port), ...tls], spawn);
  /** The metrics of each request. */
  const requests: unknown[][] = [];
  child.onLine((line) => {
    if (line.startsWith("{")) requests.push(JSON.parse(line).resourceMetrics[0].scopeMetrics[0].metrics);
  });
  await child.waitForLine(/^ready/);
  const named = (name: string) => requests.flat().filter((metric) => metric.name === name);
  return { requests, named, child, [Symbol.asyncDispose]: () => child.kill() };
}

const dataOf = (metric: unknown) => metric.sum ?? metric.gauge ?? metric.histogram;
const labelsOf = (point: unknown) =>
  Object.fromEntries(point.attributes.map((one: unknown) => [one.key, one.value]));

function pusher(origin: string, more: Partial<ConstructorParameters<typeof MetricsPush>[0]> = {}) {
  const state = { count: 0, sizes: new Buckets([10]), clock: new ManualClock() };
  const families: Family[] = [
    { name: "sent_total", help: "", type: "counter", samples: () => [{ labels: {}, value: state.count }] },
    { name: "size", help: "", type: "histogram", samples: () => state.sizes.samples({}) },
  ];
  const push = new MetricsPush({
    families,
    origin,
    labels: {},
    clock: state.clock,
    headers: { authorization: "Bearer a:b" },
    maxSamples: 10,
    maxPoints: 10,
    intervalMs: 1e9,
    timeoutMs: 60_000,
    inDelta: true,
    trustCertPath: undefined,
    ...more,
  });
  return { state, push: () => push.push() };
}

test("a broker pushes Apache's names and types, in parts, and once more when it stops", options, async () => {
  const port = await freePort();
  await using collector = await startCollector(port);
  const cluster = await startTestCluster(
    "metricsExporterType=OTLP_GRPC",
    `metricsGrpcExporterTarget=http://127.0.0.1:${port}`,
    "metricsGrpcExporterHeader=Authorization:Bearer a:b",
    "metricGrpcExporterIntervalInMills=3600000",
    "metricGrpcExporterTimeOutInMills=60000",
    "metricsExportBatchMaxDataPoints=7",
    "metricsLabel=team:订单",
  );
  const producer = new Producer({ nameServers: cluster.nameServer.address, group: "senders" });
  const admin = new AdminApi(cluster.broker.address);
  try {
    assert.equal(cluster.broker.metricsPort, undefined);
    await admin.createTopic("Orders", 1);
    for (let n = 0; n < 3; n++) await producer.send({ topic: "Orders", body: "x".repeat(2000) });
  } finally {
    admin.close();
    producer.stop();
    await cluster.stop();
  }
  await until(() => collector.named("rocketmq_storage_size").length > 0);
  assert.equal(collector.named("rocketmq_storage_size")[0].unit, "bytes");
  const [{ sum }] = collector.named("rocketmq_messages_in_total");
  assert.deepEqual([sum.isMonotonic, sum.aggregationTemporality], [
    true,
    "AGGREGATION_TEMPORALITY_CUMULATIVE",
  ]);
  const [point] = sum.dataPoints;
  assert.equal(point.asInt, "3");
  assert.ok(BigInt(point.startTimeUnixNano) <= BigInt(point.timeUnixNano));
  assert.deepEqual(labelsOf(point), {
    cluster: { stringValue: "DefaultCluster" },
    node_type: { stringValue: "broker" },
    node_id: { stringValue: "broker-a" },
    team: { stringValue: "订单" },
    topic: { stringValue: "Orders" },
    message_type: { stringValue: "normal" },
    is_system: { boolValue: false },
  });
  const [sizes] = collector.named("rocketmq_message_size")[0].histogram.dataPoints;
  assert.deepEqual([sizes.count, sizes.bucketCounts.slice(0, 3)], ["3", ["0", "3", "0"]]);
  assert.deepEqual(sizes.explicitBounds.slice(0, 2), [1024, 4096]);
  assert.equal(sizes.bucketCounts.length, sizes.explicitBounds.length + 1);
  assert.equal(collector.requests[0].flatMap((metric) => dataOf(metric).dataPoints).length, 7);
});

test("deltas make up for a killed collector, which costs two log lines", options, async () => {
  const port = await freePort();
  const { state, push } = pusher(`http://127.0.0.1:${port}`);
  const grow = async (count: number) => {
    state.count += count;
    state.sizes.add(20, Math.abs(count));
    state.clock.advance(1000);
    await push();
  };
  const lines = await logged(async () => {
    await using first = await startCollector(port);
    await grow(5);
    await until(() => first.requests.length === 1);
    await first.child.kill();
    await grow(2);
    await grow(1);
    await using second = await startCollector(port);
    await grow(1);
    await grow(-6);
    await until(() => second.requests.length === 2);
    const [before] = first.named("sent_total")[0].sum.dataPoints;
    const [after, restarted] = second.named("sent_total").map(({ sum }) => sum.dataPoints[0]);
    assert.deepEqual([before.asInt, after.asInt, restarted.asInt], ["5", "4", "3"]);
    assert.equal(after.startTimeUnixNano, before.timeUnixNano);
    const { aggregationTemporality, dataPoints: [{ bucketCounts, sum }] } = second.named("size")[0].histogram;
    assert.deepEqual([aggregationTemporality, bucketCounts, sum], ["AGGREGATION_TEMPORALITY_DELTA", [
      "0",
      "4",
    ], 80]);
  }, "info");
  assert.equal(lines.length, 2);
  assert.match(lines[0], /can't be pushed to http:.*ECONNREFUSED/);
  assert.match(lines[1], /pushed to .* again/);
});

testUnless(skip, opensslMissing)(
  "TLS is verified, and a refusal is logged with its reason",
  options,
  () =>
    withAuthority(async (ca) => {
      const [port, { certPath, keyPath }] = [await freePort(), ca.issue("collector")];
      await using collector = await startCollector(port, certPath, keyPath);
      const logOf = async (more: Parameters<typeof pusher>[1]) =>
        String(
          await logged(pusher(`https://127.0.0.1:${port}`, { trustCertPath: ca.certPath, ...more }).push),
        );
      assert.match(await logOf({ trustCertPath: undefined }), /certificate|issuer/i);
      assert.match(await logOf({ headers: {} }), /gRPC status 16: wrong token/);
      const headers = { authorization: "Bearer a:b", "x-reject": "1" };
      assert.match(await logOf({ headers }), /rejected 2 data points: too old/);
      assert.equal(await logOf({}), "");
      await until(() => collector.requests.length === 1);
    }),
);

testUnless(skip, opensslMissing)(
  "a broker pushes deltas to a collector of a private authority",
  options,
  () =>
    withAuthority(async (ca) => {
      const [port, { certPath, keyPath }] = [await freePort(), ca.issue("collector")];
      await using collector = await startCollector(port, certPath, keyPath);
      const cluster = await startTestCluster(
        "metricsExporterType=OTLP_GRPC",
        `metricsGrpcExporterTarget=127.0.0.1:${port}`,
        `metricsGrpcExporterTrustCertPath=${ca.certPath}`,
        "metricsGrpcExporterHeader=Authorization:Bearer a:b",
        "metricGrpcExporterTimeOutInMills=60000",
        "metricsInDelta=true",
      );
      // The broker pushes when it stops.
      await cluster.stop();
      const sums = () => collector.requests.flat().flatMap((metric) => metric.sum ?? []);
      await until(() => sums().length > 0);
      assert.equal(sums()[0].aggregationTemporality, "AGGREGATION_TEMPORALITY_DELTA");
    }),
);
