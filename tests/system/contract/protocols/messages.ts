// SPDX-License-Identifier: Apache-2.0
/** A message arrives as it was sent, whichever protocols carry it. */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { Buffer } from "node:buffer";
import { busyTurns } from "../../../harness/busy_turns.ts";
import { until } from "../../../harness/until.ts";
import { contract } from "./contract.ts";
import { DIFFERENCES } from "./differences.ts";
import { MAX_MESSAGE_BYTES } from "./world.ts";

contract("body, tag, properties and order are kept", (each) =>
  each(async (pair) => {
    await pair.listen();
    const properties = { colour: "grün 绿", "a b": "c=d" };
    const text = await pair.pass({ body: "größe 大小", tag: "t1", properties });
    assert.equal(String(text.body), "größe 大小");
    assert.equal(text.tag, "t1");
    for (const [name, value] of Object.entries(properties)) assert.equal(text.properties[name], value);

    // The last two look like the stored forms of an empty body. The first is compressed by remoting producers.
    const everyByte = Buffer.from(Array.from({ length: MAX_MESSAGE_BYTES }, (_, at) => at));
    for (const body of [everyByte, Buffer.of(0), Buffer.from(" ")]) {
      assert.ok(body.equals((await pair.pass({ body })).body));
    }

    const numbers = ["1", "2", "3", "4", "5"];
    for (const body of numbers) await pair.send({ body });
    await pair.receive("5");
    assert.deepEqual(pair.bodies.slice(4), numbers);
  }));

contract("a connection whose input has to wait for others is read again", (each) =>
  each(async (pair) => {
    await pair.listen();
    using _busy = busyTurns();
    for (let count = 0; count < 3; count++) {
      const body = Buffer.from(crypto.getRandomValues(new Uint8Array(20_000)));
      assert.ok(body.equals((await pair.pass({ body })).body));
    }
  }));

contract("a body above maxMessageSize is refused", (each, world) =>
  each(async (pair) => {
    // Random, because a remoting producer compresses its body.
    const body = Buffer.concat([0, 1].map(() => crypto.getRandomValues(new Uint8Array(MAX_MESSAGE_BYTES))));
    assert.equal(await pair.isAccepted({ body }), false);
    assert.equal(await world.storedCount(pair.topic), 0);
  }));

contract("an empty body arrives empty", (each, world) =>
  each(async (pair) => {
    const { senders, receivers } = DIFFERENCES.emptyBody;
    if (pair.differs({ senders })) {
      assert.equal(await pair.isAccepted({ body: "" }), false);
      return assert.equal(await world.storedCount(pair.topic), 0);
    }
    await pair.listen();
    for (const body of ["", Buffer.alloc(0)]) {
      const received = await pair.pass({ body });
      assert.equal(received.body.length === 0, !pair.differs({ receivers }));
    }
  }));

const MARKERS = [
  { jmsBody: "amqp" },
  { jmsBody: "empty" },
  { jmsBody: "text" },
  { jmsMsgModel: "mapMessage" },
  { jmsAmqp: "not base64" },
  { IS_EMPTY_MSG: "true" },
  { mqttProperties: "not base64" },
];

contract(
  "a property that another protocol uses as a marker does not change the message",
  (each) =>
    each(async (pair) => {
      await pair.listen();
      const body = Buffer.of(0xff, 0x70, 0x61, 0x79);
      for (const properties of MARKERS) {
        const received = await pair.pass({ body, properties: { ...properties, own: "1" } });
        assert.ok(body.equals(received.body), JSON.stringify(properties));
        assert.equal(received.properties.own, "1");
        const [[name, value]] = Object.entries(properties);
        if (pair.from === pair.to) assert.equal(received.properties[name], value);
      }
    }),
);

contract("receivers don't see the markers of another protocol", (each) =>
  each(async (pair) => {
    await pair.listen();
    const body = pair.differs({ senders: DIFFERENCES.emptyBody.senders }) ? "x" : "";
    const { properties } = await pair.pass({ body, properties: { own: "1" } });
    const hasMarkers = Object.keys(properties).some((name) => /^jms|^IS_EMPTY_MSG$/.test(name));
    assert.equal(hasMarkers, body === "" && pair.differs(DIFFERENCES.hiddenMarkers));
  }));

contract("a property named clientId arrives", (each) =>
  each(async (pair) => {
    await pair.listen();
    const { properties } = await pair.pass({ body: "x", properties: { clientId: "mine" } });
    const isRenamed = pair.differs(DIFFERENCES.clientId) && pair.from !== pair.to;
    assert.equal(properties[isRenamed ? "mqtt.clientId" : "clientId"], "mine");
  }));

contract("an application's property does not steer the broker", (each, world) =>
  each(async (pair) => {
    await pair.listen();
    const isAccepted = await pair.isAccepted({ body: "x", properties: { DELAY: "18" } });
    if (pair.differs(DIFFERENCES.brokerProperty)) {
      assert.equal(isAccepted, pair.from.name === "remoting");
      return assert.equal(await world.storedCount(pair.topic), 0);
    }
    const { properties } = await pair.receive("x");
    assert.equal(properties.DELAY, pair.from === pair.to ? "18" : undefined);
  }));

contract("an expired message is not delivered", (each) =>
  each(async (pair) => {
    await pair.listen();
    await pair.receiver.pause();
    await pair.send({ body: "short", timeToLiveSeconds: 1 });
    const expiredMs = Date.now() + 1000;
    await pair.send({ body: "long", timeToLiveSeconds: 3600 });
    await until(() => Date.now() > expiredMs);
    await pair.receiver.resume();
    await pair.receive("long");
    assert.deepEqual(pair.bodies, ["long"]);
  }));

contract(
  "a message whose time to live ends before its delivery time is refused",
  (each) =>
    each(async (pair) => {
      if (pair.differs(DIFFERENCES.delay)) return;
      const delayed = { body: "delayed", deliverAtMs: Date.now() + 600_000 };
      assert.equal(await pair.isAccepted({ ...delayed, timeToLiveSeconds: 60 }), false);
      await pair.send({ ...delayed, timeToLiveSeconds: 3600 });
    }),
);

contract("a message beyond its topic's retention is not delivered", (each, world) =>
  each(async (pair) => {
    await pair.listen();
    await pair.receiver.pause();
    const keepFor = (time: string) =>
      world.rmq.ok("topic", "update", pair.topic, "--retention", time, "-b", "broker-a", "--yes");
    await keepFor("1h");
    await pair.send({ body: "old" });
    const expiredMs = Date.now() + 2000;
    await keepFor("2s");
    await until(() => Date.now() > expiredMs);
    await pair.receiver.resume();
    // On a slow machine, these may expire too.
    while (pair.bodies.length === 0) await pair.send({ body: "young" }).then(() => setTimeout(500));
    assert.deepEqual(new Set(pair.bodies), new Set(["young"]));
  }));

contract("a timed message waits in the broker until it is due", (each, world) =>
  each(async (pair) => {
    await pair.listen();
    await pair.send({ body: "later", deliverAtMs: Date.now() + 3_600_000 });
    await pair.send({ body: "soon", deliverAtMs: Date.now() + 500 });
    await pair.receive("soon");
    assert.deepEqual(pair.bodies, pair.differs(DIFFERENCES.delay) ? ["later", "soon"] : ["soon"]);
    assert.equal(await world.storedCount(pair.topic), pair.bodies.length);
  }));
