// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { requirePlain, requireSupportedKind } from "../../../../src/broker/send/draft_rules.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { ResponseError } from "../../../../src/protocol/response_error.ts";

interface Kind {
  properties?: Record<string, string>;
  sysFlag?: number;
  reconsumeTimes?: number;
}

/** The response code for a message of this kind. */
function codeFor({ properties = {}, sysFlag = 0, reconsumeTimes = 0 }: Kind): number {
  try {
    requireSupportedKind(sysFlag, reconsumeTimes, new Map(Object.entries(properties)));
    return 0;
  } catch (error) {
    assert.ok(error instanceof ResponseError);
    return error.code;
  }
}

describe("requireSupportedKind()", () => {
  test("accepts plain and delayed messages, with any compression or host flags", () => {
    for (const sysFlag of [0, 0x1, 0x2, 0x10, 0x20, 0x100, 0x701]) {
      assert.equal(codeFor({ sysFlag }), ResponseCode.SUCCESS);
    }
    assert.equal(codeFor({ properties: { DELAY: "3", TAGS: "a", TRAN_MSG: "false" } }), ResponseCode.SUCCESS);
  });

  test("accepts half messages that have TRAN_MSG", () => {
    for (const TRAN_MSG of ["true", "True", "TRUE"]) {
      assert.equal(codeFor({ properties: { TRAN_MSG }, sysFlag: 4 }), ResponseCode.SUCCESS);
    }
    for (const sysFlag of [4, 8, 12, 0x14]) assert.equal(codeFor({ sysFlag }), ResponseCode.MESSAGE_ILLEGAL);
  });

  test("accepts a transactional message as a retry only with a delay and a retry count", () => {
    const retry = { properties: { DELAY: "3" }, sysFlag: 8, reconsumeTimes: 1 };
    assert.equal(codeFor(retry), ResponseCode.SUCCESS);
    assert.equal(codeFor({ ...retry, reconsumeTimes: 0 }), ResponseCode.MESSAGE_ILLEGAL);
    assert.equal(codeFor({ ...retry, properties: {} }), ResponseCode.MESSAGE_ILLEGAL);
    assert.equal(codeFor({ ...retry, properties: { DELAY: "0" } }), ResponseCode.MESSAGE_ILLEGAL);
  });

  test("rejects several queues and inner batches with MESSAGE_ILLEGAL", () => {
    for (const name of ["INNER_MULTI_DISPATCH", "INNER_NUM"]) {
      assert.equal(codeFor({ properties: { [name]: "1" } }), ResponseCode.MESSAGE_ILLEGAL, name);
    }
    for (const sysFlag of [0x40, 0x80]) assert.equal(codeFor({ sysFlag }), ResponseCode.MESSAGE_ILLEGAL);
  });

  test("rejects a delay level that is not a number with MESSAGE_ILLEGAL", () => {
    assert.equal(codeFor({ properties: { DELAY: "soon" } }), ResponseCode.MESSAGE_ILLEGAL);
  });
});

test("requirePlain() rejects delay levels above 0, times of delivery, and half messages", () => {
  const check = (properties: Record<string, string>) => requirePlain(new Map(Object.entries(properties)));
  check({});
  check({ DELAY: "0", TRAN_MSG: "false" });
  check({ DELAY: "-1" });
  assert.throws(() => check({ DELAY: "1" }), ResponseError);
  assert.throws(() => check({ TRAN_MSG: "true" }), ResponseError);
  for (const name of ["TIMER_DELAY_SEC", "TIMER_DELAY_MS", "TIMER_DELIVER_MS"]) {
    assert.throws(() => check({ [name]: "1" }), ResponseError);
  }
});
