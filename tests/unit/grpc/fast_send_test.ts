// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { create, toBinary } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { FastGrpcSends } from "../../../src/grpc/messaging/fast_send.ts";
import { requireRecord } from "../../../src/protocol/message/records.ts";
import { MessageStore } from "../../../src/store/message_store.ts";
import { frame, METHODS, type TestClient } from "./client.ts";
import { createTopic, grpcTest } from "./world.ts";
import fc from "../../harness/fast_check.ts";

/** Field 15 with the value 1. Servers ignore it, but a request that has it is not plain. */
const UNKNOWN_FIELD = Uint8Array.of(15 << 3, 1);

const rarely = <T>(usual: fc.Arbitrary<T>, ...odd: T[]) =>
  fc.oneof({ weight: 14, arbitrary: usual }, { weight: 1, arbitrary: fc.constantFrom(...odd) });
const texts = rarely(fc.stringMatching(/^[!-{][ -{]{0,12}$/), "", " ", " a", "a|b", "名", "a\x01b", "\x7f");
const propertyNames = rarely(
  texts,
  "TAGS",
  "__SHARDINGKEY",
  "TRACE_CONTEXT",
  "CHECK_IMMUNITY_TIME_IN_SECONDS",
);
const messages = fc.record({
  topic: rarely(fc.constant({ name: "mixed" }), { name: "normal" }, { name: "none" }, { name: "a b" }),
  body: rarely(fc.string({ minLength: 1 }), "", "x".repeat(101)).map((text) => Buffer.from(text)),
  userProperties: fc.dictionary(propertyNames, texts, { maxKeys: 4, noNullPrototype: true }),
  systemProperties: fc.record({
    messageId: texts,
    bornTimestamp: fc.integer({ min: 1 }).map((ms) => timestampFromMs(ms)),
    tag: texts,
    keys: fc.array(texts, { maxLength: 3 }),
    messageGroup: texts,
    bornHost: texts,
    traceContext: texts,
    bodyEncoding: rarely(fc.constant(1), 2),
    priority: rarely(fc.constant(undefined as number | undefined), 0),
  }, { requiredKeys: ["messageId", "bornTimestamp"] }),
});

async function send(client: TestClient, request: Uint8Array) {
  const call = client.open(METHODS.sendMessage);
  call.stream.end(frame(request));
  assert.equal(await call.ended, "0");
  const { status, entries } = call.responses[0];
  return { status, entries: entries.map((entry: object) => ({ ...entry, offset: undefined })) };
}

grpcTest(
  "the fast path stores and answers as the ordinary path does",
  [
    "enableMixedMessageType=true",
    "maxMessageSize=100",
    "userPropertyMaxNum=3",
    "maxUserPropertySize=60",
    "maxMessageGroupSize=10",
  ],
  async ({ admin, client, defer }) => {
    await createTopic(admin, "mixed", "MIXED", 4);
    await createTopic(admin, "normal");
    const stored: object[] = [];
    let fastCount = 0;
    for (const name of ["append", "appendEncoded"] as const) {
      const original = MessageStore.prototype[name];
      defer(() => Object.assign(MessageStore.prototype, { [name]: original }));
      MessageStore.prototype[name] = function (this: MessageStore, message: never) {
        const appended = original.call(this, message);
        const { properties, body, topic, bornTimestampMs, bornHost, sysFlag, queueId } = requireRecord(
          this.readRecord(appended.physicalOffset)!,
        );
        const queue = properties.includes("__SHARDINGKEY") ? queueId : "any";
        stored.push({ properties, body, topic, bornTimestampMs, bornHost, sysFlag, queue });
        return appended;
      };
    }
    const { send: sendPlain } = FastGrpcSends.prototype;
    defer(() => FastGrpcSends.prototype.send = sendPlain);
    FastGrpcSends.prototype.send = function (call) {
      return sendPlain.call(this, call) && ++fastCount > 0;
    };

    const { input } = METHODS.sendMessage;
    for (const message of fc.sample(messages, { numRuns: 400 })) {
      const request = toBinary(input, create(input, { messages: [message] }));
      const fast = [await send(client, request), stored.splice(0)];
      const countBefore = fastCount;
      assert.deepEqual(fast, [await send(client, Buffer.concat([request, UNKNOWN_FIELD])), stored.splice(0)]);
      assert.equal(fastCount, countBefore);
    }
    assert.ok(fastCount > 50, `${fastCount} took the fast path`);
  },
);
