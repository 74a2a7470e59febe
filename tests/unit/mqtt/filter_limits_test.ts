// SPDX-License-Identifier: Apache-2.0
/** What the filters of a few sessions may cost in memory and in the log. */
import assert from "node:assert/strict";
import { Reason } from "../../../src/mqtt/wire/reasons.ts";
import { until } from "../../harness/until.ts";
import { type Client, KEPT, numbered } from "./client.ts";
import { mqttTest } from "./world.ts";

/** @returns the granted ones */
async function subscribeAll(client: Client, filters: readonly string[]): Promise<string[]> {
  client.send({ cmd: "subscribe", messageId: 1, subscriptions: filters.map((topic) => ({ topic, qos: 1 })) });
  const { granted } = await client.next("suback");
  assert.ok(granted.every((code) => code === 1 || code === Reason.quota_exceeded));
  return filters.filter((_, index) => granted[index] === 1);
}

mqttTest(
  "deep filters have one limit for all sessions, which ordinary filters never meet",
  [],
  async (world) => {
    const deep = (name: string) => `${name}${"/x".repeat(127)}`;
    const counts = [];
    for (const id of numbered(5, "c")) {
      const client = await world.connect(id, KEPT);
      counts.push((await subscribeAll(client, numbered(900, id).map(deep))).length);
    }
    assert.deepEqual([counts[0], counts[4]], [900, 0]);
    await world.restart("stop");
    const device = await world.connect("device");
    await until(() => world.metric("subscriptions") === counts.reduce((sum, count) => sum + count));
    assert.equal(await device.subscribe(deep("device")), Reason.quota_exceeded);
    assert.equal(await device.subscribe("down/device/#"), 1);
    assert.equal(
      await (await world.connect("c1", KEPT)).subscribe(deep("c10")),
      1,
      "it has this one already",
    );
    await world.connect("c0");
    assert.equal(await device.subscribe(deep("device")), 1);
  },
);

mqttTest("overlapping filters of an offline session add little to the log", [], async (world) => {
  const levels = numbered(10, "l");
  const topic = ["t", ...levels].join("/");
  const filters = Array.from(
    { length: 1000 },
    (_, bits) => ["t", ...levels.map((level, index) => bits >> index & 1 ? "+" : level)].join("/"),
  );
  const client = await world.connect("c", KEPT);
  assert.deepEqual(await subscribeAll(client, filters), filters.slice(0, 65));
  const alike = numbered(500).map((index) => filters[1].replace("t", `t${index}`));
  assert.deepEqual(await subscribeAll(client, alike), alike);
  await client.unsubscribe(filters[2]);
  assert.deepEqual(await subscribeAll(client, filters.slice(65, 67)), [filters[65]]);
  await client.disconnect();

  const publisher = await world.connect("p");
  const { store } = world.operations;
  const startOffset = store.maxPhysicalOffset;
  const payloads = numbered(200);
  for (const payload of payloads) await publisher.publish(topic, payload);
  await world.pass(250);
  assert.ok((store.maxPhysicalOffset - startOffset) / payloads.length < 1500);
  const back = await world.connect("c", KEPT);
  await back.received(200);
  await back.ping();
  assert.deepEqual(back.payloads, payloads);
});
