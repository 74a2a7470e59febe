// SPDX-License-Identifier: Apache-2.0
/** Devices whose topics begin with their id. Their rights are in `fleet_rights_test.ts`. */
import assert from "node:assert/strict";
import { Reason } from "../../../src/mqtt/wire/reasons.ts";
import { Perm } from "../../../src/protocol/bodies/topic_config.ts";
import { logged } from "../../harness/logged.ts";
import { bodyOf, propertiesOf } from "../../harness/requests.ts";
import { KEPT, numbered, will } from "./client.ts";
import { mqttTest, type World } from "./world.ts";

const DEFAULT = "MQTT_DEFAULT";
const NO_CREATION = ["autoCreateTopicEnable=false"];

function existing(world: World, topics: readonly string[]): string[] {
  return topics.filter((topic) => world.operations.topics.get(topic) !== undefined);
}

mqttTest("a fleet creates few topics, and leaves room for names without a digit", [], async (world) => {
  const client = await world.connect("c");
  await client.subscribe("+/status");
  const ids = numbered(200, "shelly-");
  const said = await logged(async () => {
    for (const id of [...ids, "sensors"]) assert.equal(await client.publish(`${id}/status`, id), 0);
  });
  assert.equal(said.filter((line) => line.includes("mqttMaxCreatedTopics")).length, 1);
  assert.deepEqual(await client.received(201), [...ids, "sensors"]);
  assert.ok(
    client.messages.every(({ topic, payload, properties }) => topic === `${payload}/status` && !properties),
  );
  assert.deepEqual(existing(world, [...ids, "sensors"]), [...ids.slice(0, 64), "sensors"]);
  const tags = (await world.stored(DEFAULT)).map((record) => propertiesOf(record).TAGS);
  assert.deepEqual(tags, ids.slice(64).map((id) => `${id}/status`));
});

mqttTest("the limit holds across restarts, and counts only what publishes have created and still exists", [
  "mqttMaxCreatedTopics=1",
], async (world) => {
  const names = ["own1", "d1", "d2", "d3", "one", "two"];
  const publishAll = async (topics: readonly string[]) => {
    const client = await world.connect("c");
    for (const topic of topics) assert.equal(await client.publish(topic, "x"), 0);
  };
  await world.putTopic("own1");
  await publishAll(names);
  for (const how of ["kill", "stop", "stop"] as const) {
    await world.restart(how);
    await publishAll(names);
    assert.deepEqual(existing(world, names), ["own1", "d1", "one"]);
    // Writes a snapshot.
    await world.pass(2000);
  }
  await world.deleteTopic("d1");
  await world.pass(1000);
  await publishAll(["d3", "d2", "d1"]);
  assert.deepEqual(existing(world, names), ["own1", "d3", "one"]);
});

mqttTest("without automatic creation, devices need only the default topic", NO_CREATION, async (world) => {
  const watcher = await world.connect("watcher");
  await watcher.subscribe("d1/#");
  const device = await world.connect("d1", will("d1/online", "false", { retain: true }));
  assert.equal(await device.publish("d1/status", "early"), Reason.topic_name_invalid);
  await world.putTopic(DEFAULT);
  const topics = ["d1/status", "d1", "d1/"];
  for (const topic of topics) assert.equal(await device.publish(topic, "x"), 0);
  await world.drop(device);
  topics.push("d1/online");
  await watcher.received(4);
  assert.deepEqual(watcher.messages.map(({ topic }) => topic), topics);
  assert.deepEqual((await world.stored(DEFAULT)).map((record) => propertiesOf(record).TAGS), topics);
  assert.deepEqual(existing(world, ["d1"]), []);
});

mqttTest(
  "subscribers miss nothing when the topic is created and deleted later",
  NO_CREATION,
  async (world) => {
    await world.putTopic(DEFAULT);
    const [live, away, device] = [
      await world.connect("live"),
      await world.connect("away", KEPT),
      await world.connect("d1"),
    ];
    for (const client of [live, away]) await client.subscribe("d1/#");
    await away.disconnect();
    await device.publish("d1/config", "retained", { retain: true });
    await device.publish("d1/status", "before");
    await world.putTopic("d1");
    await device.publish("d1/status", "own");
    assert.deepEqual((await world.stored("d1")).map(bodyOf), ["own"]);
    await world.deleteTopic("d1");
    await device.publish("d1/status", "after");
    assert.deepEqual(await live.received(4), ["retained", "before", "own", "after"]);
    await world.restart("kill");
    const back = await world.connect("away", KEPT);
    // Only what the deleted topic held is gone.
    assert.deepEqual(await back.received(3), ["retained", "before", "after"]);
    await back.subscribe("d1/config");
    assert.equal((await back.received(4))[3], "retained");
    await world.deleteTopic(DEFAULT);
    await world.pass(1000);
    assert.equal(world.metric("retained_messages"), 0);
  },
);

mqttTest("the default topic's permissions apply to the devices in it", NO_CREATION, async (world) => {
  const client = await world.connect("c");
  await client.subscribe("d1/#");
  await world.putTopic(DEFAULT, Perm.WRITE);
  assert.equal(await client.publish("d1/status", "waits"), 0);
  await client.ping();
  assert.deepEqual(client.payloads, []);
  await world.putTopic(DEFAULT, Perm.READ);
  assert.equal(await client.publish("d1/status", "refused"), Reason.not_authorized);
  await world.pass(1000);
  assert.deepEqual(await client.received(1), ["waits"]);
});

mqttTest("a producer reaches a device through the default topic, and through no other", [], async (world) => {
  const client = await world.connect("c");
  await client.subscribe("#");
  await world.send({ topic: DEFAULT, properties: { INNER_MQTT_TOPIC: "d1/command" } });
  await world.send({ topic: DEFAULT, properties: { INNER_MQTT_TOPIC: "d1/#" } });
  await world.send({ topic: "other", properties: { INNER_MQTT_TOPIC: "d1/command" } });
  await client.publish("/a", "x", { properties: { userProperties: { INNER_MQTT_TOPIC: "d1/command" } } });
  await client.received(4);
  assert.deepEqual(client.messages.map(({ topic }) => topic), ["d1/command", DEFAULT, "other", "/a"]);
});
