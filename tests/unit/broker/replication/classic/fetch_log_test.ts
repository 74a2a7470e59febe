// SPDX-License-Identifier: Apache-2.0
/** When a returning master gives up the log of a slave, and how it finds the members of its set. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  memberAddresses,
  memberIds,
  otherMembers,
} from "../../../../../src/broker/replication/classic/cluster_members.ts";
import { fetchLog } from "../../../../../src/broker/replication/classic/fetch_log.ts";
import { encodeJson } from "../../../../../src/protocol/java_json.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { turns } from "../../../../harness/until.ts";

/** Fetches up to offset 100. The test writes the log, because the comparison with the source never begins. */
function fetching(stopping?: AbortSignal) {
  const clock = new ManualClock();
  const flushed = Promise.withResolvers<void>();
  const store = { writtenOffset: 0, onWritten() {}, dropUnfinished() {}, flush: () => flushed.promise };
  const options = {
    store,
    clock,
    flushMode: "ASYNC",
    heartbeatIntervalMs: 5000,
    housekeepingIntervalMs: 20_000,
  };
  let outcome = "waiting";
  fetchLog(options as never, { haAddress: "slave" } as never, 100, stopping)
    .then(() => outcome = "done", ({ message }) => outcome = message);
  async function after(ms: number, writtenOffset = store.writtenOffset): Promise<string> {
    store.writtenOffset = writtenOffset;
    clock.advance(ms);
    await turns(1);
    return outcome;
  }
  return { after, flushed, clock };
}

test("a fetch ends once the whole log is written and flushed", async () => {
  const { after, flushed, clock } = fetching();
  assert.deepEqual([await after(100, 99), clock.timerCount > 0], ["waiting", true]);
  assert.deepEqual([await after(100, 100), clock.timerCount], ["waiting", 0]);
  flushed.resolve();
  assert.equal(await after(0), "done");
});

test("a fetch fails after 30 s without progress, or when the broker stops", async () => {
  const { after } = fetching();
  assert.deepEqual([await after(30_000), await after(100, 1), await after(30_000), await after(100)], [
    "waiting",
    "waiting",
    "waiting",
    "the transfer has stalled",
  ]);
  assert.equal(await fetching(AbortSignal.abort(new Error("stopped"))).after(100), "stopped");
});

test("the members of a set are those that any name server lists, and unknown if none answers", async () => {
  const listed: Record<string, object> = {
    first: { a: { brokerAddrs: { 0: "old", 1: "own" } } },
    second: { a: { brokerAddrs: { 0: "new", 2: "old" } } },
    empty: { b: { brokerAddrs: { 3: "other set" } } },
  };
  async function request(address: string) {
    if (!listed[address]) throw new Error("no answer");
    return { code: 0, body: encodeJson({ brokerAddrTable: listed[address] }) };
  }
  const at = (...nameServers: string[]) => ({ client: { request } as never, nameServers, brokerName: "a" });
  const all = at("down", "first", "second", "empty");
  assert.deepEqual(await memberAddresses(all), {
    masters: ["old", "new"],
    slaves: ["own", "old"],
    hasResponse: true,
  });
  assert.deepEqual([await memberIds(all), await otherMembers(all, "own")], [new Set([0, 1, 2]), [
    "old",
    "new",
  ]]);
  assert.deepEqual([await memberIds(at("empty")), await otherMembers(at("empty"), "own")], [new Set(), []]);
  assert.deepEqual([await memberIds(at("down")), await otherMembers(at("down"), "own")], [
    undefined,
    undefined,
  ]);
});
