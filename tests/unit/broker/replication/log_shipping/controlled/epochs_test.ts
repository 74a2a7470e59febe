// SPDX-License-Identifier: Apache-2.0
/** What the epochs of two logs say about their bytes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  commonEnd,
  compareEnds,
  describeEpochs,
  epochAt,
  isOrdered,
  logEndOf,
} from "../../../../../../src/broker/replication/log_shipping/controlled/epochs.ts";

function epochsOf(text: string) {
  return Array.from(
    text.matchAll(/(-?\d+)@(\S+)/g),
    ([, epoch, start]) => ({ epoch: Number(epoch), startOffset: Number(start) }),
  );
}

test("a byte belongs to the last epoch that starts at or before it", () => {
  const epochs = epochsOf("1@10 2@50 3@50");
  assert.deepEqual([9, 10, 49, 50].map((offset) => epochAt(epochs, offset)?.epoch), [undefined, 1, 1, 3]);
  assert.deepEqual([logEndOf({ epochs, endOffset: 9 }), describeEpochs([])], [
    { epoch: -1, maxOffset: 9 },
    "none",
  ]);
});

test("a later epoch counts for more than a longer log", () => {
  const signs = [[2, 10], [1, 21], [1, 20], [1, 19], [0, 99]].map(([epoch, maxOffset]) =>
    Math.sign(compareEnds({ epoch, maxOffset }, { epoch: 1, maxOffset: 20 }))
  );
  assert.deepEqual(signs, [1, 1, 0, -1, -1]);
});

test("two logs agree up to the earlier end of the last entry that both have", () => {
  const endWith = (other: string, endOffset = 900) =>
    commonEnd({ epochs: epochsOf("1@0 2@100 4@300"), endOffset: 500 }, {
      epochs: epochsOf(other),
      endOffset,
    });
  assert.deepEqual([
    endWith("1@0 2@100 4@300"),
    endWith("4@300", 400),
    endWith("2@100 3@200"),
    endWith("2@100 5@400"),
  ], [500, 400, 200, 300]);
  assert.deepEqual([endWith("1@0 2@50"), endWith("1@0 3@100"), endWith("3@100"), endWith("")], [
    50,
    100,
    undefined,
    undefined,
  ]);
});

test("epochs must rise, and their starts must be offsets that never fall", () => {
  assert.ok(isOrdered(epochsOf("0@0 2@0 3@5")));
  for (const wrong of ["-1@0", "1@-1", "1@0 1@5", "1@5 2@4", "1@0.5"]) {
    assert.ok(!isOrdered(epochsOf(wrong)), wrong);
  }
});
