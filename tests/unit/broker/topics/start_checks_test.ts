// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { warnOfUnknownTopics } from "../../../../src/broker/topics/start_checks.ts";
import { logged } from "../../../harness/logged.ts";

test("unknown topics with messages are listed", async () => {
  const said = await logged(() =>
    warnOfUnknownTopics(["B", "A", "C"], new Set(["B"]), "/config/topics.json", false)
  );
  assert.equal(said.length, 1);
  assert.match(said[0], /^\/config\/topics\.json: topics .*\(2\).*rmq topic create.*: A, C$/);
});

test("a slave does not ask the operator to recreate topics", async () => {
  const said = await logged(() => warnOfUnknownTopics(["A"], new Set(), "/topics.json", true));
  assert.equal(said.length, 1);
  assert.doesNotMatch(said[0], /rmq topic create/);
});

test("nothing is logged if all topics exist", async () => {
  assert.deepEqual(await logged(() => warnOfUnknownTopics(["A"], new Set(["A"]), "/topics.json", false)), []);
});
