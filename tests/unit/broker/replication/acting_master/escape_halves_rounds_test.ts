// SPDX-License-Identifier: Apache-2.0
/** The rounds in which an acting master forwards half messages. The test plays the store and the transactions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EscapeHalves } from "../../../../../src/broker/replication/acting_master/escape_halves.ts";
import { HALF_TOPIC } from "../../../../../src/broker/transactions/half.ts";
import { encodeProperties, Property } from "../../../../../src/protocol/message/properties.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { turns } from "../../../../harness/until.ts";
import { fields, recordBytes } from "../../../store/parts.ts";

/** @param halves the properties of each half message. The topic `refused` has no other master. */
function newHalves(halves: Record<string, string>[], sendMs = 0) {
  const clock = new ManualClock();
  const open = new Set(halves.keys());
  const events: string[] = [];
  const state = { failure: undefined as Error | undefined, sendCount: 0 };
  const transactions = {
    start: () => events.push("start"),
    stop: () => events.push("stop"),
    keepProgress: () => events.push("round"),
    recovered: async () => {},
    leaveOut: (offset: number) => open.delete(offset),
    nextOpen: (from: number, end: number) => [...open].find((offset) => offset >= from) ?? end,
    openRun: () => 1,
    isCopyOfSettled: (_: number, first: number) => first === 7,
  };
  function getMessages(_topic: string, _queueId: number, queueOffset: number) {
    if (state.failure) throw state.failure;
    const properties = encodeProperties(
      Object.entries({ REAL_TOPIC: "T", REAL_QID: "0", PGROUP: "p", ...halves[queueOffset] }),
    );
    return {
      records: [recordBytes(fields("", { topic: HALF_TOPIC, properties }), { queueOffset })],
      nextBeginOffset: queueOffset + 1,
    };
  }
  async function send({ propertyMap }: { propertyMap: Map<string, string> }) {
    state.sendCount++;
    clock.holdUp(sendMs);
    assert.notEqual(propertyMap.get("REAL_TOPIC"), "refused");
    return { address: "b:1" };
  }
  const escape = new EscapeHalves(
    {
      clock,
      send,
      open: () => transactions,
      store: { maxOffset: () => halves.length, getMessages },
    } as never,
  );
  const after = async (ms: number) => {
    clock.advance(ms);
    await turns(halves.length + 2);
    return events.splice(0).join();
  };
  escape.start();
  return { escape, clock, open, state, after };
}

const REFUSED = { REAL_TOPIC: "refused" };

test("a round follows two seconds after the last, or twice as long as that took, and none follows a stop", async () => {
  for (const [sendMs, pauseMs] of [[0, 2000], [1500, 3000]]) {
    const { escape, clock, after } = newHalves([REFUSED], sendMs);
    assert.deepEqual([await after(0), await after(pauseMs - 1), await after(1)], [
      "start,round",
      "",
      "round",
    ]);
    await escape.stop();
    assert.deepEqual([await after(0), clock.timerCount], ["stop", 0]);
  }
});

test("a stop ends a round after the messages in flight", async () => {
  const { escape, clock, open } = newHalves([{}, {}, {}]);
  await turns(1);
  await escape.stop();
  assert.deepEqual([open.has(0), open.has(2), clock.timerCount], [false, true, 0]);
});

test("a round gives a topic up after 32 refusals", async () => {
  const { state, open, after } = newHalves([...Array(34).fill(REFUSED), {}]);
  await after(0);
  assert.deepEqual([state.sendCount, open.size], [33, 34]);
});

test("a renewed half message whose first copy is settled is not forwarded", async () => {
  const { escape, open, after } = newHalves(
    ["7", "8"].map((first) => ({ [Property.TRANSACTION_PREPARED_QUEUE_OFFSET]: first })),
  );
  await after(0);
  assert.deepEqual([escape.placeOf(0), escape.placeOf(1)?.address, open.size], [undefined, "b:1", 0]);
});

test("a failure is logged once until a round succeeds, and a disk that fails skips no message", async () => {
  const { state, open, after } = newHalves([{}]);
  await after(0);
  const warnings = await logged(async () => {
    for (const fails of [true, true, false, true]) {
      state.failure = fails ? new Error("EIO") : undefined;
      open.add(0);
      await after(2000);
      assert.equal(open.has(0), fails);
    }
  });
  assert.equal(warnings.length, 2);
});
