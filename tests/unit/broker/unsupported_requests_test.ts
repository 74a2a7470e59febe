// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { unsupportedRequestHandlers } from "../../../src/broker/unsupported_requests.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { Dispatch } from "../../../src/remoting/dispatch.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";

test("requests of ACL 1.0 are refused by name", () => {
  const refused = new Set(unsupportedRequestHandlers().map(([code]) => code));
  const codes = [50, 51, 52, 53, 54];
  assert.deepEqual(codes.filter((code) => !refused.has(code)), []);
});

test("each unsupported request code has one handler, which rejects it with a reason", async () => {
  const dispatch = new Dispatch(new Map(unsupportedRequestHandlers()));
  assert.equal(dispatch.codes.length, unsupportedRequestHandlers().length);
  for (const code of dispatch.codes) {
    const { code: answer, remark } = await new MemoryConnection().ask(dispatch, { code });
    assert.notEqual(answer, ResponseCode.SUCCESS);
    assert.match(remark!, /(not support|not enabled|does not)/);
  }
});
