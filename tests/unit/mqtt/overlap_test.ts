// SPDX-License-Identifier: Apache-2.0
/** A message that several subscriptions of one session match. */
import assert from "node:assert/strict";
import { type Client, KEPT, numbered } from "./client.ts";
import { mqttTest } from "./world.ts";

/** Each message as its payload and subscription identifiers. */
async function copies(client: Client, count: number): Promise<string[]> {
  await client.received(count);
  await client.ping();
  return client.messages.map(({ payload, properties }) =>
    `${payload} ${[properties?.subscriptionIdentifier ?? []].flat().sort().join("+")}`
  );
}

mqttTest(
  "overlapping subscriptions get one copy, with the highest QoS and all identifiers",
  [],
  async (world) => {
    const client = await world.connect("c");
    const old = await world.connect("old", {}, 4);
    await client.subscribe("dev/1/#", { qos: 0 }, 1);
    await client.subscribe("dev/1/cmd", { nl: true, rap: true }, 200_000);
    await client.subscribe("+/1/cmd", { qos: 0 }, 1);
    await client.subscribe("dev/+/cmd", { qos: 0 });
    for (const filter of ["dev/1/#", "dev/1/cmd"]) await old.subscribe(filter);
    await old.publish("dev/1/cmd", "both", { retain: true });
    await old.publish("dev/1/state", "wide");
    await client.publish("dev/1/cmd", "own", { retain: true });
    assert.deepEqual(await copies(client, 3), ["both 1+200000", "wide 1", "own 1"]);
    assert.deepEqual(client.messages.map(({ qos, retain }) => [qos, retain]), [[1, true], [0, false], [
      0,
      false,
    ]]);
    assert.deepEqual(await copies(old, 3), ["both ", "wide ", "own "]);
  },
);

mqttTest("a shared subscription gets its own copy, within the receive maximum", [], async (world) => {
  const client = await world.connect("c", { acknowledges: false, properties: { receiveMaximum: 1 } });
  await client.subscribe("t/#", {}, 1);
  await client.subscribe("t/a", {}, 2);
  await client.subscribe("$share/g/t/+", {}, 3);
  await world.send({ topic: "t", properties: { TAGS: "a" }, body: "x" });
  assert.equal((await copies(client, 1)).length, 1);
  client.acknowledge(client.messages[0]);
  assert.deepEqual((await copies(client, 2)).sort(), ["x 1+2", "x 3"]);
});

mqttTest("a slow subscriber gets one copy, however far each subscription lags", [], async (world) => {
  const slow = await world.connect("slow", { acknowledges: false, properties: { receiveMaximum: 50 } });
  await slow.subscribe("t/#", {}, 1);
  await slow.subscribe("t/cmd", {}, 2);
  const publisher = await world.connect("p");
  const expected: string[] = [];
  for (
    const [topic, count, ids] of [["t/cmd", 60, "1+2"], ["t/x", 1100, "1"], ["t/cmd", 1100, "1+2"]] as const
  ) {
    const payloads = numbered(count, `${expected.length}-`);
    await publisher.publishAll(topic, payloads);
    expected.push(...payloads.map((payload) => `${payload} ${ids}`));
  }
  await slow.ping();
  slow.acknowledges = true;
  for (const message of slow.messages) slow.acknowledge(message);
  assert.deepEqual(await copies(slow, expected.length), expected);
});

mqttTest(
  "a kept session gets one copy again until it acknowledges it, also after restarts",
  [],
  async (world) => {
    const silent = { ...KEPT, acknowledges: false };
    const first = await world.connect("c", silent);
    await first.subscribe("t/#", {}, 1);
    await first.subscribe("t/cmd", {}, 2);
    await world.send({ topic: "t", properties: { TAGS: "cmd" }, body: "sent" });
    assert.deepEqual(await copies(first, 1), ["sent 1+2"]);
    await world.drop(first);
    await world.send({ topic: "t", properties: { TAGS: "x" }, body: "wide" });
    await world.send({ topic: "t", properties: { TAGS: "cmd" }, body: "collected" });
    const expected = ["sent 1+2", "wide 1", "collected 1+2"];
    const second = await world.connect("c", silent);
    assert.deepEqual(await copies(second, 3), expected);
    assert.deepEqual(second.messages.map(({ dup }) => dup), [true, false, false]);
    await world.restart("stop");
    assert.deepEqual(await copies(await world.connect("c", KEPT), 3), expected);
    assert.equal(world.metric("unacknowledged_messages"), 0);
    await world.restart("stop");
    const last = await world.connect("c", KEPT);
    await world.send({ topic: "t", properties: { TAGS: "cmd" }, body: "new" });
    assert.deepEqual(await copies(last, 1), ["new 1+2"]);
  },
);
