// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { brokerReports } from "../../../../../src/admin/brokers/broker_reports.ts";
import { Cluster } from "../../../../../src/admin/cluster.ts";
import { describeClusterFinding } from "../../../../../src/admin/checks/cluster_findings.ts";
import { memberChecks } from "../../../../../src/admin/checks/member_checks.ts";
import { newBrokerSet } from "../../../../harness/broker_set.ts";
import { startTestCluster, type TestCluster } from "../../../../harness/cluster.ts";
import { Rmq } from "../rmq.ts";
import { DEAD_ADDRESS } from "../../../../harness/dead_address.ts";

interface Check {
  code: string;
  check: string;
  state: string;
  finding: string;
  advice: string | null;
}

describe("rmq doctor", () => {
  let cluster: TestCluster;
  let rmq: Rmq;

  before(async () => {
    cluster = await startTestCluster();
    rmq = new Rmq(cluster.nameServer.address);
  });

  after(() => cluster.stop());

  async function checks(...args: string[]): Promise<{ status: number; of(name: string): Check[] }> {
    const { status, out, err } = await rmq.run(["doctor", "--json", ...args]);
    assert.equal(err, "");
    const { checks } = JSON.parse(out);
    return { status, of: (name) => checks.filter((one: Check) => one.check === name) };
  }

  function file(name: string, ...lines: string[]): string {
    const path = join(cluster.directory, name);
    writeFileSync(path, lines.join("\n"));
    return path;
  }

  test("reports a healthy cluster with addresses and versions", async () => {
    const { of } = await checks("-c", file("a.conf", `storePathRootDir=${join(cluster.directory, "store")}`));
    const [nameServer] = of(`name server ${cluster.nameServer.address}`);
    assert.deepEqual([nameServer.state, /, 1 broker registered$/.test(nameServer.finding)], ["ok", true]);
    const [broker] = of("broker broker-a");
    assert.equal(broker.state, "ok");
    assert.match(broker.finding, /^127\.0\.0\.1:\d+, version rmq-[\d.]+\/5\.4\.0, disk \d+%$/);
    assert.match(of("store")[0].finding, /is in use by process \d+/);
    assert.equal(of("version")[0].state, "ok");
  });

  test("without a file, checks the broker that runs here and not the defaults", async () => {
    const { of } = await checks();
    assert.equal(of("store")[0].code, "storeInUse");
    assert.equal(of(`port ${cluster.broker.port}`)[0].state, "ok");
  });

  test("text follows the locale; JSON has codes and values, and stays English", async () => {
    const run = async (environment: Record<string, string>, ...more: string[]) =>
      (await rmq.run(["doctor", "-n", cluster.nameServer.address, ...more], { environment })).out;
    const LANG = "zh_CN.UTF-8";
    const text = await run({ LANG });
    assert.match(text, /^正常 +NameServer \S+ +\d+ 毫秒内响应，已注册 1 个 Broker$/m);
    assert.match(text, /^警告 +地址 +Broker 公布的地址是 127\.0\.0\.1/m);
    assert.match(await run({ LANG, LC_ALL: "C" }), /1 broker registered/);
    const found = JSON.parse(await run({ LANG }, "--json")).checks.find(({ code }: Check) =>
      code === "brokerOk"
    );
    assert.deepEqual([found.check, found.values.address], ["broker broker-a", cluster.broker.address]);
    assert.match(found.finding, /, version /);
  });

  test("the only master is a problem while it is drained", async () => {
    await rmq.ok("topic", "create", "waiting");
    await rmq.ok("broker", "drain", "broker-a", "--yes");
    const { of } = await checks();
    const [, drained] = of("broker broker-a");
    assert.deepEqual([drained.state, drained.code], ["problem", "allDrained"]);
    assert.match(
      await rmq.fails("message", "send", "waiting", "x"),
      /no writable queue: .*its brokers are drained .*See `rmq topic route waiting`\.\n$/,
    );
    await rmq.ok("broker", "resume", "broker-a");
    assert.equal((await checks()).of("broker broker-a").length, 1);
  });

  test("an unreachable name server is a problem, with advice", async () => {
    const { status, of } = await checks("-n", DEAD_ADDRESS);
    assert.equal(status, 1);
    const [nameServer] = of(`name server ${DEAD_ADDRESS}`);
    assert.equal(nameServer.state, "problem");
    assert.match(nameServer.advice!, /Start the name server/);
    const { of: local } = await checks("--local", "-n", DEAD_ADDRESS);
    assert.deepEqual(local(`name server ${DEAD_ADDRESS}`), []);
  });

  test("an invalid configuration is a problem", async () => {
    const { status, of } = await checks("--local", "-c", file("bad.conf", "flushDiskType=SOMETIMES"));
    assert.equal(status, 1);
    assert.match(of("configuration")[0].finding, /flushDiskType/);
  });

  test("reports an unclean shutdown, a foreign address and a port in use", async () => {
    const store = join(cluster.directory, "crashed");
    mkdirSync(store);
    writeFileSync(join(store, "abort"), "1");
    const path = file(
      "odd.conf",
      `storePathRootDir=${store}`,
      "brokerIP1=203.0.113.7",
      `listenPort=${cluster.broker.port}`,
    );
    const { of } = await checks("--local", "-c", path);
    assert.match(of("store")[0].finding, /was not shut down cleanly/);
    assert.equal(of("address")[0].state, "warning");
    assert.match(
      of(`port ${cluster.broker.port}`)[0].finding,
      /in use \(broker\), but no broker has this store open/,
    );
  });

  test("checks no port if the system chooses it", async () => {
    const { out } = await rmq.run(["doctor", "--local", "-c", file("any.conf", "listenPort=0")]);
    assert.match(out, /^\w+ +address /m);
    assert.doesNotMatch(out, /^\w+ +port /m);
  });

  test("checks every port that the broker would open", async () => {
    const { port } = cluster.broker;
    for (const key of ["haListenPort", "grpcServerPort", "metricsPromExporterPort", "consolePort"]) {
      const store = `storePathRootDir=${join(cluster.directory, "unused")}`;
      const path = file("ports.conf", store, "listenPort=0", "metricsExporterType=PROM", `${key}=${port}`);
      const { of } = await checks("--local", "-c", path);
      assert.deepEqual(of(`port ${port}`).map(({ code }) => code), ["portTaken"], key);
    }
  });

  test("text output has a line per check, with advice below it", async () => {
    const { out } = await rmq.run(["doctor", "--local", "-c", file("loop.conf", "brokerIP1=127.0.0.1")]);
    assert.match(out, /^warning {2}address +the broker advertises 127\.0\.0\.1/m);
    assert.match(out, /^ +Clients on other machines cannot reach this address\. Set brokerIP1\.$/m);
    assert.match(out, /\n\n\d+ problems?, \d+ warnings?\.\n$/);
  });
});

test("a slave that neither follows nor says why, like Apache's, is a problem unless it just started", async () => {
  const { master, slave, ...set } = await newBrokerSet();
  const cluster = new Cluster({ nameServers: set.nameServer.address, timeoutMs: 30_000 });
  try {
    await master.start();
    await slave.start({}, `haMasterAddress=${DEAD_ADDRESS}`);
    const registered = await cluster.brokers();
    const answers = (await brokerReports(registered)).answers.map((one) => ({ ...one, health: undefined }));
    const members = { registered, answers, failures: [], missing: [], sets: new Map(), controllerCount: 0 };
    const found = async (connectGraceMs: number) =>
      (await memberChecks({ ...members, connectGraceMs }))
        .map((one) => `${one.state}: ${describeClusterFinding(one, "en").finding}`).join();
    assert.match(await found(600_000), /^warning: 0 of 1 replicating; just started, check again in \d+ s$/);
    assert.equal(await found(0), "problem: only 0 of 1 replicating");
  } finally {
    cluster.close();
    await set.stop();
  }
});
