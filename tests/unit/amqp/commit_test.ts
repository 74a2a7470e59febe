// SPDX-License-Identifier: Apache-2.0
/** Which masters a commit goes to, in which order, and what their responses mean. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SessionSender } from "../../../src/amqp/cluster/sender.ts";
import type { Context } from "../../../src/amqp/context.ts";
import { noCounts } from "../../../src/amqp/counts.ts";
import type { UnsettledMessage } from "../../../src/amqp/delivery/feed.ts";
import { commit, InDoubtError } from "../../../src/amqp/endpoint/commit.ts";
import { decodeJmsCommit, encodeIndexes } from "../../../src/protocol/bodies/jms_commit.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import type { OutgoingRequest } from "../../../src/remoting/command.ts";

/**
 * Commits on the broker `a`.
 * @param topics each is named after the masters that have it @param sources the master of each received message
 * @param answers a master's responses to commits, if they are not successes
 */
async function run(topics: string[], sources: string[], answers: Record<string, object> = {}, bodyBytes = 1) {
  const events: string[] = [];
  const cluster = {
    require: async (topic: string) => ({
      masters: [...topic].map((address) => ({ address, writeQueueCount: 1 })),
    }),
    nearest: (masters: object[]) => masters[0],
    async request(address: string, { code, body }: OutgoingRequest) {
      if (code !== RequestCode.COMMIT_JMS_TRANSACTION) return events.push(`${address}: plain`), { code: 0 };
      const { sends, receipts } = decodeJmsCommit(body!);
      events.push(`${address}: ${sends.length} sent, ${receipts.length} received`);
      if (answers[address] instanceof Error) throw answers[address];
      return { code: 0, body: null, ...answers[address] };
    },
  };
  const context = { cluster, counts: noCounts(), settings: () => ({ address: "a" }) } as unknown as Context;
  const sender = new SessionSender(context);
  const draft = { body: new Uint8Array(bodyBytes), properties: "", bornTimestampMs: 0 };
  const outcomes = sources.map(() => "kept");
  const retirements = sources.map((address, at) => {
    const feed = {
      receiptOf: () => ({ address, group: "g", physicalOffset: at, storeTimestampMs: 0 }),
      settle: async () => void (outcomes[at] = "acknowledged"),
      forget: () => outcomes[at] = "forgotten",
    };
    return [{ feed } as unknown as UnsettledMessage, "accepted"] as const;
  });
  const outcome = await commit(context, topics.map((topic) => ({ sender, topic, draft })), retirements).then(
    () => context.counts.commits.true === 1 ? "atomic" : "in steps",
    (error) => error instanceof InDoubtError ? "in doubt" : "rolled back",
  );
  return [outcome, events.join("; "), ...outcomes];
}

test("a commit goes to the master that can take all of it", async () => {
  assert.deepEqual(await run(["ab", "ab"], ["b"]), ["atomic", "b: 2 sent, 1 received", "acknowledged"]);
  assert.deepEqual(await run(["ab", "b"], []), ["atomic", "b: 2 sent, 0 received"]);
  assert.deepEqual(await run(["ab"], []), ["atomic", "a: 1 sent, 0 received"]);
});

test("on several masters, nothing is consumed before all sends are stored", async () => {
  assert.deepEqual(await run(["a", "b", "c"], ["a", "b"]), [
    "in steps",
    "c: 1 sent, 0 received; a: 1 sent, 0 received; b: 1 sent, 1 received; a: 0 sent, 1 received",
    ...["acknowledged", "acknowledged"],
  ]);
  const refusal = { code: ResponseCode.SERVICE_NOT_AVAILABLE };
  assert.deepEqual(await run(["a"], ["b"], { a: refusal }), ["rolled back", "a: 1 sent, 0 received", "kept"]);
  assert.equal((await run(["a"], ["b"], { b: refusal }))[0], "in doubt");
});

test("messages that may be consumed are neither acknowledged nor given to the next consumer", async () => {
  const step = "a: 1 sent, 2 received";
  for (const a of [{ code: ResponseCode.FLUSH_DISK_TIMEOUT }, new Error("the connection was lost")]) {
    assert.deepEqual(await run(["a"], ["a", "a"], { a }), ["in doubt", step, "forgotten", "forgotten"]);
  }
  const a = { code: ResponseCode.MESSAGE_ILLEGAL, body: encodeIndexes([1]) };
  assert.deepEqual(await run(["a"], ["a", "a"], { a }), ["rolled back", step, "kept", "forgotten"]);
});

test("an Apache master, and a commit that is too large for a request, get plain sends", async () => {
  const b = { code: ResponseCode.REQUEST_CODE_NOT_SUPPORTED };
  const events = "b: plain; b: 0 sent, 1 received";
  assert.deepEqual(await run(["b"], ["b"], { b }), [
    "in steps",
    `b: 1 sent, 1 received; ${events}`,
    "acknowledged",
  ]);
  assert.deepEqual(await run(["b"], ["b"], {}, 16 << 20), ["in steps", events, "acknowledged"]);
  assert.equal((await run(["a"], ["a"], {}, 16 << 20))[0], "atomic");
});
