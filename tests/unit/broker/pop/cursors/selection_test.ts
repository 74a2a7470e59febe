// SPDX-License-Identifier: Apache-2.0
/** Which messages of a queue one pop gets. Leases are due at 1000, and so have ended unless a test says otherwise. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Lease, waitingLease } from "../../../../../src/broker/pop/cursors/lease.ts";
import {
  MAX_DISTANCE,
  type Offer,
  Selection,
  type SelectionRules,
} from "../../../../../src/broker/pop/cursors/selection.ts";
import { cursorWith, lease } from "./leases.ts";

const FRESH = lease({ token: 8, dueMs: 9000, isAtLimit: false });
const running = (more: Partial<Lease> = {}) => lease({ dueMs: 5000, ...more });

function selecting(pending: Record<number, Lease>, rules: Partial<SelectionRules> = {}): Selection {
  return new Selection(cursorWith(pending), {
    order: "KEY",
    attemptId: undefined,
    isInPlace: true,
    takesNew: true,
    room: 4,
    isOneKey: false,
    maxAttempts: undefined,
    takesSuspect: true,
    nowMs: 1000,
    ...rules,
  });
}

function offer(offset: number, key = 0, more: Partial<Offer> = {}): Offer {
  return { offset, key, earlierCount: 0, wasSilent: false, expiryMs: undefined, ...more };
}

const outlookOf = ({ plan, wantsNew, isBlocked }: Selection) => [plan, wantsNew, isBlocked];
const tokensOf = (selection: Selection) =>
  selection.leases().map(([offset, { token }]) => `${offset}:${token}`);

test("an unordered pop gets messages whose lease has ended only where they are retried in place", () => {
  const pending = { 0: lease(), 1: running(), 2: lease() };
  const outlook = (rules: object) => outlookOf(selecting(pending, { order: "NONE", ...rules }));
  assert.deepEqual(outlook({ isInPlace: false }), [[], true, false]);
  assert.deepEqual(outlook({ isInPlace: false, takesNew: false }), [[], false, true]);
  assert.deepEqual(outlook({ room: 3 }), [[0, 2], true, false]);
  assert.deepEqual(outlook({ room: 2 }), [[0, 2], false, false]);
  assert.deepEqual(outlook({ room: 0 }), [[0], false, false]);
});

test("a pop in the order of the queue waits for every lease but those of the pop that it repeats", () => {
  const pending = { 0: running({ attemptId: "a" }), 3: running({ attemptId: "a" }), 4: lease() };
  const outlook = (rules: object) => outlookOf(selecting(pending, { order: "QUEUE", ...rules }));
  assert.deepEqual(outlook({ attemptId: "b" }), [[], false, true]);
  assert.deepEqual(outlook({ attemptId: "a" }), [[0, 3, 4], true, false]);
  assert.deepEqual(outlook({ attemptId: "a", room: 2 }), [[0, 3], false, false]);
  assert.deepEqual(outlook({ attemptId: "a", room: 0 }), [[0], false, false]);
  const selection = selecting(pending, { order: "QUEUE", attemptId: "a" });
  assert.deepEqual([0, 3, 4].map((one) => selection.offerPending(offer(one), FRESH)), [0, 0, 1]);
  assert.equal(selection.offerNew(offer(5), FRESH), 0);
  assert.deepEqual([selection.offerNew(offer(6), FRESH), selection.stopOffset], [undefined, 6]);
});

test("nothing overtakes a message that could not be read", () => {
  const whole = selecting({ 0: lease(), 1: lease() }, { order: "QUEUE" });
  whole.omit(0);
  assert.deepEqual([whole.offerPending(offer(1), FRESH), whole.offerNew(offer(2), FRESH)], [
    undefined,
    undefined,
  ]);
  const byKey = selecting({ 0: waitingLease(1), 1: waitingLease(1), 2: waitingLease(2) });
  byKey.omit(0);
  assert.deepEqual([byKey.offerPending(offer(1, 1), FRESH), byKey.offerPending(offer(2, 2), FRESH)], [
    undefined,
    0,
  ]);
});

test("a pop by key waits for the whole queue while a pending message has no key", () => {
  assert.deepEqual(outlookOf(selecting({ 0: running(), 1: waitingLease(1) })), [[], false, true]);
});

test("a pop by key fills its room line after line, oldest first", () => {
  const pending = { ...[1, 2, 1, 2, 3, 2].map((key) => waitingLease(key)) };
  assert.deepEqual(selecting(pending).plan, [0, 1, 2, 3]);
  assert.deepEqual(selecting(pending, { room: 3 }).plan, [0, 1, 2]);
  assert.deepEqual(outlookOf(selecting(pending, { isOneKey: true })), [[0, 2], false, false]);
  const many = { ...Array.from({ length: 70 }, (_, at) => waitingLease(at + 1)) };
  assert.equal(selecting(many, { room: 100 }).plan.length, 64);
});

test("a repeated pop by key gets back the lines that it alone holds", () => {
  const pending = {
    0: running({ key: 1, attemptId: "a" }),
    1: running({ key: 1, attemptId: "a" }),
    2: running({ key: 2, attemptId: "a" }),
    3: running({ key: 2, attemptId: "b" }),
  };
  assert.deepEqual(selecting(pending, { attemptId: "a" }).plan, [0, 1]);
});

test("after a failure the first message of a key comes alone, and only it counts an attempt", () => {
  const selection = selecting({
    0: lease({ key: 1 }),
    1: lease({ key: 1, attempts: 2 }),
    2: waitingLease(1),
  });
  assert.deepEqual([selection.plan, selection.offerPending(offer(0, 1), FRESH)], [[0], 1]);
  assert.deepEqual([selection.offerNew(offer(3, 1), FRESH), selection.offerNew(offer(4, 2), FRESH)], [
    undefined,
    0,
  ]);
  assert.deepEqual(selection.leases(), [
    [0, { ...FRESH, key: 1, attempts: 1 }],
    [1, waitingLease(1, 2)],
    [3, waitingLease(1)],
    [4, { ...FRESH, key: 2 }],
  ]);
});

test("new messages of a busy key wait, and take over no attempts from the one before", () => {
  const last = waitingLease(1);
  const selection = selecting({
    0: running({ key: 1 }),
    1: last,
    2: running({ key: 2 }),
    3: waitingLease(2, 5),
  });
  for (const [offset, key] of [[4, 1], [5, 2], [6, 2]]) selection.offerNew(offer(offset, key), FRESH);
  const [first, second, third] = selection.leases().map(([, one]) => one);
  assert.ok(first === last && second === third, "they share their leases");
  assert.deepEqual([second, selection.stopOffset], [waitingLease(2), Infinity]);
});

test("a pop of one key sets the others aside until it is full", () => {
  const selection = selecting({}, { isOneKey: true, room: 2 });
  for (const [offset, key] of [1, 2, 1, 2].entries()) selection.offerNew(offer(offset, key), FRESH);
  assert.deepEqual([tokensOf(selection), selection.stopOffset], [["0:8", "1:0", "2:8"], 3]);
  assert.equal(selection.isComplete, true);
});

test("a response spans no more offsets than a batch ack can name", () => {
  const far = 10 + MAX_DISTANCE;
  assert.deepEqual(selecting({ 10: lease(), [far]: lease(), [far + 1]: lease() }, { order: "NONE" }).plan, [
    10,
    far,
  ]);
  const selection = selecting({}, { order: "NONE" });
  const got = [10, far, far + 1].map((one) => selection.offerNew(offer(one), FRESH));
  assert.deepEqual([got, selection.stopOffset, selection.isComplete], [[0, 0, undefined], far + 1, false]);
});

test("a lease notes the last attempt and the expiry, and is shared otherwise", () => {
  const selection = selecting({}, { order: "NONE", maxAttempts: 3 });
  selection.offerNew(offer(0, 0, { earlierCount: 1 }), FRESH);
  selection.offerNew(offer(1, 0, { earlierCount: 2 }), FRESH);
  selection.offerNew(offer(2, 0, { expiryMs: 77 }), FRESH);
  const [plain, atLimit, expiring] = selection.leases().map(([, one]) => one);
  assert.equal(plain, FRESH);
  assert.deepEqual([atLimit, expiring], [{ ...FRESH, isAtLimit: true }, { ...FRESH, expiryMs: 77 }]);
});

test("a pending suspect comes alone, or is left for another pop", () => {
  const suspect = lease({ key: 1, attempts: 2, awaitsReport: true });
  const alone = selecting({ 0: suspect, 1: waitingLease(2) }, { maxAttempts: 3 });
  assert.deepEqual([alone.plan, alone.offerPending(offer(0, 1), FRESH)], [[0], 2]);
  assert.deepEqual([alone.hasSuspect, alone.isComplete, alone.hasLeftSuspect], [true, true, false]);
  assert.equal(alone.offerNew(offer(2, 3), FRESH), undefined);
  const refused = selecting({ 0: suspect, 1: waitingLease(2) }, { maxAttempts: 3, takesSuspect: false });
  assert.deepEqual([refused.plan, refused.hasLeftSuspect, refused.hasSuspect], [[1], true, false]);
  const second = selecting({ 0: waitingLease(2), 1: suspect }, { maxAttempts: 3 });
  assert.deepEqual([second.plan, second.hasLeftSuspect], [[0], true]);
  assert.deepEqual(
    selecting({ 0: suspect, 1: waitingLease(2) }).plan,
    [0, 1],
    "without a limit there is none",
  );
});

test("a suspect from a retry topic joins no other message", () => {
  const suspect = { earlierCount: 3, wasSilent: true };
  const first = selecting({}, { order: "NONE", maxAttempts: 3 });
  assert.deepEqual([first.offerNew(offer(0, 0, suspect), FRESH), first.hasSuspect], [-1, true]);
  assert.deepEqual(first.leases(), [[0, { ...FRESH, isAtLimit: true }]]);
  const second = selecting({}, { order: "NONE", maxAttempts: 3 });
  second.offerNew(offer(0), FRESH);
  assert.deepEqual([second.offerNew(offer(1, 0, suspect), FRESH), second.hasLeftSuspect], [undefined, true]);
});

test("the index reports each ended lease once, and keeps last attempts until they are finished", () => {
  const inherited = { untilMs: 0 };
  const cursor = cursorWith({
    0: lease({ inherited }),
    1: lease({ dueMs: 3000, isLast: true, attemptId: "a" }),
  });
  const lines = cursor.linesAt(0, false);
  inherited.untilMs = 2000;
  const at = (nowMs: number) => {
    lines.passTime(nowMs);
    return [lines.takeEnded(), lines.nextDueMs, lines.readyCount, [...lines.spent]];
  };
  assert.deepEqual(at(1000), [false, 2000, 0, []]);
  assert.deepEqual([undefined, "a", "b"].map((id) => lines.isBusyFor(id)), [true, false, true]);
  assert.deepEqual([at(2000), at(2001)], [[true, 3000, 1, []], [false, 3000, 1, []]]);
  assert.equal(lines.isBusyFor(undefined), false);
  assert.deepEqual(at(3000), [true, Infinity, 2, [1]]);
  cursor.raise(2);
  assert.deepEqual([at(3000), lines.isBusyFor("a")], [[false, Infinity, 0, []], true]);
});

test("a message that gets a key joins that line at its place", () => {
  const cursor = cursorWith({ ...[1, 0, 1, 2].map((key) => waitingLease(key)) });
  const lines = cursor.linesAt(0, true);
  const ready = () =>
    [...lines.ready()].map((line) => Array.from({ length: line.size }, (_, at) => line.at(at)));
  cursor.hold(1, waitingLease(1));
  assert.deepEqual([ready(), lines.ofKey(0)], [[[0, 1, 2], [3]], undefined]);
  cursor.finish(1);
  assert.deepEqual(ready(), [[0, 2], [3]]);
  cursor.hold(4, waitingLease(1));
  cursor.raise(3);
  assert.deepEqual(ready(), [[3], [4]]);
});

test("a pop that may take no suspect looks at 64 lines, and no further", () => {
  for (const [suspectCount, plan] of [[63, [63]], [64, []]] as const) {
    const suspects = Array.from(
      { length: suspectCount },
      (_, at) => lease({ key: at + 1, awaitsReport: true }),
    );
    const pending = { ...[...suspects, waitingLease(100)] };
    const selection = selecting(pending, { maxAttempts: 2, takesSuspect: false });
    assert.deepEqual([selection.plan, selection.hasLeftSuspect], [plan, true]);
  }
});

test("a free line takes its turn by its oldest message that is still pending", () => {
  const cursor = cursorWith({
    0: waitingLease(1),
    1: waitingLease(2),
    2: waitingLease(1),
    3: waitingLease(1),
  });
  const firsts = () => [...cursor.linesAt(0, true).ready()].map((line) => line.at(0));
  const orders = [9, 3, 0, 1].map((finished) => (cursor.finish(finished), firsts()));
  assert.deepEqual(orders, [[0, 1], [0, 1], [1, 2], [2]]);
});

test("a pop by key takes a whole line that only waited, and new messages of its key behind it", () => {
  const selection = selecting({ 0: waitingLease(1, 2), 1: waitingLease(1, 1) });
  const attempts = [
    selection.offerPending(offer(0, 1), FRESH),
    selection.offerPending(offer(1, 1), FRESH),
    selection.offerNew(offer(2, 1), FRESH),
  ];
  assert.deepEqual([attempts, tokensOf(selection)], [[2, 1, 0], ["0:8", "1:8", "2:8"]]);
});

test("a repeated pop by key gets its whole line back without an attempt, even a message that would be a suspect", () => {
  const held = running({ key: 1, attemptId: "a", attempts: 2, awaitsReport: true });
  const selection = selecting({ 0: held, 1: held, 2: waitingLease(2) }, { attemptId: "a", maxAttempts: 3 });
  assert.deepEqual([
    selection.plan,
    [0, 1].map((one) => selection.offerPending(offer(one, 1), FRESH)),
    selection.hasSuspect,
  ], [[0, 1, 2], [2, 2], false]);
});

test("a new message waits behind the pending ones of its line that the pop has not taken", () => {
  const whole = selecting({ 0: lease(), 1: lease() }, { order: "QUEUE" });
  whole.offerPending(offer(0), FRESH);
  assert.deepEqual([whole.offerNew(offer(2), FRESH), whole.stopOffset, tokensOf(whole)], [undefined, 2, [
    "0:8",
  ]]);
  const unordered = selecting({ 0: lease(), 1: lease() }, { order: "NONE" });
  unordered.omit(0);
  assert.deepEqual([unordered.offerPending(offer(1), FRESH), unordered.offerNew(offer(2), FRESH)], [1, 0]);
});

test("in the order of a whole queue, a suspect behind another message ends the response, and counts its earlier attempts", () => {
  const pending = { 0: lease(), 1: lease({ awaitsReport: true }), 2: lease() };
  const offered = (earlierCount: number) => {
    const selection = selecting(pending, { order: "QUEUE", maxAttempts: 4 });
    return [
      [0, 1, 2].map((one) => selection.offerPending(offer(one, 0, { earlierCount }), FRESH)),
      selection.hasLeftSuspect,
    ];
  };
  assert.deepEqual([offered(0), offered(1)], [[[1, 1, 1], false], [[1, undefined, undefined], true]]);
});

test("a suspect's attempt goes on from those before its queue, up to the last", () => {
  const attemptsOf = (earlierCount: number) =>
    selecting({ 0: lease({ attempts: 1, awaitsReport: true }) }, { order: "QUEUE", maxAttempts: 6 })
      .offerPending(offer(0, 0, { earlierCount }), FRESH);
  assert.deepEqual([1, 3, 4].map(attemptsOf), [2, 2, 1]);
});

test("a retry that was silent early, or whose pop has no limit, is no suspect", () => {
  const isSuspect = (maxAttempts: number | undefined, earlierCount: number) => {
    const selection = selecting({}, { order: "NONE", maxAttempts });
    selection.offerNew(offer(0, 0, { earlierCount, wasSilent: true }), FRESH);
    return selection.hasSuspect;
  };
  assert.deepEqual([isSuspect(4, 2), isSuspect(4, 1), isSuspect(undefined, 9)], [true, false, false]);
});
