// SPDX-License-Identifier: Apache-2.0
/** A push consumer that stays connected must not hold messages that never reached it. */
import assert from "node:assert/strict";
import { bodyOf } from "./client.ts";
import { createGroup, createTopic, grpcTest } from "./world.ts";

const SHORT_LEASE = ["defaultInvisibleTimeMills=1000"];

for (const cause of ["its deadline", "its connection"]) {
  grpcTest(`a message returns if ${cause} cuts off a response`, SHORT_LEASE, async (world) => {
    const { admin, client, connect } = world;
    await createTopic(admin, "t");
    await createGroup(admin, "g", { consumeMessageOrderly: cause === "its connection" });
    await client.join("t", "g");
    await client.send("t", "x");
    const sameClient = connect();
    Object.assign(sameClient.headers, client.headers);
    await sameClient.next("t", "g", { autoRenew: true, attemptId: "first" });
    if (cause === "its connection") sameClient.close();
    // The Java client repeats its attempt id only after a deadline.
    const attemptId = cause === "its deadline" ? "first" : "second";
    assert.deepEqual((await client.next("t", "g", { autoRenew: true, attemptId })).map(bodyOf), ["x"]);
  });
}
