// SPDX-License-Identifier: Apache-2.0
/**
 * The official Java and Node.js gRPC clients against two brokers. The scenarios run concurrently. RMQ_LONG=1 adds
 * the Rust client, which takes minutes to compile.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { adminPeer } from "../../src/requests/ask.ts";
import { Producer } from "../../src/client/mod.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { ACCESS_CONTROL, createGroup, createTopic, ROOT } from "../unit/grpc/world.ts";
import { installOrSkip, notAllInterop, notLongRun, testUnless } from "../harness/skips.ts";
import { eventually, until } from "../harness/until.ts";
import { PATIENCE_MS } from "../harness/processes/child.ts";
import { Driver as AdminDriver } from "./driver.ts";
import {
  type Driver,
  installJava,
  installNode,
  installRust,
  type StartDriver,
  startNode,
} from "./grpc/driver.ts";
import { LEASE_MS, SCENARIOS } from "./grpc/scenarios.ts";
import { freePort } from "../harness/processes/ports.ts";
import { newBrokerSite, startBroker, startNameServer, Workspace } from "../harness/processes/servers.ts";
import { interopTest, lazily } from "./suite.ts";

const start: Record<string, StartDriver> = {};
const skip = notAllInterop ?? await installOrSkip("the Java and Node.js gRPC clients", async () => {
  [start.Java, start.Node] = await Promise.all([installJava(), installNode()]);
});
const noRust = notLongRun ?? await installOrSkip("the Rust gRPC client", async () => {
  start.Rust = await installRust();
});
const test = testUnless(skip);
const options = { timeout: 600_000 };

const LANGUAGES = ["Java", "Node", ...noRust ? [] : ["Rust"]];
const CASES = LANGUAGES.flatMap((language) =>
  Object.entries(SCENARIOS).filter(([, { only = LANGUAGES }]) => only.includes(language))
    .map(([key, scenario]) => ({ ...scenario, language, name: `${language}-${key}` }))
);
const PROPERTIES = {
  ...ACCESS_CONTROL,
  bindAddress: "127.0.0.1",
  defaultInvisibleTimeMills: LEASE_MS,
  recallMessageEnable: true,
  transactionTimeOut: 2000,
  transactionCheckInterval: 2000,
  transactionCheckMax: 1000,
};

const servers = lazily(async () => {
  const workspace = await Workspace.create();
  const nameServer = await startNameServer("rmq", workspace);
  const sites = await Promise.all(["broker-a", "broker-b"].map(async (name) => {
    const properties = { ...PROPERTIES, grpcServerPort: await freePort() };
    return newBrokerSite(workspace, { name, cluster: "Grpc", namesrv: nameServer.address, properties });
  }));
  const brokers = await Promise.all(sites.map((site) => startBroker("rmq", site, workspace)));
  const client = new RemotingClient({ credentials: ROOT });
  const admins = sites.map(({ address }) => adminPeer(client, address, PATIENCE_MS));
  const remoting = new Producer({
    nameServers: nameServer.address,
    group: "p",
    timeoutMs: PATIENCE_MS,
    credentials: ROOT,
  });
  return { workspace, nameServer, sites, brokers, client, admins, remoting };
});

const clients = lazily(async () => {
  const { workspace, sites, admins, remoting } = await servers.get();
  for (const { name, type, isOnOneBroker } of CASES) {
    // The Rust client gets transaction checks only from its endpoint.
    const home = name === "Rust-transaction" ? admins[1] : isOnOneBroker ? admins[0] : undefined;
    for (const admin of admins) {
      if (home === undefined || admin === home) await createTopic(admin, name, type, 3);
      await createGroup(admin, name, {
        retryMaxTimes: 1,
        consumeMessageOrderly: type === "FIFO",
      });
    }
  }
  // The endpoint is the broker that lacks some of the topics.
  const endpoint = `127.0.0.1:${sites[1].properties.grpcServerPort}`;
  const drivers = new Map(
    LANGUAGES.map((one) => [one, start[one](workspace.path, endpoint, `${one}-transaction`)]),
  );
  const startOtherProducer = () => start.Node(workspace.path, endpoint);
  const runs = CASES.map(({ language, name, run }) =>
    run({ driver: drivers.get(language)!, name, admins, remoting, startOtherProducer })
  );
  await Promise.allSettled(runs);
  return { drivers, runs };
});

CASES.forEach(({ language, title }, at) => {
  test(`gRPC client in ${language}: ${title}`, options, async () => await (await clients.get()).runs[at]);
});

if (noRust) testUnless(noRust)("gRPC client in Rust: all scenarios", () => {});

test("the Node.js client starts with several topics", options, async () => {
  const { workspace, sites, admins } = await servers.get();
  const topics = ["first", "second", "third", "fourth"];
  for (const topic of topics) await createTopic(admins[0], topic);
  const driver = start.Node(workspace.path, `127.0.0.1:${sites[0].properties.grpcServerPort}`);
  try {
    // The client's race is lost in most runs.
    for (let run = 0; run < 5; run++) await driver.run("declare", ...topics);
  } finally {
    await driver.child.kill();
  }
});

test("the program of docs/develop/grpc.md prints its message and exits", options, async () => {
  const { workspace, sites } = await servers.get();
  const page = readFileSync(new URL("../../docs/develop/grpc.md", import.meta.url), "utf8");
  const credentials = JSON.stringify({ accessKey: ROOT.accessKey, accessSecret: ROOT.secretKey });
  const settings = `"127.0.0.1:${
    sites[0].properties.grpcServerPort
  }", requestTimeout: 60000, sessionCredentials: ${credentials}`;
  const program = /```js\n([^`]*rocketmq-client-nodejs[^`]*)```/.exec(page)![1].replace(
    '"127.0.0.1:8081"',
    settings,
  );
  assert.ok(program.includes(settings));
  const child = startNode(workspace.path, "--input-type=module", "--eval", program);
  assert.deepEqual([await child.ended, child.tail()], ["exit code 0", "  node| hello from Node.js"]);
});

test("gRPC clients go on after their endpoint has stopped and started", options, async () => {
  const { workspace, sites, brokers, admins } = await servers.get();
  const drivers = [...(await clients.get()).drivers].map(([language, driver]) => ({
    topic: `${language}-restart`,
    driver,
  }));
  const passAround = (body: string) =>
    Promise.all(drivers.map(async ({ topic, driver }) => {
      await eventually(() => driver.send(topic, body).then(() => true, () => false));
      await driver.received(topic, body);
    }));
  await Promise.all(drivers.map(async ({ topic, driver }) => {
    await createTopic(admins[1], topic, "NORMAL", 2);
    await driver.run("push", topic, topic);
  }));
  await passAround("before");
  await brokers[1].stop();
  brokers[1] = await startBroker("rmq", sites[1], workspace);
  await passAround("after");
});

/** Sends in four loops until stopped, and records which sends succeeded. */
function startLoad(driver: Driver, topic: string) {
  const load = { driver, topic, acknowledged: [] as string[], failures: 0, isStopped: false };
  let count = 0;
  const loops = Array.from({ length: 4 }, async () => {
    while (!load.isStopped) {
      const body = String(count++);
      await driver.send(topic, body).then(
        () => load.acknowledged.push(body),
        () => (load.failures++, setTimeout(200)),
      );
      await setTimeout(20);
    }
  });
  return Object.assign(load, { ended: Promise.all(loops) });
}

test(
  "gRPC clients lose nothing when their broker is killed under load",
  options,
  async () => {
    const { workspace, sites, brokers, admins } = await servers.get();
    const drivers = [...(await clients.get()).drivers];
    await Promise.all(drivers.map(async ([topic, driver]) => {
      await createTopic(admins[0], topic, "NORMAL", 2);
      await driver.run("push", topic, topic);
      await driver.send(topic, "first");
      await driver.received(topic, "first");
    }));
    const loads = drivers.map(([topic, driver]) => startLoad(driver, topic));
    const untilMoreSent = () =>
      Promise.all(loads.map(({ acknowledged }) => {
        const goal = acknowledged.length + 50;
        return until(() => acknowledged.length >= goal, PATIENCE_MS);
      }));
    try {
      await untilMoreSent();
      await brokers[0].kill();
      await until(() => loads.every(({ failures }) => failures > 0), PATIENCE_MS);
      brokers[0] = await startBroker("rmq", sites[0], workspace);
      await untilMoreSent();
    } finally {
      for (const load of loads) load.isStopped = true;
    }
    for (const { driver, topic, acknowledged, ended } of loads) {
      await ended;
      await driver.received(topic, ...acknowledged);
    }
  },
);

test("brokers stop cleanly while gRPC clients are connected", options, async () => {
  const { workspace, nameServer, brokers, client, remoting } = await servers.get();
  remoting.stop();
  client.close();
  const ends = await Promise.all(brokers.map((broker) => broker.stop()));
  for (const { child } of [nameServer, ...(await clients.started())?.drivers.values() ?? []]) {
    await child.kill();
  }
  await workspace.remove();
  assert.deepEqual(ends, ["exit code 0", "exit code 0"]);
});

interopTest("mqadmin shows the trace that a broker writes for a gRPC client", {
  needs: ["5.5.0"],
  skip,
}, async () => {
  const workspace = await Workspace.create();
  const started: { kill(): Promise<unknown> }[] = [];
  try {
    const { address: namesrv, child: nameServer } = await startNameServer("rmq", workspace);
    started.push(nameServer);
    const properties = { bindAddress: "127.0.0.1", traceTopicEnable: true, grpcServerPort: await freePort() };
    const site = await newBrokerSite(workspace, { name: "traced", cluster: "Grpc", namesrv, properties });
    started.push(await startBroker("rmq", site, workspace));
    const client = start.Java(workspace.path, `127.0.0.1:${properties.grpcServerPort}`, "orders");
    started.push(client.child);
    const mqadmin = await AdminDriver.start("5.5.0", workspace);
    started.push(mqadmin);

    const id = await client.send("orders", "paid");
    await client.run("simple", "orders", "billing", 1);
    const trace = await mqadmin.adminUntil(/^Sub /m, "queryMsgTraceById", "-i", id, "-n", namesrv);
    assert.match(trace, /^Pub .* 127\.0\.0\.1 .* success *$/m);
    assert.match(trace, /^Sub +billing +127\.0\.0\.1 .* success *$/m);
  } finally {
    await Promise.all(started.map((one) => one.kill()));
    await workspace.remove();
  }
});
