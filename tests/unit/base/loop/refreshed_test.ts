// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { Refreshed, type RefreshPolicy, strictPolicy } from "../../../../src/base/loop/refreshed.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { eventually } from "../../../harness/until.ts";

test("a full table keeps the value that a caller waits for", async () => {
  const policy = { freshMs: 1000, staleMs: 1000, fallsBack: false, maxCount: 2 };
  const table = new Refreshed<string>(new ManualClock(), policy);
  const slow = Promise.withResolvers<string>();
  const waiting = table.load("slow", () => slow.promise);
  for (const key of ["a", "b"]) await table.load(key, () => Promise.resolve(key));
  slow.resolve("value");
  await waiting;
  assert.deepEqual(["slow", "a", "b"].map((key) => table.get(key)), ["value", undefined, "b"]);
});

/** A table whose fetches return 1, 2, 3 and so on. */
function counting(policy: RefreshPolicy) {
  const clock = new ManualClock();
  const table = new Refreshed<number>(clock, policy);
  let count = 0;
  return { clock, table, read: () => table.read("key", () => Promise.resolve(++count)) };
}

const LENIENT = { freshMs: 1000, staleMs: 5000, fallsBack: true, maxCount: 10 };
const fail = () => Promise.reject(new Error("no name server"));

test("a strict policy shares one fetch, and gives out no old value", async () => {
  const { clock, table, read } = counting(strictPolicy(1000));
  assert.deepEqual(await Promise.all([read(), read()]), [1, 1]);
  clock.advance(999);
  assert.equal(await read(), 1);
  clock.advance(1);
  await assert.rejects(table.read("key", fail), /no name server/);
  assert.equal(await read(), 2);
});

test("a stale value is replaced in the background, an expired one before use", async () => {
  const { table, read } = counting(LENIENT);
  await read();
  table.markStale("key");
  assert.equal(await read(), 1);
  await eventually(() => table.get("key") === 2);
  table.expire("key");
  assert.equal(await read(), 3);
});

test("an expired value is a fallback, a forgotten one is not", async () => {
  const { table, read } = counting(LENIENT);
  await read();
  table.expire("key");
  assert.equal(await table.read("key", fail), 1);
  table.forget("key");
  await assert.rejects(table.read("key", fail), /no name server/);
});
