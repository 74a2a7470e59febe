// SPDX-License-Identifier: Apache-2.0
/** Apache and rmq take turns on a store with a compacted topic. Each compacts what the other wrote. */
import assert from "node:assert/strict";
import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { eventually } from "../harness/until.ts";
import { type Make, newBrokerSite } from "../harness/processes/servers.ts";
import { interopTest } from "./suite.ts";
import { startWorld, withBroker } from "./world.ts";

const TOPIC = "Compacted";

/** Nineteen messages to a file, and small CommitLog files. */
const PROPERTIES = {
  compactionCqMappedFileSize: 920,
  compactionMappedFileSize: 9300,
  compactionScheduleInternal: 300,
  mappedFileSizeCommitLog: 16384,
  // After a restart, Apache's cache lacks the older files, and its reads skip them until it has compacted.
  searchBcqByCacheEnable: false,
};

const TURNS: readonly [Make, "stop" | "kill"][] = [
  ["apache-5.5.0", "stop"],
  ["rmq", "kill"],
  ["rmq", "stop"],
  ["apache-5.5.0", "stop"],
  ["rmq", "stop"],
];

interopTest("a compacted topic moves between Apache and rmq with the last message of every key", {
  needs: ["5.5.0"],
  isLong: true,
}, async () => {
  const world = await startWorld("rmq");
  const { workspace, driver, nameServer: { address: namesrv, child } } = world;
  const site = await newBrokerSite(workspace, { name: "b", cluster: "C", namesrv, properties: PROPERTIES });
  const args = { namesrv, topic: TOPIC };
  const expected: Record<string, string> = {};
  const send = async (prefix: string, count: number) => {
    const sent = await driver.mustRun("SendMany", { ...args, prefix, count });
    for (const { body, queueOffset } of sent.all("SENT")) expected[body] = queueOffset;
  };
  const latestIn = (read: readonly Record<string, string>[]) =>
    Object.fromEntries(
      read.toSorted((a, b) => +a.queueOffset - +b.queueOffset).map((one) => [one.body, one.queueOffset]),
    );
  for (const [turn, [make, end]] of TURNS.entries()) {
    const isLast = turn === TURNS.length - 1;
    const log = join(site.storePath, "commitlog");
    if (isLast) { for (const name of (await readdir(log)).sort().slice(0, 3)) await rm(join(log, name)); }
    await withBroker(world, make, site, end, async () => {
      const topic = ["-n", namesrv, "-b", site.address, "-t", TOPIC, "-r", "1", "-w", "1"];
      if (turn === 0) await driver.admin("updateTopic", ...topic, "-a", "+cleanup.policy=COMPACTION");
      await driver.mustRun("AwaitQueues", { ...args, count: 1 });
      assert.match(
        await driver.admin("sendMessage", "-n", namesrv, "-t", TOPIC, "-p", "x"),
        /key is missing/,
      );
      await send(`once${turn}`, 2);
      for (let round = 0; round < 6; round++) await send("k", 10);
      if (end === "kill") return;
      let read: Record<string, string>[] = [];
      await eventually(async () => {
        read = (await driver.mustRun("PullAll", args)).all("RECV");
        return read.length <= Object.keys(expected).length + 19;
      });
      assert.deepEqual(latestIn(read), expected, `${make}, turn ${turn}`);
      if (!isLast) return;
      const expect = Object.keys(expected).length;
      const pushed = await driver.mustRun("ConsumeSome", { ...args, group: "g", expect });
      assert.deepEqual(latestIn(pushed.all("RECV")), expected);
      const file = join(site.storePath, "compaction", "compactionLog", TOPIC, "0", "0".repeat(20));
      assert.match(await driver.admin("dumpCompactionLog", "-f", file), /KEYS=once0-0/);
    });
  }
  await Promise.all([driver.stop(), child.stop()]);
  await workspace.remove();
});
