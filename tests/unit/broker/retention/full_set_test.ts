// SPDX-License-Identifier: Apache-2.0
/** Kept messages make no room by themselves, so acks and purges must reach slaves whose disks are full. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PopApi } from "../../../../src/requests/pop_api.ts";
import { type Member, positionAt } from "../../../harness/broker_set.ts";
import { TestDisk } from "../../../harness/test_disk.ts";
import { eventually } from "../../../harness/until.ts";
import { type ControlledSet, TIMEOUT_MS, withSet } from "../replication/controlled/set_steps.ts";
import { KEEPING, KeepStage } from "./keep_stage.ts";
import { EXPIRING } from "./steps.ts";

const timeout = TIMEOUT_MS;
const pairs = [...EXPIRING, ...KEEPING];

async function startOnDisks({ members, startAll }: ControlledSet, stage: KeepStage): Promise<TestDisk[]> {
  const disks = members.map(() => new TestDisk());
  for (const [index, member] of members.entries()) member.files = disks[index].files;
  await startAll();
  await stage.createTopics();
  return disks;
}

/** Waits until a broker has noticed how full its disk is. */
function untilFull({ rmq }: KeepStage, percent: number): Promise<void> {
  return eventually(async () => (await rmq.run(["doctor", "--json"])).out.includes(`is ${percent} % full`));
}

async function freeFullSlave(stage: KeepStage, slave: Member, disk: TestDisk): Promise<void> {
  for (const text of ["left-behind", "to-be-purged"]) {
    await stage.send("T", text);
    const end = await stage.member.logEnd();
    await stage.expire();
    await eventually(async () => (await slave.api.log()).minOffset >= end);
  }
  await stage.commit("gone", "T", 0);
  await stage.commit("slow", "T", 1);
  await eventually(async () => await positionAt(slave, "T", "slow") === 1);
  disk.usedPercent = 97;
  await untilFull(stage, 97);
  await stage.send("T", "not-copied");
  // A pair warns that its slave has not confirmed these changes.
  assert.equal((await stage.rmq.run(["offset", "delete", "gone", "T", "--yes"])).status, 0);
  await stage.freed("left-behind", slave);
  assert.equal((await stage.rmq.run(["topic", "purge", "T", "--yes"])).status, 0);
  await stage.freed("to-be-purged", slave);
}

test(
  "a pair's slave that is too full to copy the log frees what an operator gives up",
  { timeout },
  KeepStage.with(KEEPING, async (stage) => {
    const disk = new TestDisk();
    await stage.set.slave.start({ files: disk.files });
    await freeFullSlave(stage, stage.set.slave, disk);
  }),
);

test(
  "a controlled set's slave that is too full to copy the log frees what an operator gives up",
  { timeout },
  withSet({ pairs }, async (steps) => {
    using stage = new KeepStage(steps.set, steps.members[0].member);
    const [, disk] = await startOnDisks(steps, stage);
    await freeFullSlave(stage, steps.members[1].member, disk);
  }),
);

test(
  "acks are confirmed while the disks of all members are nearly full",
  { timeout },
  withSet({ pairs: [...pairs, "minInSyncReplicas=2"] }, async (steps) => {
    using stage = new KeepStage(steps.set, steps.members[0].member);
    const disks = await startOnDisks(steps, stage);
    await stage.send("T", "backlog");
    for (const [index, percent] of [[1, 98], [0, 97]]) {
      disks[index].usedPercent = percent;
      await untilFull(stage, percent);
    }
    const api = new PopApi("G", "T");
    const [{ receipt }] = await stage.pop(api);
    const end = await stage.member.logEnd();
    await eventually(async () => await steps.members[1].member.logEnd() >= end);
    await steps.settled(1, [1, 2]);
    await api.ack(stage.peer, receipt);
    assert.equal((await stage.rmq.json("group", "show", "G")).unacknowledged, 0);
  }),
);

test(
  "the preview of a purge is no change that slaves must have",
  { timeout },
  withSet({ pairs: [...pairs, "minInSyncReplicas=2"] }, async (steps) => {
    using stage = new KeepStage(steps.set, steps.members[0].member);
    await startOnDisks(steps, stage);
    await steps.members[1].member.stop();
    await eventually(async () => steps.record()!.inSync.length === 1);
    await stage.rmq.ok("topic", "purge", "T", "--dry-run");
    assert.deepEqual(steps.record()!.eligible?.ids, [2]);
  }),
);
