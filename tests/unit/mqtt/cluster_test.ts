// SPDX-License-Identifier: Apache-2.0
/** MQTT with the broker's access control, certificates, commands and metrics, and over WebSocket. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { Duplex } from "node:stream";
import { test } from "node:test";
import { connect as connectTls } from "node:tls";
import { createUser, deleteUser, putRules, updateUser } from "../../../src/admin/users.ts";
import { WebSocketStream } from "../../../src/mqtt/wire/websocket.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { mutualTlsKeys, opensslTest, pairsOf, withAuthority } from "../../harness/certificates.ts";
import { startTestCluster } from "../../harness/cluster.ts";
import { page, sample } from "../../harness/metrics.ts";
import { Client, type ConnectOptions, KEPT, will } from "./client.ts";
import { addUser, CLOSED, PASSWORD, PATIENT, rulesOf, withCluster } from "./served.ts";

test(
  "sessions end with their user, and a user without rules reserves no client id",
  PATIENT,
  () =>
    withCluster(CLOSED, async ({ admin, open }) => {
      await createUser(admin, { username: "nobody", password: PASSWORD });
      const nobody = { username: "nobody", password: Buffer.from(PASSWORD) };
      assert.equal((await open("d1", { ...nobody, ...KEPT })).code, 0x87);
      assert.equal((await open("d1", nobody)).code, 0);

      const device = await addUser(admin, "device", "Allow Sub Topic:t");
      const clients = [await open("d1", { ...device, ...KEPT }), await open("d2", { ...device, ...KEPT })];
      for (const client of clients) await client.subscribe("t");
      await clients[1].disconnect();
      await deleteUser(admin, "device");
      assert.equal(await clients[0].closed(), 0x87);
      const successor = await addUser(admin, "successor", "Allow Sub Topic:t");
      for (const clientId of ["d1", "d2"]) {
        assert.equal((await open(clientId, { ...successor, ...KEPT })).code, 0);
      }
    }),
);

test(
  "a will needs its right when it is published",
  PATIENT,
  () =>
    withCluster(CLOSED, async ({ admin, open }) => {
      const watcher = await open("watcher", await addUser(admin, "watcher", "Allow Sub Topic:wills"));
      await watcher.subscribe("wills");
      const clients = [];
      for (const name of ["disabled", "denied", "allowed"]) {
        const user = await addUser(admin, name, "Allow Pub Topic:wills");
        clients.push(await open(name, { ...user, ...will("wills", name) }));
        assert.equal(await clients.at(-1)!.publish("wills/x", "x"), 0);
      }
      await updateUser(admin, { username: "disabled", userStatus: "disable" });
      await putRules(admin, { username: "denied", rules: rulesOf("Deny Pub Topic:wills") });
      assert.equal(await clients[1].publish("wills/x", "x"), 0x87);
      for (const client of clients) await client.disconnect({ reasonCode: 4 });
      assert.deepEqual(await watcher.received(1), ["allowed"]);
    }),
);

test(
  "a message that a group may not read does not block it",
  PATIENT,
  () =>
    withCluster(CLOSED, async ({ admin, open }) => {
      const rights = ["Allow Pub,Sub Topic:t", "Allow Sub Group:g"];
      const worker = await addUser(admin, "worker", ...rights, "Deny Sub Topic:t/secret");
      const trusted = await addUser(admin, "trusted", ...rights);
      const join = async (clientId: string, user: ConnectOptions) => {
        const client = await open(clientId, { ...user, ...KEPT });
        await client.subscribe("$share/g/t/#");
        return client;
      };
      await (await join("away", worker)).disconnect();
      const online = await join("online", worker);
      const publish = async (payload: string) => {
        await online.publish("t/secret", "secret");
        await online.publish("t/open", payload);
        await online.ping();
      };
      await publish("first");
      assert.deepEqual(online.payloads, ["first"]);

      // The group waits for a member that may have the right, until that member leaves.
      await (await join("other", trusted)).disconnect();
      await publish("second");
      assert.deepEqual(online.payloads, ["first"]);
      await open("other", trusted);
      await online.ping();
      assert.deepEqual(online.payloads, ["first", "second"]);
    }),
);

test(
  "a device needs its password, and %c keeps it to its own topics",
  PATIENT,
  () =>
    withCluster(CLOSED, async ({ admin, open }) => {
      const device = await addUser(admin, "device", "Allow Pub Topic:up/%c/*", "Allow Sub Topic:down/%c/*");
      const service = await addUser(
        admin,
        "service",
        "Allow Pub,Sub Topic:*",
        "Deny Sub Topic:up/d1/secret",
        "Allow Sub Group:g",
      );
      assert.equal((await open("d1")).code, 0x86);
      assert.equal((await open("d1", { ...device, password: Buffer.from("wrong") }, 4)).code, 4);
      assert.equal((await open("d1", { ...device, ...will("up/d2/state", "gone") })).code, 0x87);
      const d1 = await open("d1", { ...device, ...KEPT });
      const watcher = await open("watcher", service);
      assert.equal((await open("d1", service)).code, 0x87, "the session of another user");
      const codes = [];
      for (const filter of ["down/d1/#", "down/d2/#", "down/+/x", "down/#", "#", "$share/g/down/d1/#"]) {
        codes.push(await d1.subscribe(filter));
      }
      for (const filter of ["#", "$share/g/x", "$share/h/x"]) codes.push(await watcher.subscribe(filter));
      assert.deepEqual(codes, [1, 0x87, 0x87, 0x87, 0x87, 0x87, 1, 1, 0x87]);
      for (const clientId of ["+", "d1/x"]) {
        assert.equal(
          await (await open(clientId, device)).subscribe(`down/${clientId}/#`),
          0x87,
        );
      }
      assert.equal(await d1.publish("up/d2/temp", "forged"), 0x87);
      assert.equal(await d1.publish("up/d1/secret", "secret", { retain: true }), 0);
      assert.equal(await d1.publish("up/d1/temp", "21"), 0);
      await watcher.subscribe("up/+/secret");
      await watcher.publish("down/d1/led", "on");
      assert.deepEqual([await watcher.received(2), await d1.received(1)], [["21", "on"], ["on"]]);

      await updateUser(admin, { username: "device", userStatus: "disable" });
      await watcher.publish("down/d1/led", "while disabled");
      assert.equal(await d1.closed(), 0x87);
      await updateUser(admin, { username: "device", userStatus: "enable" });
      assert.deepEqual([d1.payloads, await (await open("d1", { ...device, ...KEPT })).received(1)], [["on"], [
        "while disabled",
      ]]);
    }),
);

opensslTest(
  "TLS uses the broker's certificates and rules",
  PATIENT,
  () =>
    withAuthority((ca) =>
      withCluster(pairsOf(mutualTlsKeys(ca)), async ({ port }) => {
        const { certPath, keyPath } = ca.issue("device");
        const server = { host: "127.0.0.1", port, ca: readFileSync(ca.certPath) };
        const client = await new Client(
          connectTls({ ...server, cert: readFileSync(certPath), key: readFileSync(keyPath) }),
        ).connect("c");
        await client.subscribe("t");
        await client.publish("t", "x".repeat(300_000));
        assert.equal((await client.received(1))[0].length, 300_000);
        await client.disconnect();
        for (const socket of [connectTls(server), connect(port, "127.0.0.1")]) {
          const refused = new Client(socket);
          refused.sendConnect("c");
          await refused.closed();
          assert.deepEqual(refused.packets, []);
        }
      })
    ),
);

test(
  "the runtime's WebSocket client publishes and receives on the same port",
  PATIENT,
  () =>
    withCluster([], async ({ port }) => {
      const socket = new WebSocket(`ws://127.0.0.1:${port}/mqtt`, "mqtt");
      socket.binaryType = "arraybuffer";
      await new Promise((resolve, reject) => Object.assign(socket, { onopen: resolve, onerror: reject }));
      // Each packet is split over two frames.
      const write = (chunk: Buffer, _: unknown, done: () => void) => {
        for (const part of [chunk.subarray(0, 1), chunk.subarray(1)]) socket.send(new Uint8Array(part));
        done();
      };
      const stream = new Duplex({ read() {}, write });
      socket.onmessage = ({ data }) => stream.push(Buffer.from(data));
      socket.onclose = () => stream.destroy();
      const client = await new Client(stream).connect("browser");
      await client.subscribe("t");
      const payloads = [1, 200, 70_000].map((length) => "x".repeat(length));
      for (const payload of payloads) await client.publish("t", payload);
      assert.deepEqual(await client.received(3), payloads);
      await client.disconnect();
    }),
);

test("a WebSocket is refused to foreign pages; pings are answered, and text frames are an error", () => {
  const open = (origin: string, protocol = "mqtt") => {
    const written: Buffer[] = [];
    const stream = new WebSocketStream({ writeUnframed: (bytes) => written.push(bytes) }, [
      "https://app.example",
    ]);
    const request =
      `GET / HTTP/1.1\r\nHost: broker.example:1883\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n` +
      `Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: ${protocol}\r\nOrigin: ${origin}\r\n\r\n`;
    try {
      for (const char of request) stream.read(Buffer.from(char));
    } catch { /* The response tells. */ }
    return { stream, written, status: String(written[0]).slice(9, 12) };
  };
  const origins = [
    "https://app.example",
    "http://broker.example",
    "http://localhost:3000",
    "https://other.example",
    "null",
  ];
  assert.deepEqual(origins.map((origin) => open(origin).status), ["101", "101", "101", "403", "403"]);
  assert.equal(open("", "chat").status, "400");
  const { stream, written } = open("");
  // The key, the masked "Hello" and their results are the examples of RFC 6455.
  assert.match(String(written[0]), /Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK\+xOo=/);
  const hello = (first: string) => Buffer.from(`${first}8537fa213d7f9f4d5158`, "hex");
  const frames = Buffer.concat([hello("02"), hello("89"), hello("80")]);
  assert.equal([...frames].map((byte) => String(stream.read(Buffer.of(byte)))).join(""), "HelloHello");
  assert.deepEqual(written[1], Buffer.from("\x8a\x05Hello", "latin1"));
  stream.read(Buffer.concat(Array(1000).fill(hello("89"))));
  assert.deepEqual(written.slice(2), [written[1]], "pings that arrive together get one pong");
  assert.throws(() => stream.read(hello("81")), /neither binary/);
});

test(
  "rmq mqtt lists and kicks sessions, and the metrics count them",
  PATIENT,
  () =>
    withCluster(["metricsExporterType=PROM", "metricsPromExporterPort=0"], async ({ cluster, open }) => {
      const rmq = new Rmq(cluster.nameServer.address);
      assert.equal(await rmq.ok("mqtt", "sessions"), "No MQTT session matches.\n");
      const away = await open("sensor-1", KEPT);
      await away.subscribe("cmd/#");
      await away.disconnect();
      const online = await open("app\x1b[2J", will("wills", "gone"), 4);
      await online.publishAll("cmd/x", ["a", "b"]);
      const table = await rmq.ok("mqtt", "sessions");
      assert.match(table, /sensor-1 +broker-a +- +offline for .* yes +0 +2 +cmd\/#/);
      assert.match(table, /app\\u001b\[2J .*127\.0\.0\.1:\d+ \(3\.1\.1\) +no/);
      const { total, sessions } = await rmq.json("mqtt", "sessions", "sensor", "--offline");
      assert.deepEqual([total, sessions[0].subscriptions], [1, [{ filter: "cmd/#", qos: 1, backlog: 2 }]]);
      assert.match(await rmq.ok("mqtt", "sessions", "--limit", "1"), /1 of 2 sessions/);
      const metrics = await page(cluster);
      assert.equal(sample(metrics, "rmq_mqtt_connections", { version: "3.1.1" }).value, "1");
      assert.equal(sample(metrics, "rmq_mqtt_messages_received_total", { qos: "1" }).value, "2");

      assert.deepEqual((await rmq.json("mqtt", "kick", "app\x1b[2J")).brokers, ["broker-a"]);
      await online.closed();
      assert.match(await rmq.fails("mqtt", "kick", "sensor-1"), /sensor-1 is not connected/);
      assert.match(await rmq.fails("mqtt", "kick", "sensor-1", "--discard"), /pass --yes/);
      await rmq.ok("mqtt", "kick", "sensor-1", "--discard", "--yes");
      await cluster.restartBroker();
      assert.equal((await rmq.json("mqtt", "sessions")).total, 0);
    }),
);

test("rmq mqtt says so if no broker serves MQTT", PATIENT, async () => {
  const cluster = await startTestCluster();
  try {
    assert.match(
      await new Rmq(cluster.nameServer.address).fails("mqtt", "sessions"),
      /no master serves MQTT; set mqttPort/,
    );
  } finally {
    await cluster.stop();
  }
});
