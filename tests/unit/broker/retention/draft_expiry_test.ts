// SPDX-License-Identifier: Apache-2.0
/** The expiry that a draft gets when it is sent, retried and dead-lettered. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  requireAliveWhenDue,
  withOriginalsExpiry,
  withoutExpiry,
  withSentExpiry,
} from "../../../../src/broker/retention/expiry.ts";
import { parseProperties } from "../../../../src/protocol/message/properties.ts";
import type { MessageRecord } from "../../../../src/protocol/message/record.ts";
import { SysFlag } from "../../../../src/protocol/message/sys_flag.ts";
import type { MessageDraft } from "../../../../src/store/types.ts";
import { draft } from "../../../harness/store.ts";

const { COMPRESSED, EXPIRES } = SysFlag;
const draftWith = (properties: Record<string, string>, sysFlag: number = COMPRESSED) =>
  draft("T", "", { sysFlag, propertyMap: new Map(Object.entries(properties)) });

/** The flags, and the stored properties but for the unique key. */
function stored({ sysFlag, properties, propertyMap }: MessageDraft) {
  assert.deepEqual(parseProperties(properties), propertyMap);
  const { UNIQ_KEY: _, ...others } = Object.fromEntries(propertyMap);
  return [sysFlag, others];
}

test("only a positive whole number is a time to live, and any expiry sets the flag", () => {
  const sent = (properties: Record<string, string>) =>
    stored(withSentExpiry(draftWith(properties), { nowMs: () => 1000 }));
  for (const TTL_MS of ["250", "00250"]) {
    assert.deepEqual(sent({ TTL_MS }), [COMPRESSED | EXPIRES, { EXPIRES_AT_MS: "1250" }]);
  }
  for (const TTL_MS of ["0", "-5", "5s", "1.5"]) assert.deepEqual(sent({ TTL_MS }), [COMPRESSED, { TTL_MS }]);
  assert.deepEqual(sent({ TTL_MS: "9".repeat(30) })[1], { EXPIRES_AT_MS: `${2 ** 52 + 1000}` });
  assert.deepEqual(sent({ EXPIRES_AT_MS: "7" }), [COMPRESSED | EXPIRES, { EXPIRES_AT_MS: "7" }]);
});

test("a delayed message must outlive its delay, and the error names both times", () => {
  const check = (expiresMs: number, dueMs: number) => () =>
    requireAliveWhenDue(draftWith({ EXPIRES_AT_MS: `${expiresMs}` }), 1000, dueMs);
  check(1501, 1500)();
  check(900, 1000)();
  assert.throws(check(1500, 1500), /ends in 500 ms, before its delay of 500 ms/);
  assert.throws(check(900, 1001), /ends in 0 ms, before its delay of 1 ms/);
});

test("a retry carries its original's store time only if that topic has a retention", () => {
  const rules = { msOf: (topic: string) => topic === "Plain" ? undefined : 5000 };
  const retryOf = (topic: string, properties = {}) =>
    stored(
      withOriginalsExpiry(draftWith(properties), { topic, storeTimestampMs: 7 } as MessageRecord, rules),
    );
  const marked = [COMPRESSED | EXPIRES, { ORIGIN_STORE_TIME: "7" }];
  assert.deepEqual([retryOf("Kept"), retryOf("Plain", { ORIGIN_STORE_TIME: "1" })], [marked, marked]);
  for (const topic of ["Plain", "%DLQ%G", "%RETRY%G"]) assert.deepEqual(retryOf(topic), [COMPRESSED, {}]);
  assert.deepEqual(retryOf("%RETRY%G", { ORIGIN_STORE_TIME: "1" })[1], { ORIGIN_STORE_TIME: "1" });
});

test("a dead letter loses each kind of expiry, and nothing else", () => {
  for (const name of ["EXPIRES_AT_MS", "ORIGIN_STORE_TIME"]) {
    assert.deepEqual(stored(withoutExpiry(draftWith({ [name]: "1", own: "x" }, COMPRESSED | EXPIRES))), [
      COMPRESSED,
      { own: "x" },
    ]);
  }
  const plain = draftWith({});
  assert.equal(withoutExpiry(plain), plain);
});
