// SPDX-License-Identifier: Apache-2.0
/**
 * Failovers under the stock clients that `tests/system/failover/everything` lacks. The Node.js client runs with
 * RMQ_INTEROP=all; RMQ_LONG=1 adds broadcasting Java consumers and the proxy.
 */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { adminPeer } from "../../src/requests/ask.ts";
import { etcdMissing } from "../system/failover/etcd.ts";
import { SET, Site } from "../system/failover/site.ts";
import { createGroup, createTopic } from "../unit/grpc/world.ts";
import { installOrSkip, notAllInterop, notLongRun, testUnless } from "../harness/skips.ts";
import { apacheMissing } from "../harness/processes/apache.ts";
import { PATIENCE_MS } from "../harness/processes/child.ts";
import { Driver } from "./driver.ts";
import { installJava, installNode, type StartDriver } from "./grpc/driver.ts";
import { freePort } from "../harness/processes/ports.ts";
import { startRemotingProxy } from "./remoting_proxy.ts";
import { startRmq } from "../harness/processes/rmq.ts";

let startGrpcClient: StartDriver;
const noGrpcClient = notLongRun ?? await installOrSkip("the Java gRPC client", async () => {
  startGrpcClient = await installJava();
});
let startNodeClient: StartDriver;
const noNodeClient = notAllInterop ?? await installOrSkip("the Node.js gRPC client", async () => {
  startNodeClient = await installNode();
});
const options = { timeout: 900_000 };

/** @param portKey a key whose port each broker opens; `run` gets those addresses */
function withPair(portKey: string | undefined, run: (site: Site, addresses: string[]) => Promise<void>) {
  return async () => {
    const ports = [await freePort(), await freePort()];
    const brokerProperties = (index: number) => ({
      slaveReadEnable: false,
      autoCreateTopicEnable: true,
      defaultInvisibleTimeMills: 10_000,
      ...portKey && { [portKey]: ports[index] },
    });
    await Site.with(
      { size: 1, brokers: ["rmq", "rmq"], brokerProperties },
      (site) => run(site, ports.map((port) => `127.0.0.1:${port}`)),
    );
  };
}

async function killMaster(site: Site): Promise<void> {
  const master = await site.inSync();
  await master.kill();
  await site.master(master);
}

async function checkRemoting(site: Site, namesrv: string): Promise<void> {
  const driver = await Driver.start("5.5.0", site.workspace, {
    "rocketmq.client.rebalance.waitInterval": "1000",
    "rocketmq.client.rebalance.lockInterval": "1000",
  });
  try {
    const runs = ["ordered", "retry", "broadcast"].map((kind) =>
      driver.hold("ThroughKill", { namesrv, topic: kind, group: kind, kind })
    );
    await Promise.all(runs.map((run) => run.printed("HALFWAY")));
    await killMaster(site);
    // The scenarios do not repeat a send, so their producers must have polled the new route.
    await site.heal();
    await site.inSync();
    for (const run of runs) run.release();
    const results = await Promise.all(runs.map(({ result }) => result));
    assert.deepEqual(results.map(({ failure }) => failure), [undefined, undefined, undefined]);
    for (const queueId of new Set(results[0].column("RECV", "queueId"))) {
      const offsets = [...new Set(results[0].column("RECV", "queueOffset", { queueId }))].map(Number);
      assert.deepEqual(offsets, offsets.toSorted((a, b) => a - b));
    }
  } finally {
    await driver.stop();
  }
}

const remotingTest = testUnless(notLongRun ?? await apacheMissing("5.5.0"), etcdMissing);

remotingTest(
  "Java consumers get every message, in order where they ask for it",
  options,
  withPair(undefined, (site) => checkRemoting(site, site.namesrvAddr)),
);

remotingTest(
  "so they do through the proxy's remoting port",
  options,
  withPair(undefined, async (site) => {
    const proxy = await startRemotingProxy(site.namesrvAddr);
    await checkRemoting(site, proxy.address).finally(() => proxy.child.stop());
  }),
);

async function checkGrpc(site: Site, endpoints: string): Promise<void> {
  const admin = adminPeer(site.client, (await site.master()).address, PATIENCE_MS);
  await createTopic(admin, "T");
  await createGroup(admin, "G", {});
  const driver = startGrpcClient(site.workspace.path, endpoints, "T");
  try {
    await driver.send("T", "before");
    await driver.run("push", "T", "G");
    await driver.received("G", "before");
    await driver.send("T", "last");
    await killMaster(site);
    await site.until("a send", () => driver.send("T", "after"));
    await driver.received("G", "before", "last", "after");
  } finally {
    await driver.child.kill();
  }
}

testUnless(noNodeClient, etcdMissing)(
  "the Node.js client, which keeps its first route, goes on through elections and a kill",
  options,
  withPair("grpcServerPort", async (site, addresses) => {
    const first = await site.inSync();
    const admin = adminPeer(site.client, first.address, PATIENCE_MS);
    await createTopic(admin, "T");
    await createGroup(admin, "G", {});
    const slave = site.brokers.findIndex((broker) => broker !== first);
    const driver = startNodeClient(site.workspace.path, addresses[slave], "T");
    const sent: string[] = [];
    const send = async () => {
      const body = `m${sent.length}`;
      await driver.send("T", body);
      sent.push(body);
    };
    try {
      await driver.run("push", "T", "G");
      await send();
      await driver.received("G", ...sent);
      // The client's endpoint becomes master, and then a slave again. No send may fail.
      for (const next of [site.brokers[slave], first]) {
        let isElected = false;
        const sending = (async () => {
          while (!isElected) await send();
        })();
        const electing = site.elect(next).then(() => site.inSync()).finally(() => isElected = true);
        await Promise.all([sending, electing]);
        await send();
        await driver.received("G", ...sent);
      }
      await killMaster(site);
      await site.until("a send", () => send().then(() => true));
      await driver.received("G", ...sent);
    } finally {
      await driver.child.kill();
    }
  }),
);

testUnless(noGrpcClient, etcdMissing)(
  "rmq proxy follows the master",
  options,
  withPair(undefined, async (site) => {
    const port = await freePort();
    const file = join(site.workspace.path, "rmq-proxy.json");
    const keys = { rocketMQClusterName: SET.clusterName, bindAddress: "127.0.0.1", grpcServerPort: port };
    writeFileSync(file, JSON.stringify(keys));
    const words = ["proxy", "-n", site.namesrvAddr, "-pc", file, "-pm", "cluster", "--log-dir", "none"];
    const proxy = await startRmq(words, { name: "proxy", port });
    await checkGrpc(site, `127.0.0.1:${port}`).finally(() => proxy.kill());
  }),
);
