// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { newBrokerSet } from "../../../harness/broker_set.ts";
import { TestDisk } from "../../../harness/test_disk.ts";
import { eventually } from "../../../harness/until.ts";
import { KEEPING, KeepStage } from "./keep_stage.ts";
import { EXPIRING, fill } from "./steps.ts";

test("an unconsumed light queue keeps its log file from a full disk", async () => {
  const set = await newBrokerSet(
    ...EXPIRING,
    ...KEEPING,
    "fileReservedTime=72",
    "enableLmq=true",
    "enableMultiDispatch=true",
  );
  const { master } = set;
  using stage = new KeepStage(set, master);
  const disk = new TestDisk();
  try {
    await master.start({ files: disk.files });
    await stage.createTopics();
    await set.send(master, "T", { body: "light", properties: { INNER_MULTI_DISPATCH: "%LMQ%one" } });
    await fill(set, master);
    disk.usedPercent = 92;
    await eventually(async () =>
      /kept for unconsumed messages of lite/.test((await set.send(master, "T")).remark ?? "")
    );
    assert.deepEqual(await stage.texts("%LMQ%one"), ["light"]);
    await stage.commit("g", "%LMQ%one", 1);
    await eventually(async () => (await master.api.log()).minOffset > 0);
  } finally {
    await set.stop();
  }
});
