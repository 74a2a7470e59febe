// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { after, before, describe, test } from "node:test";
import { Perm } from "../../../../../src/protocol/bodies/topic_config.ts";
import { requireDrained } from "../../../../../src/admin/brokers/broker_drain.ts";
import { replicationRows } from "../../../../../src/cli/admin/broker/replication.ts";
import { Cluster } from "../../../../../src/admin/cluster.ts";
import { Producer } from "../../../../../src/client/producer.ts";
import { startTestCluster, type TestCluster } from "../../../../harness/cluster.ts";
import { register, Rmq, terminal } from "../rmq.ts";
import { DEAD_ADDRESS } from "../../../../harness/dead_address.ts";

describe("rmq broker and rmq cluster", () => {
  let cluster: TestCluster;
  let rmq: Rmq;

  before(async () => {
    cluster = await startTestCluster();
    rmq = new Rmq(cluster.nameServer.address);
  });

  after(() => cluster.stop());

  test("broker list shows each broker, and cluster list their totals", async () => {
    await rmq.ok("topic", "create", "counted");
    await rmq.ok("message", "send", "counted", "x", "--repeat", "3");
    const { brokers } = await rmq.json("broker", "list");
    assert.equal(brokers.length, 1);
    const [one] = brokers;
    assert.deepEqual([one.broker, one.id, one.address, one.inToday], [
      "broker-a",
      0,
      cluster.broker.address,
      3,
    ]);
    assert.ok(one.logMaxOffset > 0 && one.startedMs > 0);
    assert.match(
      await rmq.ok("broker", "list"),
      /^DefaultCluster +broker-a +0 +127\.0\.0\.1:\d+ +rmq-[\d.]+\/5\.4\.0 /m,
    );
    const { clusters: [all] } = await rmq.json("cluster", "list");
    assert.deepEqual([all.cluster, all.brokers, all.masters, all.slaves, all.inToday], [
      "DefaultCluster",
      ["broker-a"],
      1,
      0,
      3,
    ]);
    assert.match(await rmq.ok("cluster", "list"), /^DefaultCluster +1 +0 +\d+ /m);
  });

  test("a narrow terminal gets fewer columns, never longer lines", async () => {
    const { out } = await rmq.run(["broker", "list"], terminal(70));
    assert.ok(out.split("\n").every((line) => line.length <= 70), out);
    assert.match(out, /^BROKER +ID +ADDRESS +VERSION +IN\/S +OUT\/S .*DISK +UP$/m);
  });

  test("status shows a summary, or everything with --all", async () => {
    const out = await rmq.ok("broker", "status", "broker-a");
    assert.match(out, /^Role +master$/m);
    assert.match(out, /^Messages in +\S+ per second, \d+ today$/m);
    assert.match(await rmq.ok("broker", "status", "--all"), /^commitLogDiskRatio +0\.\d+$/m);
    const { brokers: [{ runtime }] } = await rmq.json("broker", "status", cluster.broker.address);
    assert.equal(runtime.brokerActive, "true");
    assert.match(
      await rmq.fails("broker", "status", "broker-b"),
      /unknown broker broker-b; available: broker-a/,
    );
  });

  test("config get takes patterns; config set reports keys that need a restart", async () => {
    assert.equal(await rmq.ok("broker", "config", "get", "brokerName"), "brokerName=broker-a\n");
    assert.match(
      await rmq.ok("broker", "config", "get", "flush*"),
      /^flushCommitLogLeastPages=.*\n(flush.*\n)+$/,
    );
    assert.match(await rmq.fails("broker", "config", "get", "nothing"), /unknown broker key nothing/);
    const { status, out, err } = await rmq.run(["broker", "config", "get", "brokerName", "flushDiskTyp"]);
    assert.deepEqual([status, out], [1, "brokerName=broker-a\n"], "known keys are still shown");
    assert.match(err, /unknown broker key flushDiskTyp; did you mean flushDiskType\?\n$/);
    const swapped = await rmq.run(["broker", "config", "get", "broker-a", "brokerName"]);
    assert.match(swapped.err, /broker-a is a broker, not a key; use --broker broker-a\./);
    assert.equal(
      await rmq.ok("broker", "config", "set", "-b", "broker-a", "maxMessageSize=1000"),
      "broker-a: changed.\n",
    );
    const { brokers: [{ config }] } = await rmq.json("broker", "config", "get", "maxMessageSize");
    assert.deepEqual(config, { maxMessageSize: "1000" });
    assert.match(
      await rmq.ok("broker", "config", "set", "-c", "DefaultCluster", "listenPort=10999"),
      /^broker-a: changed\. From the next start: listenPort\. At the next start .* sets listenPort to \d+ again\.\n$/,
    );
    assert.match(
      await rmq.fails("broker", "config", "set", "maxMessageSize=1"),
      /--broker or --cluster is required/,
    );
    assert.match(
      await rmq.fails("broker", "config", "set", "-b", "broker-a", "x"),
      /expected KEY=VALUE, got "x"/,
    );
    assert.match(
      await rmq.fails("broker", "config", "set", "-b", "broker-a", "nothing=1"),
      /broker-a \(.*\): unknown key nothing; nothing was changed/,
    );
    assert.match(
      await rmq.fails("broker", "config", "set", "-b", "broker-a", "maxMessageSize=many"),
      /broker-a \(.*\): .*maxMessageSize/,
    );
  });

  test("drain removes write permission and waits for consumers; resume restores it", async () => {
    await rmq.ok("topic", "create", "drained");
    assert.match(
      await rmq.fails("broker", "drain", "broker-a"),
      /Redirect all producers away from broker-a\? No terminal/,
    );
    const drained = await rmq.json("broker", "drain", "broker-a", "--yes", "--wait");
    assert.equal(drained.isEmpty, true);
    assert.equal(drained.nameServers[0].address, cluster.nameServer.address);
    assert.equal((await rmq.json("topic", "route", "drained")).brokers[0].perm, Perm.READ);
    assert.match(
      await rmq.ok("broker", "resume", "broker-a"),
      /: \d+ topics of broker-a can be written again\.\n$/,
    );
    assert.equal((await rmq.json("topic", "route", "drained")).brokers[0].perm, Perm.READ | Perm.WRITE);
  });

  test("drain fails if the broker has become writable again", async () => {
    const asked = new Cluster({ nameServers: cluster.nameServer.address, timeoutMs: 5000 });
    try {
      await assert.rejects(requireDrained(asked, "broker-a"), /lists broker-a as writable again/);
      await rmq.ok("broker", "drain", "broker-a", "--yes");
      await requireDrained(asked, "broker-a");
      await rmq.ok("broker", "resume", "broker-a");
    } finally {
      asked.close();
    }
  });

  test("drain waits for producers with stale routes", async () => {
    await rmq.ok("topic", "create", "slowly");
    const producer = new Producer({ nameServers: cluster.nameServer.address, group: "now-and-then" });
    try {
      await producer.send({ topic: "slowly", body: "x" });
      while ((await rmq.json("producer", "list", "now-and-then")).producers.length === 0) await setTimeout(2);
      const { status, out, err } = await rmq.run([
        "broker",
        "drain",
        "broker-a",
        "--yes",
        "--wait-time",
        "3s",
      ]);
      assert.equal(status, 1, out);
      assert.match(err, /broker-a is not empty yet/);
    } finally {
      producer.stop();
      await rmq.ok("broker", "resume", "broker-a");
    }
  });

  test("a read-only topic stays read-only after drain and resume", async () => {
    const perm = async () => (await rmq.json("topic", "route", "sealed")).brokers[0].perm;
    await rmq.ok("topic", "create", "sealed", "--perm", "r");
    await rmq.ok("broker", "drain", "broker-a", "--yes");
    await rmq.ok("broker", "resume", "broker-a");
    assert.equal(await perm(), Perm.READ);
    await rmq.ok("topic", "update", "sealed", "--perm", "rw");
    assert.equal(await perm(), Perm.READ | Perm.WRITE);
  });

  test("replication lists the slaves of a master", async () => {
    const { brokers: [one] } = await rmq.json("broker", "replication");
    assert.deepEqual([one.broker, one.role, one.slaves], ["broker-a", "master", []]);
    assert.match(
      await rmq.ok("broker", "replication", "broker-a"),
      /^broker-a +0 +master +no slave +- +- +- +-$/m,
    );
  });

  test("replication highlights a slave whose master is silent", () => {
    const following = {
      masterAddr: "10.0.0.1:10912",
      maxOffset: 7,
      transferredByteInSecond: 0,
      lastWriteTimestamp: 0,
      masterFlushOffset: 0,
    };
    const heard = (ageMs: number) => {
      const info = { isMaster: false as const, following: { ...following, lastReadTimestamp: 1e12 - ageMs } };
      return replicationRows({ name: "broker-a", id: 1 }, info, 1e12)[0].at(-1);
    };
    assert.equal(heard(5000), "5s");
    assert.deepEqual(heard(60_000), { text: "60s", colour: "red" });
  });

  test("clean validates its argument and asks to confirm", async () => {
    assert.match(
      await rmq.fails("broker", "clean", "everything"),
      /expected log, queues or topics, got "everything"/,
    );
    assert.match(
      await rmq.fails("broker", "clean", "log"),
      /Delete commit log files .* on broker-a\? No terminal/,
    );
    for (const what of ["log", "queues", "topics"]) {
      assert.match(await rmq.ok("broker", "clean", what, "--yes"), /^broker-a: asked to delete /);
    }
  });

  test("`rmq broker` is the server; `rmq broker COMMAND` is an admin command", async () => {
    assert.match(await rmq.ok("broker", "--help"), /^Runs a broker/);
    assert.match(
      await rmq.ok("broker", "list", "--help"),
      /^List brokers with their throughput and disk usage\./,
    );
    assert.match(await rmq.fails("broker", "stauts"), /did you mean "status"\?/);
  });
});

test("create requires --cluster if there are several clusters", async () => {
  const one = await startTestCluster();
  const other = await startTestCluster(
    "brokerClusterName=Other",
    "brokerName=broker-o",
    `namesrvAddr=${one.nameServer.address}`,
  );
  const rmq = new Rmq(one.nameServer.address);
  try {
    for (const family of ["topic", "group"]) {
      assert.match(
        await rmq.fails(family, "create", "new"),
        /there are several clusters: DefaultCluster, Other\. Select one with --cluster\./,
      );
      assert.match(await rmq.ok(family, "create", "new", "-c", "Other"), /on broker-o\.$/m);
    }
    assert.match(await rmq.ok("cluster", "list"), /^DefaultCluster +1 +0 .*\nOther +1 +0 /m);
    assert.match(await rmq.ok("topic", "list", "new"), /^new +NORMAL +8 +RW +broker-o$/m);
    await rmq.ok("topic", "create", "new", "-c", "DefaultCluster", "--queues", "2");
    assert.match(await rmq.ok("topic", "list", "new"), /^new +NORMAL +2\.\.8 +RW +broker-a,broker-o$/m);
    await rmq.ok("topic", "delete", "new", "-c", "Other", "--yes");
    assert.deepEqual(
      (await rmq.json("topic", "show", "new")).brokers.map((each: { broker: string }) => each.broker),
      [
        "broker-a",
      ],
    );
  } finally {
    await other.stop();
    await one.stop();
  }
});

test("config set with a broker's name changes its master only, unless slaves are asked for", async () => {
  const cluster = await startTestCluster();
  const other = await startTestCluster();
  const rmq = new Rmq(cluster.nameServer.address);
  const unregister = await register(cluster.nameServer.address, "broker-a", 1, other.broker.address);
  const set = (broker: string, ...more: string[]) =>
    rmq.ok("broker", "config", "set", "-b", broker, "fileReservedTime=48", ...more);
  try {
    const { out, err } = await rmq.run(["broker", "config", "set", "-b", "broker-a", "fileReservedTime=48"]);
    assert.deepEqual([out, /slave .* was not changed/.test(err)], ["broker-a: changed.\n", true]);
    const { brokers } = await rmq.json("broker", "config", "get", "fileReservedTime");
    assert.deepEqual(
      brokers.map((one: { config: Record<string, string> }) => one.config.fileReservedTime),
      ["48", "72"],
    );
    assert.equal(await set("broker-a", "--slaves"), "broker-a: changed.\nbroker-a[1]: changed.\n");
    assert.equal(await set(other.broker.address), "broker-a[1]: changed.\n");
  } finally {
    unregister();
    await other.stop();
    await cluster.stop();
  }
});

test("--order on one broker keeps the topic's other brokers in the queue list", async () => {
  const cluster = await startTestCluster();
  const rmq = new Rmq(cluster.nameServer.address);
  const unregister = await register(cluster.nameServer.address, "broker-0", 0, DEAD_ADDRESS);
  const kept = async () => (await rmq.json("kv", "list", "ORDER_TOPIC_CONFIG")).table;
  const ofOne = ["--order", "-b", "broker-a"];
  try {
    await rmq.ok("topic", "create", "ghost", "--queues", "4", ...ofOne);
    assert.deepEqual(await kept(), { ghost: "broker-0:16;broker-a:4" });
    await rmq.ok("topic", "create", "other", "-b", "broker-a");
    await rmq.ok("topic", "update", "other", "--queues", "2", ...ofOne);
    assert.equal((await kept()).other, "broker-0:16;broker-a:2");
  } finally {
    unregister();
    await cluster.stop();
  }
});

test("with the master offline, queries go to the slave and changes are rejected", async () => {
  const cluster = await startTestCluster();
  const rmq = new Rmq(cluster.nameServer.address);
  await rmq.ok("topic", "create", "kept");
  await rmq.ok("group", "create", "keepers");
  // The master registers its topics, then disconnects.
  const loseMaster = await register(cluster.nameServer.address, "broker-s", 0, DEAD_ADDRESS);
  const unregister = await register(cluster.nameServer.address, "broker-s", 1, cluster.broker.address);
  loseMaster();
  while ("0" in (await rmq.json("topic", "route", "ghost")).brokers[0].addresses) await setTimeout(2);
  try {
    const ofSlave = ["-b", "broker-s"];
    const fromSlave = async (...args: string[]) => {
      const { status, out, err } = await rmq.run(args);
      assert.equal(status, 0);
      assert.match(err, /^warning: broker-s: no master is registered/);
      return out;
    };
    assert.match(await fromSlave("topic", "list", ...ofSlave), /^kept +NORMAL +8 +RW +broker-s$/m);
    assert.match(await fromSlave("group", "list", ...ofSlave), /^keepers +0 /m);
    assert.match(
      (await rmq.run(["broker", "clean", "log", "--yes", ...ofSlave])).out,
      /^broker-s\[1\]: asked/,
    );
    const sentence = /cannot change broker-s: the master is offline\./;
    assert.match(await rmq.fails("topic", "update", "kept", "--perm", "r", ...ofSlave), sentence);
    assert.match(await rmq.fails("topic", "delete", "kept", "--yes"), sentence);
    assert.match(await rmq.fails("group", "update", "keepers", "--consume", "off", ...ofSlave), sentence);
    assert.match(await rmq.fails("group", "mode", "keepers", "kept", "pop"), sentence);
    assert.match(await rmq.fails("offset", "clone", "keepers", "others", "--yes"), sentence);
    const reset = await rmq.run(["offset", "reset", "keepers", "kept", "--to", "latest", "--yes"]);
    assert.match(reset.err, sentence);
    assert.match(
      await rmq.fails("message", "send", "ghost", "x"),
      /topic ghost has no writable queue/,
    );
    assert.equal(await fromSlave("topic", "list", "ghost", "-q"), "");
    for (const family of ["topic", "group"]) {
      const { status, out, err } = await rmq.run([family, "create", "partly"]);
      assert.match(out, /^Created partly .*on broker-a\.$/m);
      assert.match(
        err,
        /broker-s .*: the master is offline; repeat the command with --broker broker-s when it is back\n$/,
      );
      assert.equal(status, 1);
    }
    assert.match(await rmq.fails("topic", "create", "new", ...ofSlave), /broker-s: no master is registered/);
    assert.match(
      await rmq.fails("broker", "config", "set", "fileReservedTime=48", ...ofSlave),
      /broker-s: no master is registered/,
    );
    const { out } = await rmq.run(["doctor", "--json"]);
    const check = JSON.parse(out).checks.find((one: { check: string }) => one.check === "broker broker-s");
    assert.match(check.finding, /no master is registered/);
  } finally {
    unregister();
    await cluster.stop();
  }
});

describe("a partly unavailable cluster", () => {
  let unregister = () => {};
  let cluster: TestCluster;
  let rmq: Rmq;

  before(async () => {
    cluster = await startTestCluster();
    rmq = new Rmq(cluster.nameServer.address);
    unregister = await register(cluster.nameServer.address, "broker-dead", 0, DEAD_ADDRESS);
  });

  after(async () => {
    unregister();
    await cluster.stop();
  });

  test("partial results are shown with the failures and exit status 1", async () => {
    const listed = await rmq.run(["broker", "list"]);
    assert.equal(listed.status, 1);
    assert.match(listed.out, /^DefaultCluster +broker-a /m);
    assert.match(
      listed.err,
      new RegExp(
        String
          .raw`^rmq broker list: broker-dead \(${DEAD_ADDRESS}\): can't connect to ${DEAD_ADDRESS}: .*\n$`,
      ),
    );
    const asJson = await rmq.run(["topic", "create", "partly", "--json"]);
    assert.equal(asJson.status, 1);
    const { brokers, failures } = JSON.parse(asJson.out);
    assert.deepEqual(brokers.map((one: { broker: string }) => one.broker), ["broker-a"]);
    assert.deepEqual(failures.map((one: { peer: string; address: string }) => [one.peer, one.address]), [
      ["broker-dead", DEAD_ADDRESS],
    ]);
  });

  test("no table is printed if every broker fails", async () => {
    const { status, out, err } = await rmq.run(["topic", "list", "-b", "broker-dead"]);
    assert.deepEqual([status, out], [1, ""]);
    assert.match(
      err,
      new RegExp(String.raw`^rmq topic list: broker-dead \(${DEAD_ADDRESS}\): can't connect`),
    );
  });

  test("queries skip an unreachable name server; changes report it", async () => {
    const both = ["-n", `${DEAD_ADDRESS};${cluster.nameServer.address}`];
    assert.equal(await rmq.ok("topic", "list", "-b", "broker-a", ...both, "-q", "no*"), "");
    const put = await rmq.run(["kv", "put", "space", "key", "value", ...both]);
    assert.equal(put.status, 1);
    assert.equal(put.out, `Set key in space on ${cluster.nameServer.address}.\n`);
    assert.match(put.err, new RegExp(`^rmq kv put: ${DEAD_ADDRESS}: can't connect`));
  });

  test("a broker can be queried by address without a name server", async () => {
    const alone = ["-b", cluster.broker.address, "-n", DEAD_ADDRESS];
    assert.match(await rmq.ok("broker", "status", ...alone), /^Role +master$/m);
    await rmq.ok("topic", "create", "alone", ...alone);
    assert.equal(await rmq.ok("topic", "list", "alone", "-q", ...alone), "alone\n");
    assert.match(
      await rmq.fails("broker", "status", "-b", DEAD_ADDRESS, "-n", DEAD_ADDRESS),
      new RegExp(`${DEAD_ADDRESS}: can't`),
    );
  });

  test("an invalid or unreachable name server address gives advice", async () => {
    for (const wrong of ["127.0.0.1:", "127.1", "127.1:9876", "http://10.0.0.1:9876"]) {
      const { status, err } = await rmq.run(["topic", "list", "-n", wrong]);
      assert.equal(status, 1);
      assert.ok(
        err.includes(`invalid name server address "${wrong}": expected host or host:port, separated by ";".`),
        err,
      );
    }
    const { status, out, err } = await rmq.run(["topic", "list", "-n", DEAD_ADDRESS]);
    assert.deepEqual([status, out], [1, ""]);
    assert.match(
      err,
      new RegExp(
        String
          .raw`cannot reach a name server at ${DEAD_ADDRESS} \(.*\)\. Set the address with -n or NAMESRV_ADDR\.\n$`,
      ),
    );
  });

  test("an address that is not a name server is reported", async () => {
    const broker = cluster.broker.address;
    for (const line of [["topic", "list"], ["broker", "list"]]) {
      assert.equal(
        await rmq.fails(...line, "-n", broker),
        `rmq ${line.join(" ")}: ${broker} is not a name server; is it a broker? ` +
          "Set the address with -n or NAMESRV_ADDR.\n",
      );
    }
    assert.match(
      await rmq.fails("topic", "list", "-n", ";"),
      /: no name server address given\. Set the address/,
    );
    assert.match(
      await rmq.fails("topic", "list", "-n", "here:there"),
      /invalid name server address "here:there"/,
    );
  });

  test("doctor reports an unreachable broker", async () => {
    const { status, out } = await rmq.run(["doctor", "--json"]);
    assert.equal(status, 1);
    const dead = JSON.parse(out).checks.find((one: { check: string }) => one.check === "broker broker-dead");
    assert.deepEqual([dead.state, dead.finding.includes("can't connect")], ["problem", true]);
  });
});
