// SPDX-License-Identifier: Apache-2.0
/** A client is told whether its ack counts. */
import assert from "node:assert/strict";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { openProxy } from "../proxy/open_proxy.ts";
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

grpcTest(
  "a FIFO consumer may go on if it gives up a message after its lease",
  ANY_DURATION,
  async ({ admin, client }) => {
    await createTopic(admin, "t", "FIFO");
    await createGroup(admin, "g", { consumeMessageOrderly: true });
    await client.send("t", "a", { messageGroup: "k" });
    const [late] = await client.next("t", "g", briefly);
    const [current] = await client.next("t", "g");
    assert.equal(await client.code("forwardMessageToDeadLetterQueue", leaseOf("g", late)), "OK");
    assert.equal(await client.code("queryRoute", { topic: { name: "%DLQ%g" } }), "TOPIC_NOT_FOUND");
    assert.equal(await client.code("forwardMessageToDeadLetterQueue", leaseOf("g", current)), "OK");
    assert.deepEqual((await client.next("%DLQ%g", "reader")).map(bodyOf), ["a"]);
  },
);

grpcTest("a compacted message that has left the log becomes a dead letter", [], async (world) => {
  await createTopic(world.admin, "t", "FIFO", 1, { "+cleanup.policy": "COMPACTION" });
  await createGroup(world.admin, "g", { consumeMessageOrderly: true });
  for (const client of [world.client, (await openProxy(world)).connect()]) {
    // The message has left before its delivery, or since.
    for (const logOffset of ["-1", "999999999"]) {
      await client.send("t", logOffset, { messageGroup: "k", keys: ["k"] });
      const lease = leaseOf("g", (await client.next("t", "g"))[0]);
      const receiptHandle = lease.receiptHandle.replace(/\d+$/, logOffset);
      assert.equal(await client.code("forwardMessageToDeadLetterQueue", { ...lease, receiptHandle }), "OK");
      assert.deepEqual((await world.client.next("%DLQ%g", "reader")).map(bodyOf), [logOffset]);
    }
  }
});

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
