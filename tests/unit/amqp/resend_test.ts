// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { once } from "node:events";
import { Rmq } from "../cli/admin/rmq.ts";
import { amqpTest } from "./world.ts";

const KINDS = [
  { group: "JMS_orders", address: "orders", pairs: [] },
  {
    group: "JMS|app|audit",
    address: "topic://orders",
    pairs: ["enableRetryTopicV2=true"],
  },
];

for (const { group, address, pairs } of KINDS) {
  amqpTest(
    `a dead letter that is resent while ${group} is stopped arrives when it starts`,
    pairs,
    async (world) => {
      const rmq = new Rmq(world.cluster.nameServer.address);
      const client = world.connect({ container_id: "app" });
      const start = () => client.receive({ address, durable: 2, expiry_policy: "never" }, { name: "audit" });
      let consumer = await start();
      await client.send("orders", {
        body: "order",
        message_id: "ID:1",
        application_properties: { count: 3 },
      });
      const other = await client.receive("topic://orders");
      // The second dead letter comes from the retry topic.
      for (const count of [1, 2]) {
        await consumer.bodies(1);
        consumer.got[0].delivery.reject();
        await world.metricIs(count, "messages_out_total", { event: "dead_letter" });
        consumer.link.detach();
        await once(consumer.link, "receiver_close");
        const letters = await rmq.jsonLines("message", "tail", `%DLQ%${group}`, "--count", String(count));
        const { resent, failed } = await rmq.json("dlq", "resend", group, letters.at(-1).messageId, "--yes");
        assert.deepEqual([resent.length, failed], [1, []]);
        consumer = await start();
        assert.deepEqual(await consumer.bodies(1), ["order"]);
        const { message_id, application_properties, delivery_count } = consumer.got[0].message;
        assert.deepEqual([message_id, application_properties, delivery_count], [
          "ID:1",
          { count: 3 },
          undefined,
        ]);
      }
      await client.send("orders", { body: "last" });
      assert.deepEqual(await other.bodies(1), ["last"]);
    },
  );
}

amqpTest("a resend goes to the only kind of retry topic that the broker reads", [
  "enableRetryTopicV2=true",
  "retrieveMessageFromPopRetryTopicV1=false",
], async (world) => {
  const rmq = new Rmq(world.cluster.nameServer.address);
  const client = world.connect();
  await client.send("orders", { body: "order" });
  const { bodies, got } = await client.receive("orders");
  await bodies(1);
  got[0].delivery.reject();
  await world.metricIs(1, "messages_out_total", { event: "dead_letter" });
  const { resent } = await rmq.json("dlq", "resend", "JMS_orders", "--all", "--yes");
  assert.equal(resent[0].topic, "%RETRY%JMS_orders+orders");
  assert.deepEqual(await bodies(2), ["order", "order"]);
});
