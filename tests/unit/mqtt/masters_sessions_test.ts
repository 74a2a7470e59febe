// SPDX-License-Identifier: Apache-2.0
/** Sessions, wills and shares across masters. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { readFileSync } from "node:fs";
import { connect as connectTcp } from "node:net";
import mqtt from "mqtt";
import { adminPeer } from "../../../src/requests/ask.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { ROOT } from "../grpc/world.ts";
import type { Member } from "../../harness/broker_set.ts";
import { mutualTlsKeys, opensslTest, pairsOf, withAuthority } from "../../harness/certificates.ts";
import { until } from "../../harness/until.ts";
import { Client, KEPT, numbered, will } from "./client.ts";
import { connect, mastersTest, metric, mqttAddressOf, withMasters } from "./masters.ts";
import { addUser, CLOSED, PASSWORD, PATIENT } from "./served.ts";

const byNumber = (payloads: string[]) => payloads.sort((a, b) => Number(a) - Number(b));

for (const version of [4, 5]) {
  mastersTest(
    `a client finds its session from any master, in MQTT version ${version}`,
    [],
    async ({ a, b }) => {
      const kept = version === 5 ? KEPT : { clean: false };
      const watcher = await connect(b, "watcher");
      await watcher.subscribe("wills");
      const first = await connect(a, "device", { ...kept, ...will("wills", "first") }, version);
      await first.subscribe("t");
      const second = await connect(b, "device", { ...kept, ...will("wills", "second") }, version);
      assert.equal(second.connack.sessionPresent, true);
      assert.equal(await first.closed(), version === 5 ? 0x8e : undefined);
      const large = "x".repeat(600_000);
      await second.publish("t", large);
      assert.deepEqual(await second.received(1), [large]);
      await second.ping();
      second.socket.destroy();
      assert.deepEqual(await watcher.received(2), ["first", "second"]);

      await watcher.publish("t", "while offline");
      const third = await connect(b, "device", { ...kept, ...will("wills", "third") }, version);
      assert.deepEqual(await third.received(1), ["while offline"]);
      await third.disconnect();
      assert.equal((await connect(b, "device", {}, version)).connack.sessionPresent, false);
      await watcher.subscribe("unrelated");
      assert.deepEqual(watcher.payloads, ["first", "second"]);
      assert.equal(metric(a, "kept_sessions") + metric(b, "kept_sessions"), 0);
    },
  );
}

mastersTest("clients that connect with one id at once have one session", [], async ({ a, b, add }) => {
  const masters = [a, b, await add("c")];
  for (const master of masters) await connect(master, `first-${master.name}`);
  const ids = numbered(30, "id");
  const clients = ids.flatMap((clientId) =>
    masters.map((master) => {
      const client = Client.to(mqttAddressOf(master));
      client.sendConnect(clientId, KEPT);
      return client;
    })
  );
  await until(() => clients.filter(({ isClosed }) => isClosed).length === ids.length * 2);
  assert.equal(masters.reduce((sum, master) => sum + metric(master, "kept_sessions"), 0), ids.length);
});

mastersTest("a client waits for the absent master of its session", [], async ({ a, b }) => {
  const device = await connect(a, "device", KEPT);
  await device.subscribe("t");
  // The other master has had no client.
  await device.publish("sign", "x", { retain: true });
  await until(() => metric(b, "retained_messages") === 1);
  await a.stop();
  await (await connect(b, "p")).publish("t", "meanwhile");
  const early = Client.to(mqttAddressOf(b));
  early.sendConnect("device", KEPT);
  await early.closed();
  assert.deepEqual(early.packets, []);
  await connect(b, "starts-clean");
  await a.start();
  await until(() => metric(b, "absent_masters") === 0);
  assert.deepEqual(await (await connect(b, "device", KEPT)).received(1), ["meanwhile"]);
});

mastersTest(
  "after the wait it gets a new session, which ends the old one",
  ["mqttMasterWaitSeconds=0"],
  async ({ a, b }) => {
    await connect(a, "device", { ...KEPT, ...will("wills", "gone") });
    const watcher = await connect(b, "watcher");
    await watcher.subscribe("wills");
    await a.stop();
    const device = await connect(b, "device", KEPT);
    assert.equal(device.connack.sessionPresent, false);
    await a.start();
    await connect(a, "loads");
    await until(() => metric(a, "kept_sessions") === 0);
    await watcher.subscribe("unrelated");
    await device.ping();
    assert.deepEqual(watcher.payloads, []);
  },
);

mastersTest("a share delivers once in the cluster, to members on all masters", [], async ({ a, b }) => {
  const members = [await connect(a, "m1"), await connect(b, "m2"), await connect(b, "m3", {}, 4)];
  await Promise.all(
    members.map((member, index) => member.subscribe("$share/g/t", {}, index === 1 ? 7 : undefined)),
  );
  const payloads = numbered(600);
  const [pa, pb] = [await connect(a, "pa"), await connect(b, "pb")];
  await Promise.all([pa.publishAll("t", payloads.slice(0, 300)), pb.publishAll("t", payloads.slice(300))]);
  const all = () => members.flatMap((member) => member.payloads);
  await until(() =>
    all().length >= 600 && metric(a, "unacknowledged_messages") + metric(b, "unacknowledged_messages") === 0
  );
  assert.deepEqual(byNumber(all()), payloads);
  assert.ok(members.every(({ messages }) => messages.length > 100));
  assert.equal(members[1].messages[0].properties?.subscriptionIdentifier, 7);

  for (const member of members) assert.ok(!await member.unsubscribe("$share/g/t"));
  await until(() => metric(a, "subscriptions") + metric(b, "subscriptions") === 0);
});

mastersTest("a share keeps and redelivers for members on other masters", [], async ({ a, b }) => {
  const local = await connect(a, "local");
  await local.subscribe("$share/g/t");
  const remote = await connect(b, "remote", { ...KEPT, acknowledges: false });
  await remote.subscribe("$share/g/t");
  const publisher = await connect(b, "p");
  await publisher.publishAll("t", numbered(4));
  await remote.received(2);
  await remote.disconnect();
  assert.deepEqual(byNumber(await local.received(4)), numbered(4));
  await local.disconnect();

  await publisher.publish("t", "kept", { properties: { userProperties: { unit: "°C" } } });
  for (const master of [a, b]) {
    await master.stop();
    await master.start();
  }
  const back = await connect(b, "remote", KEPT);
  assert.deepEqual(await back.received(1), ["kept"]);
  assert.equal(back.messages[0].properties?.userProperties?.unit, "°C");
  await back.ping();
  await until(() => metric(a, "unacknowledged_messages") === 0);
  await a.stop();
  await (await connect(b, "p")).publish("t", "through a restart");
  await a.start();
  assert.deepEqual(await back.received(2), ["kept", "through a restart"]);
});

mastersTest("two shares that began apart become one", [], async ({ a, b }) => {
  await (await connect(a, "old", KEPT)).subscribe("$share/g/t");
  await a.stop();
  const young = await connect(b, "young");
  await young.subscribe("$share/g/t");
  await a.start();
  const old = await connect(a, "old", KEPT);
  await until(() => metric(a, "subscriptions") === 2 && metric(b, "subscriptions") === 0);
  await (await connect(b, "p")).publishAll("t", numbered(20));
  await until(() => old.messages.length + young.messages.length >= 20);
  await old.subscribe("unrelated");
  assert.deepEqual(byNumber([...old.payloads, ...young.payloads]), numbered(20));
});

mastersTest("only a super user may ask as a master, and no ticket can be made up", CLOSED, async ({ a }) => {
  const root = new RemotingClient({ credentials: ROOT });
  const user = new RemotingClient({ credentials: { accessKey: "user", secretKey: PASSWORD } });
  try {
    await addUser(adminPeer(root, a.address, PATIENT.timeout), "user", "Allow Pub,Sub Topic:*");
    const body = Buffer.from(
      JSON.stringify({
        ask: "read",
        cluster: "DefaultCluster",
        to: "broker-a",
        from: "x",
        sinceMs: 0,
        ignored: [],
        unreadable: [],
      }),
    );
    const request = { code: RequestCode.ASK_MQTT_MASTER, body };
    assert.equal((await user.request(a.address, request, PATIENT.timeout)).code, ResponseCode.NO_PERMISSION);
    assert.equal((await root.request(a.address, request, PATIENT.timeout)).code, ResponseCode.SUCCESS);
    const client = new Client(connectTcp(Number(mqttAddressOf(a).split(":")[1]), "127.0.0.1"));
    client.socket.write(Buffer.concat([Buffer.of(0, 16), Buffer.alloc(16)]));
    await client.closed();
  } finally {
    for (const client of [root, user]) client.close();
  }
});

opensslTest(
  "MQTT.js uses the cluster under access control and mutual TLS",
  PATIENT,
  () =>
    withAuthority((ca) =>
      withMasters([...CLOSED, ...pairsOf(mutualTlsKeys(ca))], async ({ a, b }) => {
        const files = { ...ca.issue("client"), trustCertPath: ca.certPath };
        const root = new RemotingClient({ credentials: ROOT, tls: files });
        const tls = {
          ca: readFileSync(ca.certPath),
          cert: readFileSync(files.certPath),
          key: readFileSync(files.keyPath),
        };
        const clients: mqtt.MqttClient[] = [];
        const open = async (master: Member, username: string, clientId: string, got: string[] = []) => {
          const client = mqtt.connect(`mqtts://${mqttAddressOf(master)}`, {
            ...tls,
            ...KEPT,
            clientId,
            username,
            password: PASSWORD,
            protocolVersion: 5,
            reconnectPeriod: 0,
          }).on("message", (_, payload) => got.push(String(payload)));
          clients.push(client);
          await new Promise((resolve, reject) => client.once("connect", resolve).on("error", reject));
          return client;
        };
        try {
          for (const { address } of [a, b]) {
            const admin = adminPeer(root, address, PATIENT.timeout);
            await addUser(admin, "app", "Allow Pub,Sub Topic:*", "Allow Sub Group:g");
            await addUser(
              admin,
              "device",
              "Allow Sub Topic:down/%c/*",
              "Deny Sub Topic:down/d2/secret",
              "Allow Sub Group:g",
            );
          }
          const first = await open(a, "device", "d1");
          await first.subscribeAsync("down/d1/#", { qos: 2 });
          await first.endAsync();
          const app = await open(b, "app", "app");
          for (const payload of numbered(20)) await app.publishAsync("down/d1/x", payload, { qos: 2 });
          await assert.rejects(open(b, "app", "d1"), /Not authorized/);
          const [got, shared]: string[][] = [[], []];
          await open(b, "device", "d1", got);
          await until(() => got.length >= 20);
          assert.deepEqual(got, numbered(20));

          await app.subscribeAsync("$share/g/down/d2/#", { qos: 1 });
          await (await open(a, "device", "d2", shared)).subscribeAsync("$share/g/down/d2/#", { qos: 1 });
          await app.unsubscribeAsync("$share/g/down/d2/#");
          for (const name of ["secret", "open"]) await app.publishAsync(`down/d2/${name}`, name, { qos: 1 });
          await until(() => shared.length > 0);
          assert.deepEqual(shared, ["open"]);
        } finally {
          root.close();
          for (const client of clients) client.end(true);
        }
      })
    ),
);
