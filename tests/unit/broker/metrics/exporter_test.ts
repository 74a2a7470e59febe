// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { type BacklogOptions, backlogs } from "../../../../src/broker/metrics/exporter_backlog.ts";
import { runtimeFamilies } from "../../../../src/broker/metrics/exporter_runtime.ts";
import { AdminApi, Consumer, Producer } from "../../../../src/client/mod.ts";
import { startTestCluster } from "../../../harness/cluster.ts";
import { type Metric, page, pageWhen, sample } from "../../../harness/metrics.ts";
import { until } from "../../../harness/until.ts";

/** What the dashboards and alert rules of rocketmq-exporter ask for, without what only clients know. */
const NAMES = [
  ...["broker_tps", "broker_qps", "producer_tps", "producer_message_size", "producer_offset", "consumer_tps"],
  ...["consumer_message_size", "consumer_offset", "group_diff", "group_retrydiff", "topic_retry_offset"],
  ...["topic_dlq_offset", "group_get_latency_by_storetime"],
  ...[
    ...["commitlog_disk_ratio", "commitlog_maxoffset", "commitlog_minoffset", "commitlogdir_capacity_free"],
    ...["commitlogdir_capacity_total", "consumequeue_disk_ratio", "dispatch_behind_bytes"],
    ...["earliest_message_timestamp", "getfound_tps10", "getmiss_tps10", "gettotal_tps10"],
    ...["gettransfered_tps10", "msg_gettotal_today_now", "msg_gettotal_todaymorning"],
    ...["msg_gettotal_yesterdaymorning", "msg_put_total_today_now", "msg_puttotal_todaymorning"],
    ...["msg_puttotal_yesterdaymorning", "pull_threadpoolqueue_headwait_timemills"],
    ...["put_message_average_size", "put_message_size_total", "put_tps10"],
    ...["query_threadpoolqueue_headwait_timemills", "send_threadpoolqueue_headwait_timemills"],
    ...["pmdt_0ms", "pmdt_0to10ms", "pmdt_10to50ms", "pmdt_50to100ms", "pmdt_100to200ms", "pmdt_200to500ms"],
    ...[
      "pmdt_500to1s",
      "pmdt_1to2s",
      "pmdt_2to3s",
      "pmdt_3to4s",
      "pmdt_4to5s",
      "pmdt_5to10s",
      "pmdt_10stomore",
    ],
  ].map((name) => `brokeruntime_${name}`),
].map((name) => `rocketmq_${name}`);

const PAIRS = ["metricsExporterType=PROM", "metricsPromExporterPort=0"];

test("rocketmq-exporter's metrics are exported when enabled", async () => {
  const cluster = await startTestCluster(...PAIRS, "exporterMetricsEnable=true");
  const nameServers = cluster.nameServer.address;
  const producer = new Producer({ nameServers, group: "senders" });
  let consumer: Consumer | undefined;
  try {
    const admin = new AdminApi(cluster.broker.address);
    await admin.createTopic("Orders", 2);
    admin.close();
    let isFailing = true;
    let seen = 0;
    const onMessages = (messages: unknown[]) => {
      if (isFailing) throw new Error("not now");
      seen += messages.length;
    };
    const subscriptions = { Orders: "*" };
    consumer = new Consumer({
      nameServers,
      group: "readers",
      subscriptions,
      from: "first",
      maxReconsumeTimes: 0,
      onMessages,
    });
    await consumer.start();
    await producer.send({ topic: "Orders", body: "given up" });
    const of = (metrics: Map<string, Metric>, name: string, labels: Record<string, string>) =>
      sample(metrics, `rocketmq_${name}`, labels).value;
    await pageWhen(cluster, (metrics) => metrics.get("rocketmq_topic_dlq_offset")?.metrics.length === 1);
    isFailing = false;
    for (let n = 0; n < 4; n++) await producer.send({ topic: "Orders", body: "x" });
    await until(() => seen === 4);
    await consumer.stop();
    consumer = undefined;
    await producer.send({ topic: "Orders", body: "left behind" });

    const own = { cluster: "DefaultCluster", broker: "broker-a" };
    const reader = { ...own, topic: "Orders", group: "readers" };
    const metrics = await pageWhen(cluster, (metrics) => of(metrics, "consumer_offset", reader) === "5");
    assert.equal(of(metrics, "consumer_offset", reader), "5");
    assert.deepEqual(NAMES.filter((name) => metrics.get(name)?.type !== "GAUGE"), []);

    assert.equal(of(metrics, "producer_offset", { ...own, topic: "Orders" }), "6");
    assert.equal(of(metrics, "topic_dlq_offset", { ...own, group: "readers" }), "1");
    assert.equal(of(metrics, "topic_retry_offset", { ...own, topic: "%RETRY%readers" }), "0");
    const idle = { group: "readers", topic: "Orders", countOfOnlineConsumers: "0", msgModel: "1" };
    assert.equal(of(metrics, "group_diff", idle), "1");
    assert.equal(
      of(metrics, "message_accumulation", { ...own, topic: "Orders", group: "readers" }),
      "1",
    );
    assert.equal(of(metrics, "producer_count", { ...own, group: "senders" }), "1");
    const brokerIP = cluster.broker.address;
    assert.equal(of(metrics, "broker_tps", { ...own, brokerIP }), "0");
    const all = { cluster: "DefaultCluster", brokerIP, brokerHost: "", des: "V5_4_0", broker_version: "493" };
    const runtime = (name: string) => Number(of(metrics, `brokeruntime_${name}`, all));
    assert.ok(runtime("commitlogdir_capacity_total") > runtime("commitlogdir_capacity_free"));
    assert.ok(runtime("commitlogdir_capacity_free") > 1 << 20);
    assert.ok(runtime("commitlog_maxoffset") > 500);
    assert.equal(runtime("send_threadpoolqueue_headwait_timemills"), 0);
    assert.equal(runtime("putmessage_times_total"), 7);
  } finally {
    await consumer?.stop();
    producer.stop();
    await cluster.stop();
  }
});

test("rocketmq-exporter's metrics are off by default", async () => {
  const cluster = await startTestCluster(...PAIRS);
  try {
    const metrics = await page(cluster);
    assert.ok(metrics.size > 10);
    assert.deepEqual(NAMES.filter((name) => metrics.has(name)), []);
  } finally {
    await cluster.stop();
  }
});

/** What is read of these statistics, by the exporter's names. */
function read(info: Record<string, string>): Map<string, number> {
  const families = runtimeFamilies(
    { runtimeInfo: () => new Map(Object.entries(info)) },
    () => ({ cluster: "C" }),
  );
  return new Map(families.map((family) => {
    const [{ labels, value }] = [...family.samples()];
    assert.equal(labels.cluster, "C");
    return [family.name.replace("rocketmq_brokeruntime_", ""), value];
  }));
}

describe("runtimeFamilies()", () => {
  test("reads numbers, triples, sizes and classes of times", () => {
    const counts = ["<=0ms", "0~10ms", "10~50ms"].map((name, index) => `[${name}]:${index + 5} `).join("");
    const values = read({
      putMessageDistributeTime: counts,
      getFoundTps: "1.5 2.5 3.5",
      commitLogDirCapacity: "Total : 2.0 GiB, Free : 512.5 MiB.",
      remainHowManyDataToFlush: "3 B",
      putLatency99: "0.25",
      commitLogDiskRatio: "-1",
    });
    assert.deepEqual(["0ms", "0to10ms", "10to50ms"].map((name) => values.get(`pmdt_${name}`)), [5, 6, 7]);
    assert.deepEqual(["10", "60", "600"].map((time) => values.get(`getfound_tps${time}`)), [1.5, 2.5, 3.5]);
    assert.equal(values.get("commitlogdir_capacity_total"), 2 ** 31);
    assert.equal(values.get("commitlogdir_capacity_free"), 512.5 * 2 ** 20);
    assert.equal(values.get("remain_howmanydata_toflush"), 3);
    assert.equal(values.get("put_latency_99"), 0.25);
    assert.equal(values.get("commitlog_disk_ratio"), -1);
  });

  test("has no number where there is none yet", () => {
    const values = read({ putMessageDistributeTime: "null" });
    for (const name of ["pmdt_0ms", "pmdt_10stomore", "put_tps10", "commitlogdir_capacity_free"]) {
      assert.ok(Number.isNaN(values.get(name)), name);
    }
  });
});

describe("backlogs()", () => {
  const queues = new Map([[0, 10], [1, 3]]);
  const online = { members: [{}, {}], isBroadcast: false };
  const options = (group?: unknown) => ({
    clients: { consumerGroups: () => [], consumerGroup: () => group },
    offsets: { groups: () => ["g"], topicsOf: () => ["T"], queuesOf: () => queues },
    store: { minOffset: () => 5, maxOffset: () => 10, storeTimestampOf: () => 9000 },
    readQueueCount: () => 2,
    isCopy: () => false,
    nowMs: () => 10_000,
  } as unknown as BacklogOptions);

  test("sums consumer offsets and counts only retained messages", () => {
    assert.deepEqual([...backlogs(options(online))()], [
      { group: "g", topic: "T", consumed: 13, lag: 5, memberCount: 2, isBroadcast: false, lagMs: 1000 },
    ]);
  });

  test("omits deleted queues and topics, and values that a master reports", () => {
    const given = options(online);
    given.readQueueCount = () => 1;
    assert.deepEqual([...backlogs(given)()].map(({ consumed, lag }) => [consumed, lag]), [[10, 0]]);
    given.readQueueCount = () => undefined;
    assert.deepEqual([...backlogs(given)()], []);
    assert.deepEqual([...backlogs({ ...options(online), isCopy: () => true })()], []);
  });

  test("does not read the disk for offline groups", () => {
    const asked: unknown[] = [];
    const idle = options();
    idle.store.storeTimestampOf = (...what) => asked.push(what);
    const [{ memberCount, lag, lagMs }] = backlogs(idle)();
    assert.deepEqual([memberCount, lag, lagMs, asked.length], [0, 5, undefined, 0]);
  });
});
