// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import process from "node:process";
import { pipeline } from "node:stream";
import { after, before, describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Consumer, LeaseLostError, Producer, SimpleConsumer } from "../../../src/client/mod.ts";
import { parseAddress } from "../../../src/remoting/host_address.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { startTestCluster, type TestCluster } from "../../harness/cluster.ts";
import { eventually, until } from "../../harness/until.ts";
import { freePort } from "../../harness/processes/ports.ts";
import { ackNext, next, numbered, openScene, type Place, SCENARIOS } from "./simple_scenarios.ts";

describe("SimpleConsumer", () => {
  let cluster: TestCluster;
  let place: Place;

  before(async () => {
    cluster = await startTestCluster("messageDelayLevel=1s 1s 1s");
    place = { nameServers: cluster.nameServer.address, brokerAddress: cluster.broker.address };
  });
  after(() => cluster.stop());

  for (const [name, scenario] of Object.entries(SCENARIOS)) {
    test(name, { timeout: 120_000 }, () => scenario(place));
  }

  test("a paused consumer leaves its messages to others, at no attempt", async () => {
    await using scene = await openScene(place);
    await scene.send("one", "two");
    const paused = scene.consumer();
    const kept = await next(paused);
    await paused.pause();
    const waiting = next(paused);
    const other = scene.consumer();
    const released = await next(other);
    assert.deepEqual([released.text(), released.attempt], ["two", 1]);
    await Promise.all([kept.ack(), released.ack()]);
    await other.stop();
    await scene.send("three");
    await paused.resume();
    assert.equal((await waiting).text(), "three");
  });

  test("a pause does not let a message overtake the one that its group waits for", async () => {
    await using scene = await openScene(place);
    await scene.sendInGroups("a1", "a2", "b1");
    const paused = scene.consumer({ orderly: true });
    const kept = await next(paused);
    await paused.pause();
    const other = scene.consumer({ orderly: true });
    assert.deepEqual(await ackNext(other, 1), ["b1"]);
    await kept.ack();
    assert.deepEqual(await ackNext(other, 1), ["a2"]);
  });

  test("the backlog of a failing message group leaves room for other groups", async () => {
    await using scene = await openScene(place);
    await scene.sendInGroups(...numbered(4, "a"), "b0");
    const consumer = scene.consumer({ orderly: true, maxUnacked: 4 });
    await (await next(consumer)).retry({ delay: "1h" });
    assert.deepEqual(await ackNext(consumer, 1), ["b0"]);
  });

  test("an orderly consumer's attempts and delays outlast its restart", async () => {
    await using scene = await openScene(place);
    await scene.sendInGroups("a0", "a1", "b0");
    const first = scene.consumer({ orderly: true });
    await (await next(first)).retry({ delay: 0 });
    for await (const message of first) {
      await message.retry({ delay: message.text() === "a0" ? 0 : "1h" });
      if (message.text() === "a0") break;
    }
    await first.stop();
    const seen: string[] = [];
    for await (const message of scene.consumer({ orderly: true })) {
      await message.ack();
      if (seen.push(`${message.text()} ${message.attempt}`) === 2) break;
    }
    assert.deepEqual(seen, ["a0 3", "a1 1"]);
  });

  test("only the message that crashes its consumer is a dead letter", async () => {
    await using scene = await openScene(place);
    const healthy = numbered(20);
    await scene.send("poison", ...healthy);
    const done = new Set<string>();
    const lives = async () => {
      const consumer = scene.consumer({ maxAttempts: 2, leaseMs: 1000 });
      for await (const message of consumer) {
        if (message.text() === "poison") {
          await consumer.stop({ signal: AbortSignal.abort() });
          return lives();
        }
        await message.ack().then(() => done.add(message.text()), () => {});
      }
    };
    void lives();
    assert.equal(await scene.deadLetter(), "poison");
    await until(() => done.size === healthy.length);
  });

  test("an orderly consumer lets go of a message that an operator has skipped", async () => {
    await using scene = await openScene(place);
    await scene.sendInGroups("a0");
    const message = await next(scene.consumer({ orderly: true, leaseMs: 3000 }));
    await new Rmq(place.nameServers).ok("group", "skip", scene.group, scene.topic, "0", "0", "--yes");
    await until(() => message.signal.aborted);
  });

  test("a message group waits for its broker, which leaves the route while it restarts", async () => {
    const other = await startTestCluster(`namesrvAddr=${place.nameServers}`, "brokerName=broker-b");
    try {
      await using scene = await openScene(place);
      await new Rmq(place.nameServers).ok("topic", "create", scene.topic, "--replace");
      const producer = scene.producer({ failoverTimeoutMs: 120_000 });
      // The hash of this group chooses the second broker.
      const send = (body: string) => producer.send({ topic: scene.topic, messageGroup: "a", body });
      assert.equal((await send("before")).brokerName, "broker-b");
      const consumer = scene.consumer();
      await ackNext(consumer, 1);
      await other.broker.stop();
      const during = send("during");
      await until(() => scene.errors.some(({ message }) => message.includes("cannot receive from")));
      const reported = scene.errors.length;
      // The consumer looks at its route every second.
      await setTimeout(1500);
      await other.restartBroker();
      assert.equal((await during).brokerName, "broker-b");
      assert.deepEqual([await ackNext(consumer, 1), reported], [["during"], 1]);
    } finally {
      await other.stop();
      // Otherwise later changes would miss it.
      await new Rmq(place.nameServers).ok("broker", "forget", "broker-b", "--yes");
    }
  });

  test("a mistake in a message is not passed over in silence", async () => {
    await using scene = await openScene(place);
    const { topic } = scene;
    const producer = scene.producer();
    const mistakes = [
      [{ body: "x" }, /topic must be a string/],
      [{ topic, body: "x", delayMs: "30s" }, /delayMs must be a number/],
      [{ topic, body: "x", deliverAtMs: new Date() }, /deliverAtMs must be a number/],
    ] as const;
    for (const [message, problem] of mistakes) await assert.rejects(producer.send(message), problem);
    await assert.rejects(producer.sendBatch([]), /at least one message/);
    for (
      const [more, warning] of [
        [{ delay: "30s" }, /unknown field delay; did you mean delayMs\?/],
        [{ tag: "paid", orderId: 7 }, /unknown field tag; did you mean tags\?/],
        [{ properties: new Map([["color", "red"]]) }, /must be an object, not a Map/],
      ] as const
    ) {
      const warned = once(process, "warning");
      await producer.send({ topic, body: "x", ...more });
      assert.match((await warned)[0].message, warning);
    }
  });

  test("a seek to the end drops what was fetched ahead", async () => {
    await using scene = await openScene(place);
    await scene.send(...numbered(5));
    const consumer = scene.consumer();
    await ackNext(consumer, 1);
    await consumer.seek("last");
    await scene.send("new");
    assert.deepEqual(await ackNext(consumer, 1), ["new"]);
  });

  test("a forgotten message is given up, and a late ack says so", async () => {
    await using scene = await openScene(place);
    await scene.send("forgotten");
    const consumer = scene.consumer({ leaseMs: 1000, maxHandlingMs: 1 });
    const message = await next(consumer);
    await once(message.signal, "abort");
    await assert.rejects(message.ack(), LeaseLostError);
    assert.match(scene.errors[0].message, /neither ack\(\) nor retry\(\)/);
    assert.ok((await next(consumer)).attempt >= 2);
  });

  test("an ack says so if the broker has ended the lease, and the others of its request count", async () => {
    await using scene = await openScene(place);
    await scene.send("kept");
    const timeMs = Date.now() + 1;
    await until(() => Date.now() > timeMs);
    await scene.send("lost");
    const consumer = scene.consumer({ leaseMs: 600_000 });
    const [kept, lost] = [await next(consumer), await next(consumer)];
    await consumer.pause();
    await new Rmq(place.nameServers).ok(
      "offset",
      "reset",
      scene.group,
      scene.topic,
      "--to",
      `@${timeMs}`,
      "-y",
    );
    await Promise.all([kept.ack(), assert.rejects(lost.ack(), LeaseLostError)]);
    await consumer.resume();
    assert.deepEqual(await ackNext(consumer, 1), ["lost"]);
  });

  test("the group's retries apply, also to attempts that ended without a decision", async () => {
    await using scene = await openScene(place);
    await new Rmq(place.nameServers).ok(
      "group",
      "create",
      scene.group,
      "--retries",
      "1",
      "--broker",
      "broker-a",
    );
    await scene.send("crashes");
    for (const attempt of [1, 2]) {
      await using consumer = scene.consumer();
      assert.equal((await next(consumer)).attempt, attempt);
    }
    await scene.consumer().start();
    assert.equal(await scene.deadLetter(), "crashes");
  });

  test("sends and acks wait for a broker that restarts", async () => {
    await using scene = await openScene(place);
    const events: string[] = [];
    const producer = scene.producer({ failoverTimeoutMs: 120_000 });
    for (const event of ["connect", "disconnect"]) {
      producer.on(event, (address) => address === place.brokerAddress && events.push(event));
    }
    await producer.send({ topic: scene.topic, body: "before" });
    const consumer = scene.consumer({ failoverTimeoutMs: 120_000 });
    const message = await next(consumer);
    await cluster.broker.stop();
    await until(() => events.length === 2);
    const waiting = [message.ack(), producer.send({ topic: scene.topic, body: "during" })];
    const giveUp = AbortSignal.timeout(200);
    await assert.rejects(producer.send({ topic: scene.topic, body: "never" }, { signal: giveUp }), /time/i);
    await cluster.restartBroker();
    await Promise.all(waiting);
    assert.deepEqual([await ackNext(consumer, 1), events], [["during"], [
      "connect",
      "disconnect",
      "connect",
    ]]);
  });

  test("a stop completes the sends in progress, and refuses others", async () => {
    await using scene = await openScene(place);
    const producer = scene.producer();
    const sending = numbered(100).map((body) => producer.send({ topic: scene.topic, body }));
    await producer.stop();
    await assert.rejects(producer.send({ topic: scene.topic, body: "late" }), /is stopped/);
    assert.equal((await Promise.all(sending)).length, 100);
    assert.equal(await scene.admin.maxOffset(scene.topic, 0), 100);
  });

  test("a start that has failed can be repeated", async () => {
    await using scene = await openScene(place);
    await scene.send("one");
    const port = await freePort();
    const options = {
      nameServers: `127.0.0.1:${port}`,
      subscriptions: { [scene.topic]: "*" },
      from: "first",
    };
    const got: unknown[] = [];
    await using pulling = new Consumer({
      ...options,
      group: "again",
      onMessages: (all) => void got.push(...all),
    });
    const simple = scene.consumer(options);
    for (const consumer of [pulling, simple]) await assert.rejects(consumer.start(), /can't connect/);
    const { port: realPort } = parseAddress(place.nameServers);
    const door = createServer((socket) => pipeline(socket, connect(realPort, "127.0.0.1"), socket, () => {}));
    await once(door.listen(port, "127.0.0.1"), "listening");
    try {
      await pulling.start();
      assert.deepEqual(await ackNext(simple, 1), ["one"]);
      await until(() => got.length === 1);
    } finally {
      door.close();
    }
  });

  test("a Consumer that joins waits until the queue's owner has finished its batch", async () => {
    await using scene = await openScene(place, 2);
    await scene.send(...numbered(60));
    const calls: string[] = [];
    const { promise: gate, resolve: open } = Promise.withResolvers<void>();
    const member = () =>
      new Consumer({
        ...place,
        group: scene.group,
        subscriptions: { [scene.topic]: "*" },
        from: "first",
        async onMessages(messages) {
          calls.push(...messages.map(({ messageId }) => messageId));
          await gate;
        },
      });
    await using first = member();
    await first.start();
    await until(() => calls.length === 60);
    await using second = member();
    await second.start();
    await setTimeout(1500).finally(open);
    await scene.send("last of one queue", "last of the other");
    await until(() => new Set(calls).size === 62);
    assert.equal(calls.length, 62);
  });

  test("a bad message fails its Consumer's batch only once", async () => {
    await using scene = await openScene(place);
    await scene.send("good", "bad", "fine");
    const calls: string[] = [];
    await using consumer = new Consumer({
      ...place,
      group: scene.group,
      subscriptions: { [scene.topic]: "*" },
      from: "first",
      onMessages(messages) {
        calls.push(messages.map(({ body }) => new TextDecoder().decode(body)).join());
        if (calls.length === 1) throw new Error("no way");
      },
    }).on("error", () => {});
    await consumer.start();
    await until(() => calls.length === 4);
    assert.deepEqual(calls, ["good,bad,fine", "good", "bad", "fine"]);
  });

  test("without a listener or a logger, a handler's error is printed", async () => {
    await using scene = await openScene(place);
    await scene.send("bad");
    const printed: string[] = [];
    const { error } = console;
    console.error = (...parts) => void printed.push(parts.join(" "));
    try {
      const subscriptions = { [scene.topic]: "*" };
      const { nameServers } = place;
      await using consumer = new SimpleConsumer({
        nameServers,
        group: "quiet",
        subscriptions,
        from: "first",
      });
      void consumer.run(() => Promise.reject(new Error("no way")));
      await eventually(async () =>
        printed.some((line) => /the handler failed at attempt 1.*no way/.test(line))
      );
    } finally {
      console.error = error;
    }
  });
});

test("a mistake in the options fails at once, and names its remedy", () => {
  const common = { nameServers: "127.0.0.1:1", group: "g" };
  const subscriptions = { orders: "*" };
  const mistakes = [
    [
      () => new Consumer({ ...common, subscriptions, onMessage() {} }),
      /onMessage; did you mean onMessages\?/,
    ],
    [() => new SimpleConsumer({ ...common, subscriptions, ordely: true }), /did you mean orderly\?/],
    [
      () => new SimpleConsumer({ ...common, subscriptions: ["orders"] }),
      /subscriptions must be an object such/,
    ],
    [
      () => new SimpleConsumer({ ...common, subscriptions, leaseMs: 30 }),
      /leaseMs must be a number of at least/,
    ],
    [() => new Producer({ nameServer: "127.0.0.1:1", group: "g" }), /did you mean nameServers\?/],
    [() => new Producer({ ...common, timeoutMs: "3s" }), /timeoutMs must be a number/],
  ] as const;
  for (const [make, message] of mistakes) assert.throws(make, { name: "TypeError", message });
});
