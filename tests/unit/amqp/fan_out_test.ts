// SPDX-License-Identifier: Apache-2.0
/** The subscribers of a topic share one read of it. */
import assert from "node:assert/strict";
import { requirementOf } from "../../../src/amqp/selector/selector_index.ts";
import { test } from "node:test";
import { SEED, SeededRandom } from "../../harness/seeded_random.ts";
import { bodyOf, feedTest } from "./feed_world.ts";

test("a selector is indexed only by a value that every match must have", () => {
  const cases: [string, unknown][] = [
    ["a = 'x'", { name: "a", keys: ["x"] }],
    ["b BETWEEN 1 AND 3 AND (c = 1 OR d = 2) AND a = 5", { name: "a", keys: [5] }],
    ["a IN ('x', 'y', 'x') AND b = 1", { name: "a", keys: ["x", "y"] }],
  ];
  const unindexed = [
    "",
    "a = 1 OR b = 2",
    "a = 1 AND b = 2 OR c",
    "NOT a = 1",
    "a NOT IN ('x')",
    "a = 1 + b",
    "a = TRUE",
    "NOT (b AND a = 1 AND c)",
  ];
  for (const [selector, expected] of cases) assert.deepEqual(requirementOf(selector), expected);
  for (const selector of unindexed) assert.equal(requirementOf(selector), undefined, selector);
});

feedTest("subscribers that keep up cost one pull a message between them", async (world) => {
  const got: string[] = [];
  for (let id = 0; id < 50; id++) {
    await world.subscribe(`id = ${id}`, (held) => got.push(`${id}: ${bodyOf(held)}`));
  }
  await world.advance(0);
  const { pullCount } = world;
  for (const id of [7, 99, 31]) {
    await world.publish(`to ${id}`, { id: String(id) });
    await world.advance(0);
  }
  assert.deepEqual(got, ["7: to 7", "31: to 31"]);
  assert.equal(world.pullCount - pullCount, 3);
});

feedTest(
  "subscribers that join, stall and resume get their messages once and in order, and share again",
  async (world) => {
    const random = new SeededRandom(SEED);
    const selectors: [string, (n: number) => boolean][] = [
      ["", () => true],
      ["third = 1", (n) => n % 3 === 1],
      ["third IN ('0', '2') AND n > 40", (n) => n % 3 !== 1 && n > 40],
      ["third = 2.0", (n) => n % 3 === 2],
      ["n < 50 OR third = '0'", (n) => n < 50 || n % 3 === 0],
    ];
    const subscribers: {
      consumer: { room: number };
      got: number[];
      wanted: number[];
      matches(n: number): boolean;
    }[] = [];
    for (let n = 0; n < 300; n++) {
      if (n % 25 === 0) {
        const [selector, matches] = selectors[subscribers.length % selectors.length];
        const got: number[] = [];
        const consumer = await world.subscribe(selector, (held) => {
          consumer.room--;
          got.push(Number(bodyOf(held)));
        });
        subscribers.push({ consumer, got, wanted: [], matches });
      }
      for (const { consumer } of subscribers) {
        if (random.next() < 0.1) {
          consumer.room = Math.floor(random.next() ** 3 * 40);
        }
      }
      await world.publish(String(n), { n: String(n), third: String(n % 3) });
      for (const { wanted, matches } of subscribers) if (matches(n)) wanted.push(n);
      if (random.next() < 0.1) await world.advance(500);
    }
    for (const { consumer } of subscribers) consumer.room = 10_000;
    await world.advance(5000);
    for (const { got, wanted } of subscribers) assert.deepEqual(got, wanted);
    const { pullCount } = world;
    await world.publish("300", {});
    await world.advance(0);
    assert.equal(world.pullCount - pullCount, 1);
  },
);
