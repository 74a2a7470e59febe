// SPDX-License-Identifier: Apache-2.0
/** Delays, timers, transactions and POP in a controlled set. */
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { positionAt } from "../../../../harness/broker_set.ts";
import { eventually } from "../../../../harness/until.ts";
import { PopRequests } from "../../../../harness/pop_requests.ts";
import { TIMEOUT_MS, unlessReopening, withSet } from "./set_steps.ts";

const timeout = TIMEOUT_MS;
/** Progress is saved at once, and nothing times out. */
const EAGER = [
  "flushDiskType=SYNC_FLUSH",
  "flushDelayOffsetInterval=100",
  "timerFlushIntervalMs=100",
  "messageDelayLevel=3s",
  "slaveTimeout=600000",
  "controllerHeartBeatTimeoutMills=600000",
  "haMaxTimeSlaveNotCatchup=600000",
];

test(
  "work whose result a failover removes is done again, and its progress is never saved",
  { timeout },
  withSet({ pairs: EAGER }, async (steps) => {
    const { members: [one, two], send, ask, settled, bodiesAt } = steps;
    await steps.startAll();
    await send(one, "popped", { topic: "P" });
    await send(one, "plain");
    const half = await send(one, "committed", {
      properties: { TRAN_MSG: "true", PGROUP: "pg" },
      header: { sysFlag: "4" },
    });
    const commit = {
      code: RequestCode.END_TRANSACTION,
      fields: {
        producerGroup: "pg",
        commitOrRollback: "8",
        tranStateTableOffset: half.fields!.queueOffset,
        commitLogOffset: String(parseInt(half.fields!.msgId.slice(-16), 16)),
      },
    };
    await Promise.all([
      send(one, "delayed", { properties: { DELAY: "1" } }),
      send(one, "timed", { properties: { TIMER_DELAY_MS: "4000" } }),
    ]);
    one.cutLog();
    const pops = [one, two].map(({ member }) => new PopRequests(member.address, "broker-a"));
    try {
      const waiting = [ask(one, commit), pops[0].pop("P", "G")];
      const log = () => readFileSync(join(one.member.store, "commitlog", "0".repeat(20)), "latin1");
      const isRestored = (body: string) => log().includes(`${body}\x01T`);
      await eventually(async () => ["committed", "delayed", "timed"].every(isRestored));
      assert.deepEqual(await bodiesAt(one), ["plain"]);
      assert.ok(await positionAt(one.member, "P", "G") <= 0);

      await steps.elect(2);
      for (const answer of await Promise.allSettled(waiting)) {
        assert.notEqual(answer.status === "fulfilled" && answer.value.code, ResponseCode.SUCCESS);
      }
      await eventually(unlessReopening(async () => (await steps.epochCache(one)).brokerId === 1));
      // Its stream is still cut, so it has copied nothing from the new master.
      const delays = join(one.member.store, "config", "delayOffset.json");
      assert.doesNotMatch(existsSync(delays) ? readFileSync(delays, "utf8") : "", /1"?:\s*1/);
    } finally {
      pops[0].close();
    }
    await settled(2, [2]);
    assert.equal((await ask(two, commit)).code, ResponseCode.SUCCESS);
    assert.deepEqual((await pops[1].popAll("P", "G", 1).finally(() => pops[1].close())).length, 1);
    await eventually(async () => (await bodiesAt(two)).length >= 4);
    assert.deepEqual((await bodiesAt(two)).sort(), ["committed", "delayed", "plain", "timed"]);
  }),
);

const HASTY = ["slaveTimeout=1500", "controllerHeartBeatTimeoutMills=2000"];

test(
  "a deposed master confirms no recall",
  { timeout },
  withSet({ pairs: [...HASTY, "recallMessageEnable=true"] }, async (steps) => {
    const { members: [one], send, ask, settled } = steps;
    await steps.startAll();
    const timed = await send(one, "timed", { properties: { TIMER_DELAY_MS: "600000", UNIQ_KEY: "0A" } });
    await settled(1, [1, 2]);
    one.cutController();
    await settled(2, [2]);
    const fields = { topic: "T", recallHandle: timed.fields!.recallHandle };
    assert.match(
      (await ask(one, { code: RequestCode.RECALL_MESSAGE, fields })).remark ?? "",
      /^recall failed/,
    );
  }),
);

test(
  "a deposed master deletes no topic that its successor keeps",
  { timeout },
  withSet({ pairs: HASTY }, async (steps) => {
    const { members: [one], send, ask, settled, bodiesAt } = steps;
    await steps.startAll();
    await one.member.admin.createTopic("T", 1);
    await send(one, "kept");
    await settled(1, [1, 2]);
    one.cutController();
    await settled(2, [2]);
    const deletion = await ask(one, { code: RequestCode.DELETE_TOPIC_IN_BROKER, fields: { topic: "T" } });
    assert.notEqual(deletion.code, ResponseCode.SUCCESS);
    one.heal();
    await settled(2, [1, 2]);
    await steps.elect(1);
    await settled(1, [1, 2]);
    assert.deepEqual(await bodiesAt(one), ["kept"]);
  }),
);
