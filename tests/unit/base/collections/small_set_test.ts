// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { SmallSet } from "../../../../src/base/collections/small_set.ts";

test("each item is held once, in insertion order", () => {
  const set = new SmallSet(["b", "a", "b"]);
  set.add("c");
  set.add("a");
  assert.deepEqual([...set], ["b", "a", "c"]);
  assert.equal(set.size, 3);
  assert.equal(set.delete("a"), true);
  assert.equal(set.delete("a"), false);
  assert.equal(set.has("a"), false);
  assert.deepEqual([...set], ["b", "c"]);
  set.clear();
  assert.equal(set.size, 0);
  set.add("d");
  assert.deepEqual([...set], ["d"]);
  assert.equal(new SmallSet().size, 0);
});

test("an iterator sees the items as they were when it started", () => {
  const set = new SmallSet([1, 2, 3]);
  const seen: number[] = [];
  for (const item of set) {
    seen.push(item);
    set.delete(item);
    set.add(item + 10);
  }
  assert.deepEqual(seen, [1, 2, 3]);
  assert.deepEqual([...set], [11, 12, 13]);
});
