// SPDX-License-Identifier: Apache-2.0
/** A client is told whether its ack counts. */
import assert from "node:assert/strict";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { bodyOf, leaseOf } from "./client.ts";
import { createGroup, createTopic, grpcTest } from "./world.ts";

const ANY_DURATION = ["minInvisibleTimeMillsForRecv=0"];
const briefly = { invisibleDuration: durationFromMs(1) };

grpcTest(
  "a handle whose message is being retried neither acknowledges nor buries it",
  ANY_DURATION,
  async ({ admin, client }) => {
    await createTopic(admin, "t");
    await client.send("t", "a");
    const [late] = await client.next("t", "g", briefly);
    const [current] = await client.next("t", "g");
    assert.equal(await client.ack("g", late), "INVALID_RECEIPT_HANDLE");
    assert.equal(
      await client.code("forwardMessageToDeadLetterQueue", leaseOf("g", late)),
      "INVALID_RECEIPT_HANDLE",
    );
    assert.equal(await client.code("queryRoute", { topic: { name: "%DLQ%g" } }), "TOPIC_NOT_FOUND");
    assert.equal(await client.ack("g", current), "OK");
    assert.equal(await client.ack("g", current), "OK");
  },
);

grpcTest("a failing FIFO message becomes a dead letter alone", ANY_DURATION, async ({ admin, client }) => {
  await createTopic(admin, "t", "FIFO", 1);
  await createGroup(admin, "g", { consumeMessageOrderly: true, retryMaxTimes: 2 });
  for (const body of ["a1", "b1", "a2", "c1"]) await client.send("t", body, { messageGroup: body[0] });
  const deliveries: string[] = [];
  const acknowledged = new Set<string>();
  while (acknowledged.size < 3) {
    // The receive that makes the dead letter is empty.
    const received = await client.receive("t", "g");
    deliveries.push(...received.map(bodyOf));
    const hasFailed = received.map(bodyOf).includes("a1");
    for (const message of received.toReversed()) {
      if (hasFailed && bodyOf(message)[0] === "a") {
        assert.equal(
          await client.code("changeInvisibleDuration", { ...leaseOf("g", message), ...briefly }),
          "OK",
        );
      } else {
        assert.equal(await client.ack("g", message), "OK");
        acknowledged.add(bodyOf(message));
      }
    }
  }
  assert.deepEqual(deliveries, ["a1", "b1", "a2", "c1", "a1", "a1", "a2"]);
  assert.deepEqual((await client.next("%DLQ%g", "reader")).map(bodyOf), ["a1"]);
});
