// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { Site } from "../../../health/site.ts";

test("a dead letter stays open until another set has confirmed its copy, and no more copies follow", () =>
  Site.with(async (site) => {
    const slow = await site.broker("broker-a", "flushDiskType=SYNC_FLUSH", "syncFlushTimeout=100");
    await site.topic("orders");
    await site.broker("broker-b");
    const { rmq } = site;
    await rmq.ok("topic", "create", "%DLQ%billing", "--queues", "1", "--broker", "broker-b");
    await rmq.ok("message", "send", "%DLQ%billing", "x", "--property", "RETRY_TOPIC=orders", "--repeat", "3");
    const resend = ["dlq", "resend", "billing", "--all", "--to-topic", "--yes"];
    const hanging = slow.disk.hanging = Promise.withResolvers();
    site.defer(() => hanging.resolve());

    const { status, out, err } = await rmq.run(resend);
    assert.match(out + err, /durability is not confirmed \(FLUSH_DISK_TIMEOUT\)/);
    assert.equal(err.match(/not sent, because an earlier copy/g)?.length, 2);
    assert.equal(status, 1);

    hanging.resolve();
    await slow.start("flushDiskType=ASYNC_FLUSH");
    assert.match(await rmq.ok(...resend), /Resent 3 of 3/);
    const [next] = await rmq.jsonLines("message", "send", "orders", "x");
    assert.equal(next.queueOffset, 4, "only the unconfirmed copy is doubled");
  }));
