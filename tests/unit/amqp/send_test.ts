// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { ACCEPTED, inTransaction } from "../../../src/amqp/wire/states.ts";
import { encodeTarget } from "../../../src/amqp/wire/terminus.ts";
import { ask } from "../../../src/requests/ask.ts";
import { maxOffset } from "../../../src/requests/offsets.ts";
import { encodeJson } from "../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { createGroup, createTopic } from "../grpc/world.ts";
import { encoded } from "./raw_client.ts";
import { amqpTest, type Client, withBodies } from "./world.ts";

// rhea 3.0.5 merges the first two of neighbouring outcomes, and so reports R A R A as R A A A.
amqpTest(
  "a rejected message is never reported as accepted",
  ["maxMessageSize=2000"],
  async ({ connect, metricIs }) => {
    const client = connect();
    for (const pattern of ["RARARARA", "ARARARAR", "RRAARRAA", "AAARAAAR"]) {
      const bodies = [...pattern].map((letter, at) => `${at}`.repeat(letter === "R" ? 2001 : 1));
      const outcomes = await client.send(pattern, ...withBodies(...bodies));
      assert.equal(outcomes.map((outcome) => outcome === "accepted" ? "A" : "R").join(""), pattern);
      await client.send(pattern, { body: "last" });
      const stored = [...bodies.filter(({ length }) => length === 1), "last"];
      assert.deepEqual(await (await client.receive(pattern)).bodies(stored.length), stored);
    }
    await metricIs(14, "messages_in_total", { outcome: "rejected" });
  },
);

amqpTest("a send that no slave confirms is not accepted", ["brokerRole=SYNC_MASTER"], async ({ connect }) => {
  const [outcome] = await connect().send("orders", { body: "x" });
  assert.match(outcome, /may or may not be stored: no slave is available/);
});

amqpTest(
  "missing topics and groups are named, and a sender without outcomes is detached",
  ["autoCreateTopicEnable=false", "autoCreateSubscriptionGroup=false"],
  async ({ admin, connect }) => {
    const client = connect();
    await assert.rejects(client.send("orders", {}), /amqp:not-found .*orders.*rmq topic create/);
    assert.match((await client.send(undefined, { to: "orders" }))[0], /amqp:not-found .*orders/);
    assert.match((await client.send(undefined, {}))[0], /has no destination/);
    await createTopic(admin, "orders");
    await assert.rejects(client.receive("orders"), /amqp:not-found .*JMS_orders.*rmq group create/);
    await createGroup(admin, "JMS_orders", {});
    await client.receive("orders");
    for (
      const address of ["%RETRY%g", "%LMQ%q", "RMQ_SYS_TRANS_HALF_TOPIC", "x".repeat(128), "temporary:\x01"]
    ) {
      await assert.rejects(client.send(address, {}), /amqp:not-found/);
    }
    const sender = client.connection.open_sender({ target: "orders", snd_settle_mode: 1 });
    await once(sender, "sendable");
    sender.send({ application_properties: { long: "x".repeat(40_000) } });
    await once(sender, "sender_error");
    assert.match(sender.error.description, /headers and properties; the limit is 30000/);
  },
);

amqpTest("a static topic is rejected", [], async ({ admin, connect }) => {
  const place = { topic: "static", bname: "broker-a" };
  const hostedQueues = { 0: [{ gen: 0, bname: "broker-a", queueId: 0, logicOffset: 0 }] };
  const body = encodeJson({ ...place, epoch: 1, totalQueues: 1, hostedQueues });
  const fields = { topic: "static", readQueueNums: "1", writeQueueNums: "1", perm: "6" };
  await ask(admin, RequestCode.UPDATE_AND_CREATE_STATIC_TOPIC, fields, body);
  await assert.rejects(connect().send("static", {}), /not-implemented static is a static topic/);
});

amqpTest("a priority topic delivers high priorities first", [], async ({ admin, connect }) => {
  await createTopic(admin, "jobs", "PRIORITY", 10);
  const client = connect();
  await client.send("jobs", ...[2, 9, 5].map((priority) => ({ priority, body: `${priority}` })));
  assert.deepEqual(await (await client.receive("jobs")).bodies(3), ["9", "5", "2"]);
});

amqpTest(
  "a commit with one message that the broker rejects stores and acknowledges nothing",
  ["timerCongestNumEachSlot=1"],
  async ({ admin, connect, raw, metricIs }) => {
    await createTopic(admin, "out");
    await connect().send("in", { body: "order" });
    const client = raw().begin();
    await client.producer(0);
    await client.producer(1, "out");
    const id = await client.declare(0);
    const received = await client.consumer(2, "in", 1).next("transfer");
    const state = inTransaction(id, ACCEPTED);
    client.write("disposition", { role: true, first: received.fields.delivery_id, settled: true, state });
    // The timer's slot for this time takes only one or two messages.
    const delayed = { message_annotations: { "x-opt-delivery-time": new Date(Date.now() + 3_600_000) } };
    await fillSlot(connect(), delayed);
    for (const message of [{ body: "stored" }, delayed]) {
      client.transfer(1, encoded(message), state);
      assert.equal(await client.outcome(), "accepted");
    }
    assert.equal(await maxOffset(admin, "out", 0), 0);
    client.commit(0, id);
    assert.match(await client.outcome(), /rolled back: .*flow control/);
    assert.equal(await maxOffset(admin, "out", 0), 0);
    const again = await connect().receive("in");
    assert.deepEqual(await again.bodies(1), ["order"]);
    assert.equal(again.got[0].message.delivery_count, 1);
    await metricIs(1, "transactions_total", { outcome: "rolled_back" });
  },
);

amqpTest(
  "a commit that no slave confirms closes the connection, because its outcome is unknown",
  ["brokerRole=SYNC_MASTER"],
  async ({ admin, raw, metricIs }) => {
    await createTopic(admin, "out");
    const client = raw().begin();
    await client.producer(0);
    await client.producer(1, "out");
    const id = await client.declare(0);
    for (const body of ["debit", "credit"]) {
      client.transfer(1, encoded({ body }), inTransaction(id, ACCEPTED));
    }
    client.commit(0, id);
    assert.match(await client.closeError(), /the outcome of the commit is unknown/);
    assert.equal(await maxOffset(admin, "out", 0), 2);
    await metricIs(1, "transactions_total", { outcome: "in_doubt" });
  },
);

async function fillSlot(client: Client, message: object): Promise<void> {
  const isFull = (outcomes: string[]) => outcomes.every((outcome) => outcome.includes("flow control"));
  while (!isFull(await client.send("other", ...Array(20).fill(message))));
}

amqpTest(
  "uncommitted and incomplete messages are limited, and freed with their connection",
  ["amqpMaxBufferedBytes=1048576"],
  async ({ raw, connect, metricIs }) => {
    const client = raw().begin();
    await client.producer(0);
    await client.producer(1, "out");
    const id = await client.declare(0);
    const outcomes = [];
    for (let count = 0; count < 3; count++) {
      client.transfer(1, encoded({ body: "x".repeat(100_000) }), inTransaction(id, ACCEPTED));
      outcomes.push(await client.outcome());
    }
    assert.match(
      outcomes.join(),
      /^accepted,accepted,amqp:resource-limit-exceeded a transaction can send at most 262144/,
    );
    client.commit(0, id);
    assert.match(await client.outcome(), /rolled back: a transaction can send/);

    client.transfer(1, Buffer.alloc(900_000), undefined, false);
    await client.declare(0);
    const large = { body: "x".repeat(200_000) };
    assert.match((await connect().send("out", large))[0], /resource-limit-exceeded .*amqpMaxBufferedBytes/);
    client.socket.destroy();
    await metricIs(1, "connections");
    await metricIs(1, "links", { role: "producer" });
    await metricIs(0, "buffered_bytes", { direction: "in" });
    assert.deepEqual(await connect().send("out", large), ["accepted"]);
  },
);

amqpTest("a send on a link that the broker has closed makes the commit fail", [], async ({ raw, admin }) => {
  const client = raw().begin();
  await client.producer(0);
  await client.producer(1, "out");
  const target = encodeTarget({ address: "%RETRY%g", isDynamic: false });
  await client.write("attach", { name: "closed", handle: 2, role: false, target }).next("detach");
  const id = await client.declare(0);
  client.transfer(1, encoded({ body: "debit" }), inTransaction(id, ACCEPTED));
  assert.equal(await client.outcome(), "accepted");
  client.transfer(2, encoded({ body: "credit" }), inTransaction(id, ACCEPTED));
  client.commit(0, id);
  assert.match(await client.outcome(), /rolled back: .*closed/);
  assert.deepEqual([await maxOffset(admin, "out", 0), await maxOffset(admin, "out", 1)], [0, 0]);
});

amqpTest("the master decides whether a topic is created", [], async ({ admin, connect }) => {
  const client = connect();
  await client.receive("first");
  assert.deepEqual([await maxOffset(admin, "first", 0), await maxOffset(admin, "first", 1)], [0, 0]);
  await ask(admin, RequestCode.UPDATE_BROKER_CONFIG, undefined, Buffer.from("autoCreateTopicEnable=false"));
  await assert.rejects(client.send("second", {}), /amqp:not-found .*second.*rmq topic create/);
});

amqpTest("a commit that overtakes the end of one of its messages fails", [], async ({ raw, admin }) => {
  const client = raw().begin();
  await client.producer(0);
  await client.producer(1, "out");
  const id = await client.declare(0);
  client.transfer(1, encoded({ body: "debit" }), inTransaction(id, ACCEPTED));
  client.transfer(1, encoded({ body: "credit" }), inTransaction(id, ACCEPTED), false);
  assert.match(await client.outcome(client.commit(0, id)), /rolled back: a message .* is incomplete/);
  assert.deepEqual([await maxOffset(admin, "out", 0), await maxOffset(admin, "out", 1)], [0, 0]);
});

amqpTest(
  "a commit fails if a message that it accepts was given back with its consumer",
  [],
  async ({ raw, connect }) => {
    await connect().send("in", { body: "order" });
    const client = raw().begin();
    await client.producer(0);
    const id = await client.declare(0);
    const { fields } = await client.consumer(1, "in", 1).next("transfer");
    await client.write("detach", { handle: 1, closed: true }).next("detach");
    const state = inTransaction(id, ACCEPTED);
    client.write("disposition", { role: true, first: fields.delivery_id, settled: true, state });
    assert.match(await client.outcome(client.commit(0, id)), /rolled back: .* after its consumer was closed/);
    assert.deepEqual(await (await connect().receive("in")).bodies(1), ["order"]);
  },
);

amqpTest("messages that were sent one after another keep their order, whatever their connection", [
  "defaultTopicQueueNums=8",
], async ({ connect }) => {
  const numbers = Array.from({ length: 12 }, (_, at) => String(at));
  for (const body of numbers) await connect().send("q", { body });
  assert.deepEqual(await (await connect().receive("q")).bodies(numbers.length), numbers);
});
