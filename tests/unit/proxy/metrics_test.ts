// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { message, sign } from "../grpc/client.ts";
import { ACCESS_CONTROL, createTopic, grpcTest, ROOT } from "../grpc/world.ts";
import { openProxy } from "./open_proxy.ts";

const CLOSED = Object.entries(ACCESS_CONTROL).map((pair) => pair.join("="));
const METRICS = ["metricsExporterType=PROM", "metricsPromExporterPort=0"];

async function get({ metricsPort }, path) {
  const response = await fetch(`http://127.0.0.1:${metricsPort}${path}`);
  return { status: response.status, text: await response.text() };
}

grpcTest("a proxy counts its calls, clients and refusals", CLOSED, async (world) => {
  await createTopic(world.admin, "t");
  const names = ["proxyName=edge-1", "proxyClusterName=Edge"];
  const { proxy, connect } = await openProxy(world, ...CLOSED, ...METRICS, ...names);
  const root = () => sign(connect(), ROOT.accessKey, ROOT.secretKey);
  await root().join("t");
  for (const consumer of [root(), root()]) await consumer.join("t", "g");
  await root().send("t", "x");
  await connect().code("sendMessage", { messages: [message("t", "x")] });
  const { text } = await get(proxy, "/metrics");
  for (
    const line of [
      /^rocketmq_proxy_up.*cluster="Edge",node_type="proxy",node_id="edge-1",proxy_mode="cluster"} 1$/m,
      /^rocketmq_rpc_latency_milliseconds_count.*"send_message".*"ok".* 1$/m,
      /^rocketmq_rpc_latency_milliseconds_count.*"send_message".*"unauthorized".* 1$/m,
      /^rocketmq_producer_connections.*"grpc".* 1$/m,
      /^rocketmq_consumer_connections{consumer_group="g".* 2$/m,
      /^rmq_connections_accepted_total.* 5$/m,
      /^rmq_access_refusals_total.* 1$/m,
    ]
  ) assert.match(text, line);
  assert.equal((await get(proxy, "/readyz")).status, 200);
});

grpcTest("a proxy without the cluster's users is alive but not ready", [], async (world) => {
  const { proxy } = await openProxy(world, ...CLOSED, ...METRICS, "rocketMQClusterName=Other");
  assert.equal((await get(proxy, "/healthz")).status, 200);
  assert.deepEqual(await get(proxy, "/readyz"), {
    status: 503,
    text: "the proxy has not copied the cluster's users yet",
  });
  await assert.rejects(
    openProxy(world, ...METRICS, `metricsPromExporterPort=${proxy.metricsPort}`),
    /metricsPromExporterPort/,
  );
});
