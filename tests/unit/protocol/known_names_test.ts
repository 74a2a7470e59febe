// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { KnownNames } from "../../../src/protocol/known_names.ts";

function find(names: KnownNames, text: string) {
  const bytes = Buffer.from(`xx${text}yy`);
  return names.of(bytes, 2, bytes.length - 2);
}

test("a name is interned and does not retain its source buffer", () => {
  const names = new KnownNames(10);
  const bytes = Buffer.from("orders");
  const first = names.of(bytes, 0, 6);
  bytes.fill(0);
  assert.equal(first.text, "orders");
  assert.equal(Buffer.from(first.bytes).toString(), "orders");
  find(names, "payments");
  assert.equal(find(names, "orders"), first);
});

test("names with the same hash are told apart", () => {
  const names = new KnownNames(10);
  // "Aa" and "BB" have one hash in Java.
  const [a, b] = [find(names, "Aa"), find(names, "BB")];
  assert.deepEqual([a.text, b.text], ["Aa", "BB"]);
  assert.equal(find(names, "Aa"), a);
  assert.equal(find(names, "BB"), b);
});

test("the cache is cleared at its limit and refilled", () => {
  const names = new KnownNames(3);
  const first = find(names, "n0");
  for (let count = 1; count < 10; count++) assert.equal(find(names, `n${count}`).text, `n${count}`);
  const again = find(names, "n0");
  assert.equal(again.text, "n0");
  assert.notEqual(again, first);
});

test("names that no topic can have are not kept: each may be megabytes long", () => {
  const names = new KnownNames(3);
  for (const length of [256, 100_000]) {
    const long = "x".repeat(length);
    const first = find(names, long);
    assert.deepEqual([first.text, first.bytes.length], [long, length]);
    assert.notEqual(find(names, long), first);
  }
  const longest = "x".repeat(255);
  assert.equal(find(names, longest), find(names, longest));
});
