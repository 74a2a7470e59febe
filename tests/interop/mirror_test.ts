// SPDX-License-Identifier: Apache-2.0
/** `rmq mirror` with Apache as the source: stock clients move to `rmq` under load. */
import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Cluster } from "../../src/admin/cluster.ts";
import { createUser, putRules } from "../../src/admin/users.ts";
import { Producer } from "../../src/client/producer.ts";
import { topicConfig } from "../../src/protocol/bodies/topic_config.ts";
import { groupConfig } from "../../src/protocol/bodies/subscription_group.ts";
import type { Action } from "../../src/protocol/bodies/users.ts";
import { putGroup } from "../../src/requests/groups.ts";
import { writeOffset } from "../../src/requests/offsets.ts";
import { putTopic, topicConfigOf } from "../../src/requests/topics.ts";
import { notLongRun } from "../harness/skips.ts";
import { eventually } from "../harness/until.ts";
import { Mirrors, readQueue, readTopic, SOURCE_RIGHTS, TestSite } from "../unit/mirror/sites.ts";
import { type ApacheVersion, startApacheBroker } from "../harness/processes/apache.ts";
import { type Child, PATIENCE_MS } from "../harness/processes/child.ts";
import { accessControlKeys } from "../harness/closed_broker.ts";
import { Driver } from "./driver.ts";
import { freePort } from "../harness/processes/ports.ts";
import {
  newBrokerSite,
  startBroker,
  startNameServer,
  Workspace,
  writeBrokerConfig,
} from "../harness/processes/servers.ts";
import { interopTest } from "./suite.ts";

const PROPERTIES = {
  bindAddress: "127.0.0.1",
  messageDelayLevel: "1s 20s",
  mappedFileSizeCommitLog: 8 << 20,
};

/** One Apache broker, or a DLedger group, with the topic `orders`; and an `rmq` that mirrors it. */
async function startMove(version: ApacheVersion, memberCount: number) {
  await using stack = new AsyncDisposableStack();
  const workspace = await Workspace.create();
  stack.defer(() => workspace.remove());
  const { address: nameServers, child } = await startNameServer("rmq", workspace, {
    bindAddress: "127.0.0.1",
  });
  stack.defer(async () => void await child.kill());
  const peers: string[] = [];
  for (let index = 0; index < memberCount; index++) peers.push(`n${index}-127.0.0.1:${await freePort()}`);
  const members = new Map<string, Child>();
  stack.defer(async () => void await Promise.all([...members.values()].map((member) => member.kill())));
  await Promise.all(peers.map(async (_, index) => {
    const dledger = {
      enableDLegerCommitLog: true,
      dLegerGroup: "old",
      dLegerPeers: peers.join(";"),
      dLegerSelfId: `n${index}`,
    };
    const properties = { ...PROPERTIES, ...memberCount > 1 && dledger };
    const site = await newBrokerSite(workspace, {
      name: "old",
      cluster: "Old",
      namesrv: nameServers,
      properties,
    });
    members.set(site.address, await startBroker(`apache-${version}`, site, workspace));
  }));
  const cluster = new Cluster({ nameServers, timeoutMs: PATIENCE_MS });
  stack.defer(() => cluster.close());
  const master = async () => (await cluster.asking().masters())[0];
  await eventually(() => master().then(Boolean, () => false), PATIENCE_MS);
  await putTopic(await master(), topicConfig("orders", { readQueueNums: 4, writeQueueNums: 4 }));
  await eventually(async () => {
    const configs = await Promise.all(
      [...members.keys()].map((one) => topicConfigOf(cluster.at(one), "orders")),
    );
    return configs.every(Boolean);
  }, PATIENCE_MS);
  const west = stack.use(await TestSite.start(["west-a"]));
  const mirrors = stack.use(
    new Mirrors({ east: { namesrv: nameServers }, west: { namesrv: west.nameServers } }),
  );
  const driver = await Driver.start(version, workspace);
  stack.defer(async () => void await driver.stop());
  const killMaster = async () => await members.get((await master()).address)!.kill();
  return Object.assign(stack.move(), { nameServers, west, mirrors, driver, killMaster });
}

/** @param meanwhile runs under load, while the mirror copies */
async function assertMoves(move: Awaited<ReturnType<typeof startMove>>, meanwhile: () => Promise<void>) {
  const { nameServers, west, mirrors, driver } = move;
  const args = { namesrv: nameServers, target: west.nameServers, topic: "orders", group: "billing" };
  const load = driver.hold("MoveUnderLoad", args);
  await load.printed("LOADED");
  mirrors.run("*");
  await mirrors.caughtUp();
  await meanwhile();
  await mirrors.caughtUp();
  const { topics, movedGroups, scheduledCount, hasLateMessages } = await mirrors.json("cutover", [
    "--yes",
    "--wait",
    "10s",
  ]);
  assert.deepEqual([topics, movedGroups, hasLateMessages], [["orders"], ["billing"], false]);
  assert.ok(scheduledCount > 0);
  load.release();
  const result = await load.result;
  assert.equal(result.failure, undefined);
  assert.equal(result.all("SENT", { to: "target" }).length, 15);
  assert.ok(result.all("GOT", { at: "target", retries: "1" }).length > 0, "a waiting retry has moved");
  assert.deepEqual(result.all("GOT", { at: "target", name: "m0" }), [], "the group has kept its position");

  // A producer's own retry may have stored a message twice at the source, but with another time of birth.
  const copies = (await readTopic(west, "orders")).flat();
  assert.equal(new Set(copies.map((one) => `${one.messageId} ${one.bornTimestampMs}`)).size, copies.length);
  const names = new Set(copies.map(({ properties }) => properties.get("KEYS")));
  assert.deepEqual(result.column("SENT", "name").filter((name) => !names.has(name)), []);
}

interopTest("a 5.5.0 broker moves under load, with its timers", {
  needs: ["5.5.0"],
  onlyRmq: true,
  isLong: true,
}, async () => {
  await using move = await startMove("5.5.0", 1);
  await assertMoves(move, async () => {
    const producer = new Producer({ nameServers: move.nameServers, group: "timers", timeoutMs: PATIENCE_MS });
    for (const [keys, delayMs] of [["m1000000", 1000], ["m1000001", 3_600_000]] as const) {
      await producer.send({ topic: "orders", body: `in ${delayMs} ms`, keys: [keys], delayMs });
    }
    await producer.stop();
    await eventually(async () => (await move.west.bodies("orders")).includes("in 1000 ms"));
  });
  const timers = await readQueue(move.west.master(), "rmq_sys_wheel_timer", 0);
  assert.deepEqual(
    timers.map(({ properties }) => properties.get("KEYS")!).filter((key) => key.length === 8),
    ["m1000001"],
  );
});

interopTest(
  "three 4.9.7 members in DLedger mode move under load, and through the loss of their leader",
  { needs: ["4.9.7"], onlyRmq: true, skip: notLongRun },
  async () => {
    await using move = await startMove("4.9.7", 3);
    await assertMoves(move, async () => {
      await move.killMaster();
      const count = (await move.west.bodies("orders")).length;
      await eventually(async () => (await move.west.bodies("orders")).length > count + 200, PATIENCE_MS);
    });
  },
);

const ADMIN = { accessKey: "operator", secretKey: "password-of-operator" };

for (const version of ["4.9.7", "5.5.0"] as const) {
  interopTest(`a ${version} broker with access control and 20 delay levels moves`, {
    needs: [version],
    onlyRmq: true,
    skip: notLongRun,
  }, async () => {
    await using stack = new AsyncDisposableStack();
    const workspace = stack.adopt(await Workspace.create(), (one) => one.remove());
    const { address: nameServers, child } = await startNameServer("rmq", workspace, {
      bindAddress: "127.0.0.1",
    });
    stack.defer(async () => void await child.kill());
    const hasUsers = version === "5.5.0";
    const initAuthenticationUser = JSON.stringify({ username: ADMIN.accessKey, password: ADMIN.secretKey });
    const properties = {
      ...PROPERTIES,
      messageDelayLevel: "1h ".repeat(20).trim(),
      ...hasUsers ? { ...accessControlKeys(ADMIN), initAuthenticationUser } : { aclEnable: true },
    };
    const site = await newBrokerSite(workspace, {
      name: "old",
      cluster: "Old",
      namesrv: nameServers,
      properties,
    });
    const home = await workspace.directory("home");
    const file = join(home, "password");
    await mkdir(join(home, "conf"));
    await writeFile(
      join(home, "conf", "plain_acl.yml"),
      JSON.stringify({ accounts: [{ ...ADMIN, admin: true }] }),
    );
    stack.adopt(
      await startApacheBroker(version, await writeBrokerConfig(site, workspace), home),
      async (one) => void await one.kill(),
    );

    const connection = { nameServers, credentials: ADMIN, timeoutMs: PATIENCE_MS };
    const master = stack.adopt(new Cluster(connection), (one) => one.close()).at(site.address);
    await putTopic(master, topicConfig("orders", { readQueueNums: 1, writeQueueNums: 1 }));
    await putGroup(master, groupConfig("billing"));
    const user = { username: hasUsers ? "mirror" : ADMIN.accessKey, password: ADMIN.secretKey };
    if (hasUsers) {
      const rules = Object.entries(SOURCE_RIGHTS).map(([resource, actions]) => (
        {
          resource,
          actions: actions.split(",") as Action[],
          sourceIps: [],
          policyType: "Custom",
          decision: "Allow",
        } as const
      ));
      await createUser(master, user);
      await putRules(master, { ...user, rules });
    }
    const producer = stack.adopt(new Producer({ ...connection, group: "shop" }), (one) => one.stop());
    await eventually(() => producer.send({ topic: "orders", body: "consumed" }).then(Boolean, () => false));
    await producer.send({ topic: "orders", body: "left" });
    for (const delayLevel of [18, 19, 20]) {
      await producer.send({ topic: "orders", body: `${delayLevel}`, delayLevel });
    }
    await writeOffset(master, { group: "billing", topic: "orders", queueId: 0, offset: 1 });

    await writeFile(file, user.password);
    const west = stack.use(await TestSite.start(["west-a"]));
    const east = {
      "namesrv": nameServers,
      "access-key": user.username,
      "secret-key-file": file,
      "timeout": "60s",
    };
    const mirrors = stack.use(new Mirrors({ east, west: { namesrv: west.nameServers } }));
    await mirrors.copy("orders");
    await mirrors.json("cutover", ["--yes", "--wait", "1s"]);
    assert.deepEqual(await west.bodies("orders", "billing"), ["left"]);
    assert.deepEqual((await west.bodies("rmq_sys_wheel_timer")).sort(), ["18", "19", "20"]);
  });
}
