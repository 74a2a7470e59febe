// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { Site } from "../../../../system/health/site.ts";

test("message send waits for a slow broker as long as --timeout says, and stores one copy", () =>
  Site.with(async (site) => {
    // The broker answers after a producer's default timeout of 3 s.
    const broker = await site.broker("broker-a", "flushDiskType=SYNC_FLUSH", "syncFlushTimeout=3500");
    await site.topic("orders");
    const hanging = broker.disk.hanging = Promise.withResolvers();
    site.defer(() => hanging.resolve());
    const send = () => site.rmq.jsonLines("message", "send", "orders", "x", "--timeout", "60s");

    const [slow] = await send();
    assert.equal(slow.status, "FLUSH_DISK_TIMEOUT");

    hanging.resolve();
    const [next] = await send();
    assert.equal(next.queueOffset, slow.queueOffset + 1);
  }));

test("without --timeout, message send fails for a broker that is slower than a producer's timeout", () =>
  Site.with(async (site) => {
    const broker = await site.broker("broker-a", "flushDiskType=SYNC_FLUSH", "syncFlushTimeout=60000");
    await site.topic("orders");
    const hanging = broker.disk.hanging = Promise.withResolvers();
    site.defer(() => hanging.resolve());
    const { status, err } = await site.rmq.run(["message", "send", "orders", "x"]);
    assert.match(err, /did not answer within 3000 ms/);
    assert.equal(status, 1);
  }));

test("the total of many sends counts those that the broker did not confirm in time", () =>
  Site.with(async (site) => {
    const broker = await site.broker("broker-a", "flushDiskType=SYNC_FLUSH", "syncFlushTimeout=1");
    await site.topic("orders");
    const hanging = broker.disk.hanging = Promise.withResolvers();
    site.defer(() => hanging.resolve());
    assert.equal(
      await site.rmq.ok("message", "send", "orders", "x", "--repeat", "101", "--timeout", "60s"),
      "Sent 101 messages (101 stored, but durability is not confirmed).\n",
    );
  }));
