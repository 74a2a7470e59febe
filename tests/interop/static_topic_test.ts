// SPDX-License-Identifier: Apache-2.0
/**
 * mqadmin moves the queues of a static topic from rmq to Apache and back while a Java consumer reads them. Then
 * each broker opens the other's store.
 */
import assert from "node:assert/strict";
import type { Result } from "./driver.ts";
import { newBrokerSite, startBroker } from "./servers.ts";
import { interopTest } from "./suite.ts";
import { startWorld } from "./world.ts";

const topic = "Static";
const APACHE = "apache-5.5.0";

function placesIn(result: Result, kind: string): string[] {
  return [...new Set(result.all(kind).map((one) => `${one.queueId}/${one.queueOffset}: ${one.body}`))].sort();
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
  const move = async (to: string) => {
    await admin("remappingStaticTopic", "-t", topic, "-b", to);
    const led = new RegExp(`"bname":"${to}",\\s*"currIdMap":\\{\\s*"?0`);
    await driver.adminUntil(led, "topicRoute", "-t", topic, "-n", namesrv);
  };
  let brokers = await started(["rmq", a], [APACHE, b]);
  await admin("updateStaticTopic", "-t", topic, "-b", a.name, "-qn", "2");
  await send("first");
  const consumer = driver.hold("ConsumeSome", { namesrv, topic, group: "live", expect: 12 });
  await consumer.printed("RECV");
  await move(b.name);
  await send("second");
  await move(a.name);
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
