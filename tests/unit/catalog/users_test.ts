// SPDX-License-Identifier: Apache-2.0
/** The ways in which a catalog could serve a stranger. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { createUser, deleteUser } from "../../../src/admin/users.ts";
import { systemClock } from "../../../src/base/loop/system_clock.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { openProxyAccess } from "../../../src/proxy/access.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import type { OutgoingRequest } from "../../../src/remoting/command.ts";
import { NameServerApi } from "../../../src/requests/name_server_api.ts";
import { putTopic, topicConfigOf } from "../../../src/requests/topics.ts";
import { topicConfig } from "../../../src/protocol/bodies/topic_config.ts";
import { CLOSED, passwordOf, send } from "../access/closed_broker.ts";
import { memoryBrokerConfig } from "../../harness/memory_broker.ts";
import { eventually, until } from "../../harness/until.ts";
import { Client as MqttClient } from "../mqtt/client.ts";
import { type CatalogCluster, catalogTest, credentialsOf, signingAs, TIMEOUT_MS } from "./cluster.ts";

const { SUCCESS, NO_PERMISSION, SERVICE_NOT_AVAILABLE } = ResponseCode;
const MQTT_SERVER_UNAVAILABLE = 0x88;

/** What a proxy that starts now knows of a user. */
async function statusAtProxy(cluster: CatalogCluster, user: string): Promise<string> {
  const { settings } = memoryBrokerConfig([...CLOSED, signingAs("inner")]);
  const nameServer = NameServerApi.at(cluster.client, cluster.nameServerAddress);
  const proxy = await openProxyAccess(settings, systemClock, cluster.client, {
    ask: (ask) => ask(nameServer),
  });
  proxy.stop();
  return proxy.isReady() ? proxy.access.statusOf(user) : "not ready";
}

catalogTest(
  "users, rules and quotas reach a new set, and a name server that has lost its disk",
  async (cluster) => {
    const { rmq, c } = cluster;
    await cluster.createUser("alice");
    await rmq.ok("quota", "set", "--user", "alice", "--send-messages", "70");
    await cluster.start(c);
    await cluster.stopNameServer();
    rmSync(join(cluster.directory, "namesrv"), { recursive: true });
    await cluster.startNameServer();
    await cluster.settled();
    assert.equal((await rmq.json("acl", "list", "alice")).rules[0].servers.length, 4);
    assert.equal((await rmq.json("quota", "list")).quotas[0].brokers.length, 3);
    assert.equal(await cluster.codeFor("alice", cluster.nameServer!), SUCCESS);
    const { home, servers } = await rmq.json("catalog", "status");
    assert.deepEqual([home, servers.map(({ state }) => state)], ["broker-a", Array(4).fill("current")]);
  },
);

catalogTest(
  "a tool that writes to every server succeeds, and one that writes to one changes all",
  async (cluster) => {
    const servers = [cluster.b, cluster.a, cluster.nameServer!];
    const alice = { username: "alice", password: passwordOf("alice") };
    for (const server of servers) await createUser(cluster.peer(server), alice);
    await assert.rejects(createUser(cluster.peer(cluster.b), { ...alice, password: "another" }), /existed/);
    await deleteUser(cluster.peer(cluster.b), "alice");
    for (const server of servers) assert.equal(await cluster.codeFor("alice", server), NO_PERMISSION);
  },
);

catalogTest("an administrator can change the own password", async (cluster) => {
  await cluster.createUser("boss", "--type", "super");
  await cluster.as("boss").ok("user", "update", "boss", "--password-file", cluster.passwordFile("other"));
  assert.equal(await cluster.codeFor("boss", cluster.b), NO_PERMISSION);
});

catalogTest(
  "a master that missed a deletion refuses the user, with the home down and mid-copy",
  async (cluster) => {
    const { a, b, rmq } = cluster;
    await cluster.createUser("alice");
    await b.stop();
    const { status, err } = await rmq.run(["user", "delete", "alice", "--yes"]);
    assert.equal(status, 1);
    assert.match(err, /broker-b.*copies the change from the catalog when it is back/);

    await a.stop();
    await cluster.start(b, "mqttPort=0");
    assert.equal((await cluster.ask("alice", b, send("orders"))).code, SERVICE_NOT_AVAILABLE);
    const vipPort = { address: `127.0.0.1:${b.port - 2}` };
    assert.equal((await cluster.ask("alice", vipPort, send("orders"))).code, SERVICE_NOT_AVAILABLE);
    const mqtt = MqttClient.to(b.broker!.protocols.get("mqtt")!.address);
    await mqtt.connect("device", { username: "alice", password: passwordOf("alice") });
    assert.equal(mqtt.code, MQTT_SERVER_UNAVAILABLE);
    mqtt.socket.destroy();
    assert.equal(await statusAtProxy(cluster, "alice"), "not ready");

    // Each attempt learns the stamp and the first sums, and then fails.
    cluster.questionCount = 0;
    cluster.losesQuestion = (count) => count % 3 === 0;
    await cluster.start(a);
    await until(() => cluster.questionCount >= 6);
    assert.equal(await cluster.codeFor("alice", b), SERVICE_NOT_AVAILABLE);
    cluster.heal();
    await cluster.settled();
    assert.equal(await cluster.codeFor("alice", b), NO_PERMISSION);
  },
);

catalogTest(
  "while the home is down, running servers serve and a restarted name server gives routes",
  async (cluster) => {
    const { a, b, rmq } = cluster;
    await cluster.createUser("alice");
    await rmq.ok("topic", "create", "orders");
    await a.stop();
    await cluster.stopNameServer();
    await cluster.startNameServer();
    await cluster.registered();
    assert.equal((await cluster.ask("alice", b, send("orders"))).code, SUCCESS);
    const route = { code: RequestCode.GET_ROUTEINFO_BY_TOPIC, fields: { topic: "orders" } };
    assert.equal((await cluster.ask("alice", cluster.nameServer!, route)).code, SUCCESS);
    assert.equal(await cluster.codeFor("alice", cluster.nameServer!), SERVICE_NOT_AVAILABLE);
    await assert.rejects(deleteUser(cluster.peer(b), "alice"), /broker-a, the home of the catalog/);
    assert.equal((await cluster.send(b, "unheard-of", "x")).code, SERVICE_NOT_AVAILABLE);
    await putTopic(cluster.peer(b), topicConfig("orders", { perm: 4 }));
  },
);

for (const outcome of ["restored", "emptied"]) {
  catalogTest(
    `a deleted user stays refused after the home is ${outcome}, also at proxies`,
    async (cluster) => {
      const { a, b, rmq } = cluster;
      await cluster.createUser("alice");
      await cluster.createUser("bob");
      const restore = await cluster.snapshot(a);
      await cluster.settled();
      await rmq.ok("user", "delete", "alice", "--yes");
      await a.stop();
      if (outcome === "restored") restore();
      else a.loseStore();
      await cluster.start(a);
      await eventually(async () => (await cluster.status(a)).state === "frozen");
      assert.equal(await cluster.codeFor("alice", a), SERVICE_NOT_AVAILABLE);
      assert.equal(await cluster.codeFor("alice", b), NO_PERMISSION);
      assert.equal(await statusAtProxy(cluster, "alice"), "deleted");
      assert.match(await rmq.fails("catalog", "adopt", "--yes"), /frozen.*--from: .*broker-b \(change \d+\)/);

      await rmq.json("catalog", "adopt", "--from", "broker-b", "--yes");
      await cluster.settled();
      assert.deepEqual([await cluster.codeFor("alice", a), await cluster.codeFor("bob", a)], [
        NO_PERMISSION,
        SUCCESS,
      ]);
      await rmq.ok("user", "delete", "bob", "--yes");
    },
  );
}

catalogTest("a home from a backup is frozen before any follower asks", async (cluster) => {
  const { a, b } = cluster;
  await cluster.createUser("alice");
  await Promise.all([a.stop(), b.stop()]);
  await cluster.stopNameServer();
  await cluster.markRestored(a);
  await cluster.start(a);
  assert.equal(await cluster.codeFor("alice", a), SERVICE_NOT_AVAILABLE);
  assert.match((await cluster.status(a)).problem!, /restored from a backup/);
});

catalogTest("the home moves to another set", async (cluster) => {
  const { a, b, rmq } = cluster;
  await cluster.createUser("alice");
  await Promise.all([a.stop(), b.stop()]);
  await cluster.stopNameServer();
  cluster.pairs = ["catalogSet=broker-b"];
  await cluster.startNameServer();
  await Promise.all([cluster.start(a), cluster.start(b)]);
  await rmq.ok("catalog", "adopt", "--from", "broker-b", "--yes");
  await cluster.settled();
  await rmq.ok("user", "delete", "alice", "--yes");
  assert.equal(await cluster.codeFor("alice", a), NO_PERMISSION);
});

catalogTest(
  "a home that hands over changes nothing more, and its successor goes on unfrozen",
  async (cluster) => {
    const { a, b, rmq } = cluster;
    await cluster.createUser("alice");
    const { confirmed } = await cluster.askHome({ kind: "handOver", successor: "broker-b" });
    assert.ok(confirmed.includes("broker-b"));
    assert.match(await rmq.fails("user", "delete", "alice", "--yes"), /moving to broker-b/);
    await b.stop();
    await cluster.start(b, "catalogSet=broker-b");
    await deleteUser(cluster.peer(b), "alice");

    await cluster.start(cluster.c);
    await eventually(async () => /moving/.test((await cluster.status(cluster.c)).problem ?? ""));
    assert.equal(await cluster.codeFor("alice", cluster.c), SERVICE_NOT_AVAILABLE);
    await Promise.all([a.stop(), cluster.c.stop(), cluster.stopNameServer()]);
    cluster.pairs = ["catalogSet=broker-b"];
    await cluster.startNameServer();
    await cluster.start(a);
    await cluster.settled();
    assert.equal(await cluster.codeFor("alice", a), NO_PERMISSION);
  },
);

catalogTest("the user that the servers sign with can't be changed or deleted", async ({ rmq }) => {
  for (const line of ["user delete inner --yes", "user update inner --status disable"]) {
    assert.match(await rmq.fails(...line.split(" ")), /servers copy the catalog as User:inner/);
  }
  await rmq.ok("user", "copy", "broker-b", "--yes");
});

catalogTest(
  "a set from a backup older than the catalog refuses a user who was deleted since",
  async (cluster) => {
    const { b, rmq } = cluster;
    await cluster.createUser("alice");
    const restore = await cluster.snapshot(b);
    await cluster.restartWithCatalog();

    // Clients are served while a server joins.
    cluster.losesQuestion = (_, kind) => kind === "confirmedPart";
    await rmq.run(["catalog", "adopt", "--yes"]);
    assert.equal(await cluster.codeFor("alice", b), SUCCESS);
    cluster.heal();
    await cluster.settled();

    await rmq.ok("user", "delete", "alice", "--yes");
    await b.stop();
    restore();
    await cluster.markRestored(b);
    cluster.partition();
    await cluster.start(b);
    assert.equal(await cluster.codeFor("alice", b), SERVICE_NOT_AVAILABLE);
    cluster.heal();
    await cluster.settled();
    assert.equal(await cluster.codeFor("alice", b), NO_PERMISSION);
  },
  [],
);

catalogTest(
  "a classic slave gets every change, and the home's users while its master is down",
  async (cluster) => {
    const { b, rmq } = cluster;
    const slave = await cluster.slaveOf(b);
    await cluster.start(slave);
    await cluster.settled();
    for (const user of ["alice", "bob"]) await cluster.createUser(user);
    assert.equal(await cluster.codeFor("bob", slave), SUCCESS);
    assert.equal((await cluster.send(b, "orders", "paid")).code, SUCCESS);
    await eventually(async () => (await cluster.bodiesAt(slave, "orders").catch(() => [])).length > 0);
    await deleteUser(cluster.peer(slave), "bob");
    assert.equal(await cluster.codeFor("bob", b), NO_PERMISSION);

    await Promise.all([slave.stop(), b.stop()]);
    await deleteUser(cluster.peer(cluster.a), "alice");
    await cluster.start(slave);
    await eventually(async () => (await cluster.status(slave)).state === "current");
    assert.deepEqual(await cluster.bodiesAt(slave, "orders"), ["paid"]);
    assert.equal(await cluster.codeFor("alice", slave), NO_PERMISSION);
    await cluster.start(b);
    await cluster.settled();
    assert.equal((await rmq.run(["topic", "delete", "orders", "--yes"])).status, 0);
    await eventually(async () => await topicConfigOf(cluster.peer(slave), "orders") === undefined);
  },
);

catalogTest(
  "a restored home is recovered from its slave, and a newer copy that is lost is named",
  async (cluster) => {
    const { a, b, rmq } = cluster;
    const slave = await cluster.slaveOf(a);
    await cluster.createUser("alice");
    const restore = await cluster.snapshot(a);
    await cluster.start(slave);
    await cluster.settled();
    await b.stop();
    await rmq.run(["user", "delete", "alice", "--yes"]);
    await cluster.settled();
    await a.stop();
    restore();
    await cluster.markRestored(a);
    await cluster.start(a);
    await cluster.start(b);
    await cluster.registered();
    await eventually(async () => (await cluster.status(slave)).state === "frozen");
    assert.match(
      (await rmq.run(["catalog", "adopt", "--from", "broker-b"])).err,
      /loses these changes on broker-a\[1\].*\n {2}user alice: deleted/,
    );
    await rmq.ok("catalog", "adopt", "--from", "broker-a", "--yes");
    await cluster.settled();
    for (const server of [a, b, slave]) assert.equal(await cluster.codeFor("alice", server), NO_PERMISSION);
  },
);

catalogTest("the home refuses a deleted administrator who asks a lagging follower", async (cluster) => {
  const { a, b } = cluster;
  await cluster.createUser("boss", "--type", "super");
  // Only forwarded changes get through.
  cluster.losesQuestion = (_, kind) => kind === "watch" || kind === "confirmedPart";
  await deleteUser(cluster.peer(a), "boss");
  assert.equal(await cluster.codeFor("boss", b), SUCCESS);
  const peer = { request: (request: OutgoingRequest) => cluster.ask("boss", b, request) };
  const asBoss = { address: b.address, timeoutMs: TIMEOUT_MS, peer };
  // A lost question takes its connection with it, and so may hit a forwarded change.
  const isRefusedByHome = (change: Promise<void>, remark: RegExp) =>
    change.then(() => assert.fail("the change was made"), (error) => remark.test(error.message));
  const mole = { username: "mole", password: passwordOf("mole") };
  await eventually(() => isRefusedByHome(createUser(asBoss, mole), /needs the signature of a super user/));
  await eventually(() => isRefusedByHome(putTopic(asBoss, topicConfig("loot")), /User:boss is not found/));
  assert.equal(await cluster.codeFor("mole", a), NO_PERMISSION);
});

catalogTest(
  "a deletion that a cut-off set misses exits with 1, and closes its connections later",
  async (cluster) => {
    const { b, rmq } = cluster;
    await cluster.createUser("alice");
    const client = new RemotingClient({ credentials: credentialsOf("alice") });
    try {
      const connection = await client.connection(b.address);
      assert.equal((await connection.request(send("orders"), TIMEOUT_MS)).code, SUCCESS);
      cluster.partition();
      const { status, err } = await rmq.run(["user", "delete", "alice", "--yes"]);
      assert.equal(status, 1);
      assert.match(err, /broker-b.*has not confirmed the change/);
      assert.match((await rmq.run(["doctor"])).out, /broker-b.*does not follow the catalog/);
      assert.equal(connection.closed, false);
      cluster.heal();
      await until(() => connection.closed);
    } finally {
      client.close();
    }
  },
);

catalogTest("sets that are all restored from before the adoption get a catalog again", async (cluster) => {
  const { a, b, rmq } = cluster;
  await cluster.createUser("alice");
  await rmq.ok("topic", "create", "orders");
  const restores = [await cluster.snapshot(a), await cluster.snapshot(b)];
  await cluster.restartWithCatalog();
  await rmq.ok("catalog", "adopt", "--yes");
  await cluster.settled();
  await Promise.all([a.stop(), b.stop()]);
  for (const restore of restores) restore();
  for (const member of [a, b]) await cluster.markRestored(member);
  await cluster.start(a);
  await eventually(async () => (await cluster.status(a)).state === "frozen");
  await cluster.start(b);
  await cluster.registered();
  const { status, err } = await rmq.run(["catalog", "adopt", "--from", "broker-a", "--yes"]);
  assert.deepEqual([status, err], [0, ""]);
  await cluster.settled();
  for (const member of [a, b]) {
    assert.equal((await cluster.ask("alice", member, send("orders"))).code, SUCCESS);
  }
}, []);

catalogTest(
  "a set that has run since its restore keeps its users when it gets catalogSet",
  async (cluster) => {
    const { b, rmq } = cluster;
    await b.stop();
    await cluster.markRestored(b);
    await cluster.start(b);
    await cluster.registered();
    await rmq.ok(
      "user",
      "create",
      "bob",
      "--password-file",
      cluster.passwordFile("bob"),
      "--broker",
      "broker-b",
    );
    await cluster.restartWithCatalog();
    assert.equal((await cluster.status(b)).state, "apart");
    assert.equal(await cluster.codeFor("bob", b), SUCCESS);
    assert.match(await rmq.fails("catalog", "adopt", "--yes"), /user bob: missing/);
  },
  [],
);

catalogTest(
  "a set with another cluster's catalog freezes nothing, and joins only on request",
  async (cluster) => {
    const { a, c, rmq } = cluster;
    await cluster.createUser("alice");
    await cluster.start(c, "catalogSet=broker-c");
    await createUser(cluster.peer(c), { username: "stranger", password: passwordOf("stranger") });
    await c.stop();
    await cluster.start(c);
    await eventually(async () => /another cluster|frozen/.test((await cluster.status(c)).problem ?? ""));
    assert.equal(await cluster.codeFor("alice", a), SUCCESS);
    assert.equal(await cluster.codeFor("stranger", c), SERVICE_NOT_AVAILABLE);
    await cluster.registered();
    assert.match(
      await rmq.fails("catalog", "adopt", "--yes"),
      /broker-c.* another catalog than broker-a.*--from/,
    );

    assert.equal((await rmq.run(["catalog", "adopt", "--from", "broker-a", "--yes"])).status, 0);
    await cluster.settled();
    assert.deepEqual([await cluster.codeFor("alice", c), await cluster.codeFor("stranger", c)], [
      SUCCESS,
      NO_PERMISSION,
    ]);
  },
);
