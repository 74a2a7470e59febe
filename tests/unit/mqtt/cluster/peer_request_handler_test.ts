// SPDX-License-Identifier: Apache-2.0
/** A master takes questions while it is open, unless it stands apart. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { PeerRequestHandler } from "../../../../src/mqtt/cluster/peer_request_handler.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { turns } from "../../../harness/until.ts";
import { ListedLog, recorder, settingsOf } from "./parts.ts";

const READ = { cluster: "prod", from: "a", to: "b", ask: "read", sinceMs: 1, ignored: [], unreadable: [] };

function opened(settings = {}) {
  const store = new ListedLog();
  store.add({ storeTimestampMs: 0 });
  const mqttMaster: { answer?: (request: object) => Promise<{ code: number; fields: { answer: string } }> } =
    {};
  const topics = { table: new Map(), onChange() {} };
  const broker = {
    clock: recorder().clock,
    store,
    mqttMaster,
    topics,
    settings: settingsOf(settings),
    access: {},
  };
  const handler = new PeerRequestHandler(broker as never);
  handler.open();
  const read = (waits: boolean) =>
    mqttMaster.answer!({ body: Buffer.from(JSON.stringify({ ...READ, waits })), release() {} });
  return { handler, store, mqttMaster, read };
}

test("a run begins at the end of the log, and its close answers the reads that wait", async () => {
  const { handler, store, mqttMaster, read } = opened();
  const { runMs, fromOffset } = JSON.parse((await read(false)).fields.answer);
  assert.deepEqual([runMs, fromOffset], [1_000_000, store.maxPhysicalOffset]);
  const waiting = read(true);
  await turns(1);
  await handler.close();
  assert.deepEqual([(await waiting).code, mqttMaster.answer], [ResponseCode.SUCCESS, undefined]);
});

test("a master with mqttClusterEnable=false answers like one that lacks the request", async () => {
  const { handler, read } = opened({ mqttCluster: false });
  assert.equal((await read(false)).code, ResponseCode.REQUEST_CODE_NOT_SUPPORTED);
  await handler.close();
});
