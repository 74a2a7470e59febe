// SPDX-License-Identifier: Apache-2.0
/** Fetching older segments: a peer's handler and the fetching side, with the test as both archives. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { missingQueueStarts } from "../../../../../src/broker/replication/tables/queue_numbers.ts";
import {
  fetchRetained,
  lacksRetained,
  restoreRetained,
  retainedHandlers,
} from "../../../../../src/broker/replication/tables/retained_copy.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { ResponseError } from "../../../../../src/protocol/response_error.ts";
import { MAX_TRANSFER_BYTES, segmentName } from "../../../../../src/store/tiers/format.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";

const NAME = segmentName(0, 1, "a".repeat(16), "b".repeat(16)).name;
const OFFER = [{ name: NAME, topics: ["A", "B"] }, { name: "second", topics: ["B"] }];
const topics = { has: (topic: string) => topic !== "deleted" };

function newPeer({ logStart = 1000, offer = OFFER, isLocal = true } = {}) {
  const get = (key: string, range?: object) => Buffer.from(`${key} ${JSON.stringify(range)}`);
  const [[, handler]] = retainedHandlers({
    minPhysicalOffset: logStart,
    tiers: { isLocal, archive: { offer: () => offer, get } },
  });
  return {
    body: async (_code: number, fields: object) => (await handler({ fields })).body,
    maxOffset: () => Promise.resolve(7),
  };
}

/** Its tier has all of queue 0, which is empty in its log, and lacks the end of queue 1. */
function newStore(more = {}) {
  const events: unknown[] = [];
  const archive = {
    lacking: (segments: unknown[]) => segments,
    adopt: (segments: unknown[], ..._: unknown[]) => events.push(segments) > 0,
  };
  const ends = [{ topic: "A", queueId: 0, offset: 7 }, { topic: "A", queueId: 1, offset: 6 }];
  const store = {
    minPhysicalOffset: 1000,
    retention: { rules: { longestMs: () => 1 } },
    tiers: { isLocal: true, queueEnds: () => ends },
    openLocalTier: () => ({ archive }),
    maxOffset: () => 0,
    startQueueAt: (...start: unknown[]) => events.push(start),
    ...more,
  };
  return { sources: { store, topics }, archive, ends, events };
}

const clock = new ManualClock();

test("a replica adopts the peer's segments, and continues the queues that end in them", async () => {
  const { sources, events } = newStore();
  assert.equal(await fetchRetained(newPeer(), sources, clock), true);
  assert.deepEqual(events, [OFFER, ["A", 0, 7]]);
  assert.equal(
    await fetchRetained(newPeer({ logStart: 999 }), sources, clock),
    false,
    "its log has yet to be tiered",
  );
});

test("a fetch reads whole objects and ranges, and stops at its time limit", async () => {
  const { sources, archive, events } = newStore();
  archive.adopt = async (_segments, source, hasTime) => {
    events.push(`${await source(`segments/${NAME}`)}`);
    events.push(`${await source(`data/${NAME}/0-0`, { position: 5, bytes: 9 })}`);
    for (const ms of [99, 1]) events.push((clock.advance(ms), hasTime()));
    return false;
  };
  assert.equal(await fetchRetained(newPeer(), sources, clock, 100), false);
  assert.deepEqual(events, [
    `segments/${NAME} undefined`,
    `data/${NAME}/0-0 {"position":5,"bytes":9}`,
    true,
    false,
  ]);
});

test("a peer gives only parts of its own segments, and none that is too long", async () => {
  const asking = (position: number, bytes: number, key = `data/${NAME}/0-0`, peer = newPeer()) =>
    peer.body(0, { key, position: String(position), bytes: String(bytes) });
  await asking(0, MAX_TRANSFER_BYTES);
  const refusal = /there is no such part of/;
  await assert.rejects(asking(-1, 1), refusal);
  await assert.rejects(asking(0, 0), refusal);
  await assert.rejects(asking(0, MAX_TRANSFER_BYTES + 1), refusal);
  await assert.rejects(asking(0, 1, `segments/${NAME}`), refusal);
  await assert.rejects(asking(0, 1, undefined, newPeer({ isLocal: false })), refusal);
});

test("no peer is asked with a whole log, a shared tier or no long retention, and no tier opened in vain", async () => {
  const unasked = { body: assert.fail };
  const stores = [{ minPhysicalOffset: 0 }, { tiers: { isLocal: false } }, { retention: undefined }];
  for (const more of stores) {
    assert.equal(await fetchRetained(unasked, newStore(more).sources, clock), false);
    assert.equal(await lacksRetained(unasked, newStore(more).sources), false);
  }
  const { sources } = newStore({ openLocalTier: assert.fail });
  assert.equal(await fetchRetained(newPeer({ offer: [] }), sources, clock), true);
  assert.equal(await lacksRetained(newPeer({ isLocal: false }), sources), false);
});

test("a replica lacks messages while a segment is missing or a queue is not continued", async () => {
  const { sources, archive, ends } = newStore();
  const idle = ends.shift()!;
  assert.equal(await lacksRetained(newPeer(), sources), true);
  archive.lacking = () => [];
  assert.equal(await lacksRetained(newPeer(), sources), false);
  ends.push(idle);
  assert.equal(await lacksRetained(newPeer(), sources), true);
});

test("a restore passes over a slave that does not know the request, and explains any other failure", async () => {
  const restoring = (code: number) =>
    restoreRetained(
      { address: "slave:1", api: { body: () => Promise.reject(new ResponseError(code, "no")) } },
      { ...newStore().sources, clock },
    );
  await restoring(ResponseCode.REQUEST_CODE_NOT_SUPPORTED);
  await assert.rejects(restoring(ResponseCode.SYSTEM_ERROR), /from slave slave:1: .*no.*--give-up-slave-log/);
});

test("the peer is asked once for each consumed queue that is empty here", async () => {
  const asked: string[] = [];
  const peer = {
    maxOffset(topic: string) {
      asked.push(topic);
      if (topic === "gone") return Promise.reject(new ResponseError(ResponseCode.TOPIC_NOT_EXIST, "no"));
      return topic === "silent" ? Promise.reject(new Error("timed out")) : Promise.resolve(4);
    },
  };
  const starts = (names: string[], offset = 4, minPhysicalOffset = 1) =>
    missingQueueStarts(
      peer,
      names.map((topic) => ({ group: "G", topic, queueId: 0, offset })),
      { minPhysicalOffset, maxOffset: (topic: string) => topic === "filled" ? 1 : 0 },
      topics,
    );
  assert.deepEqual(await starts(["A", "A", "filled", "deleted", "gone"]), [
    { topic: "A", queueId: 0, nextOffset: 4, isTiered: false },
  ]);
  assert.deepEqual([await starts(["B"], 0), await starts(["B"], 4, 0), asked], [[], [], ["A", "gone"]]);
  await assert.rejects(starts(["silent"]), /timed out/);
});
