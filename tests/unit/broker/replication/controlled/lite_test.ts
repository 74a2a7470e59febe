// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { systemClock } from "../../../../../src/base/loop/system_clock.ts";
import { adminPeer } from "../../../../../src/requests/ask.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import { createTopic, LITE_TOPICS } from "../../../grpc/world.ts";
import { eventually } from "../../../../harness/until.ts";
import { type CuttableMember, TIMEOUT_MS, withSet } from "./set_steps.ts";

const countAt = ({ member }: CuttableMember, child: string) => member.api.maxOffset(`%LMQ%$T$${child}`, 0);

test(
  "a lite topic that expired while a member was away does not return when that member is elected",
  { timeout: TIMEOUT_MS },
  withSet(
    { pairs: [...LITE_TOPICS, "slaveTimeout=60000"] },
    async ({ members: [one, two], settled, send, elect }) => {
      let leadMs = -120_000;
      one.clock = { ...systemClock, nowMs: () => systemClock.nowMs() + leadMs };
      await one.start("minLiteTTl=0", "liteTtlCheckInterval=100");
      await settled(1, [1]);
      await two.start();
      await settled(1, [1, 2]);
      const client = new RemotingClient();
      const admin = adminPeer(client, one.member.address, TIMEOUT_MS);
      await createTopic(admin, "T", "LITE", 1, { "+lite.topic.expiration": "1" }).finally(() =>
        client.close()
      );
      await send(one, "old", { properties: { __LITE_TOPIC: "expired" } });
      for (const body of ["1", "2", "3"]) await send(one, body, { properties: { __LITE_TOPIC: "reused" } });
      await eventually(async () => await countAt(two, "reused") === 3);
      await two.member.stop();
      await settled(1, [1]);
      leadMs = 0;
      await send(one, "new", { properties: { __LITE_TOPIC: "kept" } });
      await eventually(async () => await countAt(one, "expired") === 0);
      await eventually(async () => await countAt(one, "reused") === 0);
      await send(one, "again", { properties: { __LITE_TOPIC: "reused" } });

      await two.start();
      await settled(1, [1, 2]);
      await elect(2);
      await settled(2, [1, 2]);
      assert.deepEqual([await countAt(two, "expired"), await countAt(two, "kept")], [0, 1]);
      assert.equal(await countAt(two, "reused"), 1);
    },
  ),
);
