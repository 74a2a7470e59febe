// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import type { Member } from "../../harness/broker_set.ts";
import { until } from "../../harness/until.ts";
import { pop } from "../access/closed_broker.ts";
import { type CatalogCluster, catalogTest } from "./cluster.ts";

async function startOf(cluster: CatalogCluster, member: Member, consumerGroup: string): Promise<number> {
  await cluster.ask("root", member, pop(consumerGroup, "T", { initMode: "1" }));
  const fields = { consumerGroup, topic: "T", queueId: "0", popState: "true" };
  const answer = await cluster.ask("root", member, { code: RequestCode.QUERY_CONSUMER_OFFSET, fields });
  return Number(answer.fields!.startTime);
}

catalogTest(
  "the catalog tells when a group has started on a set that is down, until it is deleted",
  async (cluster) => {
    const { a, c } = cluster;
    await cluster.start(c, "cleanResourceInterval=50");
    await cluster.settled();
    await cluster.rmq.ok("topic", "create", "T", "-q", "1");
    const runningMs = await startOf(cluster, c, "running");
    const deletedMs = await startOf(cluster, c, "deleted");
    await until(() => cluster.savedRowsOf(a).includes(String(deletedMs)));
    await c.stop();
    assert.equal(await startOf(cluster, a, "running"), runningMs);
    const fields = { groupName: "deleted", onAllSets: "true" };
    assert.equal(
      (await cluster.ask("root", a, { code: RequestCode.DELETE_SUBSCRIPTIONGROUP, fields })).code,
      0,
    );
    assert.ok(await startOf(cluster, a, "deleted") > deletedMs);
  },
);
