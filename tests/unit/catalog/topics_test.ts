// SPDX-License-Identifier: Apache-2.0
/** The ways in which a catalog could lose a message, or move a key. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { groupConfig } from "../../../src/protocol/bodies/subscription_group.ts";
import { topicConfig } from "../../../src/protocol/bodies/topic_config.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { autoCreateTopic } from "../../../src/requests/auto_create.ts";
import { deleteGroup, groupConfigOf, putGroup } from "../../../src/requests/groups.ts";
import { NameServerApi } from "../../../src/requests/name_server_api.ts";
import { writeOffset } from "../../../src/requests/offsets.ts";
import { minOffset } from "../../../src/requests/offsets.ts";
import { deleteTopic, putTopic, topicConfigOf } from "../../../src/requests/topics.ts";
import { openConsole } from "../../../src/cli/server/console.ts";
import { MessageLookup } from "../../../src/store/read/message_lookup.ts";
import { passwordOf, pop, pull } from "../access/closed_broker.ts";
import { type Member, positionAt } from "../../harness/broker_set.ts";
import { bodyOf, recordsIn } from "../../harness/requests.ts";
import { Visitor } from "../console/scene.ts";
import { eventually, until } from "../../harness/until.ts";
import { EXPIRING } from "../broker/retention/steps.ts";
import { Client as MqttClient } from "../mqtt/client.ts";
import { CATALOG, type CatalogCluster, catalogTest, credentialsOf, TIMEOUT_MS } from "./cluster.ts";

const { SUCCESS, NO_PERMISSION, SERVICE_NOT_AVAILABLE, TOPIC_NOT_EXIST } = ResponseCode;

async function routeOf(cluster: CatalogCluster, topic: string): Promise<string[]> {
  const route = await NameServerApi.at(cluster.client, cluster.nameServerAddress).topicRoute(topic);
  return route?.queueDatas.map(({ brokerName, writeQueueNums }) => `${brokerName}:${writeQueueNums}`)
    .sort() ?? [];
}

async function attributesAt(cluster: CatalogCluster, member: Member, topic: string) {
  return Object.fromEntries((await topicConfigOf(cluster.peer(member), topic))!.attributes);
}

catalogTest(
  "first sends on two masters create one topic on both, in order, and a new set moves no key",
  async (cluster) => {
    const { a, b, c } = cluster;
    const bodies = Array.from({ length: 9 }, (_, index) => String(index));
    await Promise.all([a, b].map((member) => cluster.send(member, "warm-up", "x")));
    const answers = await Promise.all(
      bodies.flatMap((body) => [a, b].map((one) => cluster.send(one, "orders", body))),
    );
    assert.deepEqual(new Set(answers.map(({ code }) => code)), new Set([SUCCESS]));
    for (const member of [a, b]) assert.deepEqual(await cluster.bodiesAt(member, "orders"), bodies);

    // The first answer comes when the route is complete, whichever set was asked and by whichever protocol.
    await cluster.send(b, "by-follower", "x");
    assert.deepEqual(await routeOf(cluster, "by-follower"), ["broker-a:4", "broker-b:4"]);
    await autoCreateTopic(cluster.peer(a), { topic: "by-grpc", queueCount: 2, messageType: "FIFO" });
    assert.deepEqual(await routeOf(cluster, "by-grpc"), ["broker-a:2", "broker-b:2"]);
    assert.deepEqual(await attributesAt(cluster, b, "by-grpc"), { "message.type": "FIFO" });

    await cluster.start(c);
    await cluster.settled();
    assert.equal((await cluster.send(c, "orders", "stray")).code, TOPIC_NOT_EXIST);
    assert.deepEqual(await routeOf(cluster, "orders"), ["broker-a:4", "broker-b:4"]);
  },
);

catalogTest("attributes and groups change on every set, and queues on one", async (cluster) => {
  const { a, b, c, rmq } = cluster;
  await rmq.ok("topic", "create", "orders", "--queues", "2", "--retention", "30d");
  const onB = (line: string) => rmq.ok(...line.split(" "), "--broker", "broker-b");
  assert.match(await onB("topic update orders --queues 3 --retention 60d"), /attributes on to every set/);
  assert.equal(await onB("topic update orders --queues 3"), "Changed orders on broker-b.\n");
  assert.match(
    await rmq.fails("topic", "update", "orders", "--retention", "1d", "--broker", "broker-b"),
    /retention of orders on every set/,
  );
  await rmq.ok("group", "create", "mailer");
  assert.match(await onB("group pause mailer"), /on broker-b. The catalog passes that on to every set/);
  assert.deepEqual(await routeOf(cluster, "orders"), ["broker-a:2", "broker-b:3"]);
  assert.deepEqual(await attributesAt(cluster, a, "orders"), await attributesAt(cluster, b, "orders"));
  // As `mqadmin updateTopic -c` does.
  for (const member of [a, b]) {
    await putTopic(cluster.peer(member), topicConfig("orders"), new Map([["-reserve.time", ""]]));
  }
  assert.deepEqual(await attributesAt(cluster, b, "orders"), {});

  await putGroup(cluster.peer(b), groupConfig("billing", { consumeMessageOrderly: true }));
  await cluster.start(c);
  await cluster.settled();
  const groups = () => Promise.all([a, b, c].map((member) => groupConfigOf(cluster.peer(member), "billing")));
  assert.deepEqual((await groups()).map((one) => one?.consumeMessageOrderly), [true, true, true]);
  await deleteGroup(cluster.peer(b), "billing", true);
  assert.deepEqual((await groups()).map((one) => one !== undefined), [true, false, true]);
  await deleteTopic(cluster.peer(b), "orders");
  assert.equal((await cluster.send(a, "orders", "x")).code, SUCCESS);
  assert.equal((await cluster.send(b, "orders", "x")).code, TOPIC_NOT_EXIST);
});

catalogTest(
  "a set with a new disk gets its queues back, and a group deleted meanwhile keeps its offsets",
  async (cluster) => {
    const { b, rmq } = cluster;
    await rmq.ok("topic", "create", "orders", "--queues", "2");
    await b.stop();
    b.loseStore();
    await cluster.start(b);
    await cluster.settled();
    assert.equal((await cluster.send(b, "orders", "x", 1)).code, SUCCESS);

    await rmq.ok("group", "create", "billing");
    await writeOffset(cluster.peer(b), { group: "billing", topic: "orders", queueId: 0, offset: 0 });
    await b.stop();
    assert.equal((await rmq.run(["group", "delete", "billing", "--yes"])).status, 1);
    await cluster.start(b);
    await cluster.settled();
    assert.equal(await groupConfigOf(cluster.peer(b), "billing"), undefined);
    assert.equal(await positionAt(b, "orders", "billing"), 0);
  },
);

catalogTest("a restored home closes no live topic, however high its counter gets", async (cluster) => {
  const { a, b, rmq } = cluster;
  const restore = await cluster.snapshot(a);
  await cluster.settled();
  assert.equal((await cluster.send(b, "orders", "paid")).code, SUCCESS);
  const { stamp } = await cluster.status(b);
  await a.stop();
  await cluster.stopNameServer();
  restore();
  cluster.partition();
  await cluster.start(a);
  for (let count = 0; (await cluster.status(a)).stamp!.counter <= stamp!.counter + 2; count++) {
    await putGroup(cluster.peer(a), groupConfig(`group-${count}`));
  }
  cluster.heal();
  await cluster.startNameServer();
  await eventually(async () => (await cluster.status(a)).state === "frozen");
  await eventually(async () => /frozen/.test((await cluster.status(b)).problem ?? ""));
  assert.equal((await cluster.send(b, "orders", "shipped")).code, SUCCESS);

  await cluster.registered();
  const { status, err } = await rmq.run(["catalog", "adopt", "--from", "broker-b", "--yes"]);
  assert.equal(status, 0);
  assert.match(err, /loses these changes on broker-a:\n {2}group group-0: present/);
  await cluster.settled();
  assert.deepEqual(await cluster.bodiesAt(b, "orders"), ["paid", "shipped"]);
  assert.equal((await cluster.send(a, "orders", "new")).code, SUCCESS);
});

catalogTest("a closed topic outlasts the log", async (cluster) => {
  const { b, rmq } = cluster;
  await b.stop();
  await cluster.start(b, ...EXPIRING);
  await cluster.settled();
  await cluster.registered();
  for (const topic of ["orders", "filler"]) await rmq.ok("topic", "create", topic, "--queues", "1");
  cluster.partition();
  await rmq.run(["topic", "delete", "orders", "--yes"]);
  await cluster.send(b, "orders", "undecided");
  cluster.heal();
  await cluster.settled();
  for (let count = 0; count < 3; count++) await cluster.send(b, "filler", "f".repeat(400_000));
  await eventually(async () => await minOffset(cluster.peer(b), "filler", 0) > 0);
  await rmq.json("catalog", "reopen", "orders", "broker-b", "--yes");
  assert.deepEqual(await cluster.bodiesAt(b, "orders"), ["undecided"]);
});

catalogTest(
  "a topic recreated while a cut-off set takes sends is closed there, and loses nothing",
  async (cluster) => {
    const { a, b, rmq } = cluster;
    for (const topic of ["orders", "junk"]) await rmq.ok("topic", "create", topic, "--queues", "1");
    cluster.partition();
    assert.equal((await rmq.run(["topic", "delete", "orders", "junk", "--yes"])).status, 1);
    assert.equal((await cluster.send(b, "orders", "old")).code, SUCCESS);
    await putTopic(cluster.peer(a), topicConfig("orders"));
    cluster.heal();
    await cluster.settled();

    assert.deepEqual((await cluster.status(b)).closedTopics, ["orders", "junk"]);
    assert.equal((await cluster.send(b, "orders", "refused")).code, NO_PERMISSION);
    assert.equal((await cluster.ask("root", b, pull("readers", "orders"))).code, NO_PERMISSION);
    assert.equal((await cluster.ask("root", b, pop("readers", "orders"))).code, NO_PERMISSION);
    await assert.rejects(putTopic(cluster.peer(b), topicConfig("orders")), /is closed/);
    assert.match((await rmq.run(["doctor"])).out, /keeps the messages of 2 deleted topics/);
    await b.stop();
    await cluster.start(b);
    await cluster.settled();

    await rmq.json("catalog", "reopen", "orders", "broker-b", "--yes");
    await rmq.json("catalog", "discard", "junk", "broker-b", "--yes");
    assert.equal((await cluster.send(b, "orders", "new")).code, SUCCESS);
    assert.deepEqual(await cluster.bodiesAt(b, "orders"), ["old", "new"]);
    assert.deepEqual((await cluster.status(b)).closedTopics, []);
    assert.deepEqual(await routeOf(cluster, "junk"), []);
    await rmq.ok("topic", "delete", "orders", "--yes");
    assert.deepEqual([await routeOf(cluster, "orders"), (await cluster.status(b)).closedTopics], [[], []]);
  },
);

catalogTest(
  "a released cluster adopts the catalog only after the operator has decided its conflicts",
  async (cluster) => {
    const { a, b, c, rmq } = cluster;
    await cluster.createUser("alice");
    await rmq.ok("user", "create", "fired", "--broker", "broker-b");
    await rmq.ok("topic", "create", "audit", "--retention", "7d");
    await rmq.ok("topic", "update", "audit", "--retention", "365d", "--broker", "broker-b");
    await rmq.ok("topic", "create", "only-b", "--broker", "broker-b");
    await putGroup(cluster.peer(b), groupConfig("billing", { retryMaxTimes: 3 }));
    await putGroup(cluster.peer(a), groupConfig("mailer", { consumeEnable: false }));
    await putGroup(cluster.peer(b), groupConfig("mailer"));
    await cluster.send(b, "audit", "kept");
    assert.match(await rmq.fails("catalog", "adopt", "--yes"), /no server has catalogSet/);

    await Promise.all([a.stop(), b.stop()]);
    await cluster.stopNameServer();
    cluster.pairs = [CATALOG];
    await cluster.startNameServer();
    await cluster.start(a);
    assert.match(await rmq.fails("catalog", "adopt", "--yes"), /broker-b.*\n.*every server must answer/);
    await cluster.start(b);
    assert.equal(await cluster.codeFor("alice", b), SUCCESS);
    const refusal = await rmq.fails("catalog", "adopt", "--yes");
    assert.match(
      refusal,
      /3 differences.*\n {2}user fired: missing .*\n {2}topic audit: .*reserve.time=.*broker-b.*\n {2}group mailer: .*defaults/,
    );
    assert.equal((await cluster.status(a)).state, "apart");

    await rmq.ok("user", "delete", "fired", "--yes");
    await rmq.ok("topic", "update", "audit", "--retention", "365d");
    await putGroup(cluster.peer(a), groupConfig("mailer"));
    assert.equal((await rmq.json("catalog", "adopt", "--yes")).joined.length, 3);
    await cluster.start(c);
    await cluster.settled();
    assert.deepEqual(await cluster.bodiesAt(b, "audit"), ["kept"]);
    assert.equal((await groupConfigOf(cluster.peer(c), "billing"))?.retryMaxTimes, 3);
    assert.equal(await cluster.codeFor("alice", c), SUCCESS);
    assert.equal((await cluster.send(a, "only-b", "x")).code, TOPIC_NOT_EXIST);
  },
  [],
);

catalogTest(
  "offline groups miss nothing in the queues of a spread topic, and FIFO topics stay",
  async (cluster) => {
    const { a, c, rmq } = cluster;
    await rmq.ok("topic", "create", "clicks", "--queues", "1", "--retention", "30d");
    await rmq.ok("topic", "create", "payments", "--type", "FIFO");
    const popping = pop("poppers", "clicks", { initMode: "1" });
    await cluster.ask("root", a, popping);
    await cluster.ask("root", a, pull("pullers", "clicks", { sysFlag: "5" }));
    await cluster.start(c);
    await cluster.settled();
    assert.match((await rmq.run(["topic", "spread", "broker-c"])).out, /clicks +add 1 queue\n[^]*overtake/);

    // A producer sends as soon as the route lets it.
    const producing = eventually(async () => (await topicConfigOf(cluster.peer(c), "clicks"))?.perm === 6)
      .then(() => cluster.send(c, "clicks", "first"));
    const { added, skipped } = await rmq.json("topic", "spread", "broker-c", "--yes");
    assert.deepEqual([added, skipped.map(({ topic }) => topic)], [["clicks"], ["payments"]]);
    assert.equal((await producing).code, SUCCESS);
    const fields = { consumerGroup: "pullers", topic: "clicks", queueId: "0", setZeroIfNotFound: "false" };
    const start = await cluster.ask("root", c, { code: RequestCode.QUERY_CONSUMER_OFFSET, fields });
    assert.equal(start.fields?.offset, "0");
    assert.deepEqual(
      recordsIn({ code: 0, body: (await cluster.ask("root", c, popping)).body! }).map(bodyOf),
      ["first"],
    );
    assert.deepEqual(await attributesAt(cluster, c, "clicks"), await attributesAt(cluster, a, "clicks"));
    assert.deepEqual((await rmq.json("topic", "spread", "broker-c", "--yes")).added, []);
  },
);

catalogTest(
  "creating a topic on one more set does not shorten its retention on the others",
  async (cluster) => {
    const { a, c, rmq } = cluster;
    await rmq.ok("topic", "create", "audit", "--retention", "365d");
    await cluster.start(c);
    await cluster.settled();
    assert.match(
      await rmq.fails("topic", "create", "audit", "--retention", "1d", "--broker", "broker-c"),
      /exists on broker-.,broker-. with another reserve.time/,
    );
    await rmq.ok("topic", "create", "audit", "--broker", "broker-c");
    for (const one of [a, c]) {
      assert.deepEqual(await attributesAt(cluster, one, "audit"), {
        "reserve.time": "8760",
      });
    }
  },
);

catalogTest(
  "a set that is away keeps a group that one set deletes, and one that retains dead letters",
  async (cluster) => {
    const { a, b, rmq } = cluster;
    await rmq.ok("group", "create", "billing", "--retries", "3");
    await rmq.ok("group", "create", "mailer", "--dlq-retention", "90d");
    await b.stop();
    await deleteGroup(cluster.peer(a), "billing", true);
    assert.equal((await rmq.run(["group", "delete", "mailer", "--yes"])).status, 1);
    await cluster.start(b);
    await cluster.settled();
    assert.equal((await groupConfigOf(cluster.peer(b), "billing"))?.retryMaxTimes, 3);
    assert.equal(
      (await groupConfigOf(cluster.peer(b), "mailer"))?.attributes.get("dlq.reserve.time"),
      "2160",
    );
    await rmq.ok("group", "delete", "mailer", "--yes");
    assert.equal(await groupConfigOf(cluster.peer(b), "mailer"), undefined);
  },
);

catalogTest("a set that gets the name of a removed one gets none of its queues", async (cluster) => {
  const { a, b, rmq } = cluster;
  await rmq.ok("topic", "create", "orders", "--queues", "1");
  await rmq.ok("topic", "create", "only-b", "--broker", "broker-b");
  await b.stop();
  await cluster.askHome({ kind: "setRemoval", set: "broker-b" });
  assert.equal((await cluster.send(a, "only-b", "x")).code, SUCCESS);
  b.loseStore();
  await cluster.start(b);
  await cluster.settled();
  assert.deepEqual(await routeOf(cluster, "orders"), ["broker-a:1"]);
});

catalogTest("a new set takes its devices' messages, and a will waits for the home", async (cluster) => {
  const { a, c, rmq } = cluster;
  await rmq.ok("topic", "create", "sensors", "--queues", "1");
  await rmq.ok("topic", "create", "payments", "--type", "FIFO");
  await cluster.start(c, "mqttPort=0");
  await cluster.settled();
  const device = await MqttClient.to(c.broker!.protocols.get("mqtt")!.address).connect("device", {
    username: "root",
    password: Buffer.from(passwordOf("root")),
    will: { topic: "farewells/device", payload: Buffer.from("gone"), qos: 1, retain: false },
  });
  assert.equal(await device.publish("sensors/1", "warm"), 0);
  assert.notEqual(await device.publish("payments/1", "paid"), 0);
  assert.deepEqual(await routeOf(cluster, "payments"), ["broker-a:8", "broker-b:8"]);

  await a.stop();
  const other = await MqttClient.to(c.broker!.protocols.get("mqtt")!.address)
    .connect("other", { username: "root", password: Buffer.from(passwordOf("root")) });
  await other.subscribe("farewells/#");
  device.socket.destroy();
  await until(() => device.isClosed);
  // The will shares this attempt to create the topic, or has had its own.
  assert.equal((await cluster.send(c, "farewells", "x")).code, SERVICE_NOT_AVAILABLE);
  await cluster.start(a);
  await until(() => other.payloads.length > 0);
  other.socket.destroy();
  assert.deepEqual(other.payloads, ["gone"]);
});

catalogTest(
  "creating a topic on one more set leaves its type and dedup window on the others",
  async (cluster) => {
    const { a, c, rmq } = cluster;
    await rmq.run(["topic", "create", "pay", "--type", "FIFO", "--attribute", "dedup.window=1h"]);
    await rmq.ok("topic", "create", "clicks");
    await cluster.start(c);
    await cluster.settled();
    const create = (line: string) => ["topic", "create", "--broker", "broker-c", ...line.split(" ")];
    assert.match(await rmq.fails(...create("pay --type NORMAL")), /exists on .* with another message.type/);
    assert.match(await rmq.fails(...create("clicks --type FIFO")), /exists on .* with another message.type/);
    assert.match(await rmq.fails(...create("pay --attribute dedup.window=1m")), /with another dedup.window/);
    assert.equal((await rmq.run(create("pay"))).status, 0);
    await rmq.ok(...create("clicks --type NORMAL"));
    for (const one of [a, c]) {
      assert.deepEqual(await attributesAt(cluster, one, "pay"), {
        "message.type": "FIFO",
        "dedup.window": "1h",
      });
    }
  },
);

catalogTest(
  "an offline group misses nothing in the queues that a device's publish has added",
  async (cluster) => {
    const { a, c, rmq } = cluster;
    await rmq.ok("topic", "create", "sensors", "--queues", "1");
    await cluster.start(c, "mqttPort=0");
    await cluster.settled();
    const device = await MqttClient.to(c.broker!.protocols.get("mqtt")!.address)
      .connect("device", { username: "root", password: Buffer.from(passwordOf("root")) });
    assert.equal(await device.publish("sensors/1", "warm"), 0);
    device.socket.destroy();
    for (const member of [a, c]) await cluster.send(member, "sensors", "cold");
    await putTopic(cluster.peer(a), topicConfig("sensors"), new Map([["+reserve.time", "720"]]));
    // The group returns when no message is in memory any more.
    const { isHot } = MessageLookup.prototype;
    MessageLookup.prototype.isHot = () => false;
    try {
      const fields = { consumerGroup: "pullers", topic: "sensors", queueId: "0" };
      const startAt = (member: Member) =>
        cluster.ask("root", member, { code: RequestCode.QUERY_CONSUMER_OFFSET, fields });
      assert.equal((await startAt(c)).fields?.offset, "0");
      assert.equal((await startAt(a)).code, ResponseCode.QUERY_NOT_FOUND);
    } finally {
      MessageLookup.prototype.isHot = isHot;
    }
  },
);

catalogTest(
  "a set that is forgotten leaves the catalog, also if the home was down at first",
  async (cluster) => {
    const { a, b, c, rmq } = cluster;
    await rmq.ok("topic", "create", "only-b", "--broker", "broker-b");
    await rmq.ok("group", "create", "billing");
    await rmq.ok("group", "create", "mailer");
    const site = await openConsole(
      { nameServers: cluster.nameServerAddress, timeoutMs: TIMEOUT_MS, credentials: credentialsOf("root") },
      { port: 0, bindAddress: "127.0.0.1", isReadOnly: false, roundMs: 200 },
    );
    try {
      const visitor = new Visitor(site.url);
      await visitor.logIn(credentialsOf("root"));
      await visitor.sees("/brokers", /broker-b/);
      await b.stop();
      await visitor.sees(
        "/brokers/broker-b/forget",
        /The catalog lists broker-b.* rmq broker forget broker-b/,
      );
      assert.equal((await visitor.get("/brokers/brokre-b/forget")).status, 404);
    } finally {
      await site.stop();
    }
    await deleteGroup(cluster.peer(a), "billing", true);
    assert.match((await rmq.run(["broker", "forget", "broker-b"])).err, /topics are closed if it returns/);
    await a.stop();
    const { status, err } = await rmq.run(["broker", "forget", "broker-b", "--yes"]);
    assert.equal(status, 1);
    assert.match(err, /catalog still lists broker-b/);
    await cluster.start(a);
    await cluster.settled();
    assert.match(await rmq.fails("broker", "forget", "brokre-b", "--yes"), /no name server misses it/);
    await rmq.ok("broker", "forget", "broker-b", "--yes");
    assert.equal((await cluster.send(a, "only-b", "x")).code, SUCCESS);
    await cluster.start(c);
    await cluster.settled();
    assert.equal(await groupConfigOf(cluster.peer(c), "billing"), undefined);
    assert.ok(await groupConfigOf(cluster.peer(c), "mailer"));
  },
);
