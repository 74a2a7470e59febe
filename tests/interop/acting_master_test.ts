// SPDX-License-Identifier: Apache-2.0
/**
 * Stock Java clients with an acting master: pending delayed messages and transactions are delivered through
 * another master, and POP consumers continue at the slave. RMQ_LONG=1 adds 4.9.7 clients and Apache brokers
 * in each role.
 */
import assert from "node:assert/strict";
import process from "node:process";
import { eventually } from "../harness/until.ts";
import type { ApacheVersion } from "../harness/processes/apache.ts";
import { Driver } from "./driver.ts";
import { newPair, type Pair, Replica } from "./replica.ts";
import { type Make, newBrokerSite, startNameServer, Workspace } from "../harness/processes/servers.ts";
import { interopTest, lazily } from "./suite.ts";

const isLong = process.env.RMQ_LONG === "1";

const PROPERTIES = {
  enableSlaveActingMaster: true,
  enableRemoteEscape: true,
  brokerHeartbeatInterval: 200,
  brokerNotActiveTimeoutMillis: 2000,
  syncBrokerMemberGroupPeriod: 200,
  messageDelayLevel: "1s 6s",
  transactionTimeOut: 3000,
  transactionCheckInterval: 500,
  // Apache's masters take over what their slaves have done only with more than one
  totalReplicas: 2,
  slaveReadEnable: true,
};

/** Consumers rebalance every second. */
const HURRY = { "rocketmq.client.rebalance.waitInterval": "1000" };

const world = lazily(async () => {
  const workspace = await Workspace.create();
  const nameServer = await startNameServer("rmq", workspace, {
    supportActingMaster: true,
    notifyMinBrokerIdChanged: true,
  });
  return { workspace, nameServer, drivers: new Map<ApacheVersion, Promise<Driver>>() };
});

async function driverOf(version: ApacheVersion): Promise<Driver> {
  const { drivers, workspace } = await world.get();
  if (!drivers.has(version)) drivers.set(version, Driver.start(version, workspace, HURRY));
  return await drivers.get(version)!;
}

interface Cluster {
  readonly pair: Pair;
  readonly namesrv: string;
  readonly cluster: string;
}

/** A master with its slave, and another master; a topic with two queues at each. */
async function withCluster(
  driver: Driver,
  name: string,
  topic: string,
  use: (cluster: Cluster) => Promise<void>,
  makes: { master?: Make; other?: Make; slave?: Make } = {},
): Promise<void> {
  const { workspace, nameServer } = await world.get();
  const common = { cluster: `C_${name}`, namesrv: nameServer.address, properties: PROPERTIES };
  const pair = await newPair(workspace, { ...common, name: `${name}-a` });
  const other = new Replica(await newBrokerSite(workspace, { ...common, name: `${name}-b` }), workspace);
  try {
    await Promise.all([pair.master.start(makes.master ?? "rmq"), other.start(makes.other ?? "rmq")]);
    await pair.slave.start(makes.slave ?? "rmq");
    for (const { site } of [pair.master, other]) {
      const target = ["-n", nameServer.address, "-b", site.address];
      await driver.admin("updateTopic", ...target, "-t", topic, "-r", "2", "-w", "2");
    }
    await driver.mustRun("AwaitQueues", { namesrv: nameServer.address, topic, count: 4 });
    // A slave does not act until it has copied its master's progress.
    const isTold = () => pair.slave.table("delayOffset.json").then(() => true, () => false);
    if (makes.slave === undefined) await eventually(isTold);
    await use({ pair, namesrv: nameServer.address, cluster: common.cluster });
  } finally {
    await pair.stop();
    await other.stop();
  }
}

const unique = (texts: readonly string[]) => [...new Set(texts)].sort();
const bodies = (prefix: string, count: number) => Array.from({ length: count }, (_, i) => `${prefix} ${i}`);

/** Client versions, and the implementations of the killed master, the other master and the slave. */
const AWAY: readonly (readonly [ApacheVersion, Make, Make, Make?])[] = [
  ["5.4.0", "rmq", "rmq"],
  ...isLong
    ? [
      ["4.9.7", "rmq", "rmq"],
      ["5.4.0", "rmq", "apache-5.4.0"],
      ["5.4.0", "apache-5.4.0", "rmq"],
      ["5.4.0", "rmq", "rmq", "apache-5.4.0"],
    ] as const
    : [],
];

for (const [version, masterMake, otherMake, slaveMake] of AWAY) {
  const name = `${version}_${masterMake}_${otherMake}_${slaveMake ?? ""}`.replaceAll(".", "_");
  interopTest(
    `client ${version}: what waits at a killed ${masterMake} comes from another ${otherMake}, and not again${
      slaveMake ? `; its slave is ${slaveMake}` : ""
    }`,
    {
      needs: [version],
      onlyRmq: true,
    },
    async () => {
      const driver = await driverOf(version);
      const topic = `Away_${name}`;
      const count = 8;
      await withCluster(driver, `away_${name}`, topic, async ({ pair, namesrv }) => {
        const { master, slave, client } = pair;
        const args = { namesrv, topic, group: `g_${topic}` };
        const waiting = driver.hold("WhileAway", { ...args, count });
        await waiting.printed("SENT_ALL");
        await pair.caughtUp();
        await master.kill();
        const end = (await slave.api(client).log()).maxOffset;
        const { failure, ...result } = await waiting.result.then((result) => ({
          failure: result.failure,
          received: result.column("RECV", "body"),
          atMaster: result.all("SENT", { brokerName: master.site.name }).length,
        }));
        assert.equal(failure, undefined);
        assert.ok(result.atMaster > 0, "something was pending there");
        const wanted = [...bodies("delayed", count), ...bodies("check-commit", count)].sort();
        assert.deepEqual(unique(result.received), wanted);
        assert.equal((await slave.api(client).log()).maxOffset, end, "nothing is stored at the slave");

        await master.start(masterMake);
        await driver.mustRun("AwaitQueues", { namesrv, topic, count: 4 });
        const sent = await driver.mustRun("SendMany", { ...args, prefix: "after", count: 16 });
        const rest = await driver.mustRun("ConsumeSome", { ...args, expect: 16 });
        assert.deepEqual(unique(rest.column("RECV", "body")), sent.column("SENT", "body").sort());
      }, { master: masterMake, other: otherMake, slave: slaveMake });
    },
  );
}

for (const otherMake of ["rmq", ...isLong ? ["apache-5.4.0"] as const : []] as const) {
  interopTest(`client 5.4.0: consumers that pop go on at the slave of a killed master, beside ${otherMake}`, {
    needs: ["5.4.0"],
    onlyRmq: true,
  }, async () => {
    const driver = await driverOf("5.4.0");
    const name = otherMake.replaceAll(".", "_");
    const topic = `PopAway_${name}`;
    const group = `g_${topic}`;
    await withCluster(driver, `pop_${name}`, topic, async ({ pair, namesrv, cluster }) => {
      const { master, slave, client } = pair;
      const args = { namesrv, topic, group };
      await driver.admin("updateSubGroup", "-n", namesrv, "-c", cluster, "-g", group);
      await driver.admin(
        "setConsumeMode",
        "-n",
        namesrv,
        "-c",
        cluster,
        "-t",
        topic,
        "-g",
        group,
        "-m",
        "POP",
      );
      const sent = await driver.mustRun("SendMany", { ...args, prefix: "m", count: 200 });
      await pair.caughtUp();
      await eventually(async () => (await slave.api(client).groups()).groups.has(group));
      await eventually(
        async () => JSON.stringify(await slave.api(client).messageRequestModes()).includes(group),
        30_000,
      );
      const popping = driver.hold("PopPush", { ...args, expect: 200, invisibleTime: 10_000 });
      await popping.printed("POPPING");
      await master.kill();
      const popped = await popping.result;
      assert.equal(popped.failure, undefined);
      assert.deepEqual(unique(popped.column("RECV", "body")), sent.column("SENT", "body").sort());
      await master.start("rmq");
      await driver.mustRun("AwaitQueues", { namesrv, topic, count: 4 });
    }, { other: otherMake });
  });
}

world.teardown(async (started) => {
  for (const driver of started.drivers.values()) await (await driver).stop();
  await started.nameServer.child.stop();
  await started.workspace.remove();
});
