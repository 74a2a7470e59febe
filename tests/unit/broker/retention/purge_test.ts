// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ask } from "../../../../src/requests/ask.ts";
import { PopApi } from "../../../../src/requests/pop_api.ts";
import { eventually, until } from "../../../harness/until.ts";
import { KEEPING, KeepStage, textOf } from "./keep_stage.ts";

/** A time after all messages so far, and not after any later one. */
async function nextMoment(): Promise<string> {
  const timeMs = Date.now() + 1;
  await until(() => Date.now() >= timeMs);
  return new Date(timeMs).toISOString();
}

/** Leaves the group without an offset in its retry topic. The send creates a group of that topic's name. */
async function storePopRetry(stage: KeepStage, group: string): Promise<void> {
  await stage.send(`%RETRY%${group}_T`, "popped");
  await ask(stage.peer, RequestCode.DELETE_SUBSCRIPTIONGROUP, { groupName: `${group}_T` });
}

test(
  "a purge shows what each group loses, and takes exactly that from master and slave",
  KeepStage.with(KEEPING, async (stage) => {
    const { rmq, set: { master, slave } } = stage;
    await stage.send("T", "oldest-1", "oldest-2");
    await stage.expire();
    await stage.send("T", "old");
    const before = await nextMoment();
    await stage.send("T", "young");
    await stage.expire();
    await slave.start();
    await eventually(async () => (await stage.texts("T", slave)).length === 4);
    await stage.commit("popping", "T", 0);
    await stage.commit("pulling", "T", 2);
    await stage.commit("done", "T", 4);
    const api = new PopApi("popping", "T");
    await api.ack(stage.peer, (await stage.pop(api, 2))[1].receipt);

    const purge = ["topic", "purge", "T", "--before", before];
    const { messages, losses } = await rmq.json(...purge, "--dry-run");
    assert.deepEqual([messages, losses], [3, [{ group: "popping", count: 2 }, {
      group: "pulling",
      count: 1,
    }]]);
    assert.match(await rmq.fails(...purge), /popping loses 2 unconsumed messages.*--yes/s);
    assert.equal((await stage.texts()).length, 4);

    assert.match(await rmq.ok(...purge, "--yes"), /^Purged 3 messages/);
    assert.deepEqual((await stage.pop(api)).map(({ message }) => textOf(message)), ["young"]);
    assert.deepEqual((await master.admin.queryByKey("T", "key")).map(textOf), ["young"]);
    for (const member of [master, slave]) await stage.freed("oldest", member);
    assert.doesNotMatch((await rmq.run(["doctor"])).out, /lost/);
    await rmq.ok("topic", "update", "T", "--queues", "2");
    await master.stop();
    await master.start();
    for (const member of [master, slave]) assert.deepEqual(await stage.texts("T", member), ["young"]);
  }),
);

test(
  "a purge ends a long retention's messages, and never one that is sent later",
  KeepStage.with([], async (stage) => {
    await stage.rmq.ok("topic", "update", "T", "--retention", "365d");
    await stage.send("T", "purged-from-tier");
    await stage.expire();
    await stage.send("T", "purged-from-log");
    await nextMoment();
    assert.equal(
      (await stage.rmq.json("topic", "purge", "T", "--before", "2999-01-01T00:00Z", "--yes")).messages,
      2,
    );
    assert.deepEqual(await stage.texts(), []);
    await stage.expire();
    await stage.freed("purged-from");
    await stage.send("T", "later");
    await stage.expire();
    assert.deepEqual(await stage.texts(), ["later"]);
    assert.match(
      await stage.rmq.fails("topic", "purge", "SCHEDULE_TOPIC_XXXX", "--yes"),
      /broker's own topic/,
    );
  }),
);

test(
  "a group that has left a topic holds nothing once its offsets there are deleted",
  KeepStage.with(KEEPING, async (stage) => {
    await stage.send("T", "forgotten");
    await stage.commit("current", "T", 1);
    await stage.commit("former", "T", 0);
    await stage.expire();
    assert.deepEqual((await stage.rmq.json("offset", "delete", "former", "T", "--yes")).brokers, [
      "broker-a",
    ]);
    await stage.freed("forgotten");
    assert.match(await stage.rmq.fails("offset", "delete", "former", "T", "--yes"), /has no offsets/);
    assert.match(await stage.rmq.fails("offset", "delete", "CID_RMQ_SYS_TRANS", "T", "--yes"), /own groups/);
  }),
);

test(
  "retries and dead letters count for their group, although it has no offset in their topic",
  KeepStage.with(KEEPING, async (stage) => {
    const lossesIn = async (topic: string) =>
      (await stage.rmq.json("topic", "purge", topic, "--dry-run")).losses;
    await stage.send("T", "failed");
    await stage.commit("my_group", "T", 1);
    const [{ physicalOffset }] = await stage.records();
    for (const delayLevel of [1, -1]) await stage.sendBack("my_group", physicalOffset, delayLevel);
    await eventually(async () => (await stage.texts("%RETRY%my_group")).length === 1);
    await storePopRetry(stage, "my_group");
    await stage.commit("inspector", "%RETRY%my_group", 1);
    await stage.expire();
    assert.deepEqual(await stage.texts("%RETRY%my_group"), ["failed"]);
    for (const topic of ["%RETRY%my_group", "%RETRY%my_group_T", "%DLQ%my_group"]) {
      assert.deepEqual(await lossesIn(topic), [{ group: "my_group", count: 1 }], topic);
    }
    await stage.rmq.ok("dlq", "drop", "my_group", "--all", "--yes");
    assert.deepEqual(await lossesIn("%DLQ%my_group"), []);
  }),
);

test(
  "retries whose offset is lost, as in a failover, count as lag and keep their set from being called empty",
  KeepStage.with([], async (stage) => {
    await stage.commit("G", "T", 0);
    await stage.send("%RETRY%G", "failed");
    await storePopRetry(stage, "G");
    const verdict = await stage.rmq.ok("broker", "drain", "broker-a", "--wait", "--yes");
    assert.match(verdict, /the group G has not consumed 1 messages/);
    assert.match(verdict, /no group has read 1 retries in %RETRY%G$/m);
  }),
);
