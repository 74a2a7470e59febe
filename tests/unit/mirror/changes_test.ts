// SPDX-License-Identifier: Apache-2.0
/** Topics, groups and sets that change beside a mirror. No message is lost, and no group skips one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually, until } from "../../harness/until.ts";
import { bodiesOf, numbered, readTopic, twoSites } from "./sites.ts";

const BACK = { from: "west", to: "east" };

test("a topic that is created anew after a cutover is copied back from its start", async () => {
  await using sites = await twoSites();
  const { east, west, mirrors } = sites;
  await east.send("orders", numbered("old", 5));
  await mirrors.copy("orders");
  await mirrors.json("cutover", ["--yes"]);
  await west.rmq.ok("topic", "delete", "orders", "--yes");
  await west.rmq.ok("topic", "create", "orders", "--queues", "1");
  await west.send("orders", ["new"]);
  await mirrors.copy("orders", BACK);
  assert.deepEqual(await east.bodies("orders"), [...numbered("old", 5), "new"]);
});

test("a source's topic that is created anew is copied, although no message was read before", async () => {
  await using sites = await twoSites();
  const { east, west, mirrors } = sites;
  await east.send("orders", numbered("expired", 5), { properties: { TTL_MS: "1" } });
  await eventually(async () => (await east.bodies("orders")).length === 0);
  await mirrors.copy("orders");
  await east.rmq.ok("topic", "delete", "orders", "--yes");
  await east.rmq.ok("topic", "create", "orders", "--queues", "1");
  await east.send("orders", ["new"]);
  mirrors.run("orders");
  await until(() => mirrors.log.includes("the source has lost its messages from offset 0 on"));
  await mirrors.caughtUp();
  assert.deepEqual(await west.bodies("orders"), ["new"]);
});

test("a topic that is deleted on the target is copied anew, with its groups", async () => {
  await using sites = await twoSites();
  const { east, west, mirrors } = sites;
  await east.send("orders", ["a", "b", "c"]);
  await east.commit("billing", "orders", 2);
  mirrors.run("orders");
  await mirrors.caughtUp();
  await west.rmq.ok("topic", "delete", "orders", "--yes");
  await mirrors.caughtUp();
  assert.deepEqual(await west.bodies("orders"), ["a", "b", "c"]);
  await eventually(async () => String(await west.bodies("orders", "billing")) === "c");
});

test("a group that goes back behind the source's loss finds the earlier copies", async () => {
  await using sites = await twoSites();
  const { east, west, mirrors } = sites;
  await east.send("orders", ["a", "b", "lost"]);
  await mirrors.copy("orders");
  await east.loseLogFrom((await readTopic(east, "orders"))[0][2].physicalOffset);
  await east.send("orders", ["c"]);
  await mirrors.copy("orders");
  await east.commit("billing", "orders", 1);
  await mirrors.copy("orders");
  assert.deepEqual(await west.bodies("orders", "billing"), ["b", "lost", "c"]);
});

test("groups that are reset after a cutover stay there, also when it is repeated and on the way back", async () => {
  await using sites = await twoSites();
  const { east, west, mirrors } = sites;
  await east.send("orders", ["a", "b", "c"]);
  await east.commit("billing", "orders", 3);
  await mirrors.copy("orders");
  await mirrors.json("cutover", ["--yes"]);
  await west.commit("billing", "orders", 1);
  await west.commit("audit", "orders", 2);
  await mirrors.json("cutover", ["--yes"]);
  assert.deepEqual(await west.bodies("orders", "billing"), ["b", "c"]);
  await mirrors.copy("orders", BACK);
  assert.deepEqual(await east.bodies("orders", "billing"), ["b", "c"]);
  assert.deepEqual(await east.bodies("orders", "audit"), ["c"]);
});

test("on the way back to a topic that was deleted, a group skips none of the new messages", async () => {
  await using sites = await twoSites();
  const { east, west, mirrors } = sites;
  await east.send("orders", numbered("old", 3));
  await east.commit("billing", "orders", 2);
  await mirrors.copy("orders");
  await mirrors.json("cutover", ["--yes"]);
  await west.send("orders", numbered("new", 3));
  await east.rmq.ok("topic", "delete", "orders", "--yes");
  await mirrors.copy("orders", BACK);
  assert.deepEqual(await east.bodies("orders", "billing"), numbered("new", 3));
});

test("a topic that is added to a mirror brings its retries", async () => {
  await using sites = await twoSites();
  const { east, west, mirrors } = sites;
  await east.rmq.ok("topic", "create", "pay", "--queues", "1");
  for (const topic of ["pay", "orders"]) {
    await east.send(topic, [topic]);
    await east.commit("billing", topic, 1);
    await east.fail("billing", topic, 0, 1);
  }
  await eventually(async () => (await east.bodies("%RETRY%billing")).length === 2);
  await mirrors.copy("orders");
  assert.deepEqual(await west.bodies("%RETRY%billing", "billing"), ["orders"]);
  await mirrors.copy("orders,pay");
  assert.deepEqual(await west.bodies("%RETRY%billing", "billing"), ["pay", "orders"]);
});

test("delayed messages in a backlog arrive when a lost source returns", async () => {
  await using sites = await twoSites();
  const { east, west, mirrors } = sites;
  await east.send("orders", ["large"], { body: "x".repeat(100_000) });
  await east.send("orders", ["delayed"], { properties: { DELAY: "1" } });
  await east.send("orders", ["timed"], { properties: { TIMER_DELAY_MS: "300" } });
  await eventually(async () => (await east.bodies("orders")).length === 3);
  const stop = mirrors.run("orders", { more: ["--max-bytes-per-second", "1024"] });
  await until(() => mirrors.log.includes("copying to"));
  await stop();
  await mirrors.json("cutover", ["--source-lost", "--yes"]);
  await mirrors.json("cutover", ["--yes"]);
  const ids = (await readTopic(west, "orders")).flat().map(({ messageId }) => messageId);
  assert.deepEqual(new Set(ids), new Set(["large", "delayed", "timed"]));
});

test("a set that was down all the time is named, and does not close the target when it returns", async () => {
  await using sites = await twoSites({ eastSets: ["east-a", "east-b"] });
  const { east, west, mirrors } = sites;
  await east.send("orders", ["b"], { set: 1 });
  await east.members[1].stop();
  mirrors.run("orders");
  await mirrors.caughtUp();
  assert.match((await mirrors.command("status")).err, /east-b of east has never been copied/);
  assert.match((await west.rmq.run(["doctor"])).out, /mirror of east-b from east/);
  assert.equal((await mirrors.json("cutover", ["--source-lost", "--yes"])).completeMs, null);
  await east.members[1].start();
  await until(() => mirrors.log.includes("east-b: it is cut over"));
  await west.send("orders", ["at west"]);
  await mirrors.json("cutover", ["--yes"]);
  assert.deepEqual((await readTopic(west, "orders")).map(bodiesOf), [["at west"], ["b"]]);
});

test("topics that are in use on any set of the target stay open, also on the way back", async () => {
  await using sites = await twoSites({ westSets: ["west-a", "west-b"] });
  const { east, west, mirrors } = sites;
  await mirrors.copy("orders");
  for (const site of [east, west]) await site.rmq.ok("topic", "create", "own", "--queues", "1");
  await east.send("own", ["east's"]);
  await west.send("own", ["west's"], { set: 1 });
  await mirrors.copy("o*");
  assert.match(mirrors.log, /own is not mirrored: it has other messages on west-b/);
  await mirrors.copy("orders,pay");
  await mirrors.json("cutover", ["--yes"]);

  await west.rmq.ok("topic", "create", "pay", "--queues", "1");
  for (const set of [0, 1]) await west.send("pay", [`pay${set}`], { set });
  await mirrors.copy("*", BACK, 2);
  await east.send("own", ["still open"]);
  assert.deepEqual((await readTopic(east, "pay")).map(bodiesOf).sort(), [["pay0"], ["pay1"]]);
});
