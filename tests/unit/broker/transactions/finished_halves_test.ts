// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { FinishedHalves } from "../../../../src/broker/transactions/finished_halves.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";

test("the first open offset follows the contiguous settled ones", () => {
  const settled = new FinishedHalves(13);
  assert.equal(settled.first, 13);
  settled.add(15);
  assert.equal(settled.first, 13);
  settled.add(13);
  assert.equal(settled.first, 14);
  settled.add(14);
  assert.equal(settled.first, 16);
  assert.ok(settled.has(3) && settled.has(15) && !settled.has(16));
});

test("open halves are found between settled ones", () => {
  const settled = new FinishedHalves(0);
  for (let offset = 0; offset < 100; offset++) if (offset !== 40 && offset !== 77) settled.add(offset);
  assert.equal(settled.nextOpen(0, 1000), 40);
  assert.equal(settled.nextOpen(41, 1000), 77);
  assert.equal(settled.nextOpen(41, 60), 60);
  assert.equal(settled.nextOpen(78, 1000), 100);
});

test("behaves like a Set for any order of additions", () => {
  const random = new SeededRandom(7);
  const settled = new FinishedHalves(1000);
  const known = new Set<number>();
  for (let step = 0; step < 50_000; step++) {
    const offset = settled.first + random.between(0, random.between(0, 1) ? 3 : 30_000);
    settled.add(offset);
    known.add(offset);
    let first = settled.first;
    assert.ok(!known.has(first), `${first} is open`);
    first--;
    assert.ok(first < 1000 || known.has(first), `${first} is settled`);
  }
  let openCount = 0;
  const end = settled.first + 40_000;
  for (let offset = settled.first; offset < end; offset++) {
    assert.equal(settled.has(offset), known.has(offset), String(offset));
    if (!known.has(offset)) openCount++;
  }
  assert.equal(settled.openCount(end), openCount);
});

test("settling the first open offset advances past a million settled ones", () => {
  const settled = new FinishedHalves(0);
  for (let offset = 1; offset < 1_000_000; offset++) settled.add(offset);
  assert.equal(settled.first, 0);
  assert.equal(settled.nextOpen(1, 2_000_000), 1_000_000);
  settled.add(0);
  assert.equal(settled.first, 1_000_000);
});

test("addAllBefore() equals adding each offset", () => {
  const random = new SeededRandom(11);
  for (let round = 0; round < 200; round++) {
    const first = random.between(0, 50);
    const [together, single] = [new FinishedHalves(first), new FinishedHalves(first)];
    for (let count = random.between(0, 40); count > 0; count--) {
      const offset = first + random.between(0, 200);
      together.add(offset);
      single.add(offset);
    }
    const end = random.between(0, 20_000) >> random.between(0, 12);
    together.addAllBefore(end);
    for (let offset = first; offset < end; offset++) single.add(offset);
    assert.equal(together.first, single.first);
    assert.equal(together.openCount(30_000), single.openCount(30_000));
    for (let offset = 0; offset < end + 300; offset += 7) {
      assert.equal(together.has(offset), single.has(offset));
    }
  }
});

test("addAllBefore() works when many later offsets are already settled", () => {
  const settled = new FinishedHalves(3);
  for (let offset = 4; offset < 10_000; offset++) settled.add(offset);
  settled.addAllBefore(20_000);
  assert.equal(settled.first, 20_000);
  assert.equal(settled.openCount(20_005), 5);
});
