// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { SmallMap } from "../../../../src/base/collections/small_map.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";

test("a SmallMap behaves like a Map", () => {
  const random = new SeededRandom(1);
  const [small, map] = [new SmallMap<number, number>(), new Map<number, number>()];
  for (let step = 0; step < 2000; step++) {
    const [key, other, isSet] = [random.between(0, 3), random.between(0, 3), random.between(0, 4) < 2];
    const results = [small, map].map((one) => {
      if (isSet) one.set(key, step);
      else one.delete(key);
      return [one.size, one.has(other), one.get(other), [...one.values()]];
    });
    assert.deepEqual(results[0], results[1]);
  }
});
