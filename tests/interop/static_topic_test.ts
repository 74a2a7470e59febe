// SPDX-License-Identifier: Apache-2.0
/**
 * mqadmin moves the queues of a static topic from rmq to Apache and back while a Java consumer reads them. Then
 * each broker opens the other's store.
 */
import assert from "node:assert/strict";
import type { Driver, Result } from "./driver.ts";
import { newBrokerSite, startBroker } from "../harness/processes/servers.ts";
import { interopTest } from "./suite.ts";
import { startWorld } from "./world.ts";

const topic = "Static";
const APACHE = "apache-5.5.0";

function placesIn(result: Result, kind: string): string[] {
  return [...new Set(result.all(kind).map((one) => `${one.queueId}/${one.queueOffset}: ${one.body}`))].sort();
}

async function moveTo(driver: Driver, namesrv: string, to: string): Promise<void> {
  const printed = await driver.admin("remappingStaticTopic", "-t", topic, "-b", to, "-n", namesrv);
  assert.doesNotMatch(printed, /Exception/);
  const led = new RegExp(`"bname":"${to}",\\s*"currIdMap":\\{\\s*"?0`);
  await driver.adminUntil(led, "topicRoute", "-t", topic, "-n", namesrv);
}

interopTest("a static topic keeps its queues and offsets through moves, a kill and a change of broker", {
  needs: ["5.5.0"],
  isLong: true,
}, async () => {
  const { workspace, driver, nameServer: { address: namesrv, child } } = await startWorld("rmq");
  const a = await newBrokerSite(workspace, { name: "broker-a", cluster: "C", namesrv });
  const b = await newBrokerSite(workspace, { name: "broker-b", cluster: "C", namesrv });
  const started = async (...brokers: [Parameters<typeof startBroker>[0], typeof a][]) => {
    const children = await Promise.all(brokers.map(([make, site]) => startBroker(make, site, workspace)));
    for (const [, { name }] of brokers) {
      await driver.mustRun("AwaitQueues", { namesrv, topic: name, count: 1 });
    }
    return children;
  };
  const admin = async (...words: string[]) => {
    const printed = await driver.admin(...words, "-n", namesrv);
    assert.doesNotMatch(printed, /Exception/);
    return printed;
  };
  const sent: string[] = [];
  const send = async (prefix: string) => {
    sent.push(...placesIn(await driver.mustRun("SendMany", { namesrv, topic, prefix, count: 4 }), "SENT"));
  };
  let brokers = await started(["rmq", a], [APACHE, b]);
  await admin("updateStaticTopic", "-t", topic, "-b", a.name, "-qn", "2");
  await send("first");
  const consumer = driver.hold("ConsumeSome", { namesrv, topic, group: "live", expect: 12 });
  await consumer.printed("RECV");
  await moveTo(driver, namesrv, b.name);
  await send("second");
  await moveTo(driver, namesrv, a.name);
  await brokers[0].kill();
  [brokers[0]] = await started(["rmq", a]);
  await send("third");
  assert.deepEqual(sent.map((place) => Number(/\/(\d+)/.exec(place)![1])).filter((_, at) => at % 4 < 2), [
    ...[0, 1, 10_000, 10_001, 20_000, 20_001],
  ]);
  assert.deepEqual(placesIn(await consumer.result, "RECV"), sent.toSorted());
  assert.match(await admin("topicStatus", "-t", topic), /__syslo__global__ +1 +0 +20002 /);
  assert.deepEqual(placesIn(await driver.mustRun("PullAll", { namesrv, topic }), "RECV"), sent.toSorted());

  await Promise.all(brokers.map((broker) => broker.stop()));
  brokers = await started([APACHE, a], ["rmq", b]);
  await send("fourth");
  const rest = await driver.mustRun("ConsumeSome", { namesrv, topic, group: "live", expect: 4 });
  assert.deepEqual(placesIn(rest, "RECV"), sent.slice(12));
  assert.deepEqual(placesIn(await driver.mustRun("PullAll", { namesrv, topic }), "RECV"), sent.toSorted());
  await Promise.all([...brokers, driver].map((one) => one.stop()));
  await child.stop();
  await workspace.remove();
});

interopTest("consumerProgress shows a group's offset after its queue has moved away and back", {
  needs: ["5.5.0"],
  isLong: true,
}, async () => {
  const { workspace, driver, nameServer: { address: namesrv, child } } = await startWorld("rmq");
  const brokers = await Promise.all(["broker-a", "broker-b"].map(async (name) => {
    const site = await newBrokerSite(workspace, { name, cluster: "C", namesrv });
    return await startBroker("rmq", site, workspace);
  }));
  try {
    for (const name of ["broker-a", "broker-b"]) {
      await driver.mustRun("AwaitQueues", { namesrv, topic: name, count: 1 });
    }
    await driver.admin("updateStaticTopic", "-t", topic, "-b", "broker-a", "-qn", "1", "-n", namesrv);
    await driver.mustRun("SendMany", { namesrv, topic, prefix: "first", count: 3 });
    await driver.mustRun("ConsumeSome", { namesrv, topic, group: "idle", expect: 3 });
    const progress = ["consumerProgress", "-g", "idle", "-n", namesrv];
    await driver.adminUntil(/__syslo__global__ +0 +3 +3 /, ...progress);
    for (const to of ["broker-b", "broker-a"]) await moveTo(driver, namesrv, to);
    assert.match(await driver.admin(...progress), /__syslo__global__ +0 +20000 +3 /);
  } finally {
    await Promise.all([...brokers, driver].map((one) => one.stop()));
    await child.stop();
    await workspace.remove();
  }
});
