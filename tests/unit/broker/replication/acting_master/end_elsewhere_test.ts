// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { endElsewhere } from "../../../../../src/broker/replication/acting_master/end_elsewhere.ts";
import { endTransactionHandlers } from "../../../../../src/broker/transactions/end_transaction.ts";
import { offsetMessageId } from "../../../../../src/protocol/message/message_id.ts";
import { encodeProperties } from "../../../../../src/protocol/message/properties.ts";
import type { MessageRecord } from "../../../../../src/protocol/message/record.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import type { OutgoingRequest } from "../../../../../src/remoting/command.ts";
import { Dispatch } from "../../../../../src/remoting/dispatch.ts";
import { RemotingIoError } from "../../../../../src/remoting/errors.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";
import { draft } from "../../../../harness/store.ts";

const HALF = {
  ...draft("RMQ_SYS_TRANS_HALF_TOPIC", "x"),
  queueOffset: 7,
  physicalOffset: 4000,
  totalBytes: 100,
  storeTimestampMs: 1,
  properties: encodeProperties([["REAL_TOPIC", "T"], ["REAL_QID", "0"], ["PGROUP", "p"]]),
} as unknown as MessageRecord;

function asking(answer: number | Error, isHandedOver = true) {
  const sent: [string, Record<string, string>][] = [];
  const end = endElsewhere({
    store: { readMessage: (offset) => offset === 4000 ? HALF : undefined },
    placeOf: (queueOffset) =>
      isHandedOver && queueOffset === 7
        ? {
          address: "b:1",
          fields: {
            msgId: offsetMessageId({ ip: Uint8Array.of(10, 0, 0, 2), port: 1 }, 9000),
            queueId: "0",
            queueOffset: "3",
          },
        }
        : undefined,
    client: {
      request(address: string, request: OutgoingRequest) {
        sent.push([address, request.fields as Record<string, string>]);
        if (answer instanceof Error) return Promise.reject(answer);
        return new MemoryConnection({ onRequest: () => ({ code: answer }) }).request(request, 1000);
      },
    },
  });
  const dispatch = new Dispatch(new Map(endTransactionHandlers(end, [])));
  const ask = async (given: Record<string, string> = {}) => {
    const fields = {
      producerGroup: "p",
      tranStateTableOffset: "7",
      commitLogOffset: "4000",
      commitOrRollback: "8",
      fromTransactionCheck: "false",
      msgId: "KEY",
      ...given,
    };
    return (await new MemoryConnection().ask(dispatch, { code: RequestCode.END_TRANSACTION, fields })).code;
  };
  return { ask, sent };
}

test("a decision is forwarded with the half message's offsets on the other broker", async () => {
  const { ask, sent } = asking(ResponseCode.SUCCESS);
  assert.equal(await ask(), ResponseCode.SUCCESS);
  const [[address, { tranStateTableOffset, commitLogOffset, commitOrRollback, producerGroup, msgId }]] = sent;
  assert.equal(address, "b:1");
  assert.deepEqual([tranStateTableOffset, commitLogOffset, commitOrRollback], ["3", "9000", "8"]);
  assert.deepEqual([producerGroup, msgId], ["p", "KEY"]);
});

test("a decision is rejected if its half message is unknown, another group's, or not forwarded yet", async () => {
  const refused = ResponseCode.SLAVE_NOT_AVAILABLE;
  const { ask, sent } = asking(ResponseCode.SUCCESS);
  for (
    const [name, value] of [["commitLogOffset", "5"], ["tranStateTableOffset", "8"], ["producerGroup", "q"]]
  ) {
    assert.equal(await ask({ [name]: value }), refused);
  }
  assert.equal(sent.length, 0);
  assert.equal(await asking(ResponseCode.SUCCESS, false).ask(), refused);
});

test("an error of the other broker or of the connection is passed on", async () => {
  assert.equal(await asking(ResponseCode.ILLEGAL_OPERATION).ask(), ResponseCode.ILLEGAL_OPERATION);
  assert.equal(await asking(new RemotingIoError("gone")).ask(), ResponseCode.SYSTEM_ERROR);
});
