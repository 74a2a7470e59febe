// SPDX-License-Identifier: Apache-2.0
/** Clients whose session or share is on another master than their connection. */
import assert from "node:assert/strict";
import mqtt from "mqtt";
import { adminPeer } from "../../../src/requests/ask.ts";
import { putRules, updateUser } from "../../../src/admin/users.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { ROOT } from "../grpc/world.ts";
import { until } from "../../harness/until.ts";
import { Client, KEPT, numbered } from "./client.ts";
import { connect, mastersTest, metric, mqttAddressOf } from "./masters.ts";
import { addUser, CLOSED, PATIENT, rulesOf } from "./served.ts";

mastersTest("a WebSocket client is relayed", [], async ({ a, b }) => {
  const first = await connect(a, "page", KEPT);
  await first.subscribe("t", { qos: 2 });
  await first.disconnect();
  const got: string[] = [];
  const options = { ...KEPT, clientId: "page", protocolVersion: 5, reconnectPeriod: 0 } as const;
  const page = mqtt.connect(`ws://${mqttAddressOf(b)}/mqtt`, { ...options, forceNativeWebSocket: true })
    .on("message", (_, payload) => got.push(String(payload)));
  try {
    const payloads = [...numbered(50), numbered(90_000).join(), "last"];
    await Promise.all(payloads.map((payload) => page.publishAsync("t", payload, { qos: 2 })));
    await until(() => got.length >= payloads.length);
    assert.deepEqual(got, payloads);
    assert.deepEqual([metric(a, "connections"), metric(b, "connections")], [1, 0]);
    let reasonCode: number | undefined;
    page.on("disconnect", (packet) => reasonCode = packet.reasonCode);
    await connect(a, "page", KEPT);
    await until(() => reasonCode !== undefined);
    assert.equal(reasonCode, 0x8e);
  } finally {
    page.end(true);
  }
});

for (const qos of [1, 0] as const) {
  mastersTest(
    `a returning member subscribes again with QoS ${qos} while its share has a backlog`,
    [],
    async ({ a, b }) => {
      const founder = await connect(a, "founder");
      await founder.subscribe("$share/g/t");
      const first = await connect(b, "worker", KEPT);
      await first.subscribe("$share/g/t");
      for (const client of [first, founder]) await client.disconnect();
      await until(() => metric(a, "connections") === 0);
      await (await connect(a, "p")).publishAll("t", numbered(600));
      const worker = await connect(b, "worker", { ...KEPT, acknowledges: false });
      await worker.received(1);
      assert.equal(await worker.subscribe("$share/g/t", { qos }), qos);
      worker.acknowledges = true;
      for (const message of worker.messages) if (message.qos > 0) worker.acknowledge(message);
      await until(() => new Set(worker.payloads).size === 600);
      if (qos === 1) assert.deepEqual(worker.payloads, numbered(600));
    },
  );
}

mastersTest(
  "a member on another master gets nothing once its password has changed",
  CLOSED,
  async ({ a, b }) => {
    const root = new RemotingClient({ credentials: ROOT });
    try {
      const admins = [a, b].map(({ address }) => adminPeer(root, address, PATIENT.timeout));
      const rights = ["Allow Pub,Sub Topic:*", "Allow Sub Group:g"];
      const [app] = await Promise.all(admins.map((admin) => addUser(admin, "app", ...rights)));
      const [user] = await Promise.all(admins.map((admin) => addUser(admin, "worker", ...rights)));
      const [local, remote] = [await connect(a, "local", app), await connect(b, "remote", user)];
      for (const member of [local, remote]) await member.subscribe("$share/g/t");
      for (const admin of admins) {
        await updateUser(admin, {
          username: "worker",
          password: "another-password",
        });
      }
      await (await connect(a, "p", app)).publishAll("t", numbered(4));
      await until(() => local.messages.length + remote.messages.length >= 4);
      assert.deepEqual(remote.payloads, []);
      assert.equal(await remote.closed(), 0x87);
    } finally {
      root.close();
    }
  },
);

mastersTest("no client takes the id of a member's stand-in", [], async ({ a }) => {
  assert.equal((await Client.to(mqttAddressOf(a)).connect("$member/worker/0")).code, 0x85);
});

mastersTest("a relayed client has the rights of its own address, until its user is disabled", [
  ...CLOSED,
  "trustedProxies=127.0.0.1",
], async ({ a, b }) => {
  const root = new RemotingClient({ credentials: ROOT });
  try {
    const admins = [a, b].map(({ address }) => adminPeer(root, address, PATIENT.timeout));
    const [user] = await Promise.all(admins.map((admin) => addUser(admin, "device", "Allow Sub Topic:down")));
    const rules = rulesOf("Allow Pub Topic:up").map((rule) => ({ ...rule, sourceIps: ["10.1.2.3"] }));
    for (const admin of admins) await putRules(admin, { username: "device", rules });
    assert.equal(await (await connect(a, "device", { ...KEPT, ...user })).publish("up", "x"), 0x87);

    const relayed = Client.to(mqttAddressOf(b));
    relayed.socket.write("PROXY TCP4 10.1.2.3 127.0.0.1 40000 1883\r\n");
    assert.equal((await relayed.connect("device", { ...KEPT, ...user })).connack.sessionPresent, true);
    assert.equal(await relayed.publish("up", "x"), 0);
    for (const admin of admins) await updateUser(admin, { username: "device", userStatus: "disable" });
    assert.equal(await relayed.closed(), 0x87);
  } finally {
    root.close();
  }
});
