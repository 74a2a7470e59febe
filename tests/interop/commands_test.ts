// SPDX-License-Identifier: Apache-2.0
/** Admin commands against Apache RocketMQ servers with stock clients connected. Each version starts once. */
import assert from "node:assert/strict";
import { Perm } from "../../src/protocol/bodies/topic_config.ts";
import { Rmq } from "../unit/cli/admin/rmq.ts";
import type { ApacheVersion } from "../harness/processes/apache.ts";
import { PATIENCE_MS } from "../harness/processes/child.ts";
import { consoleShowsJavaConsumer } from "./console/against_apache.ts";
import { Driver } from "./driver.ts";
import {
  type Make,
  newBrokerSite,
  startBroker,
  startNameServer,
  Workspace,
} from "../harness/processes/servers.ts";
import { interopTest, VERSIONS } from "./suite.ts";

const BROKER = "broker-x";
const CLUSTER = "ClusterX";

interface World {
  readonly rmq: Rmq;
  readonly driver: Driver;
  readonly namesrv: string;
  /** Of the broker. */
  readonly storePath: string;
}

async function inWorld(version: ApacheVersion, go: (world: World) => Promise<void>): Promise<void> {
  const workspace = await Workspace.create();
  const ends: (() => Promise<unknown>)[] = [];
  try {
    const [{ namesrv, storePath }, driver] = await Promise.all([
      startServers(`apache-${version}`, workspace, ends),
      Driver.start(version, workspace),
    ]);
    ends.push(() => driver.stop());
    await driver.mustRun("AwaitBrokers", { namesrv, brokers: BROKER });
    await go({ rmq: new Rmq(namesrv), driver, namesrv, storePath });
  } finally {
    await Promise.all(ends.map((end) => end()));
    await workspace.remove();
  }
}

async function startServers(
  make: Make,
  workspace: Workspace,
  ends: (() => Promise<unknown>)[],
): Promise<Pick<World, "namesrv" | "storePath">> {
  const { address: namesrv, child } = await startNameServer(make, workspace);
  ends.push(() => child.kill());
  const properties = { autoCreateTopicEnable: false, traceTopicEnable: true };
  const site = await newBrokerSite(workspace, { name: BROKER, cluster: CLUSTER, namesrv, properties });
  const broker = await startBroker(make, site, workspace);
  ends.push(() => broker.kill());
  return { namesrv, storePath: site.storePath };
}

for (const version of VERSIONS) {
  interopTest(`the commands work against Apache ${version}`, { needs: [version] }, async () => {
    await inWorld(version, async (world) => {
      await brokers(world, version);
      await topics(world, version);
      await groupsAndMessages(world, version);
      await nameServers(world);
      // A Java broker takes about ten seconds to shut down, so only one version tests it.
      if (version === "4.9.7") await shutdown(world);
    });
  });
}

/** Repeats a command until its result is as expected, or until the timeout. */
async function until<T>(ask: () => Promise<T>, isRight: (answer: T) => boolean): Promise<T> {
  const deadline = Date.now() + PATIENCE_MS;
  for (;;) {
    const answer = await ask();
    if (isRight(answer) || Date.now() > deadline) return answer;
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}

async function brokers({ rmq }: World, version: ApacheVersion): Promise<void> {
  // A 4.9 broker fails status requests during its first second.
  await until(() => rmq.run(["broker", "list"]), ({ status }) => status === 0);
  const { brokers: [broker] } = await rmq.json("broker", "list");
  assert.deepEqual([broker.broker, broker.cluster, broker.id, broker.version], [
    BROKER,
    CLUSTER,
    0,
    `V${version.replaceAll(".", "_")}`,
  ]);
  assert.ok(broker.startedMs > 0 && broker.diskUse > 0);
  assert.match(await rmq.ok("broker", "status", BROKER), /^Role +master$/m);
  const { clusters: [cluster] } = await rmq.json("cluster", "list");
  assert.deepEqual([cluster.cluster, cluster.masters, cluster.slaves], [CLUSTER, 1, 0]);
  await rmq.ok("broker", "config", "set", "-b", BROKER, "fileReservedTime=71");
  assert.equal(await rmq.ok("broker", "config", "get", "fileReservedTime"), "fileReservedTime=71\n");
  for (const what of ["log", "queues", "topics"]) await rmq.ok("broker", "clean", what, "--yes");
  const { out } = await rmq.run(["doctor", "--json"]);
  const check = JSON.parse(out).checks.find((one: { check: string }) => one.check === `broker ${BROKER}`);
  assert.ok(check !== undefined && check.finding !== "", out);
}

async function topics({ rmq }: World, version: ApacheVersion): Promise<void> {
  await rmq.ok("topic", "create", "orders", "--queues", "2");
  const typed = version === "4.9.7" ? [] : ["--type", "FIFO"];
  await rmq.ok("topic", "create", "typed", "--write-queues", "3", "--perm", "w", ...typed);
  await rmq.ok("topic", "update", "typed", "--perm", "rw");
  const { topics: [one] } = await rmq.json("topic", "list", "typed");
  assert.deepEqual([one.brokers[0].writeQueues, one.brokers[0].perm], [3, 6]);
  assert.equal(one.messageType, version === "4.9.7" ? "NORMAL" : "FIFO");
  assert.deepEqual(await rmq.ok("topic", "list", "-q"), "orders\ntyped\n");
  await rmq.ok("topic", "delete", "typed", "--yes");
  await rmq.ok("topic", "create", "steady", "--queues", "2", "--order");
  await rmq.ok("topic", "update", "steady", "--queues", "3");
  assert.equal(await rmq.ok("kv", "get", "ORDER_TOPIC_CONFIG", "steady"), `${BROKER}:3\n`);
  await rmq.ok("topic", "update", "steady", "--unordered");
  assert.equal((await rmq.json("topic", "show", "steady")).brokers[0].order, false);
  await rmq.ok("topic", "delete", "steady", "--yes");
  assert.match(await rmq.fails("kv", "get", "ORDER_TOPIC_CONFIG", "steady"), /no key steady/);
  assert.match(await rmq.fails("topic", "show", "typed"), /topic typed does not exist/);
  assert.match(await rmq.fails("topic", "create", "bad name"), /bad name|illegal|character/i);
}

async function groupsAndMessages({ rmq, driver, namesrv }: World, version: ApacheVersion): Promise<void> {
  await rmq.ok("group", "create", "billing", "--retries", "3");
  const held = driver.hold("Traced", { namesrv, topic: "orders", group: "billing", count: 2 });
  await held.printed("RECV");
  const members = await until(
    () => rmq.json("group", "members", "billing"),
    (answer) => answer.members.length === 1,
  );
  assert.deepEqual([members.consumeType, members.members[0].language, members.members[0].version], [
    "push",
    "JAVA",
    version,
  ]);
  assert.ok(members.subscriptions.some((one: { topic: string; expression: string }) => {
    return one.topic === "orders" && one.expression === "TagA || TagB";
  }));
  const client = await rmq.json("group", "client", "billing", "--threads");
  assert.equal(client.properties.PROP_CLIENT_VERSION, `V${version.replaceAll(".", "_")}`);
  assert.ok(client.queues.filter((one: { topic: string }) => one.topic === "orders").length === 2);
  assert.match(client.jstack, /ConsumeMessageThread/);
  await consoleShowsJavaConsumer(namesrv);
  const { producers } = await until(
    () => rmq.json("producer", "list", "p_orders"),
    (answer) => answer.producers.length > 0,
  );
  assert.equal(producers[0].version, version);
  assert.match(await rmq.ok("group", "list", "billing"), /^billing +1 +push +clustering +orders +3 /m);

  const lag = await until(() => rmq.json("group", "lag", "billing"), (answer) => answer.lag === 0);
  assert.equal(lag.lag, 0);
  const { messages: [traced] } = await rmq.json("message", "find", "orders", "traced-0");
  assert.equal(traced.body, "traced 0");
  const { events } = await until(
    () =>
      rmq.run(["message", "trace", traced.messageId, "--json"]).then(({ out }) =>
        out === "" ? { events: [] } : JSON.parse(out)
      ),
    (answer) => answer.events.length >= 2,
  );
  assert.deepEqual(events.map((one: Record<string, unknown>) => [one.event, one.group, one.isSuccess]), [
    ["sent", "p_orders", true],
    ["consumed", "billing", true],
  ]);
  held.release();
  await held.result;

  const [sent] = await rmq.jsonLines("message", "send", "orders", "later", "--key", "k", "--queue", "1");
  assert.equal((await rmq.json("message", "get", sent.messageId, "-t", "orders")).body, "later");
  const { whereabouts } = await rmq.json("message", "get", sent.messageId);
  assert.deepEqual([whereabouts.state, whereabouts.topic], ["stored", "orders"]);
  const [{ group }] = whereabouts.groups;
  assert.equal((await rmq.json("group", "show", group)).isExact, false);
  assert.match(await rmq.fails("group", "skip", group, "orders", "1", "0", "-y"), /is Apache's/);
  assert.equal((await rmq.json("topic", "show", "orders")).scheduled, null);
  assert.equal(await rmq.ok("dlq", "list"), "No group has dead letters.\n");
  assert.equal((await rmq.json("message", "get", sent.offsetMessageId)).body, "later");
  assert.equal((await rmq.json("message", "at", "orders", "1", String(sent.queueOffset))).body, "later");
  if (version === "4.9.7") {
    const refused = await rmq.fails("message", "send", "orders", "x", "--delay", "10s");
    assert.match(refused, /broker-x runs version 4\.9\.7, which supports only delay levels/);
    assert.match((await rmq.run(["broker", "replication"])).err, /request not supported/);
    assert.match(
      (await rmq.run(["group", "mode", "billing", "orders", "pop"])).err,
      /request not supported/,
    );
  } else {
    await rmq.ok("message", "send", "orders", "x", "--delay", "1h");
    await rmq.ok("group", "mode", "billing", "orders", "pull");
    assert.equal((await rmq.json("broker", "replication")).brokers[0].role, "master");
  }
  const tail = await rmq.jsonLines("message", "tail", "orders", "--tags", "TagA");
  assert.deepEqual(tail.map(({ body }) => body), ["traced 0", "traced 1"]);

  const { queues } = await rmq.json("offset", "reset", "billing", "orders", "--to", "earliest", "--yes");
  assert.deepEqual(queues.map((one: { to: number }) => one.to), [0, 0]);
  const again = await rmq.json("offset", "reset", "billing", "orders", "--to", "latest", "--dry-run");
  assert.equal(again.isDryRun, true);
  if (version === "4.9.7") {
    // No consumer is connected, so the offsets were committed directly.
    const { queues: positions } = await rmq.json("offset", "show", "billing", "orders");
    assert.deepEqual(positions.map((one: { consumerOffset: number }) => one.consumerOffset), [0, 0]);
  }
  const consumed = await driver.mustRun("ConsumeSome", {
    namesrv,
    topic: "orders",
    group: "billing",
    expect: 3,
  });
  assert.equal(consumed.all("RECV").length >= 3, true);
  await rmq.ok("group", "create", "copy");
  await rmq.ok("offset", "clone", "billing", "copy", "orders", "--yes");
  const top = await rmq.json("top", "--interval", "100ms");
  assert.ok(
    top.topics.some((one: { topic: string; messages: number }) =>
      one.topic === "orders" && one.messages === 3
    ),
  );
  await rmq.ok("group", "delete", "copy", "--yes");
  assert.match(await rmq.fails("group", "show", "copy"), /group copy does not exist/);
}

async function nameServers({ rmq }: World): Promise<void> {
  // Repeat, because a new registration restores the broker's permissions.
  const drained = await until(async () => {
    const { nameServers: [first] } = await rmq.json("broker", "drain", BROKER, "--yes");
    return { topics: first.topics, perm: (await rmq.json("topic", "route", "orders")).brokers[0].perm };
  }, ({ perm }) => perm === Perm.READ);
  assert.ok(drained.topics > 0);
  assert.equal(drained.perm, Perm.READ);
  await rmq.ok("broker", "resume", BROKER);
  await rmq.ok("kv", "put", "space", "key", "value");
  assert.equal(await rmq.ok("kv", "get", "space", "key"), "value\n");
  await rmq.ok("kv", "delete", "space", "key", "--yes");
  await rmq.ok("config", "set", "orderMessageEnable=true");
  assert.equal(await rmq.ok("config", "get", "orderMessageEnable"), "orderMessageEnable=true\n");
}

/** Java's brokers lock their stores, too. */
async function shutdown({ rmq, storePath }: World): Promise<void> {
  assert.match(
    await rmq.ok("shutdown", "broker", "--store", storePath),
    /^Stopped the broker \(process \d+\)\.\n$/,
  );
  assert.match(await rmq.fails("shutdown", "broker", "--store", storePath), /no broker is using the store/);
}
