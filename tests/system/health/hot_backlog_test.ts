// SPDX-License-Identifier: Apache-2.0
/** A backlog of busy keys that is larger than its share of a small broker's memory. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { after, test } from "node:test";
import { applyBudget } from "../../../src/base/memory/apply_budget.ts";
import { memoryBudget } from "../../../src/base/memory/memory_budget.ts";
import { encodeBatch } from "../../../src/protocol/batch_body.ts";
import { encodeProperties, Property } from "../../../src/protocol/message/properties.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { type AdminPeer, adminPeer, ask } from "../../../src/requests/ask.ts";
import { PopApi } from "../../../src/requests/pop_api.ts";
import { sendRequest } from "../../harness/requests.ts";
import { doctor } from "./catalogue.ts";
import { Site } from "./site.ts";

const [QUEUE_COUNT, BACKLOG_PER_QUEUE, BATCH_COUNT] = [16, 12_000, 500];

after(() => applyBudget(memoryBudget()));

function sendBatch(broker: AdminPeer, topic: string, queueId: number, keyOf: (index: number) => string) {
  const body = encodeBatch(Array.from({ length: BATCH_COUNT }, (_, index) => ({
    flag: 0,
    body: Buffer.from("x"),
    properties: encodeProperties([[Property.SHARDING_KEY, keyOf(index)]]),
  })));
  const { fields } = sendRequest({ topic, header: { queueId: `${queueId}`, batch: "true" } });
  return ask(broker, RequestCode.SEND_BATCH_MESSAGE, fields, body);
}

/** Pops until nothing is free, and acknowledges nothing. @returns how many messages it holds */
async function holdAll(
  broker: AdminPeer,
  group: string,
  topic: string,
  maxCount: number,
  isOrderly: boolean,
) {
  const api = new PopApi(group, topic);
  for (let heldCount = 0;;) {
    const popped = await api.pop(broker, {
      brokerName: "broker-a",
      subscription: { expressionType: "TAG", subString: "*" },
      from: "first",
      maxCount,
      invisibleMs: 3_600_000,
      waitMs: 0,
      nowMs: Date.now(),
      isOrderly,
    });
    if (popped.length === 0) return heldCount;
    heldCount += popped.length;
  }
}

test(
  "on a broker with 512 MiB, a backlog of busy keys costs other groups nothing",
  { timeout: 300_000 },
  () =>
    Site.with(async (site) => {
      const keys = [`maxMemoryBytes=${512 << 20}`, "mappedFileSizeCommitLog=33554432"];
      const { address, metricsPort } = await site.broker("broker-a", ...keys);
      const client = new RemotingClient();
      site.defer(() => client.close());
      const broker = adminPeer(client, address, 240_000);
      await site.rmq.ok("topic", "create", "ticks", "--queues", String(QUEUE_COUNT));
      await site.topic("orders");
      await sendBatch(broker, "orders", 0, (index) => `order-${index}`);
      for (let batch = 0; batch < QUEUE_COUNT * BACKLOG_PER_QUEUE / BATCH_COUNT; batch++) {
        const queueId = batch % QUEUE_COUNT;
        await sendBatch(broker, "ticks", queueId, () => `key-${queueId}`);
      }
      assert.equal(await holdAll(broker, "charts", "ticks", 1, true), QUEUE_COUNT);

      const page = await (await fetch(`http://127.0.0.1:${metricsPort}/metrics`)).text();
      const valueOf = (name: string) => Number(new RegExp(`^${name}\\S* (\\d+)$`, "m").exec(page)![1]);
      assert.equal(valueOf("rmq_memory_budget_bytes"), 512 << 20);
      const pendingCount = valueOf("rmq_pop_pending_messages");
      assert.ok(pendingCount > 100_000 && pendingCount < 150_000, `the budget has let ${pendingCount} wait`);

      assert.equal(await holdAll(broker, "billing", "orders", 32, false), BATCH_COUNT);
      assert.equal(await holdAll(broker, "shipping", "orders", 32, true), BATCH_COUNT);
      // These consumers send no heartbeats, so their groups count as unattended.
      const blamed = (await doctor(site)).checks.filter(({ code, state, check, finding }) =>
        state !== "ok" && code !== "groupUnattended" && /billing|shipping/.test(check + finding)
      );
      assert.deepEqual(blamed, []);
    }),
);
