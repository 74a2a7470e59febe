// SPDX-License-Identifier: Apache-2.0
/** Lite topics on two brokers, with the official Java and Node.js gRPC clients and with mqadmin. */
import assert from "node:assert/strict";
import { adminPeer } from "../../src/requests/ask.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { createLiteGroup, createTopic } from "../unit/grpc/world.ts";
import { installOrSkip, notAllInterop, testUnless } from "../harness/skips.ts";
import { eventually } from "../harness/until.ts";
import { apacheMissing } from "../harness/processes/apache.ts";
import { PATIENCE_MS } from "../harness/processes/child.ts";
import { Driver as Mqadmin } from "./driver.ts";
import { type Driver, installJava, installNode, type StartDriver } from "./grpc/driver.ts";
import { freePort } from "../harness/processes/ports.ts";
import { newBrokerSite, startBroker, startNameServer, Workspace } from "../harness/processes/servers.ts";
import { lazily } from "./suite.ts";

const JAVA_VERSION = "5.2.2";
const PROPERTIES = {
  bindAddress: "127.0.0.1",
  enableLmq: true,
  enableMultiDispatch: true,
  defaultInvisibleTimeMills: 10_000,
};

let startJava: StartDriver;
let startNode: StartDriver;
const test = testUnless(
  notAllInterop ?? await apacheMissing("5.5.0") ??
    await installOrSkip("the Java and Node.js gRPC clients", async () => {
      [startJava, startNode] = await Promise.all([
        installJava(JAVA_VERSION, "LiteDriver.java"),
        installNode(),
      ]);
    }),
);
const options = { timeout: 600_000 };

const world = lazily(async () => {
  const workspace = await Workspace.create();
  const nameServer = await startNameServer("rmq", workspace);
  const sites = await Promise.all(["broker-a", "broker-b"].map(async (name) => {
    const properties = { ...PROPERTIES, grpcServerPort: await freePort() };
    return newBrokerSite(workspace, { name, cluster: "Lite", namesrv: nameServer.address, properties });
  }));
  const startBrokers = () => Promise.all(sites.map((site) => startBroker("rmq", site, workspace)));
  const brokers = await startBrokers();
  const client = new RemotingClient();
  const endpoint = `127.0.0.1:${sites[1].properties.grpcServerPort}`;
  const drivers: Record<string, Driver> = {
    Java: startJava(workspace.path, endpoint),
    Node: startNode(workspace.path, endpoint),
  };
  /** Creates a parent and a group of the same name. */
  async function create(name: string, attributes = {}): Promise<void> {
    for (const { address } of sites) {
      const admin = adminPeer(client, address, PATIENCE_MS);
      await createTopic(admin, name, "LITE", 2);
      await createLiteGroup(admin, name, name, attributes, { retryMaxTimes: 1, consumeMessageOrderly: true });
    }
  }
  return { workspace, nameServer, brokers, startBrokers, client, drivers, create };
});

async function send(driver: Driver, parent: string, child: string, ...bodies: string[]): Promise<void> {
  for (const body of bodies) await driver.send(parent, body, "lite", child);
}

async function consume(driver: Driver, name: string, kind: string, ...children: string[]): Promise<void> {
  await driver.run("lite", name, name, kind);
  for (const child of children) await driver.run("subscribe", name, child);
}

const numbered = (child: string, count: number) => Array.from({ length: count }, (_, at) => `${child}${at}`);

for (const [language, kind] of [["Java", "push"], ["Java", "simple"], ["Node", "push"]]) {
  test(`a ${kind} consumer in ${language} gets its lite topics in order`, options, async () => {
    const { drivers: { [language]: driver }, create } = await world.get();
    const name = `${language}-${kind}`;
    await create(name);
    await send(driver, name, "c", "c0");
    await send(driver, name, "a", ...numbered("a", 40));
    await consume(driver, name, kind, "a", "b");
    await send(driver, name, "b", ...numbered("b", 40));
    const bodies = (await driver.received(name, ...numbered("a", 40), ...numbered("b", 40))).map(({ body }) =>
      body
    );
    assert.deepEqual(bodies.toSorted((a, b) => a[0].localeCompare(b[0])), [
      ...numbered("a", 40),
      ...numbered("b", 40),
    ]);
  });
}

test(
  "a suspended message keeps its attempt and its place, and a failing one gives way",
  options,
  async () => {
    const { drivers: { Java }, create } = await world.get();
    await create("retry", { "lite.sub.client.quota": "1" });
    await send(Java, "retry", "a", "suspend", "bad", "last");
    await consume(Java, "retry", "push", "a");
    const deliveries = (await Java.received("retry", "last")).map(({ body, attempt }) =>
      `${body} ${attempt}`
    );
    assert.deepEqual(deliveries, ["suspend 1", "suspend 1", "bad 1", "bad 2", "last 1"]);
    await assert.rejects(Java.run("subscribe", "retry", "b"), /LiteSubscriptionQuotaExceeded/);
  },
);

test("a client learns that another has taken its exclusive lite topic", options, async () => {
  const { drivers: { Java, Node }, create } = await world.get();
  await create("exclusive", { "lite.sub.model": "Exclusive" });
  await consume(Java, "exclusive", "push", "a");
  await consume(Node, "exclusive", "push", "a");
  await eventually(async () => await Java.run("subscribed", "exclusive") === "[]");
  await send(Java, "exclusive", "a", "x");
  await Node.received("exclusive", "x");
  assert.deepEqual(await Java.received("exclusive"), []);
});

test("mqadmin creates and shows lite topics", options, async () => {
  const { workspace, nameServer, drivers: { Java } } = await world.get();
  const tool = await Mqadmin.start("5.5.0", workspace);
  const run = async (command: string) => {
    const printed = await tool.admin(...command.split(" "), "-n", nameServer.address);
    assert.doesNotMatch(printed, /Exception|error/i);
    return printed;
  };
  try {
    await run("updateTopic -c Lite -t shown -a +message.type=LITE,+lite.topic.expiration=60");
    await run("updateSubGroup -c Lite -g shown -o true --attributes +lite.bind.topic=shown");
    await send(Java, "shown", "child", "x", "y");
    await consume(Java, "shown", "push", "child");
    await Java.received("shown", "x", "y");
    await send(Java, "shown", "unread", "z");
    assert.match(await run("getBrokerLiteInfo -c Lite -d"), /"shown":60[^]*"shown":\["shown"\]/);
    assert.match(await run("getParentTopicInfo -p shown"), /broker-. +60 +2 +\d+ +\[shown\]/);
    const [, clientId] = /broker-. +0 +2 .*\s+\[(\S+)@shown\]/.exec(
      await run("getLiteTopicInfo -p shown -l child -s"),
    )!;
    assert.match(await run(`getLiteClientInfo -p shown -g shown -c ${clientId} -s`), /broker-. +1 [^]*child/);
    await eventually(async () =>
      /broker-. +2 +2 +0 /.test(await run("getLiteGroupInfo -p shown -g shown -l child"))
    );
    await run("updateSubGroup -c Lite -g shown -o true -s false");
    await send(Java, "shown", "child", "held");
    assert.match(await run("getLiteGroupInfo -p shown -g shown -k 5"), /Total Lag Count: 1[^]* child +1 /);
    assert.match(await run("triggerLiteDispatch -p shown -g shown"), /broker-a +dispatched/);
  } finally {
    await tool.stop();
  }
});

test(
  "brokers that are killed under load lose no confirmed message, and keep the order",
  options,
  async () => {
    const started = await world.get();
    const { Java } = started.drivers;
    await started.create("kill");
    const children = [..."abcd"];
    await consume(Java, "kill", "push", ...children);
    const sending = Promise.all(children.map(async (child) => {
      for (const body of numbered(child, 300)) {
        await eventually(() => send(Java, "kill", child, body).then(() => true, () => false), PATIENCE_MS);
      }
    }));
    await Java.received("kill", "a50");
    await Promise.all(started.brokers.map((broker) => broker.kill()));
    started.brokers = await started.startBrokers();
    await sending;
    const deliveries = await Java.received("kill", ...children.flatMap((child) => numbered(child, 300)));
    for (const child of children) {
      const bodies = deliveries.filter(({ labels }) => labels === child).map(({ body }) => body);
      assert.deepEqual([...new Set(bodies)], numbered(child, 300));
    }
  },
);

test("the brokers stop while lite consumers are connected", options, async () => {
  const started = await world.get();
  const ends = await Promise.all(started.brokers.map((broker) => broker.stop()));
  for (const { child } of Object.values(started.drivers)) await child.kill();
  started.client.close();
  await started.nameServer.child.stop();
  await started.workspace.remove();
  assert.deepEqual(ends, ["exit code 0", "exit code 0"]);
});
