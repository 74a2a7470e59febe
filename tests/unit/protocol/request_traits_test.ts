// SPDX-License-Identifier: Apache-2.0
/** The bounds that the table of requests declares hold on every kind of server. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { deflateSync } from "node:zlib";
import { decodeClientList } from "../../../src/protocol/bodies/connected_clients.ts";
import { decodeJmsCommit } from "../../../src/protocol/bodies/jms_commit.ts";
import { decodeRegisterBroker } from "../../../src/protocol/bodies/register_broker.ts";
import { decodeConsumerStatus } from "../../../src/protocol/bodies/reset_offset.ts";
import { REQUEST_NAMES, RequestCode } from "../../../src/protocol/request_code.ts";
import { codesWith, REQUEST_TRAITS } from "../../../src/protocol/request_traits.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { Version } from "../../../src/protocol/version.ts";
import { grpcTest } from "../grpc/world.ts";
import { connect, openPort } from "../proxy/remoting/world.ts";

/** Valid JSON with more values than any bound allows. */
const FLOOD = Buffer.from(`{"places":[${"0,".repeat(1_500_000)}0]}`);
const TOO_MANY = /has more than \d+ values/;

function withLength(piece: Buffer): Buffer {
  const length = Buffer.alloc(4);
  length.writeUInt32BE(piece.length);
  return Buffer.concat([length, piece]);
}

async function assertRefused(client, request, reason: RegExp): Promise<void> {
  const { code, remark } = await client.ask(request);
  assert.match(remark ?? "", reason, REQUEST_NAMES.get(request.code));
  assert.equal(code, ResponseCode.INVALID_PARAMETER);
}

test("every request code has its own row", () => {
  assert.equal(REQUEST_TRAITS.size, Object.keys(RequestCode).length);
});

grpcTest("a broker refuses oversized bodies of rmq's own requests, and of settings", [], async (world) => {
  const broker = connect(world, world.cluster.broker.address);
  for (const code of [RequestCode.FIND_JMS_HOLDERS, RequestCode.UPDATE_QUOTA, RequestCode.ASK_MQTT_MASTER]) {
    await assertRefused(broker, { code, fields: { consumerGroup: "g" }, body: FLOOD }, TOO_MANY);
  }
  for (const code of [RequestCode.UPDATE_BROKER_CONFIG, RequestCode.UPDATE_COLD_DATA_FLOW_CTR_CONFIG]) {
    await assertRefused(broker, { code, body: Buffer.alloc(2 << 20, "\n") }, /more than 1048576 bytes/);
  }
});

grpcTest("brokers, name servers and proxies refuse a flood of values in any JSON body", [], async (world) => {
  const { broker, nameServer } = world.cluster;
  for (const { address } of [broker, nameServer, await openPort(world)]) {
    const client = connect(world, address);
    for (const code of codesWith("body", "json", "jsonTexts", "jsonTable")) {
      // A registration can't evade its bound by claiming to be compressed.
      await assertRefused(client, { code, fields: { compressed: "true" }, body: FLOOD }, TOO_MANY);
    }
  }
});

test("JSON inside a binary body, and in a client's response, is bounded", () => {
  assert.throws(() => decodeJmsCommit(withLength(FLOOD)), TOO_MANY);
  assert.throws(() => decodeJmsCommit(withLength(Buffer.from(`{"sends":[\n${FLOOD}\n]}`))), TOO_MANY);
  assert.throws(() => decodeRegisterBroker(deflateSync(withLength(FLOOD)), true, Version.V5_0_0), TOO_MANY);
  assert.throws(() => decodeConsumerStatus(FLOOD), TOO_MANY);
  assert.throws(() => decodeClientList(FLOOD), TOO_MANY);
});
