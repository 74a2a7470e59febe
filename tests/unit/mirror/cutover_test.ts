// SPDX-License-Identifier: Apache-2.0
/** Groups, waiting messages, `rmq mirror cutover`, and the way back. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { SimpleConsumer } from "../../../src/client/mod.ts";
import { cutOver } from "../../../src/mirror/cutover.ts";
import { Site } from "../../../src/mirror/site.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ask } from "../../../src/requests/ask.ts";
import { writeOffset } from "../../../src/requests/offsets.ts";
import { positionAt } from "../../harness/broker_set.ts";
import { eventually, until } from "../../harness/until.ts";
import { EXPIRING } from "../broker/retention/steps.ts";
import { bodiesOf, numbered, readQueue, readTopic, type TestSite, twoSites } from "./sites.ts";

const BACK = { from: "west", to: "east" };
/** A catalog needs it. */
const INNER = 'innerClientAuthenticationCredentials={"accessKey":"inner","secretKey":"inner-password"}';
const HOUR_MS = 3_600_000;

/** The ids of the messages that wait in a site's timers. */
async function timersOf(site: TestSite): Promise<string[]> {
  return (await readQueue(site.master(), "rmq_sys_wheel_timer", 0)).map(({ messageId }) => messageId).sort();
}

test("groups follow, unless they consume on the target", async () => {
  await using sites = await twoSites({
    eastSets: ["east-a", "east-b"],
    eastPairs: ["catalogSet=east-a", INNER],
    westPairs: ["catalogSet=west-a", INNER],
  });
  const { east, west, mirrors } = sites;
  // An expired message is not copied, so the offsets differ.
  await east.send("orders", ["expired"], { properties: { TTL_MS: "1" } });
  await east.send("orders", numbered("a", 10));
  await east.send("orders", numbered("b", 3), { set: 1 });
  await eventually(async () => !(await east.bodies("orders")).includes("expired"));
  for (const group of ["billing", "early"]) await east.commit(group, "orders", 8);
  await east.commit("billing", "orders", 2, 1);
  mirrors.run("orders");
  await mirrors.caughtUp({}, 2);
  assert.deepEqual((await west.bodies("orders", "billing")).sort(), ["a7", "a8", "a9", "b2"]);

  const queueId = (await readTopic(west, "orders")).findIndex(({ length }) => length === 10);
  await writeOffset(west.master(), { group: "early", topic: "orders", queueId, offset: 8 });
  await east.commit("early", "orders", 11);
  await east.commit("billing", "orders", 7);
  await mirrors.caughtUp({}, 2);
  assert.deepEqual((await west.bodies("orders", "billing")).sort(), ["a6", "a7", "a8", "a9", "b2"]);

  await east.commit("billing", "orders", 11);
  await east.send("orders", ["last"]);
  const { movedGroups, ownGroups } = await mirrors.json("cutover", ["--yes"]);
  assert.deepEqual([movedGroups, ownGroups], [["billing"], ["early"]]);
  assert.deepEqual((await west.bodies("orders", "billing")).sort(), ["b2", "last"]);
  assert.deepEqual((await west.bodies("orders", "early")).filter((body) => body < "b"), ["a8", "a9"]);
  for (const set of [0, 1]) await assert.rejects(east.send("orders", ["too late"], { set }), /is mirrored/);
  await west.send("orders", ["at west"]);
});

test("waiting messages outlast the log files of both clusters, and are taken over once", async () => {
  await using sites = await twoSites({
    eastPairs: [...EXPIRING, "recallMessageEnable=true", "messageDelayLevel=1h"],
    westPairs: EXPIRING,
  });
  const { east, west, mirrors } = sites;
  const inAnHour = { properties: { TIMER_DELAY_MS: String(HOUR_MS) } };
  const stop = mirrors.run("orders");
  await mirrors.caughtUp();
  await east.send("orders", ["delayed"], { properties: { DELAY: "1" } });
  await east.send("orders", ["timed"], inAnHour);
  const { recallHandle } = await east.send("orders", ["recalled"], inAnHour);
  await ask(east.master(), RequestCode.RECALL_MESSAGE, { topic: "orders", recallHandle });
  await mirrors.caughtUp();
  for (const site of [west, east, west]) {
    const [master] = site.members;
    const end = await master.logEnd();
    await site.send("filler", ["a", "b", "c"], { body: "f".repeat(400_000) });
    await eventually(async () => (await master.api.log()).minOffset >= end);
    await mirrors.caughtUp();
  }
  await stop();
  const { scheduledCount, expiredCount } = await mirrors.json("cutover", ["--source-lost", "--yes"]);
  assert.deepEqual([scheduledCount, expiredCount, await timersOf(west)], [2, 0, ["delayed", "timed"]]);
});

test("after a lost source, delayed messages and retries arrive once, and the rest when it returns", async () => {
  await using sites = await twoSites({
    eastPairs: ["recallMessageEnable=true", "messageDelayLevel=1s 1h 1s"],
  });
  const { east, west, mirrors } = sites;
  const inAnHour = { properties: { TIMER_DELIVER_MS: String(Date.now() + HOUR_MS) } };
  const stop = mirrors.run("orders");
  await mirrors.caughtUp();
  await east.send("orders", ["failed"]);
  await east.send("orders", ["delayed 1s"], { properties: { DELAY: "1" } });
  await east.send("orders", ["timed 1s"], { properties: { TIMER_DELAY_MS: "1000" } });
  await east.send("orders", ["delayed 1h"], { properties: { DELAY: "2" } });
  await east.send("orders", ["timed 1h"], inAnHour);
  const { recallHandle } = await east.send("orders", ["recalled"], inAnHour);
  await ask(east.master(), RequestCode.RECALL_MESSAGE, { topic: "orders", recallHandle });
  await east.commit("billing", "orders", 1);
  await east.fail("billing", "orders", 0, 2);
  await eventually(async () => (await east.bodies("orders")).length === 3);
  await mirrors.caughtUp();
  await stop();
  await east.send("orders", ["not passed on"]);
  // No message has used this level before.
  await east.send("orders", ["due meanwhile"], { properties: { DELAY: "3" } });
  await eventually(async () => (await east.bodies("orders")).length === 5);
  await east.members[0].stop();

  const lost = await mirrors.command("cutover", ["--source-lost", "--yes"]);
  assert.match(lost.out, /taken over 3 delayed messages\.\nwest has all that east had stored at 2/);
  const timers = await readQueue(west.master(), "rmq_sys_wheel_timer", 0);
  assert.deepEqual(await timersOf(west), ["delayed 1h", "failed", "timed 1h"]);
  const timerOf = (id: string) => timers.find(({ messageId }) => messageId === id)!.properties;
  assert.equal(timerOf("failed").get("REAL_TOPIC"), "%RETRY%billing");
  const earlyMs = Number(inAnHour.properties.TIMER_DELIVER_MS) -
    Number(timerOf("timed 1h").get("TIMER_OUT_MS"));
  assert.ok(earlyMs > 0 && earlyMs <= 100, "it is in the slot that ends at its time");

  // The master dies in the middle of the cutover.
  await west.loseLogFrom(timers[1].physicalOffset);
  assert.equal((await mirrors.json("cutover", ["--source-lost", "--yes"])).scheduledCount, 2);
  assert.deepEqual(await timersOf(west), ["delayed 1h", "failed", "timed 1h"]);

  await east.members[0].start();
  mirrors.run("orders", BACK);
  await until(() =>
    mirrors.log.includes("Before mirroring back, run `rmq mirror cutover --from east --to west`")
  );
  await west.send("orders", ["at west"]);
  await mirrors.json("cutover", ["--yes"]);
  await eventually(async () => (await west.bodies("orders")).includes("due meanwhile"));
  assert.deepEqual(
    (await west.bodies("orders", "billing")).sort(),
    ["at west", "delayed 1s", "due meanwhile", "not passed on", "timed 1s"],
  );
});

test("a group that pops gets its retries and what it had not acknowledged", async () => {
  await using sites = await twoSites();
  const { east, west, mirrors } = sites;
  await east.send("orders", ["done", "retried", "held"]);
  await east.commit("billing", "orders", 0);
  const consumerAt = ({ nameServers }: TestSite) =>
    new SimpleConsumer({ nameServers, group: "billing", subscriptions: { orders: "*" } });
  const first = consumerAt(east);
  const stopping = new AbortController();
  let hasFailed = false;
  const running = first.run(async (message) => {
    if (message.text() === "retried" && !hasFailed) {
      hasFailed = true;
      await message.retry({ delay: 1 });
    } else if (message.text() !== "done") await once(stopping.signal, "abort");
  }, { concurrency: 3 });
  await eventually(async () => (await east.bodies("%RETRY%billing_orders")).length === 1);
  await eventually(async () => await positionAt(east.members[0], "orders", "billing") === 2);
  mirrors.run("orders");
  await mirrors.caughtUp();
  await mirrors.json("cutover", ["--source-lost", "--yes"]);
  stopping.abort();
  await first.stop();
  await running;
  const second = consumerAt(west);
  const received: string[] = [];
  for await (const message of second) {
    received.push(message.text());
    await message.ack();
    if (received.includes("held") && received.includes("retried")) break;
  }
  await second.stop();
  assert.deepEqual(received.sort(), ["held", "retried"]);
});

test("mirroring back and forth sends no message in a circle, and groups go along", async () => {
  await using sites = await twoSites();
  const { east, west, mirrors } = sites;
  await east.send("orders", ["e0", "e1"]);
  await east.commit("billing", "orders", 1);
  await east.commit("slow", "orders", 0);
  mirrors.run("orders");
  await mirrors.caughtUp();
  mirrors.run("orders", BACK);
  await until(() => mirrors.log.includes("west is a mirror of east"));
  await mirrors.json("cutover", ["--yes"]);

  await west.send("orders", ["w0", "w1"]);
  await west.commit("billing", "orders", 3);
  await mirrors.caughtUp(BACK);
  await mirrors.json("cutover", ["--yes"], BACK);
  assert.deepEqual(await east.bodies("orders", "billing"), ["w1"]);
  assert.deepEqual(await east.bodies("orders", "slow"), ["e0", "e1", "w0", "w1"]);

  await east.send("orders", ["e2"]);
  await east.commit("billing", "orders", 4);
  await mirrors.caughtUp();
  for (const site of [east, west]) {
    assert.deepEqual(await site.bodies("orders"), ["e0", "e1", "w0", "w1", "e2"]);
  }
  assert.deepEqual(await west.bodies("orders", "billing"), ["e2"]);
  assert.deepEqual(await west.bodies("orders", "slow"), ["e0", "e1", "w0", "w1", "e2"]);
});

test("a cutover that fails before it opens the target can be repeated, although the opposite mirror runs", async () => {
  class LostAtCutover extends Site {
    override async links(source: string) {
      const found = await super.links(source);
      if (found.links.some(({ link }) => link.cutOverMs !== undefined)) throw new Error("interrupted");
      return found;
    }
  }
  await using sites = await twoSites();
  const { east, west, mirrors } = sites;
  await mirrors.copy("orders");
  const from = new Site("east", { nameServers: east.nameServers, timeoutMs: 60_000 });
  const to = new LostAtCutover("west", { nameServers: west.nameServers, timeoutMs: 60_000 });
  const options = { waitMs: 0, report() {}, stopRequested: new Promise<void>(() => {}) };
  await assert.rejects(cutOver(from, to, options), /interrupted/).finally(() => {
    from.close();
    to.close();
  });
  mirrors.run("orders", BACK);
  await until(() => /west is a mirror of east|copying to east-a/.test(mirrors.log));
  await mirrors.json("cutover", ["--yes"]);
  await west.send("orders", ["at west"]);
  await mirrors.caughtUp(BACK);
  assert.deepEqual(await east.bodies("orders"), ["at west"]);
});

test("a message that waits at a cutover is in each cluster once, however often the direction changes", async () => {
  await using sites = await twoSites({ eastPairs: ["messageDelayLevel=8s"] });
  const { east, west, mirrors } = sites;
  await east.commit("billing", "orders", 0);
  await mirrors.copy("orders");
  await east.send("orders", ["before the way back"], { properties: { TIMER_DELAY_MS: "2000" } });
  await east.send("orders", ["timed"], { properties: { TIMER_DELAY_MS: "8000" } });
  await east.send("orders", ["delayed"], { properties: { DELAY: "1" } });
  await east.send("orders", ["in an hour"], { properties: { TIMER_DELAY_MS: String(HOUR_MS) } });
  await mirrors.json("cutover", ["--yes"]);
  await eventually(async () => (await west.bodies("orders")).includes("before the way back"));
  await eventually(async () => (await east.bodies("orders")).includes("before the way back"));

  mirrors.run("orders", BACK);
  const due = ["before the way back", "delayed", "timed"];
  await eventually(async () => (await west.bodies("orders")).length === due.length);
  await mirrors.caughtUp(BACK);
  assert.deepEqual((await east.bodies("orders")).sort(), due);
  assert.deepEqual((await east.bodies("orders", "billing")).sort(), due);
  await west.commit("billing", "orders", due.length);
  assert.equal((await mirrors.json("cutover", ["--yes"], BACK)).scheduledCount, 1);
  assert.deepEqual(await east.bodies("orders", "billing"), []);
  await eventually(async () => (await east.rmq.ok("message", "scheduled", "orders")).includes("in an hour"));
  assert.equal((await east.rmq.ok("message", "scheduled", "orders")).match(/^.*in an hour/gm)!.length, 1);
  assert.equal((await mirrors.json("cutover", ["--yes"])).scheduledCount, 1);
  for (const site of [east, west]) assert.deepEqual((await site.bodies("orders")).sort(), due);
});

test("messages with a delay level beyond the 18th are taken over", async () => {
  await using sites = await twoSites({ eastPairs: [`messageDelayLevel=${"1h ".repeat(20)}`] });
  const { east, west, mirrors } = sites;
  await east.send("orders", ["level 19"], { properties: { DELAY: "19" } });
  mirrors.run("orders");
  await mirrors.caughtUp();
  await east.send("orders", ["level 20"], { properties: { DELAY: "20" } });
  await mirrors.json("cutover", ["--yes"]);
  assert.deepEqual(await timersOf(west), ["level 19", "level 20"]);
});

test("on the way back, each queue returns to the set that it came from", async () => {
  await using sites = await twoSites({ eastSets: ["east-a", "east-b"] });
  const { east, west, mirrors } = sites;
  for (const [set, name] of ["a", "b"].entries()) {
    await east.send("orders", [`${name}0`], { set });
    await east.send("orders", [`${name} later`], { set, properties: { DELAY: "2" } });
    await east.commit("billing", "orders", 0, set);
  }
  mirrors.run("orders");
  await mirrors.caughtUp({}, 2);
  await mirrors.json("cutover", ["--yes"]);
  for (const [queueId, [first]] of (await readTopic(west, "orders")).entries()) {
    await west.send("orders", [`${first.messageId[0]}1`], { header: { queueId: String(queueId) } });
    await writeOffset(west.master(), { group: "billing", topic: "orders", queueId, offset: 1 });
  }
  mirrors.run("orders", BACK);
  await mirrors.caughtUp(BACK, 2);
  assert.equal((await mirrors.json("cutover", ["--yes"], BACK)).scheduledCount, 2);
  for (const [set, name] of ["a", "b"].entries()) await east.send("orders", [`${name}2`], { set });
  assert.deepEqual((await readTopic(east, "orders", "billing")).map(bodiesOf), [["a1", "a2"], ["b1", "b2"]]);
});
