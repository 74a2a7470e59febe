// SPDX-License-Identifier: Apache-2.0
/** What an operation on a group has kept is there after a failover. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { TIMEOUT_MS, withSet } from "../replication/controlled/set_steps.ts";
import { until } from "../../harness/until.ts";
import { Copies } from "./steps.ts";

const PAIRS = [
  "controllerHeartBeatTimeoutMills=600000",
  "haMaxTimeSlaveNotCatchup=600000",
  "slaveTimeout=600000",
  "flushDiskType=SYNC_FLUSH",
];

test(
  "the next master has the retries of a clone, and those that a reset by time has kept",
  { timeout: TIMEOUT_MS },
  withSet({ pairs: PAIRS }, async (steps) => {
    await steps.startAll();
    using cleanup = new DisposableStack();
    const [one, two] = steps.members.map(({ member }) =>
      cleanup.adopt(new Copies("", member.address, "broker-a"), (copies) => copies.close())
    );
    await one.failPopped("T", ["retry"], "G");
    await one.requests.send("T", ["held", "done"]);
    const popped = new Map((await one.pop("T", "G")).map((message) => [message.body, message]));
    await one.requests.ack(popped.get("done")!, "G");
    const timeMs = Date.now() + 1;
    await until(() => Date.now() > timeMs);
    for (
      const [code, fields] of [
        [RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, { group: "G", timestamp: `${timeMs}`, isForce: "true" }],
        [RequestCode.CLONE_GROUP_OFFSET, { srcGroup: "G", destGroup: "H", offline: "true" }],
      ] as const
    ) assert.equal((await one.requests.ask(code, { topic: "T", ...fields })).code, 0);
    await steps.elect(2);
    await steps.settled(2, [1, 2]);

    assert.deepEqual(await two.drainUntil(3, "T", "H"), ["done", "held", "retry"]);
    for (const body of ["held", "retry"]) await two.requests.changeInvisibleTime(popped.get(body)!, "G", 0);
    assert.deepEqual(await two.drainUntil(2, "T", "G"), ["held", "retry"]);
  }),
);
