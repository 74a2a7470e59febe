// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { bodyOf, leaseOf } from "./client.ts";
import { createTopic, grpcTest } from "./world.ts";

grpcTest(
  "after one call with several acks only the unacknowledged message returns",
  ["minInvisibleTimeMillsForRecv=0"],
  async ({ admin, client }) => {
    await createTopic(admin, "t");
    for (const body of ["a", "b", "c", "left"]) await client.send("t", body);
    const received = await client.next("t", "g", { invisibleDuration: durationFromMs(5000) });
    const entries = received.slice(0, 3).map((message) => leaseOf("g", message));
    assert.equal(await client.code("ackMessage", { ...entries[0], entries }), "OK");
    assert.deepEqual((await client.next("t", "g")).map(bodyOf), ["left"]);
  },
);
