// SPDX-License-Identifier: Apache-2.0
/** The hashed filters that masters tell each other match what the filters themselves match. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { HashedTopic, OwnFilters, PeerFilters } from "../../../src/mqtt/cluster/filter_list.ts";
import { Filters } from "../../../src/mqtt/delivery/filters.ts";
import { decodeHashes, hashOf } from "../../../src/mqtt/hashes.ts";
import { matchesFilter, TopicMapping } from "../../../src/mqtt/messages/topics.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { SeededRandom } from "../../harness/seeded_random.ts";
import { until } from "../../harness/until.ts";

test("another master knows every filter, also after lost answers and a restart", async () => {
  const random = new SeededRandom(50);
  const nameOf = (levels: readonly string[]) =>
    Array.from({ length: random.between(1, 4) }, () => levels[random.between(0, 1000) % levels.length]).join(
      "/",
    );
  const filters: Filters = new Filters(new TopicMapping("D", () => false), ({ text }) => own.onAdded(text));
  const own = new OwnFilters({ clock: new ManualClock(), filters });
  let peer = new PeerFilters();
  let known = peer.position;
  await until(() => own.updateFor(known) !== undefined);
  const texts: string[] = [];
  for (let step = 0; step < 60; step++) {
    texts.push(nameOf(["a", "b", "c", "é", "", "+"]) + (step % 7 === 6 ? "/#" : ""));
    filters.acquire(texts.at(-1)!, 0);
    if (step === 30) peer = new PeerFilters();
    const isFiltered = peer.apply(own.updateFor(known)!);
    assert.equal(isFiltered, step !== 30);
    if (step % 4 !== 3) known = peer.position;
    for (let count = 0; isFiltered && count < 30; count++) {
      const topic = nameOf(["a", "b", "c", "é", ""]);
      assert.equal(
        peer.mayMatch(new HashedTopic(topic)),
        texts.some((text) => matchesFilter(text, topic)),
        topic,
      );
    }
  }
});

const NOTHING = { listId: "", count: 0 };
const hashesOf = (update: { hashesBase64: string } | undefined) => [...decodeHashes(update!.hashesBase64)];

function ownFilters(...texts: string[]) {
  let walkCount = 0;
  const tree = { size: texts.length, values: () => (walkCount++, texts.map((text) => ({ text }))) };
  return {
    own: new OwnFilters({ clock: new ManualClock(), filters: { tree } } as never),
    walkCount: () => walkCount,
  };
}

test("a list is built once, has the filters that come meanwhile, and each read carries only what is new", async () => {
  const { own, walkCount } = ownFilters("a", "a");
  assert.deepEqual([own.updateFor(NOTHING), own.updateFor(NOTHING), walkCount()], [undefined, undefined, 1]);
  own.onAdded("meanwhile");
  await until(() => own.updateFor(NOTHING) !== undefined);
  const first = own.updateFor({ listId: "another", count: 1 })!;
  assert.deepEqual([first.count, hashesOf(first), first.patterns], [
    0,
    ["a", "meanwhile"].map((text) => hashOf(text)),
    [],
  ]);
  own.onAdded("b/+");
  own.onAdded("b/+");
  const next = own.updateFor({ listId: first.listId, count: 2 })!;
  assert.deepEqual([next.count, hashesOf(next), next.patterns.length, own.version], [
    2,
    [hashOf("b/+")],
    1,
    1,
  ]);
});

test("a master forgets the filters of a list that has been replaced", async () => {
  const peer = new PeerFilters();
  const matchesWith = async (...texts: string[]) => {
    const { own } = ownFilters(...texts);
    await until(() => own.updateFor(NOTHING) !== undefined);
    assert.ok(peer.apply(own.updateFor(peer.position)!));
    return [peer.isEmpty, ...["old", "new"].map((topic) => peer.mayMatch(new HashedTopic(topic)))];
  };
  assert.deepEqual([await matchesWith("old"), await matchesWith("new"), await matchesWith()], [
    [false, true, false],
    [false, false, true],
    [true, false, false],
  ]);
});
