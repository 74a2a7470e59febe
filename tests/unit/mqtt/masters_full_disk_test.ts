// SPDX-License-Identifier: Apache-2.0
/** A master's disk fills while another master, which has a kept session, is absent. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member } from "../../harness/broker_set.ts";
import { TestDisk } from "../../harness/test_disk.ts";
import { eventually, until } from "../../harness/until.ts";
import { KEEPING, KeepStage } from "../broker/retention/keep_stage.ts";
import { fill } from "../broker/retention/steps.ts";
import { KEPT } from "./client.ts";
import { connect } from "./masters.ts";
import { PATIENT } from "./served.ts";

const PAIRS = [...KEEPING, "mqttPort=0", "fileReservedTime=48", "diskSpaceWarningLevelRatio=90"];
const [ROOMY, CROWDED, FULL] = [10, 88, 92];

async function restart(member: Member, usedPercent: number, ...pairs: string[]): Promise<TestDisk> {
  const disk = new TestDisk();
  disk.usedPercent = usedPercent;
  await member.stop();
  await member.start({ files: disk.files }, ...pairs);
  return disk;
}

function absenceTest(name: string, run: (stage: KeepStage, other: Member, disk: TestDisk) => Promise<void>) {
  const prepareAndRun = async (stage: KeepStage) => {
    const disk = await restart(stage.member, ROOMY);
    const other = await stage.set.member("b", "brokerName=broker-b");
    await restart(other, ROOMY);
    await visit(stage, other, KEPT);
    await run(stage, other, disk);
  };
  test(name, PATIENT, KeepStage.with(PAIRS, prepareAndRun));
}

/** The second message comes by a read that began after the device had connected. */
async function visit(stage: KeepStage, other: Member, options?: typeof KEPT): Promise<void> {
  const device = await connect(other, "device", options);
  await device.subscribe("T");
  for (const body of ["first", "second"]) {
    await stage.send("T", body);
    await until(() => device.payloads.includes(body));
  }
  await device.disconnect();
}

async function sendWithout(other: Member, stage: KeepStage): Promise<void> {
  await other.stop();
  await stage.send("T", "missed");
  await fill(stage.set, stage.member);
}

async function hasDeleted({ api }: Member): Promise<boolean> {
  return (await api.log()).minOffset > 0;
}

async function requireHeldUntilCopied({ rmq }: KeepStage, master: Member, other: Member): Promise<void> {
  const isNamed = async () => (await rmq.run(["doctor", "--json"])).out.includes("MQTT sessions on broker-b");
  await eventually(async () => await hasDeleted(master) || await isNamed());
  assert.equal(await hasDeleted(master), false);
  await restart(other, ROOMY);
  const device = await connect(other, "device", KEPT);
  await until(() => device.payloads.includes("missed"));
  await device.disconnect();
  await eventually(() => hasDeleted(master));
}

absenceTest("a full disk keeps what an absent master has yet to copy", async (stage, other, disk) => {
  await sendWithout(other, stage);
  disk.usedPercent = FULL;
  await requireHeldUntilCopied(stage, stage.member, other);
});

absenceTest("a promoted slave keeps it too, also without an MQTT port", async (stage, other) => {
  const { master, slave } = stage.set;
  await restart(slave, CROWDED);
  await stage.set.caughtUp();
  await sendWithout(other, stage);
  await stage.set.caughtUp();
  await master.stop();
  await restart(slave, FULL, "brokerId=0", "brokerRole=ASYNC_MASTER", "mqttPort=-1");
  await requireHeldUntilCopied(stage, slave, other);
});

absenceTest("a master whose kept sessions have ended holds nothing", async (stage, other, disk) => {
  await visit(stage, other);
  await sendWithout(other, stage);
  disk.usedPercent = CROWDED;
  await eventually(() => hasDeleted(stage.member));
});

absenceTest("an absent master is forgotten once its first file has expired", async (stage, other) => {
  await sendWithout(other, stage);
  await restart(stage.member, ROOMY, "fileReservedTime=0");
  await eventually(() => hasDeleted(stage.member));
  await restart(stage.member, CROWDED, "fileReservedTime=48");
  await stage.expire();
});
