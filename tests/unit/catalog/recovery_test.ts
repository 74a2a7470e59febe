// SPDX-License-Identifier: Apache-2.0
/** A recovery replaces copies that have changes of their own: it must hold, and those changes must be told. */
import assert from "node:assert/strict";
import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { eventually } from "../../harness/until.ts";
import { type CatalogCluster, catalogTest } from "./cluster.ts";

const { SUCCESS, NO_PERMISSION } = ResponseCode;

/** Stops the home and puts an older disk back, with the mark of a restore. */
async function restoreHome(cluster: CatalogCluster, putBack: () => void): Promise<void> {
  await cluster.a.stop();
  putBack();
  await cluster.markRestored(cluster.a);
  await cluster.start(cluster.a);
  await cluster.registered();
}

async function recoverFromHome(cluster: CatalogCluster): Promise<void> {
  const { status, err } = await cluster.rmq.run(["catalog", "adopt", "--from", "broker-a", "--yes"]);
  assert.equal(status, 0, err);
  await cluster.settled();
}

catalogTest(
  "a set that missed a recovery follows it, and reports the changes that it alone had",
  async (cluster) => {
    const { a, b, rmq } = cluster;
    for (const user of ["alice", "bob", "carol"]) await cluster.createUser(user);
    await rmq.ok("acl", "allow", "bob", "--send", "payments");
    const putBack = await cluster.snapshot(a);
    await cluster.settled();
    await rmq.ok("user", "delete", "alice", "--yes");
    await rmq.ok("acl", "delete", "bob", "Topic:payments", "--yes");
    await rmq.ok("quota", "set", "--user", "bob", "--send-messages", "70");
    await rmq.ok("group", "create", "billing");
    await cluster.createUser("dave");
    await Promise.all([b.stop(), cluster.stopNameServer()]);
    rmSync(join(cluster.directory, "namesrv"), { recursive: true });
    await cluster.startNameServer();
    await restoreHome(cluster, putBack);
    await recoverFromHome(cluster);
    await rmq.ok("user", "delete", "carol", "--yes");
    await cluster.createUser("erin");

    await cluster.start(b);
    await eventually(async () =>
      (await cluster.status(b)).state === "current" || (await cluster.status(a)).state === "frozen"
    );
    assert.equal((await cluster.status(a)).state, "current");
    assert.deepEqual([await cluster.codeFor("carol", b), await cluster.codeFor("erin", b)], [
      NO_PERMISSION,
      SUCCESS,
    ]);

    await b.stop();
    await cluster.start(b);
    await cluster.settled();
    const lostChanges = async (user: string) =>
      (await cluster.as(user).json("catalog", "status")).servers.flatMap((one) => one.lostChanges);
    assert.deepEqual(await lostChanges("root"), [
      "user alice: deleted",
      "user bob: without the rule Allow Pub on Topic:payments",
      "user dave: present",
      "the quota of the user bob: sendMessages=70",
      "group billing: present",
    ]);
    await rmq.ok("acl", "allow", "erin", "--resource", "Cluster:*", "--action", "Get");
    assert.deepEqual(await lostChanges("erin"), []);
    assert.match((await rmq.run(["doctor"])).out, /problem +broker-b +had 5 changes .*user alice/);

    assert.match((await rmq.run(["catalog", "adopt", "--yes"])).err, /broker-b[^]*user alice: deleted/);
    assert.deepEqual(await lostChanges("root"), []);
  },
);

catalogTest(
  "a slave that missed a recovery, and a name server, report a deletion that no master has",
  async (cluster) => {
    const { a, b, rmq } = cluster;
    const slave = await cluster.slaveOf(b);
    await cluster.createUser("alice");
    // A master with an empty log would wait for its slave.
    await cluster.rmq.ok("topic", "create", "T");
    await cluster.rmq.ok("message", "send", "T", "x", "-b", "broker-b");
    const putBack = [await cluster.snapshot(a), await cluster.snapshot(b)];
    await cluster.start(slave);
    await cluster.settled();
    await rmq.ok("user", "delete", "alice", "--yes");
    await cluster.settled();
    await Promise.all([slave.stop(), b.stop()]);
    await restoreHome(cluster, () => putBack.forEach((put) => put()));
    await cluster.start(b);
    await cluster.registered();
    await recoverFromHome(cluster);
    await cluster.start(slave);
    await cluster.settled();
    for (const server of [slave, cluster.nameServer!]) {
      assert.deepEqual((await cluster.status(server)).lost, { count: 1, changes: ["user alice: deleted"] });
    }
  },
);

catalogTest("a home that loses changes again after a recovery freezes again", async (cluster) => {
  const { a, rmq } = cluster;
  await cluster.createUser("alice");
  await restoreHome(cluster, () => {});
  await recoverFromHome(cluster);
  const putBack = await cluster.snapshot(a);
  await cluster.settled();
  await rmq.ok("user", "delete", "alice", "--yes");
  await a.stop();
  putBack();
  await cluster.start(a);
  await eventually(async () => (await cluster.status(a)).state === "frozen");
  assert.equal(await cluster.codeFor("alice", cluster.b), NO_PERMISSION);
});

catalogTest("the preview of a recovery names what is lost, whichever counter is higher", async (cluster) => {
  const { a, b, rmq } = cluster;
  await cluster.createUser("alice");
  const putBack = await cluster.snapshot(a);
  await cluster.settled();
  await rmq.ok("user", "delete", "alice", "--yes");
  await Promise.all([a.stop(), b.stop(), cluster.stopNameServer()]);
  putBack();
  // Each start raises the counter.
  for (let count = 0; count < 3; count++) {
    await a.stop();
    await cluster.start(a);
  }
  await cluster.startNameServer();
  await cluster.start(b);
  await cluster.registered();
  await eventually(async () => (await cluster.status(a)).state === "frozen");
  const warningFor = async (set: string) => (await rmq.run(["catalog", "adopt", "--from", set])).err;
  assert.match(await warningFor("broker-a"), /warning: .*broker-b.*\n {2}user alice: deleted\n/);
  assert.doesNotMatch(await warningFor("broker-b"), /warning/);
});

for (const isHomeLater of [true, false]) {
  const backups = isHomeLater ? "all sets have" : "only its own set has";
  catalogTest(
    `a restore to a time keeps a topic that is new since the last backup, if ${backups} a later one`,
    async (cluster) => {
      const { a, b, rmq } = cluster;
      const local = new Rmq("");
      const backUp = async (members: readonly typeof a[]) => {
        for (const { store } of members) {
          mkdirSync(`${store}.backups`, { recursive: true });
          await local.ok("store", "backup", store, `${store}.backups`);
        }
      };
      await cluster.settled();
      await backUp([a, b]);
      await rmq.ok("topic", "create", "orders");
      await rmq.ok("group", "create", "billing");
      await cluster.settled();
      for (const member of [a, b]) assert.equal((await cluster.send(member, "orders", "paid")).code, SUCCESS);
      const momentMs = Date.now();
      await Promise.all([a.stop(), b.stop()]);
      await backUp(isHomeLater ? [a, b] : [b]);
      for (const member of [a, b]) {
        member.loseStore();
        await local.ok("store", "restore", `${member.store}.backups`, member.store, "--to", `@${momentMs}`);
        await cluster.start(member);
      }
      await cluster.registered();
      await recoverFromHome(cluster);
      const { code, fields } = await cluster.send(b, "orders", "shipped");
      assert.deepEqual([code, fields?.queueOffset], [SUCCESS, "1"]);
      if (isHomeLater) await rmq.ok("group", "show", "billing");
    },
  );
}
