// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { Rmq } from "../../../cli/admin/rmq.ts";
import { positionAt } from "../../../../harness/broker_set.ts";
import { TIMEOUT_MS, withSet } from "./set_steps.ts";

test(
  "broker elect hands over every offset whose commit was acknowledged, also meanwhile",
  { timeout: TIMEOUT_MS },
  withSet(
    { pairs: ["slaveTimeout=60000"] },
    async ({ members: [one, two], set, startAll, settled, send }) => {
      const COUNT = 300;
      await startAll();
      await one.member.makeGroup("G");
      await Promise.all(Array.from({ length: COUNT }, () => send(one, "x")));
      await one.member.api.commitOffset("G", "T", 0, 1);
      let acknowledged = 1;
      const commit = async () => {
        for (; acknowledged < COUNT; acknowledged++) {
          await one.member.api.commitOffset(
            "G",
            "T",
            0,
            acknowledged + 1,
          );
        }
      };
      const electing = new Rmq(set.nameServer.address).json("broker", "elect", "broker-a", "2");
      // The master's connections close when it steps down.
      await commit().catch(() => {});
      assert.equal((await electing).lacksOffsets, false);
      await settled(2, [1, 2]);
      assert.ok(await positionAt(two.member, "T", "G") >= acknowledged);
    },
  ),
);
