// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { afterEach, test } from "node:test";
import { type RunningBroker, startBroker } from "../../../../../src/broker/broker.ts";
import type { Operations, SendResult } from "../../../../../src/broker/operations.ts";
import { decodeSendV2, type SendRequest } from "../../../../../src/protocol/headers/send.ts";
import { parseOffsetMessageId } from "../../../../../src/protocol/message/message_id.ts";
import { encodeProperties } from "../../../../../src/protocol/message/properties.ts";
import { CURRENT_VERSION } from "../../../../../src/protocol/version.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { memoryBrokerConfig, NO_SLAVES } from "../../../../harness/memory_broker.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";
import { MemoryFiles } from "../../../../harness/memory_files.ts";
import { sendRequest } from "../../../../harness/requests.ts";
import fc from "../../../../harness/fast_check.ts";

const connection = new MemoryConnection();
const PLAIN = decodeSendV2(sendRequest({ topic: "T", properties: { UNIQ_KEY: "id" } }).fields);
const brokers: RunningBroker[] = [];

afterEach(async () => {
  for (const broker of brokers.splice(0)) await broker.stop();
});

/** Starts a broker. @returns a function that sends by the named operation and reports what came of it */
async function sender(name: "send" | "fastSend", pairs: string[]) {
  const { settings, live, blackList } = memoryBrokerConfig(["maxMessageSize=100", ...pairs]);
  const listen = () => Promise.resolve({ port: 10911, close: () => Promise.resolve() });
  let operations!: Operations;
  brokers.push(
    await startBroker({
      settings: () => settings,
      config: live,
      configBlackList: blackList,
      files: new MemoryFiles(),
      clock: new ManualClock(),
      listen,
      replicationNetwork: NO_SLAVES,
      servers: [(given) => (operations = given, listen())],
    }),
  );
  return (send: SendRequest, body: string) =>
    new Promise<SendResult>((answer, fail) =>
      operations[name](send, Buffer.from(body), CURRENT_VERSION, { connection, answer, fail, release() {} })
    ).then((result) => {
      const { outcome, msgId, queueId, queueOffset, transactionId, recallHandle } = result;
      const record = operations.messageAt(parseOffsetMessageId(msgId)!.physicalOffset);
      const seen = { outcome, msgId, queueId, queueOffset, transactionId, recallHandle, record };
      return { seen, isFast: !Object.hasOwn(result, "msgId") };
    }, (error) => ({ seen: String(error), isFast: false }));
}

/** @returns a function that sends by both operations, compares, and tells whether the fast path was taken */
async function pair(...pairs: string[]) {
  const [fast, ordinary] = [await sender("fastSend", pairs), await sender("send", pairs)];
  const same = async (change: Partial<SendRequest>, body = "body") => {
    const { seen, isFast } = await fast({ ...PLAIN, ...change }, body);
    assert.deepEqual(seen, (await ordinary({ ...PLAIN, ...change }, body)).seen);
    return isFast;
  };
  assert.equal(await same({ defaultTopicQueueNums: 1 }), false, "the first send creates the topic");
  return same;
}

test("plain messages take the fast path", async () => {
  const same = await pair();
  assert.ok(await same({}));
  assert.ok(await same({ queueId: -1, flag: 7 }));
  assert.ok(
    await same({ properties: PLAIN.properties + encodeProperties([["KEYS", "a b"], ["TAGS", "t"]]) }),
  );
});

test("a time to live takes the fast path, unless it is not a number or a name is repeated", async () => {
  const same = await pair();
  const withItems = (text: string) => ({ properties: `${text}${PLAIN.properties}TAGS\x01t\x02` });
  for (const ms of ["60000", "70000"]) {
    assert.ok(await same(withItems(`a\x011\x02TTL_MS\x01${ms}\x02b\x012\x02`)));
  }
  assert.ok(!await same(withItems("a\x011\x02TTL_MS\x01never\x02b\x012\x02")));
  assert.ok(!await same(withItems("a\x011\x02TTL_MS\x0160000\x02a\x012\x02")));
});

test("rejections and unusual messages are left to the ordinary operation", async () => {
  const same = await pair();
  const withProperty = (name: string, value: string) => ({
    properties: PLAIN.properties + encodeProperties([[name, value]]),
  });
  const changes = [
    { queueId: 1 },
    { topic: "%RETRY%g" },
    { topic: "SCHEDULE_TOPIC_XXXX" },
    withProperty("DELAY", "1"),
    withProperty("colour", "grün"),
    withProperty("long", "x".repeat(32_740)),
    withProperty("long", "x".repeat(40_000)),
  ];
  for (const change of changes) assert.equal(await same(change), false);
  for (const body of ["", "x".repeat(101)]) assert.equal(await same({}, body), false);
});

test("a read-only broker rejects both", async () => {
  assert.equal(await (await pair("brokerPermission=4"))({}), false);
});

test("both operations agree on arbitrary properties", async () => {
  const same = await pair();
  const name = fc.constantFrom("TAGS", "KEYS", "WAIT", "colour", "CLUSTER", "__SHARDINGKEY", "TTL_MS", "");
  const value = fc.oneof(
    fc.constantFrom("true", "false", "5000"),
    fc.string({ unit: "binary-ascii", maxLength: 5 }),
  );
  let fastCount = 0;
  await fc.assert(
    fc.asyncProperty(fc.array(fc.tuple(name, value), { maxLength: 3 }), async (items) => {
      if (await same({ properties: PLAIN.properties + encodeProperties(items) })) fastCount++;
    }),
    { numRuns: 300 },
  );
  assert.ok(fastCount > 50, `${fastCount}`);
});
