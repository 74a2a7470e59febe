// SPDX-License-Identifier: Apache-2.0
/** Keep until consumed, on running brokers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PopApi } from "../../../../src/requests/pop_api.ts";
import { eventually } from "../../../harness/until.ts";
import { withSet } from "../replication/controlled/set_steps.ts";
import { KEEPING, KeepStage, textOf } from "./keep_stage.ts";
import { EXPIRING } from "./steps.ts";

test(
  "a message stays until the slowest group has consumed it, and costs no other topic's bytes",
  KeepStage.with(["keepUntilConsumed=true"], async (stage) => {
    await stage.member.admin.createTopic("Busy", 1);
    await stage.send("Busy", "consumed");
    await stage.send("T", "first");
    await stage.commit("fast", "Busy", 1);
    await stage.commit("slow", "T", 0);
    await stage.expire();
    await stage.send("T", "second");
    await stage.commit("fast", "T", 2);
    await stage.expire();
    await stage.freed("consumed");
    await stage.member.stop();
    await stage.member.start();
    await stage.expire();
    assert.deepEqual([await stage.texts(), await stage.texts("Busy")], [["first", "second"], []]);

    await stage.commit("slow", "T", 1);
    await stage.freed("first");
    await stage.expire();
    assert.deepEqual(await stage.texts(), ["second"]);
    await stage.rmq.ok("group", "delete", "slow", "--yes");
    await stage.freed("second");
  }),
);

test(
  "without the broker's setting only a marked topic is kept, with its retries and dead letters",
  KeepStage.with([], async (stage) => {
    await stage.rmq.ok("topic", "create", "Kept", "-q", "1", "--keep-until-consumed", "yes");
    await stage.send("T", "plain");
    await stage.commit("other", "T", 0);
    await stage.send("Kept", "retried", "dead");
    await stage.expire();
    assert.deepEqual(await stage.texts(), []);
    const [retried, dead] = await stage.records("Kept");
    await stage.sendBack("g", retried.physicalOffset, 1);
    await stage.sendBack("g", dead.physicalOffset, -1);
    await stage.commit("g", "Kept", 2);
    await eventually(async () => (await stage.texts("%RETRY%g")).length === 1);
    await stage.expire();
    await stage.expire();
    assert.deepEqual([await stage.texts("%RETRY%g"), await stage.texts("%DLQ%g")], [["retried"], ["dead"]]);
    await stage.commit("g", "%RETRY%g", 1);
    await stage.freed("retried");
  }),
);

test(
  "a popped message stays until it is acknowledged, and so does its retry",
  KeepStage.with(KEEPING, async (stage) => {
    const api = new PopApi("g", "T");
    await stage.send("T", "failing", "done");
    const [failing, done] = await stage.pop(api);
    await api.ack(stage.peer, done.receipt);
    await stage.expire();
    await api.changeInvisibleTime(stage.peer, failing.receipt, 1);
    await stage.freed("done");
    await stage.expire();
    const again = await stage.pop(api);
    assert.deepEqual(again.map(({ message }) => textOf(message)), ["failing"]);
    await api.ack(stage.peer, again[0].receipt);
    await stage.freed("failing");
  }),
);

test(
  "each member of a broadcasting group holds its messages",
  KeepStage.with(KEEPING, async (stage) => {
    await stage.rmq.ok("group", "create", "g", "--delivery", "broadcast");
    const members = ["one", "two"].map((clientId) => new PopApi("g", "T", { clientId }));
    for (const api of members) await stage.pop(api);
    await stage.send("T", "for-all");
    for (const api of members) {
      await stage.expire();
      const popped = await stage.pop(api);
      assert.deepEqual(popped.map(({ message }) => textOf(message)), ["for-all"]);
      await api.ack(stage.peer, popped[0].receipt);
    }
    await stage.freed("for-all");
  }),
);

test(
  "a topic that is created again shows nothing of its predecessor",
  KeepStage.with(KEEPING, async (stage) => {
    await stage.send("T", "former-1");
    await stage.expire();
    await stage.send("T", "former-2");
    await stage.rmq.ok("topic", "delete", "T", "--yes");
    await stage.rmq.ok("topic", "create", "T", "-q", "1");
    await stage.freed("former");
    await stage.send("T", "new");
    await stage.expire();
    await stage.freed("former");
    assert.deepEqual(await stage.texts(), ["new"]);
  }),
);

test(
  "what is kept survives the loss of the setting, and goes when the topic says so",
  KeepStage.with(KEEPING, async (stage) => {
    await stage.send("T", "earlier");
    await stage.expire();
    await stage.member.stop();
    await stage.member.start({}, "keepUntilConsumed=false");
    await stage.send("T", "later");
    await stage.expire();
    await stage.expire();
    assert.deepEqual(await stage.texts(), ["earlier"]);
    const turnOff = ["topic", "update", "T", "--keep-until-consumed", "no"];
    assert.match((await stage.rmq.run(turnOff)).err, /--yes/);
    await stage.rmq.ok(...turnOff, "--yes");
    await stage.freed("earlier");
  }),
);

test(
  "a topic's own retention wins",
  KeepStage.with(KEEPING, async (stage) => {
    await stage.send("T", "short-lived");
    await stage.expire();
    assert.deepEqual(await stage.texts(), ["short-lived"]);
    await stage.rmq.ok("topic", "update", "T", "--retention", "1s", "--yes");
    await stage.freed("short-lived");
  }),
);

test(
  "a new member takes over with the backlog, the dead letters and the decisions about them",
  withSet({ pairs: [...EXPIRING, ...KEEPING] }, async ({ set, members: [one, two], ...steps }) => {
    using stage = new KeepStage(set, one.member);
    await one.start();
    await steps.settled(1, [1]);
    await stage.createTopics();
    await stage.send("T", "dropped-letter", "open-letter");
    const [dropped, open] = await stage.records();
    await stage.sendBack("g", dropped.physicalOffset, -1);
    await stage.rmq.ok("dlq", "drop", "g", "--all", "--yes");
    await stage.sendBack("g", open.physicalOffset, -1);
    await stage.commit("g", "T", 2);
    await stage.expire();
    await stage.send("T", "fetched");
    await stage.expire();
    await two.start();
    await steps.settled(1, [1, 2]);
    await stage.send("T", "copied");
    const end = await one.member.logEnd();
    await stage.expire();
    await eventually(async () => (await two.member.api.log()).minOffset >= end);
    await steps.elect(2);
    await steps.settled(2, [1, 2]);

    stage.member = two.member;
    assert.deepEqual(await stage.texts(), ["fetched", "copied"]);
    assert.equal((await stage.rmq.json("group", "show", "g")).dead, 1);
    await stage.rmq.ok("dlq", "drop", "g", "--all", "--yes");
    await stage.commit("g", "T", 4);
    for (const { member } of [one, two]) {
      for (const text of ["-letter", "fetched", "copied"]) await stage.freed(text, member);
    }
  }),
);

test(
  "a purge holds after a failover, and frees an orderly group that fails on a kept message",
  withSet({ pairs: [...EXPIRING, ...KEEPING] }, async ({ set, members: [one, two], ...steps }) => {
    using stage = new KeepStage(set, one.member);
    await one.start();
    await steps.settled(1, [1]);
    await two.start();
    await steps.settled(1, [1, 2]);
    await stage.createTopics();
    await stage.send("T", "poison");
    await stage.expire();
    const api = new PopApi("g", "T");
    const [{ receipt }] = await stage.pop(api, 1, true);
    await api.changeInvisibleTime(stage.peer, receipt, 1);
    await stage.rmq.ok("topic", "purge", "T", "--yes");
    await stage.send("T", "next");
    await steps.elect(2);
    await steps.settled(2, [1, 2]);
    stage.member = two.member;
    const received: string[] = [];
    await eventually(async () =>
      received.push(...(await stage.pop(api, 1, true)).map(({ message }) => textOf(message))) > 0
    );
    assert.deepEqual(received, ["next"]);
    for (const { member } of [one, two]) await stage.freed("poison", member);
  }),
);
