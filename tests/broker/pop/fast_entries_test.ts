// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { ReviveLog } from "../../../src/broker/pop/revive_log.ts";
import { reviveTopicOf } from "../../../src/broker/schedule/revive_topic.ts";
import { TIMER_TOPIC } from "../../../src/broker/schedule/timer_request.ts";
import type { CheckPoint } from "../../../src/protocol/bodies/check_point.ts";
import { hostAddress } from "../../../src/remoting/host_address.ts";
import type { Appended } from "../../../src/store/types.ts";
import { bodiesOf, PopParts } from "./parts.ts";
import fc from "../../harness/fast_check.ts";

const names = fc.oneof(
  { weight: 8, arbitrary: fc.stringMatching(/^[\w%+|-]{1,255}$/) },
  { weight: 1, arbitrary: fc.constantFrom('a"b', "a\\b", "名", "a\x02b", "", "x".repeat(3000)) },
);
const offsets = fc.oneof(fc.nat(20), fc.nat(), fc.maxSafeNat(), fc.constantFrom(999_999_999, 1e9, 1e9 + 7));
const entries = fc.record({
  kind: fc.constantFrom("checkpoint", "ack", "acks"),
  topic: names,
  group: names,
  brokerName: names,
  queueId: fc.nat(1024),
  startOffset: offsets,
  offsets: fc.array(offsets, { minLength: 1, maxLength: 32 }),
  invisibleMs: fc.oneof(fc.integer({ min: 1001, max: 1e7 }), fc.constantFrom(-5, 0, 1000, 1e12)),
  acked: fc.integer(),
  rePutTimes: fc.nat(2),
  isSuspended: fc.boolean(),
  reviveQueueId: fc.nat(7),
});

test("the fast path stores what the ordinary path stores", async () => {
  const [fast, slow] = [await PopParts.open(), await PopParts.open()];
  let ordinaryCount = 0;
  const append = fast.parts.store.append.bind(fast.parts.store);
  fast.parts.store.append = (draft) => (ordinaryCount++, append(draft));
  const ordinary = new ReviveLog({
    ...slow.parts,
    counts: slow.pop.counts,
    reviveTopic: reviveTopicOf("DefaultCluster"),
    storeHost: hostAddress("10.1.2.3", 10911),
    timed: (draft) => slow.parts.timers.draftFor(draft),
  });
  // Acks of one checkpoint reuse a text: repeat each with other offsets, and with one other field.
  const samples = fc.sample(entries, { numRuns: 400 }).flatMap((entry) => {
    if (entry.kind !== "ack") return [entry];
    const [first] = entry.offsets;
    const others = [first % 1e15 + 1, ...entry.offsets.slice(1, 4), 9, 10, 99, 98].map((one) => ({
      offsets: [one],
    }));
    const changes = [{ group: "other" }, { invisibleMs: entry.invisibleMs + 1 }, {
      reviveQueueId: 7 - entry.reviveQueueId,
    }];
    return [...others, ...changes.flatMap((change) => [{}, change])].map((change) => ({
      ...entry,
      ...change,
    }));
  });
  const run = async (parts: PopParts, log: ReviveLog) => {
    const { store, clock } = parts.parts;
    const results = samples.map(({ kind, reviveQueueId, ...rest }): Appended | string => {
      const batch: CheckPoint = { ...rest, popTimeMs: clock.nowMs() };
      try {
        if (kind === "checkpoint") return log.appendCheckPoint(batch, reviveQueueId);
        if (kind === "ack") return log.appendAck(batch, batch.invisibleMs, batch.offsets[0], reviveQueueId);
        return log.appendBatchAck(batch, batch.invisibleMs, batch.offsets, reviveQueueId);
      } catch (error) {
        return String(error);
      }
    });
    await parts.pass(500);
    const seen = {
      records: results.map((one) => typeof one === "string" ? one : store.readRecord(one.physicalOffset)),
      tagsCodes: results.map((_, at) => store.queueEntry(TIMER_TOPIC, 0, at)?.tagsCode),
      wheel: parts.parts.timers.snapshot(),
      totals: parts.parts.timers.metrics()!.totals,
      counts: [...parts.pop.counts.entries("put")],
    };
    await parts.close();
    return seen;
  };
  assert.deepEqual(await run(fast, fast.pop.reviveLog), await run(slow, ordinary));
  assert.ok(ordinaryCount > 0 && ordinaryCount < samples.length * 0.7, `${ordinaryCount} were ordinary`);
});

test("a timed message that takes the offset of a lost ack keeps its own time", async () => {
  const parts = await PopParts.open();
  const { files, clock } = parts.parts;
  parts.parts.createTopic("T");
  await parts.send("T", ["first"]);
  const [first] = await parts.popNow({ header: { invisibleTime: "600000" } });
  const full = files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/ });
  assert.notEqual((await parts.ack(first)).code, 0);
  assert.equal(full.hits, 1);
  await parts.pass(10_000);
  await parts.send("T", ["timed"], { TIMER_DELIVER_MS: String(clock.nowMs() + 2000) });
  await parts.pass(4000);
  assert.deepEqual(bodiesOf(await parts.popNow()), ["timed"]);
  await parts.close();
});
