// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { type AckCall, mergingAcks } from "../../../src/broker/pop/ack_merger.ts";

const BATCH = { topic: "t", group: "g", queueId: 0, startOffset: 0, popTimeMs: 1, brokerName: "b" };

/** Acknowledges offset n with the nth change to a checkpoint. The store refuses the topic "bad". */
async function merge(changes: object[]) {
  const offsets: number[][] = [], calls: AckCall[] = [], outcomes: string[] = [];
  const sink = mergingAcks((acks, call) => {
    if (acks.batch.topic === "bad") throw new Error("refused");
    offsets.push(acks.offsets);
    calls.push(call);
  });
  changes.forEach((change, at) =>
    sink({ batch: { ...BATCH, ...change }, invisibleMs: 1, reviveQueueId: 0, offsets: [at], ...change }, {
      answer: () => outcomes.push(`ok ${at}`),
      fail: () => outcomes.push(`failed ${at}`),
    })
  );
  await Promise.resolve();
  return { offsets, calls, outcomes };
}

test("only acks of the same checkpoint are merged, up to 32", async () => {
  for (const key of [...Object.keys(BATCH), "invisibleMs", "reviveQueueId"]) {
    assert.deepEqual((await merge([{}, { [key]: 7 }, {}])).offsets, [[0, 2], [1]], key);
  }
  assert.deepEqual((await merge(Array(33).fill({}))).offsets.map(({ length }) => length), [32, 1]);
});

test("each merged call gets the outcome of its own record, and not earlier", async () => {
  const { calls, outcomes } = await merge([{ topic: "bad" }, {}, { topic: "bad" }, {}]);
  assert.deepEqual(outcomes.splice(0), ["failed 0", "failed 2"]);
  calls[0].answer();
  assert.deepEqual(outcomes, ["ok 1", "ok 3"]);
});
