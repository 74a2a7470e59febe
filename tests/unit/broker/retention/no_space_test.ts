// SPDX-License-Identifier: Apache-2.0
/** The way out when kept messages have filled a disk. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { TestDisk } from "../../../harness/test_disk.ts";
import { eventually, until } from "../../../harness/until.ts";
import { KEEPING, KeepStage } from "./keep_stage.ts";

/** Keeps a message, and then leaves no room for the log or a table. */
async function fillDisk(stage: KeepStage): Promise<TestDisk> {
  const disk = new TestDisk();
  const isFull = () => disk.usedPercent === 100;
  disk.lacksSpaceFor = isFull;
  const replace: typeof disk.files.replace = (...given) => {
    if (isFull()) throw Object.assign(new Error("ENOSPC: no space left on device"), { code: "ENOSPC" });
    disk.files.replace(...given);
  };
  await stage.member.stop();
  await stage.member.start({ files: { ...disk.files, replace } });
  await stage.send("T", "backlog");
  await stage.expire();
  disk.usedPercent = 100;
  await eventually(async () => (await stage.rmq.run(["doctor", "--json"])).out.includes("is 100 % full"));
  return disk;
}

test(
  "a purge frees a disk without any room, and is saved afterwards",
  KeepStage.with(KEEPING, async (stage) => {
    const disk = await fillDisk(stage);
    try {
      const out = await stage.rmq.ok("topic", "purge", "T", "--yes");
      assert.match(out, /^Purged 1 message.*\nNot saved yet on broker-a/);
      await stage.freed("backlog");
    } finally {
      disk.usedPercent = 10;
    }
    const table = join(stage.member.store, "config", "topics.json");
    await until(() => readFileSync(table, "utf8").includes("purgedBeforeMs"));
  }),
);

test(
  "the refusal of sends and doctor advise what helps against a kept backlog",
  KeepStage.with(KEEPING, async (stage) => {
    const disk = await fillDisk(stage);
    const { remark } = await stage.set.send(stage.member, "T");
    const { out } = await stage.rmq.run(["doctor", "--json"]);
    disk.usedPercent = 10;
    assert.match(remark!, /consume or purge/);
    assert.doesNotMatch(remark!, /fileReservedTime/);
    assert.match(out, /Free disk space\. Messages that are kept until consumed .*`rmq topic purge/);
  }),
);
