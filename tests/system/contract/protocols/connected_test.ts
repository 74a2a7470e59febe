// SPDX-License-Identifier: Apache-2.0
/** `rmq client` and the console's page know the clients of every protocol, also behind a proxy. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Cluster } from "../../../../src/admin/cluster.ts";
import { connectedClients } from "../../../../src/admin/connected.ts";
import { VERSION } from "../../../../src/base/version.ts";
import { openConsole } from "../../../../src/cli/server/console.ts";
import { Consumer } from "../../../../src/client/mod.ts";
import { Client as AmqpClient } from "../../../unit/amqp/world.ts";
import { Rmq } from "../../../unit/cli/admin/rmq.ts";
import { Visitor } from "../../../unit/console/scene.ts";
import { sign, TestClient } from "../../../unit/grpc/client.ts";
import { ACCESS_CONTROL, ROOT } from "../../../unit/grpc/world.ts";
import { startTestCluster } from "../../../harness/cluster.ts";
import { eventually, until } from "../../../harness/until.ts";
import { Client as MqttClient } from "../../../unit/mqtt/client.ts";
import { openProxy } from "../../../unit/proxy/open_proxy.ts";
import { BROKER_PAIRS } from "./world.ts";

const { accessKey: username, secretKey: password } = ROOT;
const ACCESS_PAIRS = Object.entries(ACCESS_CONTROL).map((pair) => pair.join("="));

/** One client of each kind, all subscribed to the topic `orders`. */
async function withClients(use: (scene) => Promise<void>) {
  const cleanUps: (() => unknown)[] = [];
  const defer = (cleanUp: () => unknown) => void cleanUps.unshift(cleanUp);
  try {
    const cluster = await startTestCluster(...BROKER_PAIRS, ...ACCESS_PAIRS);
    defer(() => cluster.stop());
    const nameServers = cluster.nameServer.address;
    const rmqAs = (user: string, secret: string) => {
      const file = join(cluster.directory, `${user}.secret`);
      writeFileSync(file, secret, { mode: 0o600 });
      return new Rmq(nameServers, ["--access-key", user, "--secret-key-file", file]);
    };
    const rmq = rmqAs(username, password);
    await rmq.ok("topic", "create", "orders");
    const { proxy } = await openProxy({ cluster, defer }, ...ACCESS_PAIRS);
    const addressOf = (protocol: string) => cluster.broker.protocols.get(protocol)!.address;

    const grpc = (address: string, id: string, language: string, version: string) => {
      const client = sign(new TestClient(`http://${address}`), username, password);
      Object.assign(client.headers, {
        "x-mq-client-id": id,
        "x-mq-language": language,
        "x-mq-client-version": version,
      });
      defer(() => client.close());
      return client;
    };
    const direct = grpc(cluster.broker.grpcAddress!, "direct", "HTTP", "1.0.8");
    const streams = {
      direct: await direct.join("orders", "web"),
      behind: await grpc(`127.0.0.1:${proxy.port}`, "behind", "JAVA", "5.0.8").join("orders", "remote"),
    };
    const consumer = new Consumer({
      nameServers,
      credentials: ROOT,
      group: "billing",
      subscriptions: { orders: "*" },
      onMessages() {},
    });
    await consumer.start();
    defer(() => consumer.stop());
    const device = await MqttClient.to(addressOf("mqtt")).connect("sensor-7", { username, password });
    defer(() => device.socket.destroy());
    await device.subscribe("orders/#");
    const properties = { product: "QpidJMS", version: "2.7.0" };
    const jms = new AmqpClient(addressOf("amqp"), { username, password, container_id: "till", properties });
    defer(() => jms.drop());
    await jms.receive("orders");
    const list = async (...args: string[]) => (await rmq.json("client", "list", ...args)).clients;
    const view = new Cluster({ nameServers, credentials: ROOT, timeoutMs: 30_000 });
    defer(() => view.close());
    // The command would measure rates for a second.
    await eventually(async () => {
      const { clients } = await connectedClients(view, {}, { contains: "behind" }, { limit: 1, sampleMs: 0 });
      return clients.length === 1;
    });
    const joinAsProducer = () => grpc(`127.0.0.1:${proxy.port}`, "shop", "JAVA", "5.0.8").join("orders");
    await use({ joinAsProducer, rmq, rmqAs, list, nameServers, defer, direct, streams, device, jms });
  } finally {
    for (const cleanUp of cleanUps) await cleanUp();
  }
}

test("every client is listed with its user and the real version of its library", () =>
  withClients(async ({ rmq, list }) => {
    const named = (await list()).filter(({ clientId }) => clientId !== null && !clientId.endsWith("@proxy"));
    const rows = named.map(({ clientId, protocol, user, library, version, tls, connections }) =>
      [clientId.replace(/^\w+@/, ""), protocol, user, library, version, tls, connections[0].server].join(" ")
    );
    assert.deepEqual(rows.sort(), [
      `behind grpc ${username} JAVA 5.0.8 no proxy 127.0.0.1`,
      `direct grpc ${username} NODE_JS 1.0.8 no broker-a`,
      `rmq remoting ${username} rmq ${VERSION} no broker-a`,
      `sensor-7 mqtt ${username} MQTT 5 no broker-a`,
      `till jms ${username} QpidJMS 2.7.0 no broker-a`,
    ]);
    const libraryIn = async (group: string) => {
      const [{ language, version }] = (await rmq.json("group", "members", group)).members;
      return `${language} ${version}`;
    };
    assert.deepEqual([await libraryIn("web"), await libraryIn("billing")], [
      "NODE_JS 1.0.8",
      `rmq ${VERSION}`,
    ]);
    assert.equal((await rmq.json("topic", "show", "orders")).mqttSessions, 1);
    await rmq.ok("topic", "create", "other");
    assert.equal((await rmq.json("topic", "show", "other")).mqttSessions, 0);
  }));

test("a proxy among members or producers is marked, with the command that lists its clients", () =>
  withClients(async ({ rmq, joinAsProducer }) => {
    await eventually(async () => (await rmq.json("group", "members", "remote")).members.length === 1);
    assert.equal((await rmq.json("group", "members", "remote")).members[0].isProxy, true);
    assert.match(await rmq.ok("group", "members", "remote"), /is a proxy.*`rmq client list --protocol grpc`/);
    assert.doesNotMatch(await rmq.ok("group", "members", "web"), /proxy/);
    await joinAsProducer();
    await eventually(async () => /is a proxy/.test(await rmq.ok("producer", "list", "orders")));
    assert.equal((await rmq.json("producer", "list", "orders")).producers[0].isProxy, true);
  }));

test("the list keeps the busiest connections, and counts the rest", () =>
  withClients(async ({ rmq, device }) => {
    let isSending = true;
    const sending = (async () => {
      while (isSending) await device.publish("unread", "x".repeat(10_000));
    })();
    const { clients, unlisted } = await rmq.json("client", "list", "--limit", "1");
    isSending = false;
    await sending;
    assert.equal(clients[0].clientId, "sensor-7");
    assert.ok(clients[0].inBytesPerSecond > clients[0].outBytesPerSecond && clients[0].outBytesPerSecond > 0);
    assert.ok(unlisted >= 3);
  }));

test("clients that share a connection are listed one by one, without its rates", () =>
  withClients(async ({ list, direct }) => {
    direct.headers["x-mq-client-id"] = "direct-too";
    await direct.join("orders");
    const clients = await list("--protocol", "gRPC", "DIRECT");
    assert.deepEqual(clients.map((one) => [one.clientId, one.user, one.inBytesPerSecond]), [
      ["direct", username, null],
      ["direct-too", username, null],
    ]);
  }));

test("a client of each protocol can be disconnected, and no other is", () =>
  withClients(async ({ rmq, list, streams, device, jms }) => {
    const disconnect = (client: string) => rmq.ok("client", "disconnect", client, "--yes");
    assert.equal(
      await disconnect("behind"),
      "Closed 1 connection of the client behind on proxy 127.0.0.1.\n",
    );
    await streams.behind.ended;
    assert.equal(device.isClosed, false);
    await disconnect("direct");
    await streams.direct.ended;
    await disconnect("sensor-7");
    await until(() => device.isClosed);
    await disconnect("till");
    await jms.ended;
    const [{ address }] = (await list("@rmq")).filter(({ clientId }) => clientId.endsWith("@rmq"));
    await disconnect(address);
    assert.match(
      await rmq.fails("client", "disconnect", address, "--yes"),
      /no connection of the client .* is open/,
    );
    assert.match(await rmq.fails("client", "disconnect", "--yes"), /pass CLIENT or --user/);
  }));

test("a user without rights on the cluster neither sees nor disconnects anyone", () =>
  withClients(async ({ rmq, rmqAs, device }) => {
    const guest = rmqAs("guest", (await rmq.json("user", "create", "guest")).password);
    for (const args of [["list"], ["disconnect", "sensor-7", "--yes"]]) {
      assert.match(await guest.fails("client", ...args), /permission/i);
    }
    assert.equal(device.isClosed, false);
  }));

test("the console shows a device, on its topic too, and disconnects it", () =>
  withClients(async ({ nameServers, defer, device }) => {
    const site = { port: 0, bindAddress: "127.0.0.1", isReadOnly: false, roundMs: 200 };
    const opened = await openConsole({ nameServers, timeoutMs: 30_000, credentials: ROOT }, site);
    defer(() => opened.stop());
    const visitor = new Visitor(opened.url);
    await visitor.logIn(ROOT);
    const { text } = await visitor.sees("/clients?protocol=mqtt", /sensor-7.*MQTT 5/);
    assert.doesNotMatch(text, /till/);
    await visitor.sees("/topics/orders", /MQTT subscribers: 1 session/);
    await visitor.change("/clients/disconnect", { client: "sensor-7" });
    await until(() => device.isClosed);
  }));
