// SPDX-License-Identifier: Apache-2.0
/**
 * Qpid JMS moves tokens in transactions (`jms/Transfers.java`) while brokers are killed. RMQ_INTEROP=all runs one
 * failover, RMQ_LONG=1 everything.
 */
import assert from "node:assert/strict";
import { adminPeer } from "../../src/requests/ask.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { etcdMissing } from "../system/failover/etcd.ts";
import { Site } from "../system/failover/site.ts";
import { createTopic } from "../unit/grpc/world.ts";
import { installOrSkip, isLongRun, notAllInterop, notLongRun, testUnless } from "../harness/skips.ts";
import { until } from "../harness/until.ts";
import { apacheMissing } from "../harness/processes/apache.ts";
import { type Child, PATIENCE_MS } from "../harness/processes/child.ts";
import { fetchQpid, startQpid } from "./jms/qpid.ts";
import { freePort } from "../harness/processes/ports.ts";
import {
  type BrokerSite,
  type Make,
  newBrokerSite,
  startBroker,
  startNameServer,
  Workspace,
} from "../harness/processes/servers.ts";

const noQpid = notAllInterop ?? await installOrSkip("Qpid JMS", () => fetchQpid("jakarta"));
const longTest = testUnless(notLongRun, noQpid);
const options = { timeout: 900_000 };
const FAILOVER_COUNT = isLongRun ? 3 : 1;
const PROPERTIES = { bindAddress: "127.0.0.1", autoCreateTopicEnable: true, amqpInvisibleTimeMs: 3000 };

/** Runs each fault after some more commits. @param maxCount the most messages that a transaction receives */
async function transfer(
  workspace: Workspace,
  ports: number[],
  maxCount: number,
  faults: (() => Promise<void>)[],
  expected = /^result repeated=0 missing=0 unretired=0 /,
) {
  const urls = ports.map((port) => `amqp://127.0.0.1:${port}`).join(",");
  const source = new URL("jms/Transfers.java", import.meta.url);
  const java = await startQpid("jakarta", source, await workspace.directory("jms"), urls, `${maxCount}`);
  try {
    let commitCount = 0;
    java.onLine((line) => commitCount = Number(/^commits (\d+)/.exec(line)?.[1] ?? commitCount));
    for (const fault of [...faults, async () => {}]) {
      const before = commitCount;
      await until(() => commitCount >= before + 100, PATIENCE_MS);
      await fault();
    }
    java.write("\n");
    const result = await java.waitForLine(/^result /);
    console.log(result);
    assert.match(result, expected);
  } finally {
    await java.kill();
  }
}

interface Masters {
  readonly workspace: Workspace;
  /** The AMQP port of the first one. */
  readonly port: number;
  /** Kills a master if it runs, and starts it. */
  restart(index: number, make?: Make): Promise<void>;
  stop(index: number): Promise<unknown>;
}

/** @param holder the master that has the queues */
function withMasters(count: number, holder: number, more: object, run: (masters: Masters) => Promise<void>) {
  return async () => {
    const workspace = await Workspace.create();
    const nameServer = await startNameServer("rmq", workspace);
    const [sites, brokers, client] = [[] as BrokerSite[], [] as Child[], new RemotingClient({})];
    const restart = async (index: number, make: Make = "rmq") => {
      await brokers[index]?.kill();
      brokers[index] = await startBroker(make, sites[index], workspace);
    };
    try {
      for (let index = 0; index < count; index++) {
        const properties = { ...PROPERTIES, ...more, amqpPort: await freePort() };
        const site = { name: `broker-${index}`, cluster: "Jms", namesrv: nameServer.address, properties };
        sites.push(await newBrokerSite(workspace, site));
        await restart(index);
      }
      const admin = adminPeer(client, sites[holder].address, PATIENCE_MS);
      for (const topic of ["ring", "journal"]) await createTopic(admin, topic);
      const port = Number(sites[0].properties.amqpPort);
      await run({ workspace, port, restart, stop: (index) => brokers[index].stop() });
    } finally {
      client.close();
      for (const child of [...brokers, nameServer.child]) await child.kill();
      await workspace.remove();
    }
  };
}

longTest(
  "each message is moved exactly once while its broker is killed",
  options,
  withMasters(
    1,
    0,
    {},
    ({ workspace, port, restart }) => transfer(workspace, [port], 5, Array(12).fill(() => restart(0))),
  ),
);

longTest(
  "each message is moved exactly once through another broker, while both are killed in turn",
  options,
  withMasters(
    2,
    1,
    { flushDiskType: "SYNC_FLUSH" },
    ({ workspace, port, restart }) =>
      transfer(workspace, [port], 5, [1, 0, 1, 0, 1, 0].map((index) => () => restart(index))),
  ),
);

testUnless(noQpid, etcdMissing)(
  "each message is moved exactly once while a set fails over",
  options,
  async () => {
    const ports = [await freePort(), await freePort()];
    const brokerProperties = (index: number) => ({ ...PROPERTIES, amqpPort: ports[index] });
    await Site.with({ size: 1, brokers: ["rmq", "rmq"], brokerProperties }, (site) =>
      transfer(
        site.workspace,
        ports,
        5,
        Array(FAILOVER_COUNT).fill(async () => {
          const master = await site.inSync();
          await master.kill();
          await site.master(master);
          await site.heal();
        }),
      ));
  },
);

testUnless(notLongRun ?? noQpid ?? await apacheMissing("5.5.0"))(
  "Apache opens a store with commits, and transactions go on with it as the master",
  options,
  withMasters(2, 1, {}, async ({ workspace, port, restart, stop }) => {
    const handOver = (make: Make) => async () => {
      await stop(1);
      await restart(1, make);
    };
    // Apache's commits are not atomic, so a stop may repeat messages.
    await transfer(
      workspace,
      [port],
      1,
      [handOver("apache-5.5.0"), handOver("rmq")],
      /^result repeated=\d+ missing=0 unretired=(0|-\d+) /,
    );
  }),
);
