// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { AmqpCluster } from "../../../src/amqp/cluster/cluster.ts";
import { queueGroupOf, subscriptionGroupOf } from "../../../src/amqp/cluster/names.ts";
import { groupNameProblem } from "../../../src/protocol/topic_name.ts";
import { createTopic } from "../grpc/world.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { amqpTest } from "./world.ts";

amqpTest(
  "a prefix says whether a name is a topic or a queue, whatever the capabilities say",
  [],
  async (world) => {
    const client = world.connect();
    const subscribers = [await client.receive("topic://x"), await client.receive("topic://x")];
    await client.send("x", { body: "plain" });
    await client.send("topic://x", { body: "prefixed" });
    await client.send(undefined, { to: "queue://x", body: "relayed" });
    const queue = await client.receive({ address: "queue://x", capabilities: ["topic"] });
    assert.equal(queue.link.source.address, "queue://x");
    for (const { bodies } of [...subscribers, queue]) {
      assert.deepEqual(await bodies(3), ["plain", "prefixed", "relayed"]);
    }
  },
);

amqpTest("a topic whose name includes the prefix stays in use", [], async ({ admin, connect }) => {
  await createTopic(admin, "queue%3A%2F%2Fx");
  const client = connect();
  await client.send("queue%3A%2F%2Fx", { body: "stored before" });
  await client.send("queue://x", { body: "new" });
  assert.deepEqual(await (await client.receive("queue://x")).bodies(2), ["stored before", "new"]);
});

test("a name that fits is the group's name, and a longer one gets a short name of its own", () => {
  const longest = "n".repeat(112);
  assert.equal(subscriptionGroupOf("app", longest), `JMS|app|${longest}`);
  assert.equal(queueGroupOf("q".repeat(116)), `JMS_${"q".repeat(116)}`);
  // Subscriptions are stored under these names.
  assert.equal(
    subscriptionGroupOf("app", `${longest}1`),
    `JMS|app|${"n".repeat(87)}|65c18884aaa303d4202c950f`,
  );
  const groups = ["1", "2"].flatMap((end) => [
    subscriptionGroupOf("app", longest + end),
    subscriptionGroupOf("c".repeat(200) + end, "name"),
    subscriptionGroupOf("", "订".repeat(500) + end),
    queueGroupOf("q".repeat(126) + end),
  ]);
  assert.equal(new Set(groups).size, groups.length);
  for (const group of groups) assert.equal(groupNameProblem(group), undefined);
});

amqpTest("a subscription with a long name keeps, retries and dead-letters messages", [], async (world) => {
  const source = { address: `topic://${"t".repeat(127)}`, durable: 2, expiry_policy: "never" };
  const [clientId, name] = [crypto.randomUUID(), "com.example.billing.InvoiceListener.onInvoice.".repeat(3)];
  const client = world.connect({ container_id: clientId });
  const { link } = await client.receive(source, { name, credit_window: 0 });
  link.detach();
  await once(link, "receiver_close");
  await client.send(source.address, { body: "while away" });
  const { bodies, got } = await client.receive(source, { name });
  assert.deepEqual(await bodies(1), ["while away"]);
  got[0].delivery.modified({ delivery_failed: true });
  await bodies(2);
  got[1].delivery.reject();
  const letters = `%DLQ%${subscriptionGroupOf(clientId, name)}`;
  await world.metricIs(1, "messages_out_total", { event: "dead_letter" });
  assert.deepEqual(await (await client.receive(letters)).bodies(1), ["while away"]);
});

test("a failed lookup does not decide which topic a prefixed address names", async () => {
  let found = { masters: [], problem: "no name server responds" };
  const cluster = new AmqpCluster(new ManualClock(), () => Promise.resolve(found), () => ({}));
  await assert.rejects(cluster.nameOf("queue://x"), /no name server responds/);
  found = { masters: [{ name: "broker-b" }], problem: undefined };
  assert.equal(await cluster.nameOf("queue://x"), "queue://x");
});
