// SPDX-License-Identifier: Apache-2.0
/** A topic's `perm` in what only MQTT has. The rest is in `tests/system/contract/protocols`. */
import assert from "node:assert/strict";
import { Reason } from "../../../src/mqtt/wire/reasons.ts";
import { Perm } from "../../../src/protocol/bodies/topic_config.ts";
import { KEPT, numbered, will } from "./client.ts";
import { mqttTest } from "./world.ts";

const ALL = Perm.READ | Perm.WRITE;

mqttTest(
  "a wildcard skips an unreadable topic, also its retained messages, and goes on",
  [],
  async (world) => {
    await world.putTopic("secret", Perm.WRITE);
    const device = await world.connect("device");
    await device.publish("secret/a", "retained", { retain: true });
    const subscriber = await world.connect("subscriber");
    assert.equal(await subscriber.subscribe("secret/#"), Reason.not_authorized);
    for (const filter of ["#", "$share/g/+/a"]) assert.equal(await subscriber.subscribe(filter), 1);
    await device.publish("secret/a", "hidden");
    await device.publish("open/a", "shown");
    assert.deepEqual(await subscriber.received(2), ["shown", "shown"]);
    assert.equal(world.metric("messages_skipped_total", "not_authorized"), 3);
  },
);

mqttTest(
  "subscriptions of an unreadable topic wait with any backlog, and hold up no other",
  [],
  async (world) => {
    const clean = await world.connect("clean");
    const kept = await world.connect("kept", KEPT);
    const member = await world.connect("member");
    for (const client of [clean, kept]) await client.subscribe("t/#");
    await member.subscribe("$share/g/t/#");
    await clean.subscribe("other/#");
    await world.putTopic("t", Perm.WRITE);
    const device = await world.connect("device");
    const payloads = numbered(1500);
    await device.publishAll("t/a", payloads);
    await device.publish("other/a", "other");
    await kept.disconnect();
    const returned = await world.connect("kept", KEPT);
    await world.pass(2000);
    for (const client of [clean, returned, member]) await client.ping();
    assert.deepEqual([clean.payloads, kept.payloads, returned.payloads, member.payloads], [
      ["other"],
      [],
      [],
      [],
    ]);

    await world.putTopic("t", ALL);
    await world.pass(2000);
    assert.deepEqual(await clean.received(1501), ["other", ...payloads]);
    for (const client of [returned, member]) assert.deepEqual(await client.received(1500), payloads);
  },
);

mqttTest("a read-only topic takes no will and no retained message", [], async (world) => {
  const dying = await world.connect("dying", will("t/will", "gone", { retain: true }));
  await world.putTopic("t", Perm.READ);
  assert.equal(await dying.publish("t/a", "x", { retain: true }), Reason.not_authorized);
  await world.drop(dying);
  await world.pass(2000);
  assert.deepEqual(await world.stored("t"), []);
  assert.equal(world.metric("retained_messages"), 0);
});
