// SPDX-License-Identifier: Apache-2.0
/** What each port does when its share of a small memory budget is used up. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { after } from "node:test";
import { applyBudget } from "../../../src/base/memory/apply_budget.ts";
import { clientBuffers } from "../../../src/base/memory/client_buffers.ts";
import { memoryBudget } from "../../../src/base/memory/memory_budget.ts";
import { ask } from "../../../src/requests/ask.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { METHODS } from "../grpc/client.ts";
import { createTopic, grpcTest } from "../grpc/world.ts";
import { page, sample } from "../../harness/metrics.ts";
import { pullCommand, sendRequest } from "../../harness/requests.ts";
import { until } from "../../harness/until.ts";
import { Client, KEPT } from "../mqtt/client.ts";
import { RawPeer } from "../remoting/raw_peer.ts";

const MIB = 1 << 20;
const PAIRS = [
  `maxMemoryBytes=${128 * MIB}`,
  "mqttPort=0",
  "metricsExporterType=PROM",
  "metricsPromExporterHost=127.0.0.1",
  "metricsPromExporterPort=0",
];

after(() => applyBudget(memoryBudget()));

grpcTest(
  "ports share the buffers, and stalled clients make room for one that works",
  PAIRS,
  async (world) => {
    const { cluster, admin, defer } = world;
    await createTopic(admin, "t");
    const closedBefore = clientBuffers.closedCount;
    // Two thirds of a PUBLISH.
    const unfinished = Buffer.concat([Buffer.of(0x30, 0x80, 0x80, 0xc0, 0x01), Buffer.alloc(2 * MIB)]);
    const stalled: Client[] = [];
    while (clientBuffers.closedCount === closedBefore) {
      const client = await Client.to(cluster.broker.protocols.get("mqtt")!.address).connect(
        `c${stalled.length}`,
      );
      defer(() => client.socket.destroy());
      assert.ok(stalled.push(client) < 100);
      await new Promise((resolve) => client.socket.write(unfinished, resolve));
    }
    await until(() => stalled[0].isClosed);
    const { code, fields, body } = sendRequest({ topic: "t", body: Buffer.alloc(3 * MIB) });
    await ask(admin, code, fields, body!);
    await world.client.send("t", "x".repeat(3 * MIB));

    const metrics = await page(cluster);
    const value = (name: string, labels = {}) => Number(sample(metrics, `rmq_${name}`, labels).value);
    assert.deepEqual([value("memory_budget_bytes"), value("client_buffers_limit_bytes")], [
      128 * MIB,
      64 * MIB,
    ]);
    assert.ok(value("client_buffers_bytes", { use: "requests" }) > 24 * MIB);
    assert.ok(value("client_buffers_evictions_total") > closedBefore);
    assert.ok(value("client_connections") > 2 && value("client_connections_limit") <= 6144);
    for (const { socket } of stalled) socket.destroy();
    await until(() => clientBuffers.heldBytes.requests === 0);
  },
);

grpcTest("pulls beyond their share are not held", PAIRS, async ({ cluster, admin, defer }) => {
  await createTopic(admin, "t");
  const peer = await RawPeer.connect(cluster.broker.port);
  defer(() => peer.socket.destroy());
  const header = { sysFlag: "6", suspendTimeoutMillis: "600000" };
  const pull = pullCommand({ topic: "t", group: "g", header });
  peer.send(...Array.from({ length: 3100 }, (_, opaque) => ({ ...pull, opaque })));
  const [first] = await peer.answers(1);
  assert.deepEqual([first.code, first.opaque], [ResponseCode.PULL_NOT_FOUND, Math.ceil(2 * MIB / 700)]);
});

grpcTest("a client with many open calls is refused, and one with few is not", PAIRS, async (world) => {
  await createTopic(world.admin, "t");
  const greedy = world.connect();
  greedy.headers.padding = "x".repeat(3000);
  const endings = Array.from({ length: 700 }, () => greedy.open(METHODS.sendMessage).ended);
  assert.match(await Promise.race(endings), /^8 too many calls/);
  await world.client.send("t", "x");
});

grpcTest("MQTT sessions stop growing at their share, and those that exist go on", PAIRS, async (world) => {
  const open = (clientId: string) => {
    const client = Client.to(world.cluster.broker.protocols.get("mqtt")!.address);
    world.defer(() => client.socket.destroy());
    return client.connect(clientId, KEPT);
  };
  let granted: unknown[] = [];
  for (let count = 0; !granted.includes(0x97); count++) {
    assert.ok(count < 10);
    const client = await open(`c${count}`);
    const subscriptions = Array.from(
      { length: 1000 },
      (_, at) => ({ topic: `t/${count}/${at}`, qos: 1 as const }),
    );
    client.send({ cmd: "subscribe", messageId: 1, subscriptions });
    ({ granted } = await client.next("suback"));
  }
  assert.equal((await open("new")).code, 0x97);
  assert.equal(await (await open("c0")).subscribe("t/0/0"), 1);
});

grpcTest(
  "a client reads the response to a batch whose ids exceed a request's header",
  [],
  async ({ admin }) => {
    await createTopic(admin, "t");
    const body = Buffer.alloc(22 * 40_000);
    for (let at = 0; at < body.length; at += 22) body.writeInt32BE(22, at);
    const { code, fields } = sendRequest({
      topic: "t",
      code: RequestCode.SEND_BATCH_MESSAGE,
      header: { batch: "true" },
    });
    assert.equal((await ask(admin, code, fields, body)).fields!.msgId.split(",").length, 40_000);
  },
);
