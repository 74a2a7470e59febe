// SPDX-License-Identifier: Apache-2.0
/** Which sessions lose their connection. `interop/jms_test.ts` has the case with the real client. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RollbackWatch } from "../../../src/amqp/endpoint/rollback_watch.ts";
import { ManualClock } from "../../harness/manual_clock.ts";

const LEASE_MS = 30_000;

async function isClosedAfter(story: string, isQpidJms = true): Promise<boolean> {
  const clock = new ManualClock();
  const context = { clock, settings: () => ({ amqpLeaseMs: LEASE_MS }) };
  const unsettled = new Map();
  let isClosed = false;
  const watch = new RollbackWatch({ context, isQpidJms, fail: () => isClosed = true }, unsettled);
  const [link, otherLink] = [{}, {}];
  const steps = {
    declare: () => watch.onDeclare(),
    rollback() {
      watch.onDrain(link);
      watch.onDrain(otherLink);
      watch.onDeclare();
    },
    commit() {
      watch.onCommit();
      watch.onDeclare();
    },
    send: () => watch.onSend(),
    poll: () => watch.onDrain(link),
    pollOther: () => watch.onDrain(otherLink),
    end: () => watch.stop(),
    prefetch: () => unsettled.set(0, { link }).set(1, { link }),
    receive() {
      unsettled.delete(0);
      watch.onSettled(link);
    },
    receiveLater: () => watch.onSettled(link),
    receiveOther: () => watch.onSettled(otherLink),
    wait: () => clock.advance(LEASE_MS),
    waitLess: () => clock.advance(LEASE_MS - 1),
  };
  for (const step of story.split(" ")) steps[step]();
  await Promise.resolve();
  return isClosed;
}

for (
  const [session, story, isClosed] of [
    ["rolls back its restored transaction", "declare prefetch rollback wait", true],
    ["rolls back a transaction that was not restored", "prefetch rollback wait", true],
    ["goes on with later messages only", "declare prefetch rollback receiveLater wait", true],
    ["polls past its messages and commits", "declare prefetch rollback poll commit wait", true],
    ["polls past its messages much later", "declare prefetch rollback send wait poll rollback", true],
    ["still has time", "declare prefetch rollback receiveLater waitLess", false],
    ["receives one of its messages", "declare prefetch rollback receive wait", false],
    ["receives its messages much later", "declare prefetch rollback send wait receive", false],
    [
      "works with its other consumer",
      "declare prefetch rollback send commit receiveOther commit wait",
      false,
    ],
    ["rests after an empty poll of its other consumer", "declare prefetch pollOther rollback wait", false],
    ["keeps rolling back", "declare prefetch rollback rollback wait rollback", false],
    ["has worked before its rollback", "declare prefetch send rollback wait", false],
    ["polls an empty queue and rolls back", "declare poll rollback prefetch rollback wait", false],
    ["is only slow", "declare prefetch wait", false],
    ["has ended", "declare prefetch rollback end wait", false],
  ]
) {
  test(`a session that ${session} ${isClosed ? "loses" : "keeps"} its connection`, async () => {
    assert.equal(await isClosedAfter(story), isClosed);
    assert.equal(await isClosedAfter(story, false), false, "only Qpid JMS is watched");
  });
}
