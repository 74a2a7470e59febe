// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { bodyOf } from "./client.ts";
import { createTopic, grpcTest, startWorld } from "./world.ts";

/** As on brokers whose first log file has expired. */
const AGED = "initPopOffsetByCheckMsgInMem=false";

grpcTest(
  "a group gets all that was sent to a broker that was added while it was stopped",
  [AGED],
  async (a) => {
    await createTopic(a.admin, "t");
    await a.client.send("t", "first");
    assert.deepEqual((await a.client.next("t", "g")).map(bodyOf), ["first"]);
    const b = await startWorld(
      a.defer,
      `namesrvAddr=${a.cluster.nameServer.address}`,
      "brokerName=broker-b",
      AGED,
    );
    await createTopic(b.admin, "t");
    for (const body of ["x", "y", "z"]) await b.client.send("t", body);
    assert.deepEqual((await b.client.next("t", "g")).map(bodyOf), ["x", "y", "z"]);
  },
);
