// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { Site } from "../../../../system/health/site.ts";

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
    assert.match(err, /: 2 dead letters: not sent, because an earlier copy/);
    assert.equal(status, 1);

    hanging.resolve();
    await slow.start("flushDiskType=ASYNC_FLUSH");
    assert.match(await rmq.ok(...resend), /Resent 3 of 3/);
    const [next] = await rmq.jsonLines("message", "send", "orders", "x");
    assert.equal(next.queueOffset, 4, "only the unconfirmed copy is doubled");
  }));

test("a set that is routed but can't be reached holds back no letter of another set's topic", () =>
  Site.with(async (site) => {
    const away = await site.broker("broker-a");
    await site.topic("refunds");
    await site.broker("broker-b");
    const { rmq } = site;
    for (const topic of ["orders", "%DLQ%billing"]) {
      await rmq.ok("topic", "create", topic, "--queues", "1", "--broker", "broker-b");
    }
    for (const topic of ["refunds", "orders"]) {
      await rmq.ok("message", "send", "%DLQ%billing", "x", "--property", `RETRY_TOPIC=${topic}`);
    }
    await away.start("brokerIP1=127.0.0.2");

    const { status, out, err } = await rmq.run(["dlq", "resend", "billing", "--all", "--to-topic", "--yes"]);
    assert.match(out, /Resent 1 of 2/);
    assert.match(err, /can't connect to 127\.0\.0\.2/);
    assert.equal(status, 1);
  }));
