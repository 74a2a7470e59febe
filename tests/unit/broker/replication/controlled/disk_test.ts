// SPDX-License-Identifier: Apache-2.0
/** A master whose disk is full or hangs gives way to a member with a better one. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Fitness } from "../../../../../src/protocol/headers/controller.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { TestDisk } from "../../../../harness/test_disk.ts";
import type { Sending } from "../../../../harness/requests.ts";
import { eventually, until } from "../../../../harness/until.ts";
import { Client, KEPT } from "../../../mqtt/client.ts";
import {
  type ControlledSet,
  type CuttableMember,
  TIMEOUT_MS,
  unlessReopening,
  withSet,
} from "./set_steps.ts";

const timeout = TIMEOUT_MS;
const FILE_BYTES = 1 << 20;
const pairs = [
  "diskSpaceWarningLevelRatio=90",
  "cleanResourceInterval=50",
  "flushConsumeQueueThoroughInterval=100",
  "slaveTimeout=60000",
];

/** Three log files, of which a group has consumed the first. */
async function startWithBacklog({ members, startAll, send }: ControlledSet): Promise<TestDisk[]> {
  const disks = members.map((member) => {
    const disk = new TestDisk();
    member.files = disk.files;
    return disk;
  });
  await startAll();
  const [master] = members;
  await master.member.makeGroup("G");
  for (let count = 0; count < 6; count++) await send(master, "x".repeat(FILE_BYTES * 0.4));
  await master.member.api.commitOffset("G", "T", 0, 2);
  return disks;
}

const logStartOf = async ({ member }: CuttableMember) => (await member.api.log()).minOffset;

test(
  "a master with a full disk hands over, and keeps what is not consumed while another member has room",
  { timeout },
  withSet({ count: 3, pairs }, async (steps) => {
    const { members: [one, , three], settled, send, epochCache } = steps;
    const disks = await startWithBacklog(steps);
    disks[1].usedPercent = 87;
    disks[0].usedPercent = 96;
    await eventually(() => steps.record()!.master === 3 && steps.record()!.inSync.includes(2));
    // The full member counts as in sync until there is something that it can't copy.
    assert.equal((await send(three, "after")).code, ResponseCode.SUCCESS);
    await settled(3, [2, 3]);
    assert.equal(await logStartOf(three), 0);
    await eventually(
      unlessReopening(async () =>
        await logStartOf(one) > 0 && /member 3 has room/.test(String((await epochCache(one)).problem))
      ),
    );
    assert.equal(await logStartOf(one), FILE_BYTES);

    disks[0].usedPercent = 10;
    await settled(3, [1, 2, 3]);
    await one.member.stop();
    await one.start();
    await eventually(async () => (await epochCache(one)).fitness === Fitness.SHORT_OF_SPACE);
  }),
);

const WAITING: Record<string, Partial<Sending>> = {
  timed: { properties: { TIMER_DELAY_SEC: "3600" } },
  delayed: { properties: { DELAY: "18" } },
  half: { properties: { TRAN_MSG: "true", PGROUP: "pg" }, header: { sysFlag: "4" } },
};

for (const [kind, sending] of Object.entries(WAITING)) {
  test(
    `a full member with tiered storage keeps the file of a waiting ${kind} message`,
    { timeout },
    async () => {
      const bucket = mkdtempSync(join(tmpdir(), "rmq-tiers-"));
      await withSet({ pairs: [...pairs, `tieredStoreUrl=${bucket}`] }, async (steps) => {
        const { members: [one, two], send, epochCache } = steps;
        const [disk] = await startWithBacklog(steps);
        assert.equal((await send(one, "waits", sending)).code, ResponseCode.SUCCESS);
        for (let count = 0; count < 5; count++) await send(one, "x".repeat(FILE_BYTES * 0.4));
        disk.usedPercent = 87;
        await eventually(() => steps.record()!.master === 2);
        // Its group has not consumed the second file, but can read it from tiered storage.
        await eventually(unlessReopening(async () => await logStartOf(one) >= 2 * FILE_BYTES));
        await eventually(async () => /member 2 has room/.test(String((await epochCache(one)).problem)));
        assert.deepEqual([await logStartOf(one), await logStartOf(two)], [2 * FILE_BYTES, 0]);

        disk.usedPercent = 10;
        await eventually(async () => (await epochCache(one)).problem === undefined);
        assert.equal((await epochCache(one)).fitness, Fitness.SHORT_OF_SPACE);
      })().finally(() => rmSync(bucket, { recursive: true }));
    },
  );
}

const WITHOUT_OFFSET: Record<string, (steps: ControlledSet) => Promise<unknown>> = {
  "an offline MQTT session": async ({ members: [{ member }] }) => {
    const addressOf = () => member.broker!.protocols.get("mqtt")?.address;
    await until(() => addressOf() !== undefined);
    const device = await Client.to(addressOf()!).connect("device", KEPT);
    await device.subscribe("cmd/#");
    await device.disconnect();
  },
  "a dead letter": async ({ members: [one], send }) => {
    const lastTry = { topic: "%RETRY%G", header: { reconsumeTimes: "99", maxReconsumeTimes: "1" } };
    assert.equal((await send(one, "failed", lastTry)).code, ResponseCode.SUCCESS);
  },
};

for (const [kind, leave] of Object.entries(WITHOUT_OFFSET)) {
  test(
    `a full slave keeps the file of ${kind}`,
    { timeout },
    withSet({ pairs: [...pairs, "mqttPort=0"] }, async (steps) => {
      const { members: [one, two], send, epochCache } = steps;
      const disks = await startWithBacklog(steps);
      await leave(steps);
      for (let count = 0; count < 6; count++) await send(one, "x".repeat(FILE_BYTES * 0.4));
      await one.member.api.commitOffset("G", "T", 0, 12);
      await steps.elect(2);
      await steps.settled(2, [1, 2]);
      disks[0].usedPercent = 87;
      await eventually(async () => await logStartOf(one) >= 2 * FILE_BYTES);
      await eventually(async () => /member 2 has room/.test(String((await epochCache(one)).problem)));
      assert.deepEqual([await logStartOf(one), await logStartOf(two)], [2 * FILE_BYTES, 0]);
    }),
  );
}

test(
  "a master stays and deletes old files if all disks are equally full",
  { timeout },
  withSet({ pairs }, async (steps) => {
    for (const disk of await startWithBacklog(steps)) disk.usedPercent = 87;
    const { master, epoch } = steps.record()!;
    for (const member of steps.members) {
      await eventually(async () => await logStartOf(member) === 2 * FILE_BYTES);
    }
    assert.deepEqual([steps.record()!.master, steps.record()!.epoch], [master, epoch]);
  }),
);

test(
  "a full member keeps what is not consumed while another has room, also one that was full before",
  { timeout },
  withSet({ pairs }, async (steps) => {
    const { members: [one, two], epochCache, send } = steps;
    const disks = await startWithBacklog(steps);
    for (const disk of disks) disk.usedPercent = 87;
    for (const member of steps.members) {
      await eventually(async () => await logStartOf(member) === 2 * FILE_BYTES);
    }
    for (const disk of disks) disk.usedPercent = 10;
    for (const member of steps.members) {
      await eventually(async () => (await epochCache(member)).hasRoom === true);
    }
    await send(one, "waits", WAITING.timed);
    for (let count = 0; count < 5; count++) await send(one, "x".repeat(FILE_BYTES * 0.4));
    disks[1].usedPercent = 87;
    await eventually(async () => /member 1 has room/.test(String((await epochCache(two)).problem)));
    assert.equal(await logStartOf(two), 2 * FILE_BYTES);
  }),
);

test(
  "a master whose disk hangs hands over, and rejoins when the disk is back",
  { timeout },
  withSet({ pairs: [...pairs, "flushDiskType=SYNC_FLUSH"] }, async (steps) => {
    const { members: [one, two], settled, send } = steps;
    const [disk] = await startWithBacklog(steps);
    disk.hanging = Promise.withResolvers();
    try {
      assert.equal((await send(one, "hangs")).code, ResponseCode.FLUSH_DISK_TIMEOUT);
      await settled(2, [2]);
      assert.equal((await send(two, "after")).code, ResponseCode.SUCCESS);
    } finally {
      disk.hanging.resolve();
    }
    await settled(2, [1, 2]);
  }),
);
