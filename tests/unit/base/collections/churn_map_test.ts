// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { ChurnMap } from "../../../../src/base/collections/churn_map.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { notBun, testUnless } from "../../../harness/skips.ts";

test("ChurnMap has the entries and order of a Map under random insertions and deletions", () => {
  const random = new SeededRandom(1);
  const map = new Map<number, number>();
  const passing = new ChurnMap<number, number>();
  for (let round = 0; round < 5000; round++) {
    const key = random.between(0, 40);
    const what = random.next();
    if (what < 0.5) {
      map.set(key, round);
      passing.set(key, round);
    } else if (what < 0.995) {
      assert.equal(passing.delete(key), map.delete(key));
    } else {
      map.clear();
      passing.clear();
    }
    assert.equal(passing.size, map.size);
    assert.equal(passing.get(key), map.get(key));
    assert.equal(passing.has(key), map.has(key));
    assert.deepEqual([...passing], [...map]);
  }
  assert.deepEqual([...passing.keys()], [...map.keys()]);
  assert.deepEqual([...passing.values()], [...map.values()]);
});

test("entries may be deleted during iteration", () => {
  const passing = new ChurnMap<number, string>();
  for (let key = 0; key < 100; key++) passing.set(key, "");
  const seen: number[] = [];
  for (const [key] of passing) {
    seen.push(key);
    passing.delete(key);
    passing.delete(key + 1);
  }
  assert.deepEqual(seen, Array.from({ length: 50 }, (_, index) => index * 2));
  assert.equal(passing.size, 0);
});

testUnless(notBun)("a minor collection frees deleted values, even in a long-lived map", async () => {
  const runtime = "bun:jsc";
  const { edenGC, fullGC, heapStats } = await import(runtime);
  const map = new ChurnMap<number, { key: number }>();
  for (let key = 0; key < 10; key++) map.set(key, { key });
  fullGC();
  for (let key = 10; key < 10_000; key++) {
    map.delete(key - 10);
    map.set(key, { key });
    if (key % 1000 === 0) edenGC();
  }
  edenGC();
  const objects = heapStats().objectTypeCounts.Object;
  fullGC();
  assert.ok(objects - heapStats().objectTypeCounts.Object < 1000);
});
