// SPDX-License-Identifier: Apache-2.0
/** Lets a running broker's messages grow old. */
import type { Clock } from "../../../../src/base/loop/clock.ts";
import { systemClock } from "../../../../src/base/loop/system_clock.ts";
import type { BrokerSet, Member } from "../../../harness/broker_set.ts";
import { eventually } from "../../../harness/until.ts";

/** Keys under which log files are deleted as soon as they are full. */
export const EXPIRING = [
  `deleteWhen=${Array.from({ length: 24 }, (_, hour) => hour).join(";")}`,
  ...["fileReservedTime=0", "cleanResourceInterval=50", "deleteCommitLogFilesInterval=0"],
  ...["flushIntervalConsumeQueue=20", "flushConsumeQueueThoroughInterval=20", "flushDiskType=SYNC_FLUSH"],
];

/** Fills the current log file. */
export async function fill(set: BrokerSet, member: Member): Promise<void> {
  await member.admin.createTopic("Filler", 1);
  for (let count = 0; count < 3; count++) await set.send(member, "Filler", { body: "f".repeat(400_000) });
}

/** With `EXPIRING`: waits until all messages so far have left the log. */
export async function expire(set: BrokerSet, member: Member): Promise<void> {
  const end = await member.logEnd();
  await fill(set, member);
  await eventually(async () => (await member.api.log()).minOffset >= end);
}

/** The system's clock, and its timers, but with a time that a test can move forward. */
export function aheadClock(): Clock & { aheadMs: number } {
  const clock = {
    aheadMs: 0,
    nowMs: () => systemClock.nowMs() + clock.aheadMs,
    monotonicMs: () => systemClock.monotonicMs() + clock.aheadMs,
    after: systemClock.after.bind(systemClock),
    every: systemClock.every.bind(systemClock),
  };
  return clock;
}
