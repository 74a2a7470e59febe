// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { GRPC_ADDRESS, type Operations } from "../../../src/broker/operations.ts";
import { brokerBackend } from "../../../src/grpc/backend.ts";
import { GrpcEndpoints } from "../../../src/grpc/messaging/cluster.ts";
import { encodeJson } from "../../../src/protocol/java_json.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { ManualClock } from "../../harness/manual_clock.ts";

test("a broker routes a topic that it lacks, even if its master does not respond", async () => {
  const clock = new ManualClock();
  let isSilent = false;
  const body = encodeJson({
    table: { [GRPC_ADDRESS]: "127.0.0.1:2" },
    attributes: { "message.type": "FIFO" },
  });
  const local = {
    clock,
    settings: () => ({ brokerName: "a" }),
    address: () => "a",
    topics: new Map(),
    route: () =>
      Promise.resolve({
        queueDatas: [{ brokerName: "b", perm: 6, readQueueNums: 1, writeQueueNums: 1 }],
        brokerDatas: [{ brokerName: "b", brokerAddrs: new Map([[0, "127.0.0.1:1"]]) }],
      }),
    askBroker: () =>
      isSilent
        ? Promise.reject(new Error("timed out"))
        : Promise.resolve({ code: ResponseCode.SUCCESS, body }),
  };
  const cluster = new GrpcEndpoints(brokerBackend(local as unknown as Operations));
  const route = async () => ({
    ports: (await cluster.mastersOf("t")).map(({ endpoint }) => endpoint.port),
    type: (await cluster.configOf("t"))?.attributes.get("message.type"),
  });
  assert.deepEqual(await route(), { ports: [2], type: "FIFO" });
  isSilent = true;
  clock.advance(10_000);
  assert.deepEqual(await route(), { ports: [2], type: undefined });
});
