// SPDX-License-Identifier: Apache-2.0
/** Messages that wait in an old log file, on slaves and across a failover. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { systemClock } from "../../../../src/base/loop/system_clock.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { decodeBrokerHealth } from "../../../../src/protocol/bodies/broker_health.ts";
import { type Member, newBrokerSet } from "../../../harness/broker_set.ts";
import type { PoppedMessage } from "../../../harness/pop_requests.ts";
import { TestDisk } from "../../../harness/test_disk.ts";
import { eventually } from "../../../harness/until.ts";
import { TIMEOUT_MS, withSet } from "../replication/controlled/set_steps.ts";
import { expire, EXPIRING, fill } from "../retention/steps.ts";
import { Copies } from "./steps.ts";

const WAIT_MS = 600_000;
const PAIRS = [...EXPIRING, "fileReservedTime=72", "messageDelayLevel=10m"];
const PATIENT = ["controllerHeartBeatTimeoutMills", "haMaxTimeSlaveNotCatchup", "slaveTimeout"].map((key) =>
  `${key}=3600000`
);

/** Each makes a message wait, by the name of its holder. */
const WAITS: Record<string, (master: Copies) => Promise<unknown>> = {
  "delayed messages": ({ requests }) => requests.send("T", ["delayed"], { DELAY: "1" }),
  "timed messages": ({ requests }) => requests.send("T", ["timed"], { TIMER_DELAY_MS: `${WAIT_MS}` }),
  "open transactions": ({ requests }) => requests.send("T", ["half"], { TRAN_MSG: "true", PGROUP: "P" }),
  "unacknowledged messages": async (master) => {
    await master.requests.send("T", ["leased"]);
    return (await master.requests.popAll("T", "G", 1, { invisibleTime: `${WAIT_MS}` }))[0];
  },
};

const hasDeleted = async ({ api }: Member) => (await api.log()).minOffset > 0;

for (const [holder, wait] of Object.entries(WAITS)) {
  test(
    `a slave on a full disk keeps ${holder} until its master has carried them`,
    { timeout: TIMEOUT_MS },
    async () => {
      await using cleanup = new AsyncDisposableStack();
      const set = cleanup.adopt(await newBrokerSet(...PAIRS, "transactionTimeOut=1"), (one) => one.stop());
      const [ofMaster, ofSlave] = [new TestDisk(), new TestDisk()];
      const { master, slave } = set;
      await master.start({ files: ofMaster.files });
      await slave.start({ files: ofSlave.files });
      await wait(cleanup.adopt(new Copies("", master.address, "broker-a"), (one) => one.close()));
      await fill(set, master);
      ofSlave.usedPercent = 93;
      await eventually(async () =>
        decodeBrokerHealth(await slave.api.body(RequestCode.GET_BROKER_HEALTH, {})).logHold?.holder === holder
      );
      assert.equal(await hasDeleted(slave), false);
      ofMaster.usedPercent = 88;
      await eventually(() => hasDeleted(slave));
    },
  );
}

for (
  const [what, hours] of [["has deleted the originals too", 0], ["still has the originals", 72]] as const
) {
  test(
    `carried messages arrive once at the next master, which ${what}`,
    { timeout: TIMEOUT_MS },
    withSet({ pairs: [...PAIRS, ...PATIENT, "transactionTimeOut=1"] }, async (steps) => {
      using cleanup = new DisposableStack();
      const [first, second] = steps.members;
      let aheadMs = 0;
      second.clock = { ...systemClock, nowMs: () => Date.now() + aheadMs };
      await first.start("fileReservedTime=0");
      await steps.settled(1, [1]);
      await second.start(`fileReservedTime=${hours}`);
      await steps.settled(1, [1, 2]);
      const [one, two] = steps.members.map(({ member }) =>
        cleanup.adopt(new Copies("", member.address, "broker-a"), (copies) => copies.close())
      );
      const leased = (await Array.fromAsync(Object.values(WAITS), (wait) => wait(one))).at(-1);
      await expire(steps.set, first.member);
      await eventually(async () => await hasDeleted(second.member) === (hours === 0));
      await steps.elect(2);
      await steps.settled(2, [1, 2]);

      await eventually(async () => {
        const { topics } = JSON.parse(
          new TextDecoder().decode(
            await second.member.api.body(RequestCode.GET_TOPIC_EXTRAS, { topic: "T" }),
          ),
        );
        return topics[0]?.scheduled === 2 && topics[0].undecided === 1;
      });
      assert.deepEqual(await two.drain("T", "G"), []);
      await two.requests.send("T", ["last"], { TIMER_DELAY_MS: `${WAIT_MS + 1000}` });
      await two.requests.changeInvisibleTime(leased as PoppedMessage, "G", 0);
      aheadMs = 2 * WAIT_MS;
      const popped = await two.requests.popAll("T", "G", 4, { bornTime: `${Date.now() + 2 * aheadMs}` });
      assert.deepEqual(popped.map(({ body }) => body).sort(), ["delayed", "last", "leased", "timed"]);
    }),
  );
}
