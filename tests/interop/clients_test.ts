// SPDX-License-Identifier: Apache-2.0
/**
 * Stock Java clients of two generations against one name server and broker. One JVM per version runs its scenarios,
 * several at once, each with a topic and a group of its own; then the broker is restarted for what must survive that.
 */
import assert from "node:assert/strict";
import type { ApacheVersion } from "../harness/processes/apache.ts";
import type { Child } from "../harness/processes/child.ts";
import { caseKey, CASES, OLD, sorted, unique } from "./client_cases.ts";
import { Driver, type Result } from "./driver.ts";
import {
  type BrokerSite,
  type NameServer,
  newBrokerSite,
  startBroker,
  startNameServer,
  underTest,
  Workspace,
} from "../harness/processes/servers.ts";
import { interopTest, lazily, presentVersions, VERSIONS } from "./suite.ts";

/** What one version's clients do before and after a restart of the broker. */
interface Session {
  readonly driver: Driver;
  readonly results: ReadonlyMap<string, Promise<Result>>;
  readonly resumed: Promise<Resumed>;
}

interface Resumed {
  readonly first: Result;
  readonly afterConsumerRestart: Result;
  readonly sentBeforeRestart: readonly Result[];
  readonly afterBrokerRestart: Result;
  readonly storedAfterRestart: Result;
  /** What this version's clients read of the other version's `Contents`. */
  readonly contentsOfTheOther: Result | undefined;
}

interface World {
  readonly workspace: Workspace;
  readonly nameServer: NameServer;
  readonly site: BrokerSite;
  broker: Child;
  readonly oldBroker: Child;
  readonly sessions: Map<ApacheVersion, Session>;
}

async function startWorld(): Promise<World> {
  const workspace = await Workspace.create();
  const nameServer = await startNameServer(underTest, workspace);
  const site = await newBrokerSite(workspace, {
    name: "broker-a",
    cluster: "ClusterA",
    namesrv: nameServer.address,
    properties: { recallMessageEnable: true },
  });
  const oldSite = await newBrokerSite(workspace, {
    name: "broker-old",
    cluster: OLD.cluster,
    namesrv: nameServer.address,
    properties: {
      autoCreateTopicEnable: false, // or else the clients' topics would have queues here too
      mappedFileSizeCommitLog: 1 << 20,
      fileReservedTime: 0,
      // A log file is deleted only after its queue entries are durable.
      flushConsumeQueueThoroughInterval: 1000,
      deleteWhen: Array.from({ length: 24 }, (_, hour) => String(hour).padStart(2, "0")).join(";"),
    },
  });
  const [broker, oldBroker, ...drivers] = await Promise.all([
    startBroker(underTest, site, workspace),
    startBroker(underTest, oldSite, workspace),
    ...presentVersions().map((version) => Driver.start(version, workspace)),
  ]);
  const world: World = { workspace, nameServer, site, broker, oldBroker, sessions: new Map() };
  const brokers = `${site.name},${oldSite.name}`;
  await drivers[0].mustRun("AwaitBrokers", { namesrv: nameServer.address, brokers });

  const halfway = drivers.map((driver) => beforeRestart(driver, nameServer.address));
  // Warms up the JVMs: cold clients that all start together exceed their fixed timeouts.
  await Promise.allSettled(halfway);
  const allScenarios = drivers.map((driver) => startScenarios(driver, nameServer.address));
  const restarted = (async () => {
    await Promise.all([...halfway, ...allScenarios.flatMap((results) => [...results.values()])]);
    await world.broker.stop();
    world.broker = await startBroker(underTest, site, workspace);
    await drivers[0].mustRun("AwaitBrokers", { namesrv: nameServer.address, brokers });
  })();
  drivers.forEach((driver, i) => {
    const resumed = (async () => {
      const before = await halfway[i];
      await restarted;
      return await afterRestart(driver, nameServer.address, before);
    })();
    resumed.catch(() => {}); // reported by the tests that ask for it
    world.sessions.set(driver.version, { driver, results: allScenarios[i], resumed });
  });
  return world;
}

/** Each client has dozens of threads. Too many keep the broker waiting for a core for seconds. */
const SCENARIOS_AT_ONCE = 4;

/** Scenarios on the OLD broker take turns: the sends of one would expire the messages of another. */
let oldBrokerFree: Promise<unknown> = Promise.resolve();

function startScenarios(driver: Driver, namesrv: string): Map<string, Promise<Result>> {
  const results = new Map<string, Promise<Result>>();
  const suffix = driver.version.replaceAll(".", "_");
  const lanes: Promise<unknown>[] = Array(SCENARIOS_AT_ONCE).fill(Promise.resolve());
  for (const { scenario, args, only5x, onlyRmq } of CASES) {
    if (only5x && driver.version.startsWith("4.") || onlyRmq && underTest !== "rmq") continue;
    const key = caseKey(scenario, args);
    if (results.has(key)) continue;
    const lane = results.size % lanes.length;
    const name = `${scenario}_${args?.model ?? ""}${suffix}`;
    const run = async () => {
      if (args?.cluster) await createTopic(driver, namesrv, String(args.cluster), name);
      return driver.run(scenario, { namesrv, topic: name, group: `group_${name}`, ...args });
    };
    const result = (args === OLD ? oldBrokerFree : lanes[lane]).then(run, run);
    if (args === OLD) oldBrokerFree = result;
    else lanes[lane] = result;
    results.set(key, result);
  }
  return results;
}

async function createTopic(driver: Driver, namesrv: string, cluster: string, topic: string): Promise<void> {
  const args = ["-n", namesrv, "-c", cluster, "-t", topic, "-r", "1", "-w", "1"];
  await driver.adminUntil(/success/, "updateTopic", ...args);
  // Without a route, the first send would create the topic on the other broker.
  await driver.mustRun("AwaitQueues", { namesrv, topic, count: 1 });
}

type BeforeRestart = Pick<Resumed, "first" | "afterConsumerRestart" | "sentBeforeRestart">;

function resumeArgs(driver: Driver, namesrv: string): Record<string, string> {
  const suffix = driver.version.replaceAll(".", "_");
  return { namesrv, topic: `Resumed_${suffix}`, group: `group_Resumed_${suffix}` };
}

async function beforeRestart(driver: Driver, namesrv: string): Promise<BeforeRestart> {
  const args = resumeArgs(driver, namesrv);
  const one = await driver.mustRun("SendMany", { ...args, prefix: "one", count: 10 });
  const first = await driver.mustRun("ConsumeSome", { ...args, expect: 10 });
  const two = await driver.mustRun("SendMany", { ...args, prefix: "two", count: 5 });
  const afterConsumerRestart = await driver.mustRun("ConsumeSome", { ...args, expect: 5 });
  return { first, afterConsumerRestart, sentBeforeRestart: [one, two] };
}

async function afterRestart(driver: Driver, namesrv: string, before: BeforeRestart): Promise<Resumed> {
  const args = resumeArgs(driver, namesrv);
  await driver.mustRun("SendMany", { ...args, prefix: "three", count: 3 });
  const afterBrokerRestart = await driver.mustRun("ConsumeSome", { ...args, expect: 3 });
  const storedAfterRestart = await driver.mustRun("PullAll", { ...args, expect: 18 });
  const other = presentVersions().find((version) => version !== driver.version);
  const contentsOfTheOther = other && await driver.mustRun("PullAll", {
    namesrv,
    topic: `Contents_${other.replaceAll(".", "_")}`,
    expect: 4,
  });
  return { ...before, afterBrokerRestart, storedAfterRestart, contentsOfTheOther };
}

const world = lazily(startWorld);

async function session(version: ApacheVersion): Promise<Session> {
  return (await world.get()).sessions.get(version)!;
}

for (const version of VERSIONS) {
  for (const { name, scenario, args, only5x, onlyRmq, check } of CASES) {
    if (only5x && version.startsWith("4.")) continue;
    interopTest(`client ${version}: ${name}`, { needs: [version], onlyRmq }, async () => {
      const result = await (await session(version)).results.get(caseKey(scenario, args))!;
      assert.equal(result.failure, undefined);
      check(result, version, underTest);
    });
  }

  interopTest(`client ${version}: a restarted consumer goes on from its committed offsets`, {
    needs: [version],
  }, async () => {
    const { first, afterConsumerRestart } = await (await session(version)).resumed;
    assert.deepEqual(unique(first.column("RECV", "body").map((body) => body.split(" ")[0])), ["one"]);
    assert.deepEqual(
      sorted(afterConsumerRestart.column("RECV", "body")),
      ["two 0", "two 1", "two 2", "two 3", "two 4"],
    );
  });

  interopTest(
    `client ${version}: committed offsets survive a restart of the broker`,
    { needs: [version] },
    async () => {
      const { afterBrokerRestart } = await (await session(version)).resumed;
      assert.deepEqual(sorted(afterBrokerRestart.column("RECV", "body")), ["three 0", "three 1", "three 2"]);
    },
  );

  interopTest(`client ${version}: acknowledged messages survive a restart of the broker`, {
    needs: [version],
  }, async () => {
    const { sentBeforeRestart, storedAfterRestart } = await (await session(version)).resumed;
    const stored = storedAfterRestart.all("RECV");
    for (const sent of sentBeforeRestart.flatMap((result) => result.all("SENT"))) {
      const found = stored.filter((fields) => fields.msgId === sent.msgId);
      assert.deepEqual(
        found.map((f) => [f.body, f.queueId, f.queueOffset]),
        [[sent.body, sent.queueId, sent.queueOffset]],
      );
    }
    assert.equal(stored.length, 18);
  });
}

world.teardown(async (started) => {
  for (const { driver } of started.sessions.values()) await driver.stop();
  await Promise.all([started.broker.stop(), started.oldBroker.stop()]);
  await started.nameServer.child.stop();
  await started.workspace.remove();
});
