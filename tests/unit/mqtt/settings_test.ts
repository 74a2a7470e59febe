// SPDX-License-Identifier: Apache-2.0
/** What the keys for MQTT's limits do. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { bodyOf } from "../../harness/requests.ts";
import { mqttTest } from "./world.ts";

const QUOTA_EXCEEDED = 0x97;
const CONNECTION_RATE_EXCEEDED = 0x9f;
const RETAIN = { retain: true };

mqttTest(
  "a full broker admits only clients that take over their session",
  ["mqttMaxConnections=1"],
  async (world) => {
    await world.connect("a");
    assert.equal((await world.open().connect("b")).code, QUOTA_EXCEEDED);
    await world.connect("a");
  },
);

mqttTest("clients are admitted at a limited rate", ["mqttMaxConnectsPerSecond=2"], async (world) => {
  for (const clientId of ["a", "b"]) await world.connect(clientId);
  assert.equal((await world.open().connect("c")).code, CONNECTION_RATE_EXCEEDED);
  await world.pass(1000);
  await world.connect("c");
});

mqttTest(
  "a subscriber has a limited number of unacknowledged messages",
  ["mqttMaxInflight=2"],
  async (world) => {
    const subscriber = await world.connect("s", { acknowledges: false });
    await subscriber.subscribe("t/a");
    await (await world.connect("p")).publishAll("t/a", ["1", "2", "3", "4"]);
    await subscriber.received(2);
    await subscriber.ping();
    assert.deepEqual(subscriber.payloads, ["1", "2"]);
    subscriber.acknowledge(subscriber.messages[0]);
    assert.deepEqual(await subscriber.received(3), ["1", "2", "3"]);
  },
);

mqttTest("a session has a limited number of subscriptions", ["mqttMaxSubscriptions=2"], async (world) => {
  const client = await world.connect("c");
  const codes: number[] = [];
  for (const filter of ["t/a", "t/b", "t/c", "t/a"]) codes.push(await client.subscribe(filter));
  assert.deepEqual(codes, [1, 1, QUOTA_EXCEEDED, 1]);
});

mqttTest("retained messages are limited in count", ["mqttMaxRetainedMessages=1"], async (world) => {
  const client = await world.connect("c");
  assert.equal(await client.publish("t/a", "first", RETAIN), 0);
  assert.equal(await client.publish("t/b", "another", RETAIN), QUOTA_EXCEEDED);
  assert.equal(await client.publish("t/a", "its replacement", RETAIN), 0);
});

mqttTest("retained messages are limited in bytes", ["mqttMaxRetainedBytes=8000"], async (world) => {
  const client = await world.connect("c");
  assert.equal(await client.publish("t/a", "x".repeat(4000), RETAIN), 0);
  assert.equal(await client.publish("t/b", "x".repeat(4000), RETAIN), QUOTA_EXCEEDED);
  assert.equal(await client.publish("t/b", "small", RETAIN), 0);
});

mqttTest(
  "a topic without a usable first level goes to the default topic",
  ["mqttDefaultTopic=Other"],
  async (world) => {
    assert.equal(await (await world.connect("c")).publish("/a", "x"), 0);
    assert.deepEqual((await world.stored("Other")).map(bodyOf), ["x"]);
  },
);

mqttTest("only the listed web pages may open a WebSocket", [
  "mqttWebSocketOrigins=https://shop.example",
], async (world) => {
  const { address } = world.operations.protocols.get("mqtt")!;
  const statusFor = async (origin: string) => {
    const socket = connect(Number(address.split(":")[1]), "127.0.0.1");
    const lines = [
      "GET /mqtt HTTP/1.1",
      `Host: ${address}`,
      `Origin: ${origin}`,
      "Upgrade: websocket",
      "Sec-WebSocket-Version: 13",
      "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
      "Sec-WebSocket-Protocol: mqtt",
    ];
    socket.write(`${lines.join("\r\n")}\r\n\r\n`);
    const [response] = await once(socket, "data");
    socket.destroy();
    return String(response).split(" ")[1];
  };
  assert.equal(await statusFor("https://shop.example"), "101");
  assert.equal(await statusFor("https://other.example"), "403");
});
