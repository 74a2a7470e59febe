// SPDX-License-Identifier: Apache-2.0
/** A dead letter that is resent or dropped is done. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { bodyOf, leaseOf } from "../../../grpc/client.ts";
import { until } from "../../../../harness/until.ts";
import { type OnCall, startOnCall } from "../on_call.ts";

describe("settled dead letters", () => {
  let world: OnCall;
  const states = async (group: string, ...more: string[]) =>
    (await world.rmq.json("dlq", "show", group, ...more)).letters.map(({ message, state }) =>
      `${message.body} ${state}`
    );

  before(async () => {
    world = await startOnCall();
  });

  after(() => world.stop());

  /** A gRPC consumer gives up on its next `count` messages. */
  async function giveUp(topic: string, group: string, count: number): Promise<string[]> {
    const client = world.grpc();
    const bodies: string[] = [];
    while (bodies.length < count) {
      for (const message of await client.next(topic, group)) {
        const { messageId } = message.systemProperties;
        await client.code("forwardMessageToDeadLetterQueue", { ...leaseOf(group, message), messageId });
        bodies.push(bodyOf(message));
      }
    }
    return bodies;
  }

  test("don't multiply while a pull consumer keeps failing", async () => {
    await world.topic("failing", "a", "b", "c");
    let deliveries = 0;
    const onMessages = (messages) => {
      deliveries += messages.length;
      throw new Error("failed");
    };
    const consumer = await world.pull("failer", "failing", { maxReconsumeTimes: 0, onMessages });
    for (const round of [1, 2, 3]) {
      await until(() => deliveries === 3 * round);
      await world.reaches("failer", [0, 0, 0, 3]);
      if (round === 3) await consumer.stop();
      assert.match(await world.rmq.ok("dlq", "resend", "failer", "--all", "-y"), /Resent 3 of 3/);
    }
    assert.deepEqual(await world.counts("failer"), [0, 0, 3, 0]);
    assert.equal(await world.rmq.ok("dlq", "list", "failer"), "No group has dead letters.\n");
  });

  test("reach only their gRPC group, and come again only by name, also after a restart", async () => {
    const [a, b] = await world.topic("shared", "a", "b", "c");
    await giveUp("shared", "first", 3);
    await giveUp("shared", "second", 3);
    const { resent } = await world.rmq.json("dlq", "resend", "first", "--all", "--dry-run");
    assert.deepEqual(resent.map(({ topic }) => topic), Array(3).fill("%RETRY%first_shared"));
    assert.match(
      await world.rmq.ok("dlq", "resend", "first", a, "--dry-run"),
      /Would resend 1 dead letter to first/,
    );
    assert.deepEqual(await world.counts("first"), [0, 0, 0, 3]);
    await world.rmq.ok("dlq", "resend", "first", a, "-y");
    assert.deepEqual((await world.rmq.json("dlq", "drop", "first", b, "-y")).dropped, [b]);
    await world.servers.restartBroker();
    assert.deepEqual([await world.counts("first"), await world.counts("second")], [[0, 0, 1, 1], [
      0,
      0,
      0,
      3,
    ]]);
    assert.deepEqual(await states("first"), ["c dead"]);
    assert.deepEqual(await states("first", "--all"), ["a resent", "b dropped", "c dead"]);
    assert.deepEqual([await world.outcomes(a), (await world.outcomes(b)).first], [{
      first: "resent",
      second: "dead",
    }, "dropped"]);
    assert.deepEqual(await giveUp("shared", "first", 1), ["a"]);
    // The name selects the letter that is open, and not both.
    assert.match(await world.rmq.ok("dlq", "resend", "first", a, b, "-y"), /Resent 2 of 2/);
    const received = await world.grpc().next("shared", "first");
    assert.deepEqual(received.map((one) => [bodyOf(one), one.systemProperties.deliveryAttempt]).sort(), [[
      "a",
      1,
    ], ["b", 1]]);
    assert.match(await world.rmq.fails("dlq", "drop", "first", b, "-y"), /no matching dead letters/);
  });

  test("are sent once if two operators resend them together", async () => {
    await world.topic("raced", "a", "b");
    await giveUp("raced", "racer", 2);
    await Promise.all([1, 2].map(() => world.rmq.run(["dlq", "resend", "racer", "--all", "-y"])));
    assert.deepEqual(await world.counts("racer"), [0, 0, 2, 0]);
  });

  test("are done after a resend to their topic", async () => {
    await world.topic("again", "a");
    await giveUp("again", "repeater", 1);
    assert.match(
      await world.rmq.ok("dlq", "resend", "repeater", "--all", "--to-topic", "-y"),
      /to all groups of again/,
    );
    assert.deepEqual(await world.counts("repeater"), [1, 0, 0, 0]);
  });

  test("don't hide the letters of a dead-letter topic that was created again", async () => {
    await world.topic("recreated", "a");
    await giveUp("recreated", "recreator", 1);
    await world.rmq.ok("dlq", "drop", "recreator", "--all", "-y");
    await world.rmq.ok("topic", "delete", "%DLQ%recreator", "-y");
    await world.rmq.ok("message", "send", "recreated", "b");
    await giveUp("recreated", "recreator", 1);
    assert.deepEqual(await states("recreator"), ["b dead"]);
  });

  test("wait for the consumers of a JMS queue", async () => {
    await world.topic("queue", "a");
    const first = await world.jms("queue");
    await until(() => first.deliveries.length === 1);
    first.deliveries[0].delivery.reject();
    await world.reaches("JMS_queue", [0, 0, 0, 1]);
    first.client.drop();
    await world.rmq.ok("dlq", "resend", "JMS_queue", "--all", "-y");
    const { deliveries } = await world.jms("queue");
    await until(() => deliveries.length === 1);
    deliveries[0].delivery.accept();
    await world.reaches("JMS_queue", [0, 0, 0, 0]);
  });
});
