// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { bodyOf, message } from "./client.ts";
import { createTopic, grpcTest } from "./world.ts";

grpcTest("a repeated send gets the first one's id and offset", [], async ({ admin, client }) => {
  await createTopic(admin, "t", "NORMAL", 1, { "+dedup.window": "2m" });
  const send = async (...messages: ReturnType<typeof message>[]) => {
    const { entries } = await client.call("sendMessage", { messages });
    return entries.map((entry: { messageId: string; offset: bigint }) =>
      `${entry.messageId}@${entry.offset}`
    );
  };
  const plain = (messageId: string, body: string, traceContext = "00-1") =>
    message("t", body, { messageId, traceContext });
  const order = (messageId: string) =>
    message("t", messageId, { messageId }, { userProperties: { DEDUP_KEY: "7" } });
  assert.deepEqual(await send(plain("A", "a")), ["A@0"]);
  assert.deepEqual(await send(plain("A", "a", "00-2")), ["A@0"]);
  assert.deepEqual(await send(plain("A", "collided")), ["A@1"]);
  assert.deepEqual(await send(order("first")), ["first@2"]);
  assert.deepEqual(await send(order("second")), ["first@2"]);
  assert.deepEqual(await send(plain("A", "a"), plain("B", "b"), order("third")), ["A@0", "B@3", "first@2"]);
  const received = await client.next("t", "g", { batchSize: 32 });
  assert.deepEqual(received.map(bodyOf), ["a", "collided", "first", "b"]);
});
