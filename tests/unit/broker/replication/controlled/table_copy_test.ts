// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { encodeLocks } from "../../../../../src/broker/replication/controlled/lock_copy.ts";
import type { LogFollower } from "../../../../../src/broker/replication/controlled/log_follower.ts";
import { TableCopy } from "../../../../../src/broker/replication/controlled/table_copy.ts";
import { OFFSETS_STEP } from "../../../../../src/broker/replication/tables/metadata_copy.ts";
import type { OutgoingRequest } from "../../../../../src/remoting/command.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { turns } from "../../../../harness/until.ts";

test("a slave does not confirm a version whose users it failed to copy", async () => {
  const clock = new ManualClock();
  const events: string[] = [];
  const client = {
    async request(_: string, { fields }: OutgoingRequest) {
      await new Promise<void>((resolve) => clock.after(10, resolve));
      events.push(`has ${fields!.tablesVersion}`);
      const tablesVersion = String(Number(fields!.tablesVersion) + 1);
      return { code: 0, body: null, fields: { tablesEpoch: "1", tablesVersion } };
    },
  };
  const following = {
    isFollowing: true,
    hasCaughtUp: true,
    state: {},
    master: { client, address: "master:10911" },
  };
  let roundCount = 0;
  const copyUsers = async () => {
    events.push(++roundCount === 2 ? "failed" : "copied");
    if (roundCount === 2) throw new Error("no answer");
  };
  const copy = new TableCopy({
    clock,
    memberId: 2,
    following: following as unknown as LogFollower,
    steps: () => [
      ...["topics", "groups"].map((what) => ({
        what,
        kind: "table" as const,
        isRequired: true,
        copy: async () => {},
      })),
      { what: "users", kind: "table", copy: copyUsers },
    ],
    accessSteps: [],
    hasOwnCommits: () => false,
    lacksKeys: async () => false,
    flush() {},
  });
  copy.start();
  while (events.length < 7) clock.advance(10), await setImmediate();
  following.isFollowing = false;
  assert.deepEqual(events.slice(0, 7), ["has -1", "copied", "has 0", "failed", "has 0", "copied", "has 1"]);
});

/** A slave whose master holds each report until the test makes an offer. */
function newCopy() {
  const clock = new ManualClock();
  const events: string[] = [];
  const failing = new Set<string>();
  let offer: PromiseWithResolvers<object> | undefined;
  const client = {
    request(_: string, { fields }: OutgoingRequest) {
      events.push(`has ${fields!.tablesVersion}`);
      offer = Promise.withResolvers();
      return offer.promise;
    },
  };
  const following = {
    isFollowing: true,
    hasCaughtUp: true,
    state: {},
    master: { client, address: "master:1" },
  };
  const stepOf = (what: string, kind: string, isRequired = false) => ({
    what,
    kind,
    isRequired,
    copy: async () => failing.has(what) ? assert.fail("no answer") : void events.push(what),
  });
  const state = { lacksKeys: false };
  const copy = new TableCopy({
    clock,
    following,
    memberId: 2,
    steps: () => [
      stepOf("topics", "table", true),
      stepOf("users", "table"),
      stepOf(OFFSETS_STEP, "progress"),
      stepOf("keys", "bulk"),
    ],
    lacksKeys: async () => state.lacksKeys,
    flush: () => events.push("flush"),
  } as never);
  /** @returns what has happened since the last call */
  const after = async (ms: number) => {
    for (await turns(1); ms > 0; ms -= 50) await turns((clock.advance(50), 1));
    return events.splice(0).join().replaceAll(OFFSETS_STEP, "offsets");
  };
  const answer = (fields: object, body?: Uint8Array) => (offer!.resolve({ code: 0, fields, body }), after(0));
  const offering = (tablesVersion: number, offsetsVersion = 0) =>
    answer({ tablesEpoch: "1", tablesVersion: `${tablesVersion}`, offsetsVersion: `${offsetsVersion}` });
  const stop = () => {
    const stopping = copy.stop();
    offer!.reject(new Error("the connection is closed"));
    return stopping;
  };
  copy.start();
  return { copy, clock, following, failing, state, after, answer, offering, stop };
}

test("a version is reported once its tables, and its offsets if they changed, are durable", async () => {
  const { after, offering } = newCopy();
  assert.equal(await after(0), "keys,has -1");
  assert.equal(await offering(1), "topics,users,offsets,flush,has 1");
  assert.equal(await offering(1, 1), "topics,users,has 1");
  assert.equal(await offering(2, 1), "topics,users,flush,has 2");
  assert.equal(await offering(3, 3), "topics,users,offsets,flush,has 3");
  assert.deepEqual([await after(2950), await after(50)], ["", "offsets"]);
});

test("a slave joins without a table that it can never copy, but not without topics or offsets", async () => {
  for (
    const [what, events] of [["users", "topics,offsets,flush,has 1"], ["topics", "has -1"], [
      OFFSETS_STEP,
      "topics,users,has -1",
    ]]
  ) {
    const { failing, after, offering } = newCopy();
    failing.add(what).add(what === "topics" ? "users" : what);
    await after(0);
    assert.equal([await offering(1), await after(500)].filter((one) => one !== "").join(), events);
  }
});

test("a slave reports nothing before its log has caught up and it has the older keys, and then at once", async () => {
  const { following, state, after, offering } = newCopy();
  following.hasCaughtUp = false;
  await after(0);
  assert.deepEqual([await offering(1), await after(1000)], ["topics,users,flush", ""]);
  [following.hasCaughtUp, state.lacksKeys] = [true, true];
  assert.deepEqual([await after(50), await offering(1), await after(1900)], [
    "has -1",
    "topics,users,offsets,flush,keys",
    "",
  ]);
  state.lacksKeys = false;
  assert.match(await after(100), /has -1$/);
  assert.match(await offering(1), /has 1$/);
  state.lacksKeys = true;
  assert.match(await offering(2), /has 2$/);
});

test("a master of Apache is polled every two seconds, and its empty answer keeps the copied locks", async () => {
  const { copy, after, answer } = newCopy();
  const locks = [["G", "queue", "client"]];
  await after(0);
  assert.equal(await answer({}, encodeLocks({ held: () => locks } as never)), "topics,users");
  assert.deepEqual([await after(1950), await after(50)], ["", "has -1"]);
  await answer({}, new Uint8Array());
  assert.deepEqual(copy.locks, locks);
});

test("the copy begins anew with another master, takes nothing more from the former, and leaves no timer", async () => {
  const { following, clock, after, offering, stop } = newCopy();
  await after(0);
  await offering(1);
  following.master = { ...following.master };
  assert.equal(await offering(2), "keys,has -1");
  following.isFollowing = false;
  assert.deepEqual([await offering(3), await after(10_000)], ["", ""]);
  await stop();
  assert.equal(clock.timerCount, 0);
});
