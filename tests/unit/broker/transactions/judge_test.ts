// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { halfOf } from "../../../../src/broker/transactions/half.ts";
import { isTooLate, judge, nextLookMs } from "../../../../src/broker/transactions/judge.ts";
import { encodeProperties } from "../../../../src/protocol/message/properties.ts";
import type { MessageRecord } from "../../../../src/protocol/message/record.ts";

const NOW_MS = 1_700_000_000_000;
const SETTINGS = {
  transactionTimeoutMs: 6000,
  transactionCheckMax: 15,
  transactionCheckIntervalMs: 30_000,
  fileReservedHours: 72,
};

function half(ageMs: number, properties: Record<string, string> = {}, storedAgeMs = ageMs) {
  const all = { REAL_TOPIC: "T", REAL_QID: "0", PGROUP: "g", ...properties };
  return halfOf({
    bornTimestampMs: NOW_MS - ageMs,
    storeTimestampMs: NOW_MS - storedAgeMs,
    properties: encodeProperties(Object.entries(all)),
  } as MessageRecord)!;
}

const verdict = (...of: Parameters<typeof half>) => judge(half(...of), NOW_MS, SETTINGS, () => true);

test("a half message is checked once it is older than the timeout", () => {
  assert.equal(verdict(6000), "YOUNG");
  assert.equal(verdict(6001), "ASK");
});

test("a half message without live producers keeps waiting", () => {
  assert.equal(judge(half(3_600_000), NOW_MS, SETTINGS, () => false), "WAIT");
});

test("a half message is given up after the last check, or after the log retention", () => {
  assert.equal(verdict(60_000, { TRANSACTION_CHECK_TIMES: "14" }), "ASK");
  assert.equal(verdict(60_000, { TRANSACTION_CHECK_TIMES: "15" }), "GIVE_UP");
  assert.equal(verdict(60_000, { TRANSACTION_CHECK_TIMES: "what" }), "ASK");
  assert.equal(verdict(72 * 3_600_000 + 1), "GIVE_UP");
  assert.equal(judge(half(72 * 3_600_000 + 1), NOW_MS, SETTINGS, () => false), "GIVE_UP");
});

test("after a long outage, producers have an hour to return", () => {
  const expiredMs = 72 * 3_600_000 + 1;
  const after = (servedMs: number, isOnline: boolean, storedAgeMs: number) =>
    judge(half(expiredMs, {}, storedAgeMs), NOW_MS, SETTINGS, () => isOnline, false, servedMs);
  assert.deepEqual([after(0, false, expiredMs), after(0, true, expiredMs)], ["RENEW", "RENEW"]);
  assert.deepEqual([after(3_599_999, false, 9000), after(3_599_999, true, 9000)], ["WAIT", "ASK"]);
  assert.equal(after(3_600_000, false, 9000), "GIVE_UP");
});

test("every half message is checked at least once", () => {
  const settings = { ...SETTINGS, transactionCheckMax: 0 };
  assert.equal(judge(half(1000), NOW_MS, settings, () => true), "YOUNG");
  assert.equal(judge(half(7000), NOW_MS, settings, () => true), "ASK");
  assert.equal(judge(half(7000, { TRANSACTION_CHECK_TIMES: "1" }), NOW_MS, settings, () => true), "GIVE_UP");
});

test("the immunity time overrides the timeout", () => {
  assert.equal(verdict(9000, { CHECK_IMMUNITY_TIME_IN_SECONDS: "10" }), "WAIT");
  assert.equal(verdict(10_001, { CHECK_IMMUNITY_TIME_IN_SECONDS: "10" }), "ASK");
  assert.equal(verdict(1001, { CHECK_IMMUNITY_TIME_IN_SECONDS: "1" }), "ASK");
  for (const none of ["-1", "soon", ""]) {
    assert.equal(verdict(5000, { CHECK_IMMUNITY_TIME_IN_SECONDS: none }), "YOUNG");
    assert.equal(verdict(7000, { CHECK_IMMUNITY_TIME_IN_SECONDS: none }), "ASK");
  }
});

test("a producer's fast clock does not delay checks", () => {
  assert.equal(verdict(-3_600_000, {}, 1000), "YOUNG");
  assert.equal(verdict(-3_600_000, {}, 7000), "ASK");
});

test("a producer's slow clock causes neither early checks nor giving up", () => {
  assert.equal(verdict(3_600_000, {}, 6000), "YOUNG");
  assert.equal(verdict(3_600_000, {}, 6001), "ASK");
  assert.equal(verdict(3_600_000, { CHECK_IMMUNITY_TIME_IN_SECONDS: "10" }, 9000), "WAIT");
  assert.equal(verdict(3_600_000, { TRANSACTION_CHECK_TIMES: "1" }, 1000), "ASK");
  assert.equal(verdict(100 * 3_600_000, {}, 7000), "ASK");
});

test("after the clock is set back, a half message without an immunity time waits only one round", () => {
  assert.equal(judge(half(-3_600_000), NOW_MS, SETTINGS, () => true, true), "WAIT");
  assert.equal(verdict(-3_600_000), "ASK");
  assert.equal(verdict(-3_600_000, { CHECK_IMMUNITY_TIME_IN_SECONDS: "10" }), "WAIT");
});

test("a waiting half message is revisited when its immunity time or the retention ends", () => {
  assert.equal(
    nextLookMs(half(1000, { CHECK_IMMUNITY_TIME_IN_SECONDS: "10" }), NOW_MS, SETTINGS),
    NOW_MS + 9001,
  );
  assert.equal(nextLookMs(half(7000), NOW_MS, SETTINGS), NOW_MS - 7000 + 72 * 3_600_000 + 1);
});

test("a decision is too late after both the immunity time and the timeout", () => {
  const late = (ageMs: number, immunity?: string, storedAgeMs = ageMs) =>
    isTooLate(
      half(ageMs, immunity === undefined ? {} : { CHECK_IMMUNITY_TIME_IN_SECONDS: immunity }, storedAgeMs),
      NOW_MS,
      6000,
    );
  assert.equal(late(3_600_000), false, "without a time of its own never");
  assert.equal(late(10_000, "10"), false);
  assert.equal(late(10_001, "10"), true);
  assert.equal(late(5999, "1"), false);
  assert.equal(late(6001, "1"), true);
  assert.equal(late(6001, "soon"), true);
  assert.equal(late(3_600_000, "10", 10_000), false, "the producer's clock is behind");
});
