// SPDX-License-Identifier: Apache-2.0
/** A push consumer that stays connected holds the messages that reached it, and no others. */
import assert from "node:assert/strict";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { bodyOf, type TestClient } from "./client.ts";
import { createGroup, createTopic, grpcTest } from "./world.ts";

const SHORT_LEASE = ["defaultInvisibleTimeMills=1000"];

for (const cause of ["its deadline", "its connection"]) {
  grpcTest(`a message returns if ${cause} cuts off a response`, SHORT_LEASE, async (world) => {
    const { admin, client, connect } = world;
    await createTopic(admin, "t");
    await createGroup(admin, "g", { consumeMessageOrderly: cause === "its connection" });
    await client.send("t", "x");
    const sameClient = connect();
    Object.assign(sameClient.headers, client.headers);
    await sameClient.join("t", "g");
    await sameClient.next("t", "g", { autoRenew: true, attemptId: "first" });
    if (cause === "its connection") {
      sameClient.close();
      await client.join("t", "g");
    }
    // The Java client repeats its attempt id only after a deadline.
    const attemptId = cause === "its deadline" ? "first" : "second";
    assert.deepEqual((await client.next("t", "g", { autoRenew: true, attemptId })).map(bodyOf), ["x"]);
  });
}

/** Receives "x" as a push consumer, and checks that no other consumer gets it within three leases. */
async function holdsMessage(
  { admin, connect },
  prepare: () => Promise<unknown>,
  receiver: TestClient,
  isDone = () => {},
) {
  await createTopic(admin, "t");
  await prepare();
  const other = connect();
  await other.send("t", "x");
  await receiver.next("t", "g", { autoRenew: true, attemptId: "first" });
  isDone();
  assert.deepEqual(await other.receive("t", "g", { longPollingTimeout: durationFromMs(6000) }), []);
}

const LEASE = ["defaultInvisibleTimeMills=2000"];

grpcTest("leases are renewed behind a gateway that opens a connection for each call", LEASE, (world) => {
  const { client, connect } = world;
  const oneCall = connect();
  Object.assign(oneCall.headers, client.headers);
  return holdsMessage(world, () => client.join("t", "g"), oneCall, () => oneCall.close());
});

grpcTest(
  "leases are renewed for a client without a telemetry stream",
  LEASE,
  (world) => holdsMessage(world, async () => {}, world.client),
);
