// SPDX-License-Identifier: Apache-2.0
/** A topic that is kept until consumed spreads to broker-c while a group is away. */
import assert from "node:assert/strict";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import type { Member } from "../../harness/broker_set.ts";
import { eventually, until } from "../../harness/until.ts";
import { KEEPING } from "../broker/retention/keep_stage.ts";
import { EXPIRING } from "../broker/retention/steps.ts";
import { holds } from "../store/retention/steps.ts";
import { type CatalogCluster, catalogTest } from "./cluster.ts";

const PAIRS = [...EXPIRING, ...KEEPING, "mappedFileSizeCommitLog=1048576"];
const queueOf = (consumerGroup: string) => ({ consumerGroup, topic: "T", queueId: "0" });

async function commit(cluster: CatalogCluster, member: Member, group: string, offset: number): Promise<void> {
  const fields = { ...queueOf(group), commitOffset: `${offset}` };
  const { code } = await cluster.ask("root", member, { code: RequestCode.UPDATE_CONSUMER_OFFSET, fields });
  assert.equal(code, 0);
}

async function startOf(cluster: CatalogCluster, group: string): Promise<string | undefined> {
  const request = { code: RequestCode.QUERY_CONSUMER_OFFSET, fields: queueOf(group) };
  return (await cluster.ask("root", cluster.c, request)).fields?.offset;
}

async function expire(cluster: CatalogCluster): Promise<void> {
  const { c } = cluster;
  const end = await c.logEnd();
  for (let count = 0; count < 3; count++) await cluster.send(c, "Filler", "f".repeat(400_000));
  await eventually(async () => (await c.api.log()).minOffset >= end);
}

/** @param first the only set on which the group `away` has an offset. It is down afterwards */
async function spreadAndConsume(cluster: CatalogCluster, first: Member): Promise<void> {
  const { c, rmq } = cluster;
  await first.stop();
  await cluster.start(first, ...KEEPING, "cleanResourceInterval=50");
  await cluster.start(c, ...PAIRS);
  await cluster.settled();
  await rmq.ok("topic", "create", "T", "-q", "1", "-b", first.name);
  await rmq.ok("topic", "create", "Filler", "-q", "1", "--keep-until-consumed", "no");
  for (const group of ["away", "busy"]) await rmq.ok("group", "create", group);
  await commit(cluster, first, "away", 0);
  // Unlike `topic spread`, this gives no group an offset.
  await rmq.ok("topic", "create", "T", "-q", "1", "-b", c.name);
  await until(() => cluster.savedRowsOf(c).includes("readers"));
  await first.stop();
  await cluster.send(c, "T", "unseen");
  await commit(cluster, c, "busy", 1);
  await expire(cluster);
  await expire(cluster);
  assert.deepEqual(await cluster.bodiesAt(c, "T"), ["unseen"]);
}

const freed = ({ store }: Member) => until(() => !holds(`${store}/retained`, "unseen"));

catalogTest(
  "an added set keeps messages for an absent group, which then starts with them",
  async (cluster) => {
    const { b, c } = cluster;
    await spreadAndConsume(cluster, b);
    await c.stop();
    await cluster.start(c, ...PAIRS);
    await cluster.settled();
    await expire(cluster);
    assert.deepEqual(await cluster.bodiesAt(c, "T"), ["unseen"]);
    assert.deepEqual([await startOf(cluster, "away"), await startOf(cluster, "new")], ["0", undefined]);
    await commit(cluster, c, "away", 1);
    await freed(c);
  },
);

catalogTest("deleting an absent group's offsets frees an added set, with the home down", async (cluster) => {
  const { a, c, rmq } = cluster;
  await spreadAndConsume(cluster, a);
  const command = ["offset", "delete", "away", "T", "-b", c.name, "--yes"];
  await rmq.ok(...command);
  await freed(c);
  await c.stop();
  await cluster.start(a, ...KEEPING);
  await cluster.start(c, ...PAIRS);
  await cluster.settled();
  await rmq.ok("topic", "update", "T", "-q", "2");
  assert.match(await rmq.fails(...command), /has no offsets/);
});

catalogTest("deleting an absent group frees an added set, with the group's set down", async (cluster) => {
  await spreadAndConsume(cluster, cluster.b);
  await cluster.rmq.run(["group", "delete", "away", "--yes"]);
  await freed(cluster.c);
});
