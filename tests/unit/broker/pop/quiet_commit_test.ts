// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { brokerTest } from "../../../harness/configured_broker.ts";
import { Member, send } from "../clients/deployed_group.ts";

const RARE_FLUSHES = ["flushDiskType=ASYNC_FLUSH", "flushCommitLogThoroughInterval=600000"];

brokerTest(
  "on a quiet broker, an acknowledgement moves the offset without a thorough flush",
  RARE_FLUSHES,
  async (broker) => {
    await send(broker, ["a"]);
    const member = await Member.join(broker, "a", { T: "*" });
    assert.deepEqual(await member.pop(), ["a"]);
    assert.equal(await member.startOf(0), 0);
    await broker.pass(1500);
    assert.equal(await member.startOf(0), 1);
  },
);
