// SPDX-License-Identifier: Apache-2.0
/**
 * The schedules of `set_test.ts` with two popping groups, one of which is ordered by key.
 *
 * `SEEDS=5000` sets the number of schedules; `SEED=7` repeats one and prints its steps.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Cursors } from "../../src/broker/pop/cursors/cursors.ts";
import { PendingOffsetCommits } from "../../src/broker/pop/cursors/pending_offset_commits.ts";
import { Selection } from "../../src/broker/pop/cursors/selection.ts";
import { SeededRandom } from "../harness/seeded_random.ts";
import { eachSeed } from "./campaign.ts";
import { isCampaign, plant, testDefects, timeout } from "./set/defects.ts";
import { SetLife } from "./set/life.ts";
import { schedule } from "./set/schedule.ts";

const withPops = (random: SeededRandom) => schedule(random, { pops: true });

test(
  "popping groups keep their invariants in every schedule, and get every message",
  { timeout },
  async () => {
    const options = { file: "tests/fault/set_pop_test.ts", filter: "every schedule", seeds: 20 };
    const totals = await eachSeed(options, withPops);
    if (isCampaign) console.log(totals);
    else assert.ok(totals.settled > 0 && totals.popped > totals.settled && totals.elections > totals.seeds);
  },
);

test("a master that is cut off delivers nothing that its successor has settled", { timeout }, async () => {
  const life = new SetLife(new SeededRandom(1), { memberCount: 2, flushMode: "ASYNC", pops: true });
  try {
    for (const machine of life.machines) machine.start();
    await life.until("complete", () => life.isComplete);
    await life.until("acknowledging", () => {
      life.send();
      return life.counts.acknowledged >= 3;
    });
    const former = life.master!;
    for (const host of life.hosts) life.blocked.add(`${former.name} ${host}`).add(`${host} ${former.name}`);
    former.process!.pause();
    await life.consumeAll();
    await life.step(200);
    assert.ok(life.counts.settled > 0);

    former.process!.resume();
    assert.ok(former.pop, "it still considers itself master");
    for (const group of life.groups) group.pop(1);
    for (let ms = 0; ms < 20_000; ms += 250) await life.step(250);
    await life.heal();
  } finally {
    life.end();
  }
});

/** Answers acks (`isFinal`), or pops, without waiting for their record. */
function answersEarly(isFinal: boolean): () => void {
  return plant(Cursors.prototype, "whenStored", (whenStored) =>
    function (this: Cursors, isOfAck, settle) {
      if (isOfAck === isFinal) settle(undefined);
      else whenStored.call(this, isOfAck, settle);
    });
}

testDefects(withPops, {
  "answers an ack before it is confirmed": {
    plant: () => answersEarly(true),
    found: /an ack is undone/,
    firstSeed: 3,
  },
  "answers a pop before it is confirmed": {
    plant: () => answersEarly(false),
    found: /a key has two holders/,
    firstSeed: 20,
  },
  "commits how far a group has popped": {
    plant: () =>
      plant(
        PendingOffsetCommits.prototype,
        "commit",
        (commit) =>
          function (this: PendingOffsetCommits, cursor) {
            commit.call(this, cursor, cursor.next);
          },
      ),
    found: /passes the unfinished/,
  },
  "takes the messages of its predecessor's leases for finished": {
    plant: () =>
      plant(Cursors.prototype, "start", (start) =>
        function (this: Cursors) {
          start.call(this);
          for (const cursor of this.all()) cursor.raise(cursor.next);
        }),
    found: /passes the unfinished|never consumed/,
  },
  "lets a message pass an earlier one of its key": {
    plant: () =>
      plant(Selection.prototype, "offerNew", (offerNew) =>
        function (this: Selection, offer, fresh) {
          return offerNew.call(this, { ...offer, key: offer.key + offer.offset }, fresh);
        }),
    found: /a key is out of order/,
    firstSeed: 2,
  },
});
