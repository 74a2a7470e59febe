// SPDX-License-Identifier: Apache-2.0
/** What Prometheus sees of a broker, read by a parser of its format that is not ours. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { AdminApi, Consumer, PopConsumer, Producer } from "../../../../src/client/mod.ts";
import { startTestCluster, type TestCluster } from "../../../harness/cluster.ts";
import { page, sample } from "../../../harness/metrics.ts";
import { until } from "../../../harness/until.ts";

const PAIRS = ["metricsExporterType=PROM", "metricsPromExporterPort=0", "metricsLabel=team:orders"];

/** Samples of a histogram, by what follows its name; the parser keeps no labels of them. */
async function histogram(cluster: TestCluster, name: string, label: string): Promise<Map<string, string>> {
  const response = await fetch(`http://127.0.0.1:${cluster.broker.metricsPort}/metrics`);
  const lines = (await response.text()).split("\n").filter((line) =>
    line.startsWith(name) && line.includes(label)
  );
  return new Map(lines.map((line) => {
    const [, suffix, bound, value] = /^\w+_(bucket|sum|count)\{(?:.*le="([^"]*)")?.*\} (\S+)$/.exec(line)!;
    return [bound ?? suffix, value];
  }));
}

test("traffic, lag, connection, request and store metrics match Apache's", async () => {
  const cluster = await startTestCluster(...PAIRS);
  const nameServers = cluster.nameServer.address;
  const producer = new Producer({ nameServers, group: "senders" });
  let consumer: Consumer | undefined;
  try {
    const admin = new AdminApi(cluster.broker.address);
    await admin.createTopic("Orders", 1);
    admin.close();
    for (let n = 0; n < 10; n++) await producer.send({ topic: "Orders", body: "x".repeat(2000) });
    await producer.send({ topic: "Orders", body: "ordered", properties: { __SHARDINGKEY: "a" } });
    await producer.send({ topic: "Orders", body: "late", delayLevel: 18 });
    let seen = 0;
    const onMessages = (messages: unknown[]) => void (seen += messages.length);
    const subscriptions = { Orders: "*" };
    consumer = new Consumer({ nameServers, group: "readers", subscriptions, from: "first", onMessages });
    await consumer.start();
    await until(() => seen === 11);

    const metrics = await page(cluster);
    const common = { cluster: "DefaultCluster", node_type: "broker", node_id: "broker-a", team: "orders" };
    assert.equal(sample(metrics, "rocketmq_broker_permission", common).value, "6");
    const ofTopic = (message_type: string) => ({ topic: "Orders", message_type, is_system: "false" });
    assert.equal(metrics.get("rocketmq_messages_in_total")!.type, "COUNTER");
    assert.equal(sample(metrics, "rocketmq_messages_in_total", ofTopic("normal")).value, "10");
    assert.equal(sample(metrics, "rocketmq_messages_in_total", ofTopic("fifo")).value, "1");
    assert.equal(sample(metrics, "rocketmq_messages_in_total", ofTopic("delay")).value, "1");
    assert.equal(metrics.get("rocketmq_message_size")!.type, "HISTOGRAM");
    const sizesOf = async (kind: string) => {
      const sizes = await histogram(
        cluster,
        "rocketmq_message_size",
        `topic="Orders",message_type="${kind}"`,
      );
      return ["1024", "4096", "+Inf", "count"].map((key) => sizes.get(key));
    };
    assert.deepEqual(await sizesOf("normal"), ["0", "10", "10", "10"]);
    assert.deepEqual(await sizesOf("fifo"), ["1", "1", "1", "1"]);
    assert.deepEqual(await sizesOf("delay"), ["1", "1", "1", "1"]);
    const group = { topic: "Orders", consumer_group: "readers" };
    assert.equal(sample(metrics, "rocketmq_messages_out_total", group).value, "11");
    assert.ok(Number(sample(metrics, "rocketmq_throughput_out_total", group).value) > 20_000);
    const lag = Number(sample(metrics, "rocketmq_consumer_lag_messages", group).value);
    const inFlight = Number(sample(metrics, "rocketmq_consumer_inflight_messages", group).value);
    assert.equal(sample(metrics, "rocketmq_consumer_ready_messages", group).value, "0");
    assert.equal(lag, inFlight);
    assert.equal(sample(metrics, "rocketmq_consumer_connections", { consumer_group: "readers" }).value, "1");
    const sends = 'request_code="send_message_v2",response_code="success"';
    assert.equal((await histogram(cluster, "rocketmq_rpc_latency_milliseconds", sends)).get("count"), "12");
    assert.ok(
      Number(sample(metrics, "rocketmq_storage_size_bytes", { storage_medium: "disk" }).value) > 20_000,
    );

    await consumer.stop();
    consumer = undefined;
    for (let n = 0; n < 3; n++) await producer.send({ topic: "Orders", body: "x" });
    assert.equal(metrics.size, (await page(cluster, "/")).size);
  } finally {
    await consumer?.stop();
    producer.stop();
    await cluster.stop();
  }
});

test("transaction, timer and POP metrics have Apache 5.4.0's names", async () => {
  const cluster = await startTestCluster(...PAIRS, "messageDelayLevel=1h");
  const nameServers = cluster.nameServer.address;
  const producer = new Producer({ nameServers, group: "senders" });
  const bodies: string[] = [];
  const consumer = new PopConsumer({
    nameServers,
    group: "readers",
    topic: "Orders",
    from: "first",
    invisibleMs: 10_000,
    retryDelaysMs: [1000],
    onMessages: (messages) => {
      for (const { body } of messages) bodies.push(new TextDecoder().decode(body));
      if (bodies.length === 1) throw new Error("not this time");
    },
  });
  try {
    const admin = new AdminApi(cluster.broker.address);
    await admin.createTopic("Orders", 1);
    admin.close();
    for (const decision of ["COMMIT", "ROLLBACK", "UNKNOWN"] as const) {
      await producer.sendInTransaction({ topic: "Orders", body: decision }, () => decision);
    }
    await producer.send({ topic: "Orders", body: "timed", properties: { TIMER_DELAY_MS: "1000" } });
    await producer.send({ topic: "Orders", body: "later", properties: { TIMER_DELAY_MS: "3000000" } });
    await producer.send({ topic: "Orders", body: "level", delayLevel: 1 });
    await consumer.start();
    await until(() => bodies.includes("timed"));

    const orders = { topic: "Orders" };
    let metrics = await page(cluster);
    assert.equal(sample(metrics, "rocketmq_half_messages", orders).value, "1");
    assert.equal(sample(metrics, "rmq_open_transactions").value, "1");
    assert.equal(sample(metrics, "rocketmq_commit_messages_total", orders).value, "1");
    assert.equal(sample(metrics, "rocketmq_rollback_messages_total", orders).value, "1");
    const finished = await histogram(cluster, "rocketmq_finish_message_latency_milliseconds", "Orders");
    assert.deepEqual([finished.get("5"), finished.get("+Inf"), finished.get("count")], ["1", "1", "1"]);
    const kindOf = (topic: string) =>
      metrics.get("rocketmq_messages_in_total")!.metrics
        .filter(({ labels }) => labels!.topic === topic).map(({ labels }) => labels!.message_type).sort();
    assert.deepEqual(kindOf("RMQ_SYS_TRANS_HALF_TOPIC"), ["transaction"]);
    assert.deepEqual(kindOf("Orders"), ["delay", "transaction"]);

    assert.equal(sample(metrics, "rocketmq_timing_messages", orders).value, "1");
    assert.equal(sample(metrics, "rocketmq_timer_enqueue_total", orders).value, "2");
    assert.equal(sample(metrics, "rocketmq_timer_dequeue_total", orders).value, "1");
    for (const name of ["enqueue_lag", "enqueue_latency_milliseconds", "dequeue_lag"]) {
      assert.match(sample(metrics, `rocketmq_timer_${name}`).value!, /^[0-9]+$/);
    }
    const within = (seconds: string) =>
      sample(metrics, "rocketmq_timer_message_snapshot", { timer_bound_s: seconds }).value;
    assert.deepEqual(["900", "3600", "86400"].map(within), ["0", "1", "0"]);
    const delays = await histogram(cluster, "rocketmq_delay_message_latency_seconds", "Orders");
    assert.deepEqual(["60", "600", "3600", "+Inf"].map((key) => delays.get(key)), ["1", "1", "2", "2"]);

    const group = { ...orders, consumer_group: "readers" };
    const put = (revive_message_type: string) =>
      Number(
        sample(metrics, "rocketmq_pop_revive_in_message_total", {
          ...group,
          revive_message_type,
          put_status: "PUT_OK",
        }).value,
      );
    assert.ok(put("CK") >= 2, "one for each pop");
    await until(() => bodies.filter((body) => body === "COMMIT").length > 1);
    metrics = await page(cluster);
    assert.ok(put("ACK") >= 1);
    const again = { ...group, put_status: "PUT_OK" };
    assert.equal(sample(metrics, "rocketmq_pop_revive_retry_messages_total", again).value, "1");
    assert.equal(sample(metrics, "rocketmq_pop_checkpoint_buffer_size").value, "0");
    assert.match(sample(metrics, "rocketmq_pop_offset_buffer_size").value!, /^[0-9]+$/);
    assert.ok(metrics.get("rocketmq_pop_revive_lag_milliseconds")!.metrics.length >= 1);
    assert.ok(metrics.get("rocketmq_pop_revive_latency_milliseconds")!.metrics.length >= 1);
  } finally {
    await consumer.stop();
    producer.stop();
    await cluster.stop();
  }
});

test("metrics of transactions and of POP can be left out", async () => {
  const cluster = await startTestCluster(
    ...PAIRS,
    "enablePopMetrics=false",
    "enableTransactionMetrics=false",
  );
  try {
    const names = [...(await page(cluster)).keys()];
    assert.deepEqual(names.filter((name) => /half|commit|rollback|_pop_/.test(name)), []);
    assert.ok(names.includes("rocketmq_messages_in_total"));
  } finally {
    await cluster.stop();
  }
});

test("the port answers health checks, and nothing else", async () => {
  const cluster = await startTestCluster(...PAIRS);
  try {
    const statuses: Record<string, number> = {};
    for (const path of ["/healthz", "/readyz", "/-/healthy", "/health", "/elsewhere"]) {
      const response = await fetch(`http://127.0.0.1:${cluster.broker.metricsPort}${path}`);
      await response.text();
      statuses[path] = response.status;
    }
    assert.deepEqual(statuses, {
      "/healthz": 200,
      "/readyz": 200,
      "/-/healthy": 200,
      "/health": 200,
      "/elsewhere": 404,
    });
  } finally {
    await cluster.stop();
  }
});

test("without the key there is no port", async () => {
  const cluster = await startTestCluster();
  assert.equal(cluster.broker.metricsPort, undefined);
  await cluster.stop();
});
