// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually, until } from "../../../harness/until.ts";
import { Site } from "../../../system/health/site.ts";

const run = (site: Site, line: string) => site.rmq.ok(...line.split(" "));
const readQueueCount = async (site: Site) =>
  (await site.rmq.json("topic", "show", "orders")).brokers[0].readQueues;

async function consumeOne(site: Site, group: string): Promise<void> {
  let count = 0;
  const consumer = await site.consumer(group, { orders: "*" }, { onMessages: () => void count++ });
  await until(() => count > 0);
  await consumer.stop();
}

test("a removed queue stays readable, also across a restart, until every group has consumed it", () =>
  Site.with(async (site) => {
    const broker = await site.broker("broker-a");
    await run(site, "topic create orders --queues 4");
    for (const group of ["billing", "audit"]) await site.absentGroup(group, "orders");
    await run(site, "message send orders x --queue 2");
    await run(site, "topic update orders --queues 1 --yes");
    assert.equal(await readQueueCount(site), 3);
    await consumeOne(site, "billing");
    await run(site, "topic update orders --retention 1d");
    await broker.start();
    assert.equal(await readQueueCount(site), 3);
    await consumeOne(site, "audit");
    await eventually(async () => await readQueueCount(site) === 1);
  }));

test("a write queue becomes readable once it has a message", () =>
  Site.with(async (site) => {
    await site.broker("broker-a");
    await site.topic("orders");
    await site.rmq.run(["topic", "update", "orders", "--write-queues", "3"]);
    assert.equal(await readQueueCount(site), 1);
    await run(site, "message send orders x --queue 1");
    await eventually(async () => await readQueueCount(site) === 2);
    await consumeOne(site, "billing");
  }));
