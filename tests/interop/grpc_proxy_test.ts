// SPDX-License-Identifier: Apache-2.0
/** The official Java gRPC client through `rmq proxy`, in front of an Apache broker and an `rmq` broker. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { adminPeer } from "../../src/requests/ask.ts";
import { Producer } from "../../src/client/mod.ts";
import { NameServerApi } from "../../src/requests/name_server_api.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { ACCESS_CONTROL, createGroup, createTopic, ROOT } from "../unit/grpc/world.ts";
import { installOrSkip, notAllInterop, testUnless } from "../harness/skips.ts";
import { eventually } from "../harness/until.ts";
import { apacheMissing } from "../harness/processes/apache.ts";
import { PATIENCE_MS } from "../harness/processes/child.ts";
import { accessControlKeys } from "../harness/closed_broker.ts";
import { installJava, installNode, type StartDriver } from "./grpc/driver.ts";
import { LEASE_MS, SCENARIOS } from "./grpc/scenarios.ts";
import { freePort } from "../harness/processes/ports.ts";
import { startRmq } from "../harness/processes/rmq.ts";
import { newBrokerSite, startBroker, startNameServer, Workspace } from "../harness/processes/servers.ts";
import { lazily } from "./suite.ts";

const CASES = Object.entries(SCENARIOS).filter(([, { only = ["Java"] }]) => only.includes("Java"));
const PROPERTIES = {
  ...accessControlKeys(ROOT),
  bindAddress: "127.0.0.1",
  recallMessageEnable: true,
  transactionTimeOut: 2000,
  transactionCheckInterval: 2000,
  transactionCheckMax: 1000,
};

let startJava: StartDriver;
let startNode: StartDriver;
const test = testUnless(
  notAllInterop ?? await apacheMissing("5.5.0") ??
    await installOrSkip("the Java and Node.js gRPC clients", async () => {
      [startJava, startNode] = await Promise.all([installJava(), installNode()]);
    }),
);
const options = { timeout: 600_000 };

const world = lazily(async () => {
  const workspace = await Workspace.create();
  const nameServer = await startNameServer("rmq", workspace);
  const namesrvAddr = nameServer.address;
  const client = new RemotingClient({ credentials: ROOT });
  const admins = [];
  const brokers = await Promise.all(["apache-5.5.0", "rmq"].map(async (make, at) => {
    const site = await newBrokerSite(workspace, {
      name: `broker-${at}`,
      cluster: "Proxied",
      namesrv: namesrvAddr,
      properties: PROPERTIES,
    });
    admins[at] = adminPeer(client, site.address, PATIENCE_MS);
    return startBroker(make, site, workspace);
  }));
  for (const [name, { type, isOnOneBroker, needsRmqBroker }] of CASES) {
    const home = admins[needsRmqBroker ? 1 : 0];
    for (const admin of admins) {
      if (!isOnOneBroker || admin === home) await createTopic(admin, name, type, 3);
      await createGroup(admin, name, { retryMaxTimes: 1, consumeMessageOrderly: type === "FIFO" });
    }
  }
  // Apache tells the name server of a topic only after it has answered.
  const routes = NameServerApi.at(client, namesrvAddr, PATIENCE_MS);
  for (const [topic, { needsRmqBroker }] of CASES) {
    const home = needsRmqBroker ? "broker-1" : "broker-0";
    await eventually(async () => {
      const queues = (await routes.topicRoute(topic))?.queueDatas ?? [];
      return queues.some(({ brokerName }) => brokerName === home);
    });
  }
  const port = await freePort();
  const file = join(workspace.path, "rmq-proxy.json");
  const keys = {
    rocketMQClusterName: "Proxied",
    bindAddress: "127.0.0.1",
    grpcServerPort: port,
    defaultInvisibleTimeMills: LEASE_MS,
  };
  writeFileSync(file, JSON.stringify({ ...keys, ...ACCESS_CONTROL }));
  const proxy = await startRmq([
    "proxy",
    "-n",
    namesrvAddr,
    "-pc",
    file,
    "-pm",
    "cluster",
    "--log-dir",
    "none",
  ], { name: "proxy", port });
  const remoting = new Producer({
    nameServers: namesrvAddr,
    group: "p",
    timeoutMs: PATIENCE_MS,
    credentials: ROOT,
  });
  const driver = startJava(workspace.path, `127.0.0.1:${port}`, "transaction");
  const startOtherProducer = () => startNode(workspace.path, `127.0.0.1:${port}`);
  const runs = CASES.map(([name, { run }]) =>
    run({ driver, name, admins, remoting, startOtherProducer, isProxied: true })
  );
  await Promise.allSettled(runs);
  const stop = async () => {
    await driver.child.kill();
    await proxy.stop();
    client.close();
    remoting.stop();
    await Promise.all([...brokers.map((broker) => broker.kill()), nameServer.child.stop()]);
    await workspace.remove();
  };
  return { runs, stop };
});

CASES.forEach(([, { title }], at) => {
  test(`through the proxy: ${title}`, options, async () => await (await world.get()).runs[at]);
});

world.teardown((started) => started.stop());
