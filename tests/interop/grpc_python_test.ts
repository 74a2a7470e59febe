// SPDX-License-Identifier: Apache-2.0
/** The official Python client of RocketMQ 5, whose HTTP/2 is gRPC's C core. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { adminPeer } from "../../src/client/admin/ask.ts";
import { putGroup } from "../../src/client/admin/groups.ts";
import { AdminApi } from "../../src/client/mod.ts";
import { groupConfig } from "../../src/protocol/bodies/subscription_group.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { createLiteGroup } from "../grpc/world.ts";
import { Child, PATIENCE_MS } from "./child.ts";
import { freePort } from "./ports.ts";
import { PYTHON_ENV, PYTHON_SOURCE, whyNoPython } from "./python_packages.ts";
import { newBrokerSite, startBroker, startNameServer, Workspace } from "./servers.ts";
import { lazily } from "./suite.ts";

const SCENARIOS: Record<string, [messageType: string, what: string]> = {
  normal: ["NORMAL", "small and large messages keep their ID, tag, keys and properties"],
  filters: ["NORMAL", "consumers filter by tag and by SQL92"],
  delay: ["DELAY", "a delayed message arrives unless it is recalled"],
  priority: ["PRIORITY", "higher priorities arrive first"],
  invisible: ["NORMAL", "a message returns after its changed invisible time"],
  retry: ["NORMAL", "a failing message is retried and becomes a dead letter"],
  fifo: ["FIFO", "order holds across a retry and a dead letter"],
  lite: ["LITE", "both kinds of lite consumers get only their lite topics"],
  transaction: ["TRANSACTION", "only a committed message arrives"],
  orphan: ["TRANSACTION", "another producer resolves the transactions of a dead one"],
};

async function createResources(address: string): Promise<void> {
  const client = new RemotingClient();
  const admin = new AdminApi(address, client);
  for (const [topic, [type]] of Object.entries(SCENARIOS)) {
    await admin.createTopic(topic, 4, undefined, new Map([["+message.type", type]]));
  }
  await admin.createTopic("kill");
  for (const group of ["retry", "fifo"]) {
    await putGroup(
      adminPeer(client, address, PATIENCE_MS),
      groupConfig(group, { retryMaxTimes: 1, consumeMessageOrderly: group === "fifo" }),
    );
    await admin.createTopic(`%DLQ%${group}`, 1);
  }
  for (const group of ["lite", "lite-simple"]) {
    await createLiteGroup(adminPeer(client, address, PATIENCE_MS), group, "lite");
  }
  client.close();
}

const world = lazily(async () => {
  const workspace = await Workspace.create();
  const nameServer = await startNameServer("rmq", workspace);
  const grpcServerPort = await freePort();
  const site = await newBrokerSite(workspace, {
    name: "broker-python",
    cluster: "ClusterPython",
    namesrv: nameServer.address,
    properties: {
      grpcServerPort,
      enablePropertyFilter: true,
      enableLmq: true,
      enableMultiDispatch: true,
      recallMessageEnable: true,
      transactionTimeOut: 1000,
      transactionCheckInterval: 1000,
      transactionCheckMax: 1000,
    },
  });
  const broker = await startBroker("rmq", site, workspace);
  await createResources(site.address);
  // The client writes its log below HOME.
  const env = { ...PYTHON_ENV, HOME: workspace.path };
  const python = new Child("python3", ["main.py", `127.0.0.1:${grpcServerPort}`], {
    name: "python",
    cwd: PYTHON_SOURCE,
    env,
  });
  for (const name of Object.keys(SCENARIOS)) python.write(`${name}\n`);
  return { workspace, nameServer, site, broker, python };
});

async function assertPassed(python: Child, name: string): Promise<void> {
  assert.equal(await python.waitForLine(new RegExp(`^(ok|wrong) ${name}\\b`)), `ok ${name}`);
}

const skip = whyNoPython();
const options = skip ? { skip } : { timeout: 600_000 };

for (const [name, [, what]] of Object.entries(SCENARIOS)) {
  test(`gRPC client in Python: ${what}`, options, async () => assertPassed((await world.get()).python, name));
}

test("gRPC client in Python: a broker killed under load loses no confirmed message", options, async () => {
  const started = await world.get();
  started.python.write("kill\n");
  await started.python.waitForLine(/^loaded$/);
  await started.broker.kill();
  await started.python.waitForLine(/^failing$/);
  started.broker = await startBroker("rmq", started.site, started.workspace);
  await assertPassed(started.python, "kill");
});

test("the broker stops on SIGTERM while Python clients are connected", options, async () => {
  const started = await world.started();
  if (!started) return;
  const end = await started.broker.stop();
  await started.python.kill();
  await started.nameServer.child.stop();
  await started.workspace.remove();
  assert.equal(end, "exit code 0");
});
