// SPDX-License-Identifier: Apache-2.0
/** What subscribers and RocketMQ consumers get of a message. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { deflateSync } from "node:zlib";
import { withLength } from "../../../src/mqtt/wire/fields.ts";
import { bodyOf, propertiesOf } from "../../harness/requests.ts";
import { until } from "../../harness/until.ts";
import { KEPT, numbered } from "./client.ts";
import { mqttTest } from "./world.ts";

for (const version of [3, 4, 5]) {
  mqttTest(
    `protocol level ${version}: QoS 0, 1 and 2 are stored once and delivered with QoS 0 or 1`,
    [],
    async (world) => {
      const [one, zero, publisher] = await Promise.all(
        ["one", "zero", "p"].map((id) => world.connect(id, {}, version)),
      );
      assert.equal(await one.subscribe("sensors/+/temp", { qos: 2 }), 2);
      assert.equal(await zero.subscribe("sensors/#", { qos: 0 }), 0);
      publisher.sendPublish("sensors/kitchen/temp", "0", { qos: 0 });
      await publisher.publish("sensors/kitchen/temp", "1");
      const messageId = publisher.sendPublish("sensors/kitchen/temp", "2", { qos: 2 });
      await publisher.next("pubrec");
      publisher.sendPublish("sensors/kitchen/temp", "2", { qos: 2, messageId, dup: true });
      await publisher.next("pubrec");
      publisher.send({ cmd: "pubrel", messageId });
      await publisher.next("pubcomp");
      await publisher.publish("sensors", "3");
      assert.deepEqual(await zero.received(4), ["0", "1", "2", "3"]);
      await one.ping();
      assert.deepEqual([one.payloads, one.messages.map(({ qos }) => qos)], [["0", "1", "2"], [0, 1, 2]]);
      const stored = await world.stored("sensors");
      assert.deepEqual(stored.map(bodyOf), ["0", "1", "2", "3"]);
      assert.equal(new Set(stored.slice(0, 3).map(({ queueId }) => queueId)).size, 1);
      const { TAGS, originMqttTopic, qosLevel, clientId } = propertiesOf(stored[2]);
      assert.deepEqual([TAGS, originMqttTopic, qosLevel, clientId], [
        "kitchen/temp",
        "sensors/kitchen/temp",
        "2",
        "p",
      ]);
    },
  );
}

mqttTest("every topic comes back as it was, and system topics are out of reach", [], async (world) => {
  const client = await world.connect("c");
  for (const filter of ["#", "$app/#"]) await client.subscribe(filter);
  const own = ["a", "a/", "a//b", "a/温度 ||x"];
  const others = [
    "/",
    "/a",
    "spBv1.0/g",
    "$app/x",
    "MQTT_DEFAULT",
    "MQTT_DEFAULT//a",
    "%RETRY%g/x",
    "TBW102",
    "rmq_sys_wheel_timer",
  ];
  for (const topic of [...own, ...others]) assert.equal(await client.publish(topic, "x"), 0);
  await client.received(own.length + others.length);
  assert.deepEqual(client.messages.map(({ topic }) => topic), [...own, ...others]);
  assert.deepEqual((await world.stored("MQTT_DEFAULT")).map((record) => propertiesOf(record).TAGS), others);
});

mqttTest(
  "a producer reaches the subscribers of its topic and tag, and of no other topic",
  [],
  async (world) => {
    const client = await world.connect("c");
    await client.subscribe("#");
    await world.send({ topic: "cmd", properties: { TAGS: "lamp/on", KEYS: "k", color: "red" } });
    await world.send({
      topic: "cmd",
      properties: { originMqttTopic: "secret/x", qosLevel: "0", mqttProperties: "////" },
    });
    await world.send({
      topic: "cmd",
      properties: { TAGS: "a/#" },
      body: deflateSync("long"),
      header: { sysFlag: "1" },
    });
    await world.send({ topic: "cmd", body: "not zlib", header: { sysFlag: "1" } });
    await world.send({ topic: "MQTT_DEFAULT", properties: { TAGS: "secret/x" } });
    await world.send({ topic: "MQTT_DEFAULT", properties: { TAGS: "v1.0/x" } });
    await world.send({ topic: "cmd", properties: { DELAY: "1" }, body: "delayed" });
    assert.deepEqual(await client.received(5), ["hello", "hello", "long", "hello", "hello"]);
    assert.deepEqual(client.messages.map(({ topic }) => topic), [
      "cmd/lamp/on",
      "cmd",
      "cmd",
      "MQTT_DEFAULT/secret/x",
      "v1.0/x",
    ]);
    assert.deepEqual({ ...client.messages[0].properties?.userProperties }, { KEYS: "k", color: "red" });
    assert.deepEqual([client.messages[0].qos, client.messages[1].qos], [1, 0]);
    await world.pass(3000);
    assert.equal((await client.received(6))[5], "delayed");
    assert.equal(client.messages[5].properties, undefined);
  },
);

mqttTest("properties are forwarded, and can't pose as RocketMQ's own", [], async (world) => {
  const client = await world.connect("c");
  await client.subscribe("t", {}, 77);
  const userProperties = {
    unit: "°C",
    DELAY: "3",
    INNER_MULTI_DISPATCH: "%LMQ%x",
    "mqtt.x": "y",
    TAGS: "forged",
  };
  const properties = {
    payloadFormatIndicator: true,
    contentType: "text/plain",
    responseTopic: "re/1",
    correlationData: Buffer.of(0, 1, 2),
  };
  await client.publish("t", "", { properties: { ...properties, userProperties } });
  await client.publish("t", "x", { properties: { userProperties: { a: "1\ufffd" } } });
  assert.deepEqual(await client.received(2), ["", "x"]);
  const [first, second] = client.messages.map(({ properties }) => ({
    ...properties,
    userProperties: { ...properties!.userProperties },
  }));
  assert.deepEqual(first, { ...properties, userProperties, subscriptionIdentifier: 77 });
  assert.deepEqual(second.userProperties, { a: "1\ufffd" });
  const stored = (await world.stored("t")).map(propertiesOf);
  assert.deepEqual([stored[0].unit, stored[0]["mqtt.DELAY"], stored[0].TAGS, stored[1].DELAY], [
    "°C",
    "3",
    undefined,
    undefined,
  ]);
  assert.equal(
    await client.publish("t", "x", { properties: { userProperties: { long: "x".repeat(30_000) } } }),
    0x97,
  );
});

mqttTest("user properties keep their order, repeats and empty values", [], async (world) => {
  const client = await world.connect("c");
  await client.subscribe("t");
  const pairs = Buffer.concat(
    [["b", "1"], ["a", ""], ["b", "2"]].flatMap((pair) => [Buffer.of(0x26), ...pair.map(withLength)]),
  );
  const packet = Buffer.concat([
    Buffer.of(0x30, 4 + pairs.length),
    withLength("t"),
    Buffer.of(pairs.length),
    pairs,
  ]);
  const chunks: Buffer[] = [];
  client.socket.on("data", (chunk) => chunks.push(chunk)).write(packet);
  await client.received(1);
  assert.deepEqual(Buffer.concat(chunks), packet);
});

mqttTest("a new subscription gets the retained messages, as its options say", [], async (world) => {
  const publisher = await world.connect("p");
  for (const [topic, payload] of [["s/a", "old"], ["s/a", "a"], ["s/b", "b"], ["s/c", "c"], ["s/c", ""]]) {
    await publisher.publish(topic, payload, { retain: true });
  }
  const client = await world.connect("c");
  await client.subscribe("s/b", { rh: 2 });
  await client.subscribe("$share/g/s/b");
  await client.subscribe("s/+", { rh: 1, rap: true });
  await client.subscribe("s/+", { rh: 1, rap: true });
  await client.subscribe("s/a");
  await publisher.publish("s/a", "live", { retain: true });
  await publisher.publish("s/b", "not retained");
  await client.unsubscribe("s/+");
  await publisher.publish("s/a", "plain", { retain: true });
  await client.received(7);
  await client.ping();
  assert.deepEqual(client.messages.map(({ payload, retain }) => `${payload} ${retain}`), [
    "a true",
    "b true",
    "a true",
    "live true",
    "not retained false",
    "not retained false",
    "plain false",
  ]);
  assert.equal(world.metric("retained_messages"), 2);
});

mqttTest(
  "expired messages are not delivered, and the others tell their remaining time",
  [],
  async (world) => {
    const away = await world.connect("away", KEPT);
    await away.subscribe("t/#");
    await away.disconnect();
    const publisher = await world.connect("p");
    for (const seconds of [2, 10]) {
      await publisher.publish(`t/${seconds}`, `${seconds}`, {
        retain: true,
        properties: { messageExpiryInterval: seconds },
      });
    }
    await world.pass(3000);
    const back = await world.connect("away", KEPT);
    await publisher.subscribe("t/#");
    for (const client of [back, publisher]) {
      assert.deepEqual(await client.received(1), ["10"]);
      assert.equal(client.messages[0].properties?.messageExpiryInterval, 7);
    }
    assert.equal(world.metric("retained_messages"), 1);
  },
);

mqttTest(
  "topic aliases work in both directions; No Local and the client's packet size are honoured",
  [],
  async (world) => {
    const client = await world.connect("c", { properties: { topicAliasMaximum: 1, maximumPacketSize: 100 } });
    const publisher = await world.connect("p");
    await client.subscribe("t/#", { nl: true });
    await client.publish("t/own", "own");
    await publisher.publish("t/large", "x".repeat(100));
    await publisher.publish("t/a", "1", { properties: { topicAlias: 5 } });
    await publisher.publish("", "2", { properties: { topicAlias: 5 } });
    await publisher.publish("t/b", "3");
    assert.deepEqual(await client.received(3), ["1", "2", "3"]);
    assert.deepEqual(client.messages.map((one) => [one.topic, one.properties?.topicAlias]), [["t/a", 1], [
      "",
      1,
    ], ["t/b", undefined]]);
    assert.equal(world.metric("messages_skipped_total", "too_large"), 1);
  },
);

mqttTest("a slow subscriber of a clean session lags in the log and misses nothing", [], async (world) => {
  const slow = await world.connect("slow", { acknowledges: false, properties: { receiveMaximum: 200 } });
  for (const filter of ["t/a", "t/b"]) await slow.subscribe(filter);
  const publisher = await world.connect("p");
  const sent = [numbered(3000, "a"), numbered(10, "b"), numbered(10, "c")];
  for (const [index, payloads] of sent.entries()) {
    await publisher.publishAll(index === 1 ? "t/b" : "t/a", payloads);
  }
  await slow.ping();
  assert.equal(slow.messages.length, 200);
  const [{ subscriptions }] = await world.sessions();
  assert.deepEqual(subscriptions.map(({ backlog }) => backlog), [2810, 10]);
  slow.acknowledges = true;
  slow.messages.forEach((message) => slow.acknowledge(message));
  assert.deepEqual(await slow.received(3020), sent.flat());
  // Once it has caught up, its messages are no longer listed.
  await slow.ping();
  await world.pass(250);
  const listedCount = (await world.stored("rmq_sys_mqtt~backlog")).length;
  await publisher.publish("t/a", "last");
  await slow.received(3021);
  await world.pass(250);
  assert.equal((await world.stored("rmq_sys_mqtt~backlog")).length, listedCount);
});

mqttTest("a subscriber that does not read holds back large messages, then gets them whole", [
  "mappedFileSizeCommitLog=8388608",
], async (world) => {
  const stalled = await world.connect("stalled");
  await stalled.subscribe("t", { qos: 0 });
  stalled.socket.pause();
  const publisher = await world.connect("p");
  const payloads = numbered(24).map((index) => Buffer.alloc(1_500_000, Number(index)));
  for (const payload of payloads) await publisher.publish("t", payload);
  assert.ok(world.metric("messages_sent_total") < payloads.length);
  stalled.socket.resume();
  await until(() => stalled.messages.length === payloads.length);
  assert.ok(stalled.messages.every(({ payload }, index) => payloads[index].equals(payload as Buffer)));
});

mqttTest(
  "a shared subscription gives each message to one member, and an unacknowledged one to another",
  [],
  async (world) => {
    const a = await world.connect("a", { ...KEPT, acknowledges: false });
    const [b, other, publisher] = await Promise.all(["b", "other", "p"].map((id) => world.connect(id)));
    for (const member of [a, b]) await member.subscribe("$share/g/jobs/+");
    await other.subscribe("$share/h/jobs/+");
    await publisher.publishAll("jobs/x", numbered(10));
    assert.deepEqual(await a.received(5), ["0", "2", "4", "6", "8"]);
    assert.deepEqual(await other.received(10), numbered(10));
    await world.drop(a);
    assert.deepEqual((await b.received(10)).sort(), numbered(10));
    await b.disconnect();
    await publisher.publishAll("jobs/x", ["while away"]);
    await world.pass(1000);
    await world.restart("kill");
    const back = await world.connect("a", KEPT);
    assert.deepEqual(await back.received(1), ["while away"]);
  },
);

mqttTest("a producer's text that makes clients disconnect is left out", [], async (world) => {
  const client = await world.connect("c");
  await client.subscribe("t/#");
  await world.send({ topic: "t", properties: { TAGS: "a\tb", trace: "one\ntwo", "\x85": "x", good: "é😀" } });
  await client.received(1);
  const [{ topic, properties }] = client.messages;
  assert.deepEqual([topic, { ...properties!.userProperties }], ["t", { good: "é😀" }]);
});

mqttTest("only MQTT 3.1 may mark a repeated SUBSCRIBE, PUBREL or UNSUBSCRIBE with DUP", [], async (world) => {
  const repeats = [
    ["8a06000100017401", "suback"],
    ["6a020001", "pubcomp"],
    ["aa050002000174", "unsuback"],
  ] as const;
  const old = await world.connect("old", {}, 3);
  for (const [hex, answer] of repeats) {
    old.socket.write(Buffer.from(hex, "hex"));
    await old.next(answer);
    const newer = await world.connect("newer", {}, 4);
    newer.socket.write(Buffer.from(hex, "hex"));
    await newer.closed();
    assert.deepEqual(newer.packets, []);
  }
});
