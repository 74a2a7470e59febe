// SPDX-License-Identifier: Apache-2.0
/** A mirror between two generated clusters, with only the rights that the manual lists. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { Producer } from "../../../src/client/producer.ts";
import { etcdMissing } from "../failover/etcd.ts";
import { Production } from "../../harness/production.ts";
import { testUnless } from "../../harness/skips.ts";
import { eventually } from "../../harness/until.ts";
import {
  bodiesOf,
  Mirrors,
  numbered,
  readTopic,
  SOURCE_RIGHTS,
  TARGET_RIGHTS,
} from "../../unit/mirror/sites.ts";

const BACK = { from: "west", to: "east" };

async function contextOf(cluster: Production, user: string, rights: Record<string, string>) {
  const grants = Object.entries(rights).map(([resource, actions]) =>
    `--resource ${resource} --action ${actions}`
  );
  await cluster.createUser(user, ...grants);
  return {
    "namesrv": cluster.nameServers.join(";"),
    "access-key": user,
    "secret-key-file": join(cluster.directory, `${user}.secret`),
    "tls-ca": cluster.caFile,
    "timeout": "60s",
  };
}

async function send({ admin }: Production, bodies: readonly string[], more = {}): Promise<void> {
  const producer = new Producer({ ...admin.connection, group: "shop", timeoutMs: 60_000 });
  for (const body of bodies) await producer.send({ topic: "orders", body, ...more });
  await producer.stop();
}

const queuesOf = async ({ admin }: Production, group?: string) =>
  (await readTopic(admin.connection, "orders", group)).map(bodiesOf);

testUnless(etcdMissing)("two sets move to two sets and back, while sets of either side stop", {
  timeout: 600_000,
}, async () => {
  await using stack = new AsyncDisposableStack();
  const east = stack.adopt(await Production.start(), (one) => one.stop());
  const west = stack.adopt(await Production.start(), (one) => one.stop());
  const mirrors = stack.use(
    new Mirrors({
      east: await contextOf(east, "source", SOURCE_RIGHTS),
      west: await contextOf(west, "target", TARGET_RIGHTS),
    }),
  );
  await east.admin.rmq.ok("topic", "create", "orders", "--queues", "2", "--retention", "2h");
  await east.admin.rmq.ok("group", "create", "billing");
  await send(east, numbered("consumed", 4));
  await east.admin.rmq.ok("offset", "reset", "billing", "orders", "--to", "latest", "--yes");
  await send(east, ["in an hour"], { delayMs: 3_600_000 });
  const stop = mirrors.run("orders");
  await mirrors.caughtUp({}, 2);
  await assert.rejects(send(west, ["too early"]));

  await west.stopSet("broker-b");
  await send(east, numbered("a", 4));
  await eventually(async () => (await queuesOf(west)).flat().length === 4);
  assert.match((await mirrors.command("status")).err, /broker-b of west has no master/);
  assert.match((await mirrors.command("cutover", ["--yes"])).err, /broker-b of west has no master/);
  await west.heal();

  // This set is the home of the source's catalog.
  await east.stopSet("broker-a");
  await send(east, numbered("b", 4));
  await eventually(async () => (await queuesOf(west)).flat().length === 12);
  await east.heal();
  const { movedGroups, scheduledCount } = await mirrors.json("cutover", ["--yes"]);
  await stop();
  assert.deepEqual([movedGroups, scheduledCount], [["billing"], 1]);
  assert.deepEqual(await queuesOf(west), await queuesOf(east));
  assert.deepEqual(await queuesOf(west, "billing"), await queuesOf(east, "billing"));
  assert.match(await west.admin.rmq.ok("topic", "show", "orders"), /2h|2 h/);
  await assert.rejects(send(east, ["too late"]));

  await send(west, numbered("c", 4));
  const back = stack.use(
    new Mirrors({
      east: await contextOf(east, "target", TARGET_RIGHTS),
      west: await contextOf(west, "source", SOURCE_RIGHTS),
    }),
  );
  await back.copy("orders", BACK, 2);
  assert.equal((await back.json("cutover", ["--yes"], BACK)).scheduledCount, 1);
  assert.deepEqual(await queuesOf(east), await queuesOf(west));
  assert.deepEqual(await queuesOf(east, "billing"), await queuesOf(west, "billing"));
  await send(east, ["home again"]);
});
