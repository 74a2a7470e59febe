// SPDX-License-Identifier: Apache-2.0
/** The official Python client of RocketMQ 5, whose HTTP/2 is gRPC's C core, against two brokers with access control. */
import assert from "node:assert/strict";
import { type AdminPeer, adminPeer } from "../../src/requests/ask.ts";
import { createUser, putRules } from "../../src/admin/users.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { ACCESS_CONTROL, createGroup, createLiteGroup, createTopic, ROOT } from "../unit/grpc/world.ts";
import { testUnless } from "../harness/skips.ts";
import { Child, PATIENCE_MS } from "../harness/processes/child.ts";
import { freePort } from "../harness/processes/ports.ts";
import { PYTHON_ENV, PYTHON_SOURCE, whyNoPython } from "./python_packages.ts";
import { newBrokerSite, startBroker, startNameServer, Workspace } from "../harness/processes/servers.ts";
import { lazily } from "./suite.ts";

const SCENARIOS: Record<string, [messageType: string, what: string]> = {
  normal: ["NORMAL", "small and large messages keep their ID, tag, keys and properties"],
  spread: ["NORMAL", "a producer and both kinds of consumers use both brokers"],
  denied: ["NORMAL", "a wrong password and a missing right are rejected"],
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

/** These are only on the first broker, which is not the client's endpoint. */
const ON_ONE_BROKER = ["delay", "priority", "kill"];
const USER = { username: "python", password: "a-password-for-tests" };

async function createResources(admin: AdminPeer, isFirst: boolean): Promise<void> {
  for (const [topic, [type]] of [...Object.entries(SCENARIOS), ["kill", ["NORMAL"]] as const]) {
    if (isFirst || !ON_ONE_BROKER.includes(topic)) await createTopic(admin, topic, type, 4);
  }
  for (const group of ["retry", "fifo"]) {
    await createGroup(admin, group, { retryMaxTimes: 1, consumeMessageOrderly: group === "fifo" });
    await createTopic(admin, `%DLQ%${group}`);
  }
  for (const group of ["lite", "lite-simple"]) await createLiteGroup(admin, group, "lite");
  await createUser(admin, USER);
  const allow = (resource: string, ...actions: ("Pub" | "Sub")[]) =>
    ({ policyType: "Custom", resource, actions, sourceIps: [], decision: "Allow" }) as const;
  const writable = [...Object.keys(SCENARIOS), "kill"].filter((topic) => topic !== "denied");
  const rules = [
    allow("Topic:*", "Sub"),
    allow("Group:*", "Sub"),
    ...writable.map((one) => allow(`Topic:${one}`, "Pub")),
  ];
  await putRules(admin, { username: USER.username, rules });
}

async function newSite(workspace: Workspace, name: string, namesrv: string) {
  const properties = {
    ...ACCESS_CONTROL,
    bindAddress: "127.0.0.1",
    grpcServerPort: await freePort(),
    enablePropertyFilter: true,
    enableLmq: true,
    enableMultiDispatch: true,
    recallMessageEnable: true,
    transactionTimeOut: 1000,
    transactionCheckInterval: 1000,
    transactionCheckMax: 1000,
  };
  return await newBrokerSite(workspace, { name, cluster: "ClusterPython", namesrv, properties });
}

const world = lazily(async () => {
  const workspace = await Workspace.create();
  const nameServer = await startNameServer("rmq", workspace);
  const sites = await Promise.all(["a", "b"].map((name) => newSite(workspace, name, nameServer.address)));
  const brokers = await Promise.all(sites.map((site) => startBroker("rmq", site, workspace)));
  const client = new RemotingClient({ credentials: ROOT });
  for (const site of sites) {
    await createResources(adminPeer(client, site.address, PATIENCE_MS), site === sites[0]);
  }
  client.close();
  // The client writes its log below HOME.
  const env = { ...PYTHON_ENV, HOME: workspace.path };
  const args = ["main.py", `127.0.0.1:${sites[1].properties.grpcServerPort}`, USER.username, USER.password];
  const python = new Child("python3", args, { name: "python", cwd: PYTHON_SOURCE, env });
  for (const name of Object.keys(SCENARIOS)) python.write(`${name}\n`);
  return { workspace, nameServer, sites, brokers, python };
});

async function assertPassed(python: Child, name: string): Promise<void> {
  assert.equal(await python.waitForLine(new RegExp(`^(ok|wrong) ${name}\\b`)), `ok ${name}`);
}

const test = testUnless(whyNoPython());
const options = { timeout: 600_000 };

for (const [name, [, what]] of Object.entries(SCENARIOS)) {
  test(`gRPC client in Python: ${what}`, options, async () => assertPassed((await world.get()).python, name));
}

test("gRPC client in Python: a broker killed under load loses no confirmed message", options, async () => {
  const started = await world.get();
  started.python.write("kill\n");
  await started.python.waitForLine(/^loaded$/);
  await started.brokers[0].kill();
  await started.python.waitForLine(/^failing$/);
  started.brokers[0] = await startBroker("rmq", started.sites[0], started.workspace);
  await assertPassed(started.python, "kill");
});

test("brokers stop on SIGTERM while Python clients are connected", options, async () => {
  const started = await world.get();
  const ends = await Promise.all(started.brokers.map((broker) => broker.stop()));
  await started.python.kill();
  await started.nameServer.child.stop();
  await started.workspace.remove();
  assert.deepEqual(ends, ["exit code 0", "exit code 0"]);
});
