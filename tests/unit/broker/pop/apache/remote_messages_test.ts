// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { remoteMessages } from "../../../../../src/broker/pop/apache/remote_messages.ts";
import { REVIVE_GROUP } from "../../../../../src/broker/pop/apache/revive_log.ts";
import type { CheckPoint } from "../../../../../src/protocol/bodies/check_point.ts";
import type { TopicRouteData } from "../../../../../src/protocol/bodies/topic_route.ts";
import { pullResponse } from "../../../../../src/protocol/headers/pull.ts";
import { measureRecord, writeRecord } from "../../../../../src/protocol/message/record.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import type { OutgoingRequest, Response } from "../../../../../src/remoting/command.ts";
import { RemotingIoError } from "../../../../../src/remoting/errors.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";
import { draft } from "../../../../harness/store.ts";

const CHECK_POINT: CheckPoint = {
  topic: "%RETRY%g_T",
  group: "g",
  queueId: 2,
  startOffset: 5,
  popTimeMs: 1,
  invisibleMs: 1000,
  brokerName: "broker-a",
  offsets: [5],
  acked: 0,
  rePutTimes: 0,
};

function messageAt(queueOffset: number): Uint8Array {
  const fields = draft("T", `m${queueOffset}`);
  const lengths = measureRecord(fields);
  const bytes = Buffer.alloc(lengths.totalBytes);
  writeRecord(bytes, 0, fields, lengths, { queueOffset, physicalOffset: 0, storeTimestampMs: 1 });
  return bytes;
}

function pulled(code: number, minOffset: number, body?: Uint8Array): Response {
  const fields = pullResponse.encode({
    suggestWhichBrokerId: 0,
    nextBeginOffset: 0,
    minOffset,
    maxOffset: 9,
    topicSysFlag: undefined,
    groupSysFlag: undefined,
    forbiddenType: undefined,
  });
  return { code, fields, body };
}

/** @param answers responses by address; members without one are unreachable */
function asking(answers: Record<string, Response>) {
  const asked: [string, Record<string, string>][] = [];
  const route: TopicRouteData = {
    queueDatas: [],
    brokerDatas: [{
      cluster: "C",
      brokerName: "broker-a",
      enableActingMaster: true,
      brokerAddrs: new Map([[1, "slave:1"], [0, "master:1"]]),
    }],
    filterServerTable: new Map(),
  };
  const remote = remoteMessages({
    client: {
      request(address: string, request: OutgoingRequest) {
        asked.push([address, request.fields as Record<string, string>]);
        if (answers[address] === undefined) return Promise.reject(new RemotingIoError("gone"));
        return new MemoryConnection({ onRequest: () => answers[address] }).request(request, 1000);
      },
    },
    route: (topic) => Promise.resolve(topic === "T" ? route : undefined),
  });
  return { remote, asked };
}

test("the master is tried first, then its slaves", async () => {
  const { remote, asked } = asking({ "slave:1": pulled(ResponseCode.SUCCESS, 0, messageAt(5)) });
  const record = await remote(CHECK_POINT, 5);
  assert.equal(new TextDecoder().decode(record!.body), "m5");
  assert.deepEqual(asked.map(([address]) => address), ["master:1", "slave:1"]);
  const [, { topic, queueId, queueOffset, consumerGroup }] = asked[0];
  assert.deepEqual([topic, queueId, queueOffset, consumerGroup], ["%RETRY%g_T", "2", "5", REVIVE_GROUP]);
});

test("a message counts as gone only if the queue starts after it", async () => {
  const gone = asking({ "master:1": pulled(ResponseCode.PULL_OFFSET_MOVED, 6) });
  assert.equal(await gone.remote(CHECK_POINT, 5), undefined);
  const next = asking({ "master:1": pulled(ResponseCode.SUCCESS, 6, messageAt(6)) });
  assert.equal(await next.remote(CHECK_POINT, 5), undefined);
  for (
    const code of [ResponseCode.PULL_OFFSET_MOVED, ResponseCode.PULL_NOT_FOUND, ResponseCode.SYSTEM_BUSY]
  ) {
    const other = pulled(code, code === ResponseCode.PULL_OFFSET_MOVED ? 5 : 6);
    await assert.rejects(asking({ "master:1": other, "slave:1": other }).remote(CHECK_POINT, 5), { code });
  }
  await assert.rejects(asking({}).remote(CHECK_POINT, 5), RemotingIoError);
  await assert.rejects(
    asking({}).remote({ ...CHECK_POINT, brokerName: "broker-x" }, 5),
    /no name server knows/,
  );
});

test("an answer counts only if it is a success and has a message, and a refusal keeps its reason", async () => {
  const refusal = { ...pulled(ResponseCode.SYSTEM_BUSY, 0, messageAt(5)), remark: "busy" };
  for (
    const [answer, message] of [[refusal, "busy"], [
      pulled(ResponseCode.SUCCESS, 0),
      "the broker has no such message",
    ]] as const
  ) {
    await assert.rejects(asking({ "slave:1": answer }).remote(CHECK_POINT, 5), { message });
  }
});
