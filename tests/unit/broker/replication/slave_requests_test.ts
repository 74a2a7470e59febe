// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { onSlave, slaveRejection } from "../../../../src/broker/replication/slave_requests.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { REQUEST_TRAITS } from "../../../../src/protocol/request_traits.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { Dispatch } from "../../../../src/remoting/dispatch.ts";
import type { Handler } from "../../../../src/remoting/request.ts";
import { MemoryConnection } from "../../../harness/memory_connection.ts";

const CODES = [
  RequestCode.SEND_MESSAGE_V2,
  RequestCode.END_TRANSACTION,
  RequestCode.POP_MESSAGE,
  RequestCode.ACK_MESSAGE,
  RequestCode.BATCH_ACK_MESSAGE,
  RequestCode.CHANGE_MESSAGE_INVISIBLETIME,
];

test("a slave serves pops, acks and transaction decisions only as acting master, and never sends", async () => {
  let isActing = false;
  const served: [number, Handler][] = CODES.map((code) => [code, () => ({ code: ResponseCode.SUCCESS })]);
  const dispatch = new Dispatch(onSlave(new Map(served), () => isActing));
  const answers = () =>
    Promise.all(
      CODES.map(async (code) => (await new MemoryConnection().ask(dispatch, { code, fields: {} })).code),
    );
  const { SUCCESS, SERVICE_NOT_AVAILABLE: refused, SLAVE_NOT_AVAILABLE } = ResponseCode;
  assert.deepEqual(await answers(), [refused, SLAVE_NOT_AVAILABLE, refused, refused, refused, refused]);
  isActing = true;
  assert.deepEqual(await answers(), [refused, SUCCESS, SUCCESS, SUCCESS, SUCCESS, SUCCESS]);
});

test("a slave runs queries, refuses resets and changes, and acknowledges the deletions that it copies anyway", async () => {
  const own: Handler = () => ({ code: ResponseCode.SUCCESS, remark: "ran" });
  const dispatch = new Dispatch(
    onSlave(new Map([...REQUEST_TRAITS.keys()].map((code) => [code, own])), () => true),
  );
  const expected = {
    handler: /^0 ran/,
    noReset: /^1 Can not reset/,
    noChange: /^1 Can't modify/,
    ignored: /^0 nothing to do/,
    masterOnly: /only its master serves/,
  };
  for (const [code, traits] of REQUEST_TRAITS) {
    const pattern = expected[traits.onSlave as keyof typeof expected];
    if (pattern === undefined) continue;
    const answer = await new MemoryConnection().ask(dispatch, { code, fields: {} });
    assert.match(`${answer.code} ${answer.remark}`, pattern);
  }
  assert.equal(slaveRejection(RequestCode.SEND_MESSAGE).code, ResponseCode.SERVICE_NOT_AVAILABLE);
});
