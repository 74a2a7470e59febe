// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import type { UnsettledMessage } from "../../../src/amqp/delivery/feed.ts";
import { createGroup } from "../grpc/world.ts";
import { bodyOf, feedTest, type FeedWorld } from "./feed_world.ts";

feedTest("a held message is not redelivered, however long its consumer takes", async (world) => {
  const got: UnsettledMessage[] = [];
  await world.send("slow");
  await world.consume((held) => void got.push(held));
  // Three times the invisible time.
  await world.advance(90_000);
  assert.ok(got[0].feed.isHolding(got[0]));
  await got[0].feed.settle(got[0], "accepted");
  await world.advance(45_000);
  assert.deepEqual(got.map(bodyOf), ["slow"]);
});

feedTest("a message that is handed back without a failure loses no attempt", async (world) => {
  const got: UnsettledMessage[] = [];
  await world.send("unclaimed");
  const consumer = await world.consume((held) => void got.push(held));
  await world.advance(1000);
  got[0].feed.remove(consumer);
  await got[0].feed.settle(got[0], "released");
  await world.advance(305_000);
  assert.equal(world.counts.handed_back, 1);
  await world.consume((held) => void got.push(held));
  await world.advance(5000);
  assert.deepEqual(got.map(({ failedCount }) => failedCount), [0, 0]);
});

feedTest("a transaction consumes a compacted message that has left the log", async (world) => {
  const got: UnsettledMessage[] = [];
  await world.send("compacted");
  await world.consume((held) => void got.push(held));
  await world.advance(1000);
  Object.assign(got[0].message, { physicalOffset: -1 });
  await Promise.all([world.commit(got[0]), world.advance(45_000)]);
  assert.deepEqual([got.length, world.counts.acknowledged], [1, 1]);
});

/** Adds consumers that fail the message "bad". @returns each delivery as `body@time` */
async function failing(world: FeedWorld, consumerCount = 1): Promise<string[]> {
  const startMs = world.clock.monotonicMs();
  const deliveries: string[] = [];
  const deliver = (held: UnsettledMessage) => {
    deliveries.push(`${bodyOf(held)}@${world.clock.monotonicMs() - startMs}`);
    queueMicrotask(() => void held.feed.settle(held, bodyOf(held) === "bad" ? "failed" : "accepted"));
  };
  for (let count = 0; count < consumerCount; count++) await world.consume(deliver);
  return deliveries;
}

const listOf = (...next: number[]) => ({ type: "CUSTOMIZED", customizedRetryPolicy: { next } });

feedTest("by default the first retry is immediate, and all take more than a minute", async (world) => {
  await world.send("bad");
  const deliveries = await failing(world);
  await world.advance(100);
  await world.advance(60_000);
  assert.deepEqual([deliveries.slice(0, 3), world.counts.dead_letter], [["bad@0", "bad@0", "bad@100"], 0]);
  await world.advance(40_000);
  assert.deepEqual([deliveries.length, world.counts.dead_letter], [17, 1]);
});

feedTest("retries follow the group's policy, also one that is set while it consumes", async (world) => {
  const deliveries = await failing(world);
  const exponentialRetryPolicy = { initial: 1000, max: 3000, multiplier: 2 };
  const groupRetryPolicy = { type: "EXPONENTIAL", exponentialRetryPolicy };
  await createGroup(world.admin, "JMS_q", { retryMaxTimes: 3, groupRetryPolicy });
  await world.advance(11_000);
  await world.send("bad");
  await world.advance(20_000);
  assert.deepEqual(deliveries, ["bad@11000", "bad@12000", "bad@14000", "bad@17000"]);
});

for (
  const [title, pauseMs, consumerCount, expected] of [
    ["a short pause holds back the later messages of a single consumer", 1000, 1, ["bad@1000", "good@1000"]],
    ["later messages pass one that pauses for long", 11_000, 1, ["good@500", "bad@11000"]],
    ["several consumers go on while a message pauses", 1000, 2, ["good@500", "bad@1000"]],
  ] as const
) {
  feedTest(title, async (world) => {
    await createGroup(world.admin, "JMS_q", { retryMaxTimes: 1, groupRetryPolicy: listOf(pauseMs) });
    await world.send("bad");
    const deliveries = await failing(world, consumerCount);
    await world.advance(500);
    await world.send("good");
    await world.advance(12_000);
    assert.deepEqual(deliveries, ["bad@0", ...expected]);
  });
}
