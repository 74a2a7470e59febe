// SPDX-License-Identifier: Apache-2.0
/** What masters store and send for each other, counted in bytes, records and reads. */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import type { Operations } from "../../../src/broker/operations.ts";
import type { Member } from "../../harness/broker_set.ts";
import { until } from "../../harness/until.ts";
import { numbered } from "./client.ts";
import { connect, mastersTest, metric, networkTest, retainedAt, startWith } from "./masters.ts";

const PAYLOAD = "x".repeat(2000);

async function retain(master: Member, count: number): Promise<void> {
  const publisher = await connect(master, "p");
  for (const name of numbered(count)) publisher.sendPublish(`t/${name}`, PAYLOAD, { retain: true });
  await until(() => publisher.packets.length === count);
}

async function restartedStore(master: Member): Promise<Operations["store"]> {
  let store!: Operations["store"];
  await master.stop();
  await startWith(master, (operations) => store = operations.store);
  return store;
}

mastersTest("only a joining master stores the retained messages", [], async ({ a, b, add }) => {
  await retain(a, 600);
  await until(() => metric(b, "retained_messages") === 600);
  const stores = [await restartedStore(a), await restartedStore(b)];
  for (const master of [a, b]) await (await connect(master, "")).subscribe("unrelated");
  const ends = stores.map(({ maxPhysicalOffset }) => maxPhysicalOffset);
  const joiner = await add("c");
  await connect(joiner, "loads");
  await until(() => metric(joiner, "retained_messages") === 600);
  for (const master of [a, b, joiner]) await (await connect(master, "")).subscribe("unrelated");
  for (const [index, { maxPhysicalOffset }] of stores.entries()) {
    assert.ok(maxPhysicalOffset - ends[index] < 20_000, `${maxPhysicalOffset - ends[index]} bytes`);
  }
});

networkTest(
  "a subscription on a joining master gets the retained messages that arrive later",
  [],
  async ({ add }) => {
    await retain(await add("a"), 600);
    const slow = Promise.withResolvers<void>();
    const joiner = await add("b", async (question, pass) => {
      if (question.ask === "retained" && question.page > 0) await slow.promise;
      return await pass();
    });
    const [early, declining] = [await connect(joiner, "early"), await connect(joiner, "declining")];
    await Promise.all([early.subscribe("t/#"), declining.subscribe("t/#", { rh: 2 })]);
    assert.ok(metric(joiner, "retained_messages") < 600);
    slow.resolve();
    await early.received(600);
    for (const client of [early, declining]) await client.ping();
    assert.deepEqual(early.messages.map(({ topic }) => topic).sort(), numbered(600, "t/").sort());
    assert.ok(early.messages.every(({ retain }) => retain));
    assert.deepEqual(declining.messages, []);
  },
);

networkTest(
  "a master that stops while it joins gets the other retained messages later",
  [],
  async ({ add }) => {
    await retain(await add("a"), 600);
    const joiner = await add(
      "b",
      (question, pass) =>
        question.ask === "retained" && question.page > 0 ? Promise.reject(new Error("no")) : pass(),
    );
    await (await connect(joiner, "")).subscribe("unrelated");
    await until(() => metric(joiner, "retained_messages") > 0);
    assert.ok(metric(joiner, "retained_messages") < 600);
    await joiner.stop();
    await joiner.start();
    await until(() => metric(joiner, "retained_messages") === 600);
    assert.equal((await retainedAt(joiner, "t/599")).length, 1);
  },
);

networkTest(
  "masters without a matching subscriber get no message, and share one read of the log",
  [],
  async ({ add }) => {
    const a = await add("a");
    const store = await restartedStore(a);
    let recordBytes = 0;
    const filteredReaders = new Set<string>();
    const subscribers = [];
    for (const name of ["b", "c", "d"]) {
      const master = await add(name, async (question, pass) => {
        const isRead = question.ask === "read" && question.to === "broker-a";
        if (isRead && question.waits && question.filters !== undefined) filteredReaders.add(name);
        const response = await pass();
        if (isRead) recordBytes += response.body?.length ?? 0;
        return response;
      });
      const subscriber = await connect(master, name);
      for (const filter of ["t/+/command", `t/${name}/#`, "+/other"]) await subscriber.subscribe(filter);
      subscribers.push(subscriber);
    }
    const publisher = await connect(a, "p");
    await publisher.publish("t/device/status", "creates the topic");
    filteredReaders.clear();
    for (const subscriber of subscribers) await subscriber.subscribe("+/other");
    await until(() => filteredReaders.size === 3);
    let readCount = 0;
    const readLog = store.readLog.bind(store);
    store.readLog = (...given) => {
      readCount++;
      return readLog(...given);
    };
    recordBytes = 0;
    for (const payload of numbered(200)) await publisher.publish("t/device/status", payload);
    assert.equal(recordBytes, 0);
    assert.ok(readCount < 300, `${readCount} reads`);
    await publisher.publish("t/c", "for one");
    await publisher.publish("t/device/command", "for all");
    assert.deepEqual(await subscribers[0].received(1), ["for all"]);
    assert.deepEqual(await subscribers[1].received(2), ["for one", "for all"]);
  },
);

mastersTest("each of many new subscriptions gets the message that follows it", [], async ({ a, b }) => {
  const publisher = await connect(a, "p");
  await Promise.all(
    numbered(8, "device").map(async (name) => {
      const subscriber = await connect(b, name);
      for (const step of numbered(15)) {
        await subscriber.subscribe(`t/${name}/${step}`);
        publisher.sendPublish(`t/${name}/${step}`, step);
        publisher.sendPublish("t/unwanted", step);
      }
      assert.deepEqual(await subscriber.received(15), numbered(15));
    }),
  );
});

networkTest("a retained message that a joiner's log also brings arrives once", [], async (network) => {
  const b = await network.add("b", async (question, pass) => {
    if (question.ask === "read" && question.position !== undefined) await setTimeout(300);
    return await pass();
  });
  const subscriber = await connect(b, "s");
  await subscriber.subscribe("t/#", { qos: 2 });
  network.isolate(b);
  const publisher = await connect(await network.add("c"), "p");
  for (let count = 0; count < 6; count++) await publisher.publish("t/other", "x".repeat(400_000));
  await publisher.publishOnce("t/x", "once", { retain: true });
  await publisher.publish("t/other", "last");
  network.heal();
  await until(() => subscriber.payloads.includes("last"));
  await subscriber.subscribe("unrelated");
  await subscriber.ping();
  assert.equal(subscriber.payloads.filter((payload) => payload === "once").length, 1);
});
