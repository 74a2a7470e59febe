// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { test } from "node:test";
import { Producer } from "../../../src/client/mod.ts";
import { startTestBroker } from "../../../src/testing/mod.ts";
import { TestClient } from "../grpc/client.ts";

test(
  "test brokers run side by side, each with its own keys, topics and store",
  { timeout: 60_000 },
  async () => {
    await using plain = await startTestBroker();
    await using strict = await startTestBroker({
      topics: ["orders"],
      config: { autoCreateTopicEnable: false },
    });
    for (const broker of [plain, strict]) {
      const producer = new Producer({ nameServers: broker.nameServers, group: "shop", timeoutMs: 30_000 });
      try {
        assert.equal((await producer.send({ topic: "orders", body: "paid" })).queueOffset, 0);
        if (broker === strict) await assert.rejects(producer.send({ topic: "other", body: "paid" }), /other/);
      } finally {
        producer.stop();
      }
      assert.ok(existsSync(broker.storeDirectory));
      await broker.stop();
      assert.ok(!existsSync(broker.storeDirectory));
    }
  },
);

test("a test broker rejects bad options", { timeout: 60_000 }, async () => {
  await assert.rejects(
    startTestBroker({ config: { brokerNmae: "a" } }),
    /unknown configuration key brokerNmae/,
  );
  await assert.rejects(
    startTestBroker({ config: { storePathRootDir: "mine" } }),
    /chooses storePathRootDir itself/,
  );
  await assert.rejects(startTestBroker({ config: { traceOn: 1 } }), /must be true or false/);
  await assert.rejects(startTestBroker({ topics: ["a b"] }), /illegal characters/);
});

test("a test broker serves gRPC clients", { timeout: 60_000 }, async () => {
  await using broker = await startTestBroker({ topics: ["orders"] });
  const client = new TestClient(`http://${broker.grpcAddress}`);
  const sent = await client.send("orders", "paid", { messageGroup: "a" }).finally(() => client.close());
  assert.equal(sent.offset, 0n);
});

test("a test broker with access control creates its topics", { timeout: 60_000 }, async () => {
  await using broker = await startTestBroker({
    topics: ["orders"],
    config: {
      authenticationEnabled: true,
      authorizationEnabled: true,
      autoCreateTopicEnable: false,
      initAuthenticationUser: JSON.stringify({ username: "root", password: "root's password" }),
    },
  });
  const credentials = { accessKey: "root", secretKey: "root's password" };
  await using producer = new Producer({ nameServers: broker.nameServers, group: "shop", credentials });
  assert.equal((await producer.send({ topic: "orders", body: "paid" })).queueOffset, 0);
});
