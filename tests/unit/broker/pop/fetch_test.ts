// SPDX-License-Identifier: Apache-2.0
/** How a pop reads a queue in runs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fetchRuns, type Run, runsOf } from "../../../../src/broker/pop/fetch.ts";
import { MAX_POP_BYTES } from "../../../../src/broker/pop/popped.ts";
import type { GetResult } from "../../../../src/store/types.ts";

const RUNS = [...runsOf([1, 2, 3, 5]), { offset: 9, count: 4, isNew: true }];

test("consecutive pending messages are read together", () => {
  assert.deepEqual(RUNS.slice(0, -1), [{ offset: 1, count: 3, isNew: false }, {
    offset: 5,
    count: 1,
    isNew: false,
  }]);
});

for (const source of ["memory", "disk"]) {
  test(`reads from ${source} end when the response is full, or before a later run that fails`, async () => {
    const fetching = async (byteCount: number, failingOffset?: number) => {
      const read = ({ offset }: Run) => {
        assert.notEqual(offset, failingOffset, "unreadable");
        return { byteCount } as GetResult;
      };
      const fetched = fetchRuns(RUNS, source === "disk" ? (run) => Promise.resolve(run).then(read) : read);
      assert.equal(fetched instanceof Promise, source === "disk");
      return await fetched;
    };
    assert.deepEqual(await fetching(1), RUNS.map((run) => ({ ...run, result: { byteCount: 1 } })));
    assert.equal((await fetching(MAX_POP_BYTES / 2)).length, 2);
    assert.equal((await fetching(1, 5)).length, 1);
    await assert.rejects(fetching(1, 1), /unreadable/);
  });
}
