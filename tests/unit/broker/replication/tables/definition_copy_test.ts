// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { Groups } from "../../../../../src/broker/groups/groups.ts";
import { groupCopier, topicCopier } from "../../../../../src/broker/replication/tables/definition_copy.ts";
import { Topics } from "../../../../../src/broker/topics/topics.ts";
import { DataVersion } from "../../../../../src/protocol/bodies/data_version.ts";
import { groupConfig } from "../../../../../src/protocol/bodies/subscription_group.ts";
import { topicConfig } from "../../../../../src/protocol/bodies/topic_config.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ask } from "../../../../../src/requests/ask.ts";
import { deleteGroup, putGroup } from "../../../../../src/requests/groups.ts";
import { MasterApi } from "../../../../../src/requests/master_api.ts";
import { deleteTopic, putTopic } from "../../../../../src/requests/topics.ts";
import { Site } from "../../../../bench/growth/site.ts";
import { MemoryFiles } from "../../../../harness/memory_files.ts";
import { SeededRandom } from "../../../../harness/seeded_random.ts";
import { SYSTEM_TOPICS } from "../../../../harness/system_topics.ts";

async function startPair(context: TestContext) {
  const site = new Site(new MemoryFiles(), "/site");
  context.after(() => site.close());
  const master = { peer: (await site.startBroker({ topics: 50, groups: 50, topicsPerGroup: 0 }))() };
  site.files.makeDirectory("/slave/config");
  const settings = () => ({ autoCreateTopic: true, autoCreateGroup: true, createSystemGroups: true });
  const place = { files: site.files, clock: site.clock, directory: "/slave/config", settings };
  const slave = {
    topics: Topics.open({ ...place, ...SYSTEM_TOPICS }),
    groups: Groups.open(place),
    offsets: { removeTopic() {} },
    deleted: new Map() as ReadonlyMap<string, number> | undefined,
    deletedTopics: {
      adopt: (ends?: ReadonlyMap<string, number>) => void (slave.deleted = ends),
      forgetMessages: () => Promise.resolve(),
    },
  };
  const steps = [topicCopier(slave), groupCopier(slave)];
  const api = () => new MasterApi(master.peer.peer);
  return {
    site,
    master,
    slave,
    /** @returns the bytes that the master has sent */
    async copy(): Promise<number> {
      const before = site.counts.encodedBytes;
      for (const step of steps) await step(api());
      return site.counts.encodedBytes - before;
    },
    async assertEqual(): Promise<void> {
      const [{ topics, deleted }, { groups, forbidden }] = [await api().topics(), await api().groups()];
      const named = (table: ReadonlyMap<string, unknown>) =>
        new Map([...table].filter(([name]) => name.startsWith("n")));
      assert.deepEqual([named(slave.topics.table), slave.deleted], [named(topics), deleted]);
      assert.deepEqual([slave.groups.table.groups, slave.groups.table.forbidden], [groups, forbidden]);
    },
  };
}

test("a slave's tables equal the master's after any changes on either, and after a restart", async (context) => {
  const { site, master, slave, copy, assertEqual } = await startPair(context);
  const random = new SeededRandom(7);
  const changes: ((name: string, value: number) => unknown)[] = [
    (name, value) => putTopic(master.peer, topicConfig(name, { readQueueNums: value })),
    (name) => deleteTopic(master.peer, name),
    (name, value) => putGroup(master.peer, groupConfig(name, { retryMaxTimes: value })),
    (name) => deleteGroup(master.peer, name, true),
    (group, value) =>
      ask(master.peer, RequestCode.UPDATE_AND_GET_GROUP_FORBIDDEN, {
        group,
        topic: "t",
        readable: String(value > 2),
      }),
    (name) => slave.groups.find(name),
    (name, queueCount) => slave.topics.createForSendBack(name, { queueCount, perm: 6 }),
  ];
  for (let round = 0; round < 100; round++) {
    for (let left = random.between(0, 4); left > 0; left--) {
      site.clock.advance(1);
      await changes[random.between(0, changes.length - 1)](`n${random.between(1, 4)}`, random.between(1, 4));
    }
    if (round % 40 === 39) master.peer = (await site.restartBroker())();
    await copy();
    await assertEqual();
  }
});

test("an idle slave is sent no row, and one change sends one", async (context) => {
  const { master, copy } = await startPair(context);
  for (let index = 0; index < 50; index++) await deleteTopic(master.peer, `deleted-topic-${index}`);
  const wholeBytes = await copy();
  const idleBytes = await copy();
  await putTopic(master.peer, topicConfig("new"));
  const changeBytes = await copy();
  assert.ok(
    wholeBytes > 20_000 && idleBytes < 800 && changeBytes < idleBytes + 300,
    `${[wholeBytes, idleBytes, changeBytes]}`,
  );
});

/** A slave with the groups `own`, at version 5. Its master has none, and has made `counter` changes. */
function groupsAgainst(counter: number, own: string[], trustsMaster?: boolean) {
  const asked: unknown[] = [];
  const recentChanges = {
    count: 0,
    since: (count: number) => Array(recentChanges.count - count).fill("changed"),
  };
  const versionAt = (counter: number) => DataVersion.fromJson({ counter });
  const groups = {
    recentChanges,
    dataVersion: versionAt(5),
    table: { groups: new Map(["TOOLS_CONSUMER", ...own].map((name) => [name, {}])) },
    adopt() {},
  };
  const table = { groups: new Map(), dataVersion: versionAt(counter), changeCursor: "cursor" };
  const master = {
    groups: async () => table,
    someGroups: async (changes?: { ownChanges: string[] }) => (asked.push(changes?.ownChanges.length), table),
  };
  const copier = groupCopier({ groups, trustsMaster } as never);
  return { recentChanges, asked, copy: () => copier(master as never) };
}

test("a master without the slave's groups must have made a change for each, unless it was elected", async () => {
  await assert.rejects(groupsAgainst(6, ["a", "b"]).copy(), /the master has none of this slave's groups/);
  for (
    const { copy } of [groupsAgainst(7, ["a", "b"]), groupsAgainst(0, ["a", "b"], true), groupsAgainst(0, [])]
  ) await copy();
});

test("a slave names up to a hundred changes of its own since the last copy, and else compares the whole table", async () => {
  const { recentChanges, asked, copy } = groupsAgainst(9, []);
  for (const count of [3, 100, 101, 0]) {
    recentChanges.count += count;
    await copy();
  }
  assert.deepEqual(asked, [undefined, 100, undefined, 0]);
});
