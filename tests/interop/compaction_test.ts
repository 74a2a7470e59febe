// SPDX-License-Identifier: Apache-2.0
/**
 * rmq opens a store with a topic that Apache compacts (`cleanup.policy=COMPACTION`). It serves reads and
 * rejects sends, which Apache would not show later. Apache then continues with the topic.
 */
import assert from "node:assert/strict";
import { Driver, type Result } from "./driver.ts";
import { type Make, newBrokerSite, startBroker, startNameServer, Workspace } from "./servers.ts";
import { interopTest, lazily } from "./suite.ts";

const MAKES: readonly Make[] = ["apache-5.5.0", "rmq", "apache-5.5.0"];

interface Turn {
  /** The output of mqadmin when asked to create another compacted topic. */
  readonly created: string;
  readonly sent: Result;
  /** Offsets of the topic's messages. */
  readonly read: readonly string[];
  readonly status: readonly string[];
}

const TURNS = lazily(async () => {
  const workspace = await Workspace.create();
  const [driver, nameServer] = await Promise.all([
    Driver.start("5.5.0", workspace),
    startNameServer("rmq", workspace),
  ]);
  const namesrv = nameServer.address;
  const name = "compaction";
  const site = await newBrokerSite(workspace, { name, cluster: "ClusterC", namesrv });
  const turns: Turn[] = [];
  for (const [turn, make] of MAKES.entries()) {
    const broker = await startBroker(make, site, workspace);
    try {
      await driver.mustRun("AwaitQueues", { namesrv, topic: name, count: 1 });
      const wish = ["-r", "1", "-w", "1", "-a", "+cleanup.policy=COMPACTION"];
      const topic = (number: number) => ["-n", namesrv, "-b", site.address, "-t", `Compacted${number}`];
      const created = await driver.admin("updateTopic", ...topic(turn), ...wish);
      const args = { namesrv, topic: "Compacted0", group: "g" };
      const sent = await driver.run("SendMany", { ...args, prefix: `t${turn}`, count: 2 });
      const expect = make === "rmq" ? 2 : 2 + turn;
      const read = (await driver.mustRun("PullAll", { ...args, expect })).column("RECV", "queueOffset");
      const status = (await driver.admin("topicStatus", "-n", namesrv, "-t", "Compacted0")).split("\n")
        .filter((line) => line.startsWith(name)).map((line) => line.split(/\s+/).slice(1, 4).join(" "));
      await broker.stop();
      turns.push({ created, sent, read, status });
    } finally {
      if (broker.isRunning) await broker.kill();
    }
  }
  await driver.stop();
  await nameServer.child.stop();
  await workspace.remove();
  return turns;
});

interopTest(
  "a topic that Apache compacts is read, and takes no messages",
  { needs: ["5.5.0"], isLong: true },
  async () => {
    const [before, { created, sent, read, status }] = await TURNS.get();
    assert.match(before.created, /success/);
    assert.match(created, /cleanup\.policy=COMPACTION is not supported by this broker/);
    assert.match(sent.failure!, /CODE: 16 .*the topic\[Compacted0\] is compacted/);
    assert.deepEqual(read, ["0", "1"]);
    assert.deepEqual(read, before.read);
    assert.deepEqual(status, before.status);
  },
);

interopTest("the compacted topic still works when Apache reopens the store", {
  needs: ["5.5.0"],
  isLong: true,
}, async () => {
  const [, , { sent, read }] = await TURNS.get();
  assert.equal(sent.failure, undefined);
  assert.deepEqual(read, ["0", "1", "2", "3"]);
});
