// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { ClusterMetadata } from "../../../src/proxy/cluster_metadata.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { ManualClock } from "../../harness/manual_clock.ts";

/** Two masters with the topic `t`, as a proxy sees them. */
async function twoMasters() {
  const clock = new ManualClock();
  const cluster = {
    registered: ["b", "a"],
    withTopic: ["a", "b"],
    isNameServerDown: false,
    dead: [] as string[],
    withSlave: [] as string[],
  };
  const { topics } = new ClusterMetadata({
    clock,
    route() {
      if (cluster.isNameServerDown) return Promise.reject(new Error("down"));
      const names = cluster.registered;
      return Promise.resolve(
        names.length === 0 ? undefined : {
          queueDatas: names.map((brokerName) => ({
            brokerName,
            perm: 6,
            readQueueNums: 1,
            writeQueueNums: 1,
          })),
          brokerDatas: names.map((brokerName) => ({
            brokerName,
            brokerAddrs: new Map([
              [cluster.dead.includes(brokerName) ? 1 : 0, brokerName],
              ...cluster.withSlave.includes(brokerName) ? [[2, "slave"] as const] : [],
            ]),
          })),
        },
      );
    },
    askBroker: (address) =>
      cluster.dead.includes(address) ? Promise.reject(new Error("refused")) : Promise.resolve({
        code: cluster.withTopic.includes(address) ? ResponseCode.SUCCESS : ResponseCode.TOPIC_NOT_EXIST,
        body: new TextEncoder().encode("{}"),
      }),
  });
  /** Long enough for `load` to wait for the new route. */
  const mastersAfter30s = async () => {
    clock.advance(30_000);
    await topics.load("t");
    return topics.get("t")?.masters.map(({ brokerName }) => brokerName).join();
  };
  assert.equal(await mastersAfter30s(), "a,b");
  return { cluster, mastersAfter30s, topics };
}

test("a proxy keeps working masters that a restarted name server does not know yet", async () => {
  const { cluster, mastersAfter30s } = await twoMasters();
  cluster.isNameServerDown = true;
  assert.equal(await mastersAfter30s(), "a,b");
  Object.assign(cluster, { isNameServerDown: false, registered: [] });
  assert.equal(await mastersAfter30s(), "a,b");
  cluster.registered = ["b"];
  assert.equal(await mastersAfter30s(), "a,b");
  assert.equal(await mastersAfter30s(), "b");
});

test("a deleted topic leaves a proxy's routes at once", async () => {
  const { cluster, mastersAfter30s } = await twoMasters();
  cluster.registered = cluster.withTopic = ["a"];
  assert.equal(await mastersAfter30s(), "a");
  cluster.registered = cluster.withTopic = [];
  assert.equal(await mastersAfter30s(), undefined);
});

test("a set that is electing a master keeps its queues for a while, so no message group moves", async () => {
  const { cluster, mastersAfter30s } = await twoMasters();
  cluster.dead = ["a"];
  assert.equal(await mastersAfter30s(), "a,b");
  assert.equal(await mastersAfter30s(), "a,b");
  assert.equal(await mastersAfter30s(), "b");
});

test("a set keeps its queues while all its members reopen; a master without a slave loses them", async () => {
  for (const [withSlave, kept] of [[["a"], "a,b"], [[], "b"]]) {
    const { cluster, mastersAfter30s } = await twoMasters();
    Object.assign(cluster, { withSlave });
    await mastersAfter30s();
    Object.assign(cluster, { dead: ["a"], registered: ["b"] });
    assert.equal(await mastersAfter30s(), kept);
    assert.equal(await mastersAfter30s(), kept);
    assert.equal(await mastersAfter30s(), "b");
  }
});

test("while the only masters are away, no topic is said not to exist", async () => {
  const { cluster, mastersAfter30s, topics } = await twoMasters();
  Object.assign(cluster, { dead: ["a", "b"], registered: [] });
  for (let round = 0; round < 3; round++) assert.equal(await mastersAfter30s(), "a,b");
  await assert.rejects(topics.load("other"), /the name servers know no broker/);
});
