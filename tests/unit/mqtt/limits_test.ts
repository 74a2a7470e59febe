// SPDX-License-Identifier: Apache-2.0
/** Limits and bad input, with their reason codes. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { logged } from "../../harness/logged.ts";
import { SeededRandom } from "../../harness/seeded_random.ts";
import { KEPT, will } from "./client.ts";
import { mqttTest } from "./world.ts";

const hex = (text: string) => Buffer.from(text.replaceAll(" ", ""), "hex");

mqttTest("a bad packet ends its connection with the reason", ["mqttMaxPacketSize=1024"], async (world) => {
  const cases: [string, string, number][] = [
    ["QoS 3", "36 06 0001 74 0001 00", 0x81],
    ["packet id 0", "32 06 0001 74 0000 00", 0x81],
    ["a topic that is not UTF-8", "30 04 0001 ff 00", 0x81],
    ["a topic with U+0000", "30 04 0001 00 00", 0x81],
    ["a topic with U+0002", "30 04 0001 02 00", 0x90],
    ["a topic with a line feed", "30 04 0001 0a 00", 0x90],
    ["a topic with U+FFFF", "30 06 0003 efbfbf 00", 0x90],
    ["a user property with U+0002", "30 0b 0001 74 07 26 0001 61 0001 02", 0x81],
    ["a content type with a line feed", "30 08 0001 74 04 03 0001 0a", 0x81],
    ["a wildcard in a topic", "30 04 0001 23 00", 0x90],
    ["no topic", "30 03 0000 00", 0x90],
    ["a topic longer than its packet", "30 03 0009 74", 0x81],
    ["an unknown alias", "30 06 0000 03 23 0001", 0x82],
    ["an alias above the maximum", "30 07 0001 74 03 23 0041", 0x94],
    ["a property twice", "30 08 0001 74 04 0100 0100", 0x82],
    ["a subscription identifier in a PUBLISH", "30 06 0001 74 02 0b01", 0x81],
    ["five length bytes", "30 ffffffff 01", 0x81],
    ["a length above the limit", "30 8010", 0x95],
    ["a SUBSCRIBE without a filter", "82 03 0001 00", 0x82],
    ["a SUBSCRIBE with wrong flags", "80 07 0001 00 0001 74 01", 0x81],
    ["a SUBSCRIBE with QoS 3", "82 07 0001 00 0001 74 03", 0x81],
    ["a SUBSCRIBE with a reserved option", "82 07 0001 00 0001 74 41", 0x81],
    ["a SUBSCRIBE without options", "82 06 0001 00 0001 74", 0x81],
    ["a SUBSCRIBE with a topic alias", "82 0a 0001 03 23 0001 0001 74 01", 0x81],
    ["the subscription identifier 0", "82 09 0001 02 0b00 0001 74 01", 0x82],
    ["two subscription identifiers", "82 0b 0001 04 0b01 0b02 0001 74 01", 0x82],
    ["a filter that is not UTF-8", "82 07 0001 00 0001 ff 01", 0x81],
    ["a second CONNECT", "10 00", 0x82],
    ["a SUBACK", "90 04 0001 00 00", 0x82],
    ["an expiry in the DISCONNECT of a clean session", "e0 07 00 05 11 00000001", 0x82],
  ];
  for (const [what, bytes, code] of cases) {
    const client = await world.connect("c");
    client.socket.write(hex(bytes));
    assert.equal(await client.closed(), code, what);
  }
  assert.equal(world.metric("refusals_total"), cases.length);
});

mqttTest("a bad CONNECT is refused with the code of its version", [], async (world) => {
  const raw = async (bytes: string) => {
    const client = world.open(4);
    client.socket.write(hex(bytes));
    await client.closed();
    return client.packets.map((packet) => packet.cmd === "connack" && packet.returnCode);
  };
  assert.deepEqual(await raw("10 0c 0004 4d515454 06 02 0000 0000"), [1]);
  assert.deepEqual(await raw("10 0c 0004 4d515454 04 00 0000 0000"), [2]);
  assert.deepEqual(await raw("c0 00"), []);
  const cases: [string, string, number][] = [
    ["the reserved flag", "10 0d 0004 4d515454 05 03 0000 00 0000", 0x81],
    ["a will's QoS without a will", "10 0d 0004 4d515454 05 0a 0000 00 0000", 0x81],
    ["a will with QoS 3", "10 13 0004 4d515454 05 1e 0000 00 0000 00 0001 74 0000", 0x81],
    ["a missing user name", "10 0d 0004 4d515454 05 82 0000 00 0000", 0x81],
    ["the receive maximum 0", "10 10 0004 4d515454 05 02 0000 03 21 0000 0000", 0x82],
    ["a property twice", "10 11 0004 4d515454 05 02 0000 04 1700 1700 0000", 0x82],
  ];
  for (const [what, bytes, code] of cases) {
    const client = world.open();
    client.socket.write(hex(bytes));
    assert.equal((await client.next("connack")).reasonCode, code, what);
  }
  assert.equal((await world.open().connect("a\x01b")).code, 0x85);
  assert.equal((await world.open().connect("c", will("a/#", "x"))).code, 0x90);
  assert.equal(
    (await world.open().connect("c", { properties: { authenticationMethod: "SCRAM-SHA-1" } })).code,
    0x8c,
  );
  assert.match((await world.connect("")).connack.properties!.assignedClientIdentifier!, /^auto-/);
  const slow = world.open();
  slow.socket.write(hex("10"));
  while (!slow.isClosed) await world.pass(1000, 1000);
});

mqttTest("the keep-alive of an MQTT 5 client is limited", ["mqttMaxKeepAliveSeconds=4"], async (world) => {
  const properties = { requestProblemInformation: true, userProperties: { skipped: "value" } };
  const clients = await Promise.all(
    [0, 120, 4].map((keepalive) => world.connect(`c${keepalive}`, { keepalive, properties })),
  );
  assert.deepEqual(clients.map(({ connack }) => connack.properties!.serverKeepAlive), [4, 4, undefined]);
  const old = await world.connect("old", { keepalive: 120 }, 4);
  await world.pass(8000, 1000);
  for (const client of clients) assert.equal(await client.closed(), 0x8d);
  await old.ping();
});

mqttTest("invalid filters are refused one by one", [], async (world) => {
  const client = await world.connect("c");
  for (
    const filter of [
      "a/#/b",
      "a+",
      "#a",
      "$share/g",
      "$share//a",
      "$share/+/a",
      "a\x01",
      "/".repeat(128),
      "x".repeat(4097),
    ]
  ) {
    assert.equal(await client.subscribe(filter), 0x8f, filter);
  }
  assert.equal(await (await world.connect("old", {}, 4)).subscribe("a+"), 0x80);
  assert.equal(await client.unsubscribe("never"), 0x11);
  client.send({ cmd: "unsubscribe", messageId: 1, unsubscriptions: Array(5).fill("x".repeat(60_000)) });
  assert.equal(await client.closed(), 0x95);
});

const LIMITS = [
  "Connections=3",
  "Sessions=1",
  "Subscriptions=1",
  "RetainedMessages=2",
  "RetainedBytes=1000",
  "ConnectsPerSecond=6",
];

mqttTest("each limit has its reason code", [
  ...LIMITS.map((limit) => `mqttMax${limit}`),
  "mqttReceiveMaximum=2",
], async (world) => {
  const a = await world.connect("a", KEPT);
  assert.equal((await world.open().connect("b", KEPT)).code, 0x97);
  const [b] = [await world.connect("b"), await world.connect("c")];
  assert.equal((await world.open().connect("d")).code, 0x97);
  assert.equal((await world.open(4).connect("d")).code, 3);
  for (let count = 0; count < 2; count++) await world.connect("c");
  assert.equal((await world.open().connect("c")).code, 0x9f);
  await world.pass(1000);
  await world.connect("c");

  assert.deepEqual([await a.subscribe("x"), await a.subscribe("y"), await a.subscribe("x")], [1, 0x97, 1]);
  const retain = (topic: string, bytes: number) => a.publish(topic, "x".repeat(bytes), { retain: true });
  const codes = [
    await retain("r/1", 1),
    await retain("r/2", 1000),
    await retain("r/2", 1),
    await retain("r/3", 1),
  ];
  assert.deepEqual([...codes, await retain("r/1", 0), await retain("r/3", 1)], [0, 0x97, 0, 0x97, 0, 0]);
  assert.equal((await world.stored("r")).length, 4);

  // Too many QoS 1 messages only slow the client down.
  await b.publishAll("t", ["1", "2", "3", "4", "5", "6", "7"]);
  for (let count = 0; count < 3; count++) b.sendPublish("t", "x", { qos: 2 });
  assert.equal(await b.closed(), 0x93);
});

mqttTest(
  "a message that can't be stored is never acknowledged as stored",
  ["autoCreateTopicEnable=false"],
  async (world) => {
    const client = await world.connect("c");
    assert.equal(await client.publish("absent/x", "x"), 0x90);
    const messageId = client.sendPublish("absent/x", "x", { qos: 2 });
    assert.equal((await client.next("pubrec")).reasonCode, 0x90);
    client.send({ cmd: "pubrel", messageId });
    assert.equal((await client.next("pubcomp")).reasonCode, 0x92);
    const old = await world.connect("old", {}, 4);
    const said = await logged(async () => {
      old.sendPublish("absent/x", "x");
      await old.closed();
    });
    assert.deepEqual(old.packets, []);
    assert.match(said.join("\n"), /closed the connection of old .*topic\[absent\] not exist/);
  },
);

mqttTest("packets that are damaged at random never cause an unexpected error", [], async (world) => {
  const random = new SeededRandom(7);
  const valid = hex(
    "10 26 0004 4d515454 05 06 003c 08 1100000005 210010 0001 63 05 1800000001 0003 772f78 0003 627965" +
      "82 0b 0001 02 0b05 0003 742f23 01  33 12 0003 742f61 0002 08 230001 0200000009 6869" +
      "34 07 0001 74 0003 00 78  62 02 0003  40 02 0001  a2 08 0004 00 0003 742f23  c0 00  e0 00",
  );
  const said = await logged(async () => {
    for (let round = 0; round < 300; round++) {
      const bytes = Buffer.from(valid);
      for (let count = round % 3; count > 0; count--) {
        bytes[random.between(0, bytes.length - 1)] = random.between(0, 255);
      }
      const client = world.open();
      client.socket.removeAllListeners("data").resume().end(bytes);
      await client.closed();
    }
  });
  assert.ok((await world.stored("t")).length > 100);
  assert.deepEqual(said.filter((line) => /failed/.test(line)), []);
  assert.equal(world.metric("refusals_total", "unspecified"), 0);
});

mqttTest("state that no record could hold is refused", ["mappedFileSizeCommitLog=65536"], async (world) => {
  const client = await world.connect("c", KEPT);
  assert.equal(await client.publish("t", "x".repeat(60_000), { retain: true }), 0x97);
  const codes = new Set<number>();
  for (let index = 0; index < 20; index++) codes.add(await client.subscribe(`t/${index}`.padEnd(4000, '"')));
  assert.deepEqual([...codes], [1, 0x97]);
  await client.unsubscribe("t/0".padEnd(4000, '"'));
  assert.equal(await client.subscribe("t/x".padEnd(4000, '"')), 1);
  await client.disconnect();
  assert.deepEqual((await logged(() => world.pass(2000))).filter((line) => /can't save/.test(line)), []);
});

mqttTest("large wills share one budget", [], async (world) => {
  const large = will("wills", "x".repeat(60_000));
  const clients = await Promise.all(Array.from({ length: 419 }, (_, at) => world.connect(`d${at}`, large)));
  assert.equal((await world.open().connect("late", large)).code, 0x97);
  assert.equal((await world.open().connect("small", will("wills", "gone"))).code, 0);
  assert.equal((await world.open().connect("d0", large)).code, 0, "it replaces its own");
  await clients[1].disconnect();
  assert.equal((await world.open().connect("late", large)).code, 0);
});
