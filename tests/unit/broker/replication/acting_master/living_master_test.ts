// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  isMasterAt,
  isNamedMasterAt,
} from "../../../../../src/broker/replication/acting_master/living_master.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { RemotingIoError } from "../../../../../src/remoting/errors.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";

const CONFIG = "brokerName=broker-a\nbrokerId=0\nhaListenPort=10912\n";
const ACTIVE = `{"table":{"brokerActive":"true"}}`;

/** A broker with fixed responses; it rejects requests that have none. */
function broker(info: string | undefined, config: string | undefined) {
  const connection = new MemoryConnection({
    onRequest({ code }) {
      const text = code === RequestCode.GET_BROKER_CONFIG ? config : info;
      return text === undefined
        ? { code: ResponseCode.SYSTEM_ERROR, remark: "refused" }
        : { code: ResponseCode.SUCCESS, body: new TextEncoder().encode(text) };
    },
  });
  const request = (_: string, asked: Parameters<typeof connection.request>[0]) =>
    connection.request(asked, 1000);
  return { client: { request }, brokerName: "broker-a" };
}

test("a master is alive if it has the right name and is active", async () => {
  const cases: [info: string | undefined, config: string | undefined, isThere: boolean][] = [
    [ACTIVE, CONFIG, true],
    [`{"table":{}}`, CONFIG, true],
    [`{"table":{"brokerActive":"false"}}`, CONFIG, false],
    [ACTIVE, CONFIG.replace("broker-a", "broker-b"), false],
    [ACTIVE, CONFIG.replace("brokerId=0", "brokerId=1"), false],
    [undefined, CONFIG, false],
    [ACTIVE, undefined, false],
    ["no JSON", CONFIG, false],
  ];
  for (const [info, config, isThere] of cases) {
    assert.equal(await isMasterAt(broker(info, config), "m"), isThere, `${info} ${config}`);
  }
  assert.equal(await isNamedMasterAt(broker(undefined, CONFIG), "m"), true, "it may not have begun its work");
  assert.equal(await isNamedMasterAt(broker(ACTIVE, undefined), "m"), false);
});

test("an unreachable or hanging master is not alive", async () => {
  const request = () => Promise.reject(new RemotingIoError("no answer within 2000 ms"));
  assert.equal(await isMasterAt({ client: { request }, brokerName: "broker-a" }, "m"), false);
});
