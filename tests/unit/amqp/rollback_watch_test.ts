// SPDX-License-Identifier: Apache-2.0
/** Which sessions lose their connection. `interop/jms_test.ts` has the case with the real client. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RollbackWatch } from "../../../src/amqp/endpoint/rollback_watch.ts";
import { ManualClock } from "../../harness/manual_clock.ts";

const LEASE_MS = 30_000;

function isClosedAfter(story: string, isQpidJms = true): boolean {
  const clock = new ManualClock();
  const context = { clock, settings: () => ({ amqpLeaseMs: LEASE_MS }) };
  const unsettled = new Map();
  let isClosed = false;
  const watch = new RollbackWatch({ context, isQpidJms, fail: () => isClosed = true }, unsettled);
  const steps = {
    declare: () => watch.onDeclare(),
    work: () => watch.onWork(),
    end: () => watch.stop(),
    prefetch: () => unsettled.set(0, "a").set(1, "b"),
    receive: () => unsettled.delete(0),
  };
  for (const step of story.split(" ")) steps[step]();
  clock.advance(LEASE_MS - 1);
  assert.equal(isClosed, false);
  clock.advance(1);
  return isClosed;
}

for (
  const [session, story, isClosed] of [
    ["rolls back its restored transaction", "declare prefetch declare", true],
    ["rolls back a transaction that was not restored", "prefetch declare", true],
    ["goes on with later messages only", "declare prefetch declare work", true],
    ["receives one of its messages", "declare prefetch declare receive", false],
    ["has worked before its rollback", "declare prefetch work declare", false],
    ["polls an empty queue and rolls back", "declare declare prefetch declare", false],
    ["is only slow", "declare prefetch", false],
    ["has ended", "declare prefetch declare end", false],
  ]
) {
  test(`a session that ${session} ${isClosed ? "loses" : "keeps"} its connection`, () => {
    assert.equal(isClosedAfter(story), isClosed);
    assert.equal(isClosedAfter(story, false), false, "only Qpid JMS is watched");
  });
}
