// SPDX-License-Identifier: Apache-2.0
/** What AMQP 1.0 lets the two ends of a link agree on. */
import assert from "node:assert/strict";
import { encodeTarget } from "../../../src/amqp/wire/terminus.ts";
import { encoded } from "./raw_client.ts";
import { amqpTest, withBodies } from "./world.ts";

const NOT_HERE = { delivery_failed: true, undeliverable_here: true };

amqpTest(
  "undeliverable-here keeps a message from one link, and leaves it for others",
  [],
  async ({ connect }) => {
    const client = connect();
    await client.send("q", { body: "refused" });
    const first = await client.receive("q");
    await first.bodies(1);
    first.got[0].delivery.modified(NOT_HERE);
    await client.send("q", { body: "next" });
    assert.deepEqual(await first.bodies(2), ["refused", "next"]);
    const second = await client.receive("q");
    assert.deepEqual([await second.bodies(1), second.got[0].message.delivery_count], [["refused"], 1]);
    assert.equal(first.got.length, 2);
  },
);

amqpTest("a subscriber's own copy is dropped when it refuses it", [], async ({ connect, metricIs }) => {
  const client = connect();
  const { bodies, got } = await client.receive("topic://news");
  await client.send("news", { body: "refused" });
  await bodies(1);
  got[0].delivery.modified(NOT_HERE);
  await metricIs(1, "messages_out_total", { event: "dropped" });
});

amqpTest(
  "a message beyond a receiver's max-message-size waits for another receiver",
  [],
  async ({ connect }) => {
    const client = connect();
    const large = "x".repeat(2000);
    await client.send("q", ...withBodies(large, "small"));
    const narrow = await client.receive("q", { max_message_size: 1000 });
    assert.deepEqual(await narrow.bodies(1), ["small"]);
    const wide = await client.receive("q");
    assert.deepEqual([await wide.bodies(1), wide.got[0].message.delivery_count], [[large], undefined]);
  },
);

amqpTest("a message keeps its `to` and its footer, and what is left of its ttl", [], async ({ connect }) => {
  const client = connect();
  const ttl = 3_600_000;
  await client.send("q", { body: "full", to: "elsewhere", ttl, footer: { checksum: 7 } }, { body: "bare" });
  const { bodies, got } = await client.receive("queue://q");
  assert.deepEqual(await bodies(2), ["full", "bare"]);
  const [full, bare] = got.map(({ message }) => message);
  assert.deepEqual([full.to, full.footer], ["elsewhere", { checksum: 7 }]);
  assert.ok(full.ttl > 0 && full.ttl <= ttl, `${full.ttl}`);
  assert.deepEqual([bare.to, bare.footer, bare.ttl], ["q", undefined, undefined]);
});

amqpTest("an attach is answered with the settle modes that it asks for", [], async ({ connect, raw }) => {
  const client = connect();
  for (const modes of [[0, 0], [1, 0], [2, 1]]) {
    const { link } = await client.receive("empty", { snd_settle_mode: modes[0], rcv_settle_mode: modes[1] });
    assert.deepEqual([link.snd_settle_mode, link.rcv_settle_mode], modes);
  }
  // In the mode "second" the sender settles first, once it knows the outcome.
  const producer = raw().begin();
  const target = encodeTarget({ address: "q", isDynamic: false });
  producer.write("attach", { name: "p", handle: 0, role: false, target, rcv_settle_mode: 1 });
  assert.equal((await producer.next("attach")).fields.rcv_settle_mode, 1);
  await producer.next("flow");
  producer.transfer(0, encoded({ body: "x" }));
  assert.equal((await producer.next("disposition")).fields.settled, false);
  producer.write("disposition", { role: false, first: 0, settled: true });
  assert.deepEqual(await (await client.receive("q")).bodies(1), ["x"]);
});

amqpTest(
  "a broker that stops detaches the coordinators that have had no command, and no others",
  [],
  async ({ raw, cluster }) => {
    const client = raw().begin();
    for (const handle of [0, 1]) await client.producer(handle);
    await client.declare(0);
    await cluster.restartBroker();
    await client.next("close");
    const detaches = client.frames.filter(({ name }) => name === "detach");
    assert.deepEqual(detaches.map(({ fields }) => [fields.handle, fields.closed]), [[1, true]]);
  },
);
