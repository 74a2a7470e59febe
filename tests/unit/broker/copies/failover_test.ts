// SPDX-License-Identifier: Apache-2.0
/** What an operation on a group has kept is there after a failover. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { type ControlledSet, TIMEOUT_MS, withSet } from "../replication/controlled/set_steps.ts";
import { pullCommand } from "../../../harness/requests.ts";
import { eventually, until } from "../../../harness/until.ts";
import { Copies, litePullHeartbeat } from "./steps.ts";

const PAIRS = [
  "controllerHeartBeatTimeoutMills=600000",
  "haMaxTimeSlaveNotCatchup=600000",
  "slaveTimeout=600000",
  "flushDiskType=SYNC_FLUSH",
];
const POSITION = { consumerGroup: "G", topic: "T", queueId: "0" };

async function startMembers(steps: ControlledSet, cleanup: DisposableStack): Promise<Copies[]> {
  await steps.startAll();
  return steps.members.map(({ member }) =>
    cleanup.adopt(new Copies("", member.address, "broker-a"), (copies) => copies.close())
  );
}

/** Where a pull of G at this offset is sent next. */
async function nextOffsetAt({ requests }: Copies, offset: number): Promise<number> {
  const { code, fields } = pullCommand({ group: "G", topic: "T", header: { queueOffset: String(offset) } });
  return Number((await requests.ask(code, fields)).fields!.nextBeginOffset);
}

test(
  "the next master has the retries of a clone, and those that a reset by time has kept",
  { timeout: TIMEOUT_MS },
  withSet({ pairs: PAIRS }, async (steps) => {
    using cleanup = new DisposableStack();
    const [one, two] = await startMembers(steps, cleanup);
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

test(
  "the next master replays the retries that a lite pull consumer had only fetched",
  { timeout: TIMEOUT_MS },
  withSet({ pairs: PAIRS }, async (steps) => {
    using cleanup = new DisposableStack();
    const [one, two] = await startMembers(steps, cleanup);
    await one.failPopped("T", ["retry"], "G");
    await one.requests.ask(RequestCode.HEART_BEAT, {}, litePullHeartbeat("G", "T"));
    await eventually(async () => await nextOffsetAt(one, 1) === 0);
    assert.equal(await nextOffsetAt(one, 0), 1);
    await one.requests.ask(RequestCode.UPDATE_CONSUMER_OFFSET, { ...POSITION, commitOffset: "1" });
    await steps.elect(2);
    await steps.settled(2, [1, 2]);

    assert.deepEqual(await two.pullLite("T", 1, "G"), ["retry", "new"]);
  }),
);

test(
  "the next master recognizes a consumer's offset in a topic that was recreated",
  { timeout: TIMEOUT_MS },
  withSet({ pairs: PAIRS }, async (steps) => {
    using cleanup = new DisposableStack();
    const [one, two] = await startMembers(steps, cleanup);
    await one.requests.send("T", ["former"]);
    assert.equal(await nextOffsetAt(one, 0), 1);
    const commit = { ...POSITION, commitOffset: "1" };
    assert.equal((await one.requests.ask(RequestCode.UPDATE_CONSUMER_OFFSET, commit)).code, 0);
    assert.equal((await one.requests.ask(RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "T" })).code, 0);
    await one.requests.send("T", ["first", "second"]);
    await steps.elect(2);
    await steps.settled(2, [1, 2]);

    assert.equal(await nextOffsetAt(two, 1), 0);
  }),
);
