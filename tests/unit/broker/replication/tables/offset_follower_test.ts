// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { JsonFile } from "../../../../../src/broker/state/json_file.ts";
import { ConsumerOffsets } from "../../../../../src/broker/offsets/consumer_offsets.ts";
import { jsonOf, tableOf } from "../../../../../src/broker/offsets/offset_table.ts";
import { OffsetFeed } from "../../../../../src/broker/replication/tables/offset_feed.ts";
import { OffsetFollower } from "../../../../../src/broker/replication/tables/offset_follower.ts";
import type { MasterApi } from "../../../../../src/requests/master_api.ts";
import { allOffsetsRequest } from "../../../../../src/protocol/headers/offset.ts";
import { encodeJson, parseJsonObject } from "../../../../../src/protocol/java_json.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";
import { MemoryFiles } from "../../../../harness/memory_files.ts";
import { SeededRandom } from "../../../../harness/seeded_random.ts";

const rowsOf = (offsets: ConsumerOffsets) => new Map(jsonOf(tableOf(offsets.all())));

function setUp() {
  const clock = new ManualClock();
  const open = (isSlave: boolean, rewinds: string[] = []) => {
    const files = new MemoryFiles();
    return ConsumerOffsets.open({
      files,
      clock,
      directory: "/config",
      flushIntervalMs: 5000,
      ownFile: isSlave ? new JsonFile(files, clock, "/own.json") : undefined,
      onReset: (group, topic, queueId) => rewinds.push(`${group} ${topic} ${queueId}`),
    });
  };
  const rewinds: string[] = [];
  const [master, slave] = [open(false), open(true, rewinds)];
  const feed = new OffsetFeed(clock, master);
  const link = { connection: new MemoryConnection(), isCaughtUp: true, wholeCount: 0, onWait: () => {} };
  const api = {
    log: () => Promise.resolve({ maxOffset: 0 }),
    async consumerOffsets(part) {
      const request = link.connection.incoming({ code: 0, fields: allOffsetsRequest.encode(part!) });
      return parseJsonObject(encodeJson(await feed.answer(request)));
    },
  } as MasterApi;
  const follower = new OffsetFollower(clock, slave, {
    skipIfCaughtUp: () => (link.onWait(), Promise.resolve(link.isCaughtUp)),
  });
  const copy = () =>
    follower.copy(api, async ({ table, version }) => {
      link.wholeCount++;
      // A slave whose log lags adopts only a part.
      slave.adopt(link.isCaughtUp ? table : table.slice(1).map((own) => ({ ...own, offset: 0 })), version);
    });
  return { master, slave, link, copy, rewinds };
}

test("after the first copy, a slave adopts changes, rewinds and deletions without the whole table", async () => {
  const { master, slave, link, copy, rewinds } = setUp();
  for (const group of ["a", "b", "c"]) master.commit(group, "t", 0, 10);
  await copy();
  master.commit("a", "t", 1, 11);
  master.reset("b", "t", 0, 2);
  master.removeGroup("c");
  await copy();
  assert.deepEqual([rowsOf(slave), slave.dataVersion], [rowsOf(master), master.dataVersion]);
  assert.deepEqual([link.wholeCount, rewinds], [1, ["b t 0", "c t 0"]]);
  assert.ok(slave.isResetAtMaster("b", "t", 0));
});

for (
  const [what, weak] of [["the loss of the mark", undefined], [
    "exceptions to the mark",
    new Set(["0@t@a"]),
  ]] as const
) {
  test(`a slave copies ${what} at once, and the whole mark only once its log has caught up`, async () => {
    const { master, slave, link, copy } = setUp();
    master.commit("a", "t", 0, 10);
    const whole = new Set<string>();
    const marks = [];
    for (const [mark, isCaughtUp] of [[whole, true], [weak, false], [whole, false], [whole, true]] as const) {
      master.setMark(mark);
      link.isCaughtUp = isCaughtUp;
      await copy();
      marks.push(slave.mark);
    }
    assert.deepEqual(marks, [whole, weak, weak, whole]);
  });
}

test("a lagging log, a local commit, a reconnect and an empty master need the whole table", async () => {
  const { master, slave, link, copy } = setUp();
  master.commit("a", "t", 0, 10);
  await copy();
  const causes = [
    () => link.isCaughtUp = false,
    () => link.onWait = () => slave.commit("a", "t", 0, 5),
    () => link.connection = new MemoryConnection(),
    () => master.removeGroup("a"),
  ];
  for (const [n, cause] of causes.entries()) {
    cause();
    await copy();
    Object.assign(link, { isCaughtUp: true, onWait: () => {} });
    assert.equal(link.wholeCount, n + 2);
  }
});

test("after any changes on both sides, a slave that has caught up equals its master", async () => {
  const random = new SeededRandom(1);
  const { master, slave, link, copy } = setUp();
  const place = () => [`g${random.between(0, 5)}`, `t${random.between(0, 3)}`, random.between(0, 1)] as const;
  const steps = [
    ...Array.from({ length: 8 }, () => () => master.commit(...place(), random.between(0, 50))),
    () => master.reset(...place(), 0),
    () => master.removeGroup(place()[0]),
    () => master.clone(place()[0], place()[0], place()[1]),
    () => master.cutAbove((_topic, queueId) => queueId === 0 ? 40 : -1),
    () => slave.removeTopic(place()[1]),
    () => slave.rewindQueue(place()[1], 0),
    () => link.connection = new MemoryConnection(),
  ];
  const rounds = 400;
  for (let round = 0; round < rounds; round++) {
    for (let n = 0; n < 3; n++) steps[random.between(0, steps.length - 1)]();
    link.isCaughtUp = random.next() < 0.7;
    await copy();
    if (link.isCaughtUp) assert.deepEqual(rowsOf(slave), rowsOf(master), `round ${round}`);
  }
  assert.ok(link.wholeCount < rounds * 0.6, `${link.wholeCount} whole copies`);
});
