// SPDX-License-Identifier: Apache-2.0
/**
 * Topics whose queues an order configuration of the name server lists; groups that some clients pop and others pull;
 * priorities; and, with INTEROP_LONG=1, locks of an orderly consumer that died, which take a minute to expire.
 */
import assert from "node:assert/strict";
import process from "node:process";
import type { ApacheVersion } from "../harness/processes/apache.ts";
import { Driver, type Result } from "./driver.ts";
import {
  newBrokerSite,
  startBroker,
  startNameServer,
  underTest,
  Workspace,
} from "../harness/processes/servers.ts";
import { interopTest, lazily, presentVersions, VERSIONS } from "./suite.ts";

const sorted = (texts: readonly string[]) => [...texts].sort();
const unique = (texts: readonly string[]) => [...new Set(texts)];
const bodies = (prefix: string, count: number) => Array.from({ length: count }, (_, i) => `${prefix} ${i}`);

/** Consumers rebalance and refresh their locks every second. */
const HURRY = {
  "rocketmq.client.rebalance.waitInterval": "1000",
  "rocketmq.client.rebalance.lockInterval": "1000",
};

const world = lazily(async () => {
  const workspace = await Workspace.create();
  const nameServer = await startNameServer(underTest, workspace, { orderMessageEnable: true });
  const namesrv = nameServer.address;
  const newSite = (name: string) =>
    newBrokerSite(workspace, {
      name,
      cluster: "ClusterGroups",
      namesrv,
      properties: { autoCreateTopicEnable: false },
    });
  const sites = [await newSite("broker-a"), await newSite("broker-b")];
  const start = (index: number) => startBroker(underTest, sites[index], workspace);
  const [a, b, ...drivers] = await Promise.all([
    start(0),
    start(1),
    ...presentVersions().map((version) => Driver.start(version, workspace, HURRY)),
  ]);
  const [driver] = drivers;
  await driver.mustRun("AwaitBrokers", { namesrv, brokers: "broker-a,broker-b" });
  const create = (topic: string, address: string) =>
    driver.admin("updateTopic", "-n", namesrv, "-b", address, "-t", topic, "-r", "4", "-w", "4");
  return { workspace, nameServer, namesrv, sites, start, brokers: [a, b], drivers, create };
});

const keyOf = (version: ApacheVersion) => version.replaceAll(".", "_");

// ---- order configuration

/** One of the two brokers is killed, and comes back, while a topic of both is in use. */
const ordered = lazily(async () => {
  const { namesrv, sites, start, brokers, drivers, create } = await world.get();
  const runs = await Promise.all(drivers.map(async (driver) => {
    const topic = `Ordered_${keyOf(driver.version)}`;
    for (const { address } of sites) await create(topic, address);
    const conf = "broker-a:2;broker-b:3";
    await driver.admin("updateOrderConf", "-n", namesrv, "-m", "put", "-t", topic, "-v", conf);
    const args = { namesrv, topic, group: `group_${topic}`, queues: 5 };
    return { version: driver.version, run: driver.hold("OrderConf", args) };
  }));
  await Promise.all(runs.map(({ run }) => run.printed("HALFWAY").catch(() => {})));
  await brokers[1].kill();
  for (const { run } of runs) run.release();
  await Promise.all(runs.map(({ run }) => run.printed("MEANWHILE").catch(() => {})));
  brokers[1] = await start(1);
  return new Map(runs.map(({ version, run }) => [version, run.result]));
});

const LISTED = "broker-a:0 broker-a:1 broker-b:0 broker-b:1 broker-b:2";

for (const version of VERSIONS) {
  interopTest(
    `client ${version}: an order configuration lists the queues, also while a broker is away`,
    { needs: [version], isLong: true },
    async () => {
      const result = await (await ordered.get()).get(version)!;
      assert.equal(result.failure, undefined);
      assert.equal(result.value("all"), LISTED);
      assert.equal(result.value("fewer"), LISTED, "no key changes its queue");
      const failed = result.all("FAILED_SEND");
      assert.deepEqual(
        failed.map(({ prefix, number }) => `${prefix} ${number}`),
        bodies("meanwhile", 20).filter((_, i) => i % 5 >= 2),
        "sends to the broker that is away",
      );
      const taken = result.column("SENT", "body");
      const received = result.all("RECV").filter(({ body }) => !body.startsWith("probe"));
      assert.deepEqual(sorted(unique(received.map(({ body }) => body))), sorted(taken));
      assertQueueOrder(result);
    },
  );
}

/** First deliveries in each queue follow the order of the sends. */
function assertQueueOrder(result: Result): void {
  const placeOf = new Map(
    result.all("SENT").map(({ body, brokerName, queueId }) => [body, `${brokerName}:${queueId}`]),
  );
  const sent = result.column("SENT", "body");
  const received = unique(result.column("RECV", "body"));
  for (const place of unique([...placeOf.values()])) {
    const inPlace = (body: string) => placeOf.get(body) === place;
    assert.deepEqual(received.filter(inPlace), sent.filter(inPlace), place);
  }
}

// ---- POP and pull in one group, priorities

interopTest(
  "a 4.9.7 client pulls for a group in pop mode, and a 5.5.0 client pops from its offset",
  { needs: VERSIONS, isLong: true },
  async () => {
    const { namesrv, sites, drivers, create } = await world.get();
    const [newer, older] = [
      drivers.find(({ version }) => version === "5.5.0")!,
      drivers.find(({ version }) => version === "4.9.7")!,
    ];
    const [topic, group] = ["Mixed", "group_Mixed"];
    const { address } = sites[0];
    await create(topic, address);
    await newer.admin("updateSubGroup", "-n", namesrv, "-b", address, "-g", group);
    const mode = ["-t", topic, "-g", group, "-m", "POP", "-q", "0"];
    assert.match(await newer.admin("setConsumeMode", "-n", namesrv, "-b", address, ...mode), /success/);
    const pulled = await older.mustRun("ConsumeSome", { namesrv, topic, group, sendBefore: 12, expect: 12 });
    assert.deepEqual(sorted(pulled.column("RECV", "body")), sorted(bodies("young", 12)));
    const popping = newer.hold("PopPush", { namesrv, topic, group, expect: 12 });
    await popping.printed("POPPING");
    await older.mustRun("SendMany", { namesrv, topic, prefix: "popped", count: 12 });
    const popped = await popping.result;
    assert.equal(popped.failure, undefined);
    assert.deepEqual(sorted(unique(popped.column("RECV", "body"))), sorted(bodies("popped", 12)));
  },
);

interopTest(
  "client 5.5.0: a priority is the number of a queue, the last one for those beyond; with a delay there is none",
  { needs: ["5.5.0"], isLong: true },
  async () => {
    const { namesrv, sites, drivers, create } = await world.get();
    await create("Priorities", sites[0].address);
    const args = { namesrv, topic: "Priorities", group: "group_Priorities" };
    const result = await drivers.find(({ version }) => version === "5.5.0")!.mustRun("Priorities", args);
    const found = result.all("FOUND");
    for (let priority = 0; priority < 7; priority++) {
      const [message] = found.filter(({ body }) => body === `priority ${priority}`);
      assert.deepEqual([message.queueId, message.priority], [
        String(Math.min(priority, 3)),
        String(priority),
      ]);
    }
    assert.equal(found.filter(({ body }) => body === "delayed 0")[0].priority, "-1");
    const sent = result.all("SENT").filter(({ body }) => body.startsWith("priority"));
    assert.deepEqual(sent.map(({ queueId }) => queueId), ["0", "1", "2", "3", "3", "3", "3"]);
  },
);

// ---- locks that expire

const whyShort = process.env.INTEROP_LONG === "1" ? undefined : "it takes more than a minute: INTEROP_LONG=1";

for (const [dies, takes] of whyShort === undefined ? [["5.5.0", "4.9.7"], ["4.9.7", "5.5.0"]] as const : []) {
  interopTest(
    `the queues of an orderly ${dies} consumer that died go to a ${takes} one when their locks expire`,
    { needs: VERSIONS, isLong: true },
    async () => {
      const { namesrv, sites, workspace, drivers, create } = await world.get();
      const topic = `Locked_${keyOf(dies)}`;
      await create(topic, sites[0].address);
      const args = { namesrv, topic, group: `group_${topic}` };
      const dying = await Driver.start(dies, workspace, HURRY);
      const first = dying.hold("OrderlyHold", args);
      await first.printed("LOCKED");
      const heir = drivers.find(({ version }) => version === takes)!;
      await heir.mustRun("SendMany", { namesrv, topic, prefix: "before", count: 8 });
      await new Promise((resolve) => setTimeout(resolve, 1500));
      await dying.kill();
      const diedMs = performance.now();
      await heir.mustRun("SendMany", { namesrv, topic, prefix: "after", count: 8 });
      const second = heir.hold("OrderlyHold", args);
      await second.printed("LOCKED");
      const tookMs = performance.now() - diedMs;
      assert.ok(tookMs > 50_000 && tookMs < 75_000, `${tookMs} ms`);
      await new Promise((resolve) => setTimeout(resolve, 1500));
      second.release();
      const taken = await second.result;
      const got = unique([...(await first.result).column("RECV", "body"), ...taken.column("RECV", "body")]);
      assert.deepEqual(sorted(got), sorted([...bodies("before", 8), ...bodies("after", 8)]));
      assert.ok(bodies("after", 8).every((body) => taken.column("RECV", "body").includes(body)));
    },
  );
}

world.teardown(async (started) => {
  for (const driver of started.drivers) await driver.stop();
  await Promise.all(started.brokers.map((broker) => broker.stop()));
  await started.nameServer.child.stop();
  await started.workspace.remove();
});
