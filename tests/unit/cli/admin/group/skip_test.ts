// SPDX-License-Identifier: Apache-2.0
/** Skipping a message, and pausing a group. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { bodyOf, leaseOf, receiveRequest } from "../../../grpc/client.ts";
import { eventually, until } from "../../../../harness/until.ts";
import { type OnCall, startOnCall } from "../on_call.ts";

let world: OnCall;

describe("rmq group skip", () => {
  before(async () => {
    world = await startOnCall();
  });

  after(() => world.stop());

  test("frees a FIFO group by making its blocking message a dead letter, which can be resent", async () => {
    const [id] = await world.topic("fifo", "a", "b");
    await world.rmq.ok("group", "create", "ordered", "--orderly", "on");
    const client = world.grpc();
    await client.join("fifo", "ordered");
    assert.match(
      await world.rmq.fails("group", "skip", "ordered", "-y"),
      /no message of ordered is known to hold/,
    );
    const [message] = await client.next("fifo", "ordered", { batchSize: 1 });
    await client.code("changeInvisibleDuration", {
      ...leaseOf("ordered", message),
      invisibleDuration: durationFromMs(0),
    });
    await client.next("fifo", "ordered");
    const waiting = client.next("fifo", "ordered");
    const { offset, isDeadLetter } = await world.rmq.json("group", "skip", "ordered", "--dead-letter", "-y");
    assert.deepEqual([offset, isDeadLetter], [0, true]);
    const [next] = await waiting;
    assert.equal(bodyOf(next), "b");
    await client.ack("ordered", next);
    assert.match(
      await world.rmq.ok("dlq", "show", "ordered"),
      new RegExp(`${id} +fifo +a +an operator has skipped it`),
    );
    await world.rmq.ok("dlq", "resend", "ordered", "--all", "-y");
    assert.deepEqual(await client.bodies("fifo", "ordered"), ["a"]);
  });

  test("holds after a reset that no consumer has followed yet", async () => {
    await world.topic("rewound", "poison", "b");
    const client = world.grpc();
    await client.next("rewound", "rewinder");
    await world.rmq.ok("offset", "reset", "rewinder", "rewound", "--to", "earliest", "-y");
    await world.rmq.ok("group", "skip", "rewinder", "rewound", "0", "0", "-y");
    assert.deepEqual(await client.bodies("rewound", "rewinder"), ["b"]);
  });

  test("lets a FIFO push consumer give up the message later, without a second dead letter", async () => {
    const [messageId] = await world.topic("pushed", "a");
    await world.rmq.ok("group", "create", "pusher", "--orderly", "on");
    const client = world.grpc();
    await client.join("pushed", "pusher");
    const [message] = await client.next("pushed", "pusher", { autoRenew: true });
    assert.match(
      await world.rmq.ok("group", "skip", "pusher", "pushed", "0", "0", "--dead-letter", "-y"),
      new RegExp(`Restart ${client.id}: it retries the message by itself`),
    );
    const request = { ...leaseOf("pusher", message), messageId };
    assert.equal(await client.code("forwardMessageToDeadLetterQueue", request), "OK");
    assert.deepEqual(await world.counts("pusher"), [0, 0, 0, 1]);
  });

  test("finishes one popped message of one group, also after a restart", async () => {
    const [, id] = await world.topic("popped", "a", "b", "c");
    for (const group of ["one", "other"]) await world.grpc().next("popped", group);
    await world.rmq.ok("group", "skip", "one", "popped", "0", "1", "-y");
    assert.match(
      await world.rmq.fails("group", "skip", "one", "popped", "0", "1", "-y"),
      /has finished the message at 1/,
    );
    assert.match(
      await world.rmq.fails("group", "skip", "one", "popped", "0", "3", "-y"),
      /has no message at 3/,
    );
    assert.match(
      await world.rmq.fails("group", "skip", "one", "fifo", "0", "0", "-y"),
      /does not consume queue 0 of fifo/,
    );
    await world.servers.restartBroker();
    assert.deepEqual([await world.counts("one"), await world.counts("other")], [[0, 2, 0, 0], [0, 3, 0, 0]]);
    assert.deepEqual(await world.outcomes(id), { one: "skipped", other: "held" });
  });

  test("moves a pull consumer past the first message of its queue, and past no other", async () => {
    await world.topic("pulled", "a", "b");
    const { consumer, resolve } = await world.hanging("puller", "pulled");
    await world.reaches("puller", [0, 2, 0, 0]);
    assert.match(
      await world.rmq.fails("group", "skip", "puller", "pulled", "0", "1", "-y"),
      /is at offset 0 of this queue/,
    );
    const { repeatedCount } = await world.rmq.json(
      "group",
      "skip",
      "puller",
      "pulled",
      "0",
      "0",
      "--dead-letter",
      "-y",
    );
    assert.equal(repeatedCount, 1);
    assert.deepEqual(await world.counts("puller"), [1, 0, 0, 1]);
    resolve();
    await world.reaches("puller", [0, 0, 0, 1]);
    await consumer.stop();
  });

  const ONE_AT_A_TIME = {
    acknowledges: false,
    properties: { sessionExpiryInterval: 3600, receiveMaximum: 1 },
  };

  for (const [name, filter] of [["device", "sensors"], ["workers", "$share/workers/jobs"]]) {
    test(`moves the MQTT subscription ${filter} on, connected or not, and also across restarts`, async () => {
      const [group, topic] = [`MQTT_${name}`, filter.split("/").at(-1)];
      const connect = () => world.mqtt(name === "device" ? name : "worker-1", filter, ONE_AT_A_TIME);
      const skip = (
        offset: number,
        ...more: string[]
      ) => ["group", "skip", group, topic, "0", `${offset}`, "-y", ...more];
      await world.topic(topic);
      const first = await connect();
      const [id] = await world.send(topic, "a", "b", "c", "d");
      await first.received(1);
      assert.match(await world.rmq.fails(...skip(0, "--dead-letter")), /MQTT has no dead letters/);
      assert.match(await world.rmq.fails(...skip(1)), /only the first unfinished message/);
      assert.match(await world.rmq.ok(...skip(0)), /disconnects \S+, which goes on when it connects again/);
      await until(() => first.socket.destroyed || first.socket.readableEnded);
      assert.deepEqual(await world.counts(group), [3, 0, 0, 0]);

      const second = await connect();
      assert.deepEqual(await second.received(1), ["b"]);
      await second.disconnect();
      await world.rmq.ok(...skip(1));
      assert.deepEqual(await world.counts(group), [2, 0, 0, 0]);
      await world.servers.restartBroker();
      await world.rmq.ok(...skip(2));
      await world.servers.restartBroker();
      assert.deepEqual(await (await connect()).received(1), ["d"]);
      assert.deepEqual(await world.outcomes(id), { [group]: "skipped" });
    });
  }

  test("releases a message with QoS 2 in place of sending it again", async () => {
    await world.topic("meters");
    const first = await world.mqtt("meter", "other", ONE_AT_A_TIME);
    await first.subscribe("meters", { qos: 2 });
    const sender = await world.mqtt("sender", "other");
    for (const body of ["a", "b"]) await sender.publishOnce("meters", body);
    await first.received(1);
    await world.rmq.ok("group", "skip", "MQTT_meter", "meters", "0", "0", "-y");
    await world.servers.restartBroker();
    const second = await world.mqtt("meter", "other");
    assert.deepEqual(await second.received(1), ["b"]);
  });

  test("does not end an MQTT connection whose later messages would go with it", async () => {
    await world.topic("fleeting");
    const client = await world.mqtt("visitor", "fleeting", {
      ...ONE_AT_A_TIME,
      properties: { receiveMaximum: 1 },
    });
    await world.send("fleeting", "a", "b");
    await client.received(1);
    assert.match(
      await world.rmq.fails("group", "skip", "MQTT_visitor", "-y"),
      /has no session that would keep/,
    );
    assert.deepEqual(await world.counts("MQTT_visitor"), [1, 1, 0, 0]);
  });

  test("takes a message from a JMS queue", async () => {
    await world.topic("queue", "a", "b");
    const { deliveries } = await world.jms("queue");
    await until(() => deliveries.length === 2);
    await world.rmq.ok("group", "skip", "JMS_queue", "queue", "0", "0", "--dead-letter", "-y");
    assert.deepEqual(await world.counts("JMS_queue"), [0, 1, 0, 1]);
  });
});

describe("rmq group pause", () => {
  before(async () => {
    world = await startOnCall();
  });

  after(() => world.stop());

  /** @param received how many messages the group's consumer has got; it has `a` at first */
  async function holdsBack(group: string, topic: string, received: () => number): Promise<void> {
    await until(() => received() === 1);
    await world.reaches(group, [0, 0, 0, 0]);
    await world.rmq.ok("group", "pause", group);
    await world.rmq.ok("message", "send", topic, "b");
    await world.reaches(group, [1, 0, 0, 0]);
    assert.match(
      await world.rmq.ok("group", "show", group),
      /It is paused, with 1 message left.\n +rmq group resume/,
    );
    assert.equal(received(), 1);
    await world.rmq.ok("group", "resume", group);
    await until(() => received() === 2);
  }

  test("holds back the messages of a pull consumer", async () => {
    await world.topic("pulled", "a");
    let count = 0;
    await world.pull("puller", "pulled", { onMessages: (messages) => void (count += messages.length) });
    await holdsBack("puller", "pulled", () => count);
  });

  test("holds back the messages of a JMS queue", async () => {
    await world.topic("queue", "a");
    const { deliveries } = await world.jms("queue");
    await until(() => deliveries.length === 1);
    deliveries[0].delivery.accept();
    await holdsBack("JMS_queue", "queue", () => deliveries.length);
  });

  for (const [name, filter] of [["device", "sensors"], ["workers", "$share/workers/jobs"]]) {
    test(`holds back the messages of the MQTT subscription ${filter}`, async () => {
      const topic = filter.split("/").at(-1);
      await world.topic(topic);
      const client = await world.mqtt(name === "device" ? name : "worker-1", filter);
      const other = await world.mqtt(`other-${name}`, topic);
      await world.rmq.ok("message", "send", topic, "a");
      await holdsBack(`MQTT_${name}`, topic, () => client.payloads.length);
      assert.deepEqual(await other.received(2), ["a", "b"]);
    });
  }

  test("refuses a gRPC consumer, also after a restart", async () => {
    await world.topic("popped", "a");
    await world.rmq.ok("group", "create", "popper");
    await world.rmq.ok("group", "pause", "popper");
    await world.servers.restartBroker();
    const client = world.grpc();
    assert.equal(await client.code("receiveMessage", receiveRequest("popped", "popper")), "FORBIDDEN");
    await eventually(async () => (await world.rmq.run(["group", "resume", "popper"])).status === 0);
    assert.deepEqual(await client.bodies("popped", "popper"), ["a"]);
  });
});
