// SPDX-License-Identifier: Apache-2.0
/** `rmq mirror run` and `status`: messages and topics, once each. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { linkFindings } from "../../../src/admin/checks/mirror_checks.ts";
import { Producer } from "../../../src/client/producer.ts";
import { matcherOf } from "../../../src/protocol/bodies/mirror.ts";
import { LinkApi, mirrorLinks } from "../../../src/requests/mirrors.ts";
import { minOffset } from "../../../src/requests/offsets.ts";
import { topicConfigOf } from "../../../src/requests/topics.ts";
import { eventually, until } from "../../harness/until.ts";
import { bodiesOf, numbered, readTopic, twoSites } from "./sites.ts";

test("a pattern matches whole names, and * any text", () => {
  const names = ["pay", "payments", "repay", "a-x-b", "ab", "aba", "a"];
  assert.deepEqual(names.filter(matcherOf(["pay"])), ["pay"]);
  assert.deepEqual(names.filter(matcherOf(["pay*", "a*b"])), ["pay", "payments", "a-x-b", "ab"]);
  assert.deepEqual(names.filter(matcherOf(["a*a", "*x*"])), ["a-x-b", "aba"]);
});

test("messages arrive whole and in order, each queue of two sets in a queue of its own", async () => {
  await using sites = await twoSites({ eastSets: ["east-a", "east-b"] });
  const { east, west, mirrors } = sites;
  await east.send("orders", numbered("a", 700), {
    properties: { TAGS: "new", colour: "红", TTL_MS: "3600000" },
  });
  await east.send("orders", numbered("b", 3), { set: 1 });
  await east.rmq.ok("topic", "create", "other");
  await east.rmq.ok("topic", "create", "paybatch", "--attribute", "queue.type=BatchCQ");
  mirrors.run("orders,pay*");
  await east.rmq.ok(
    "topic",
    "create",
    "payments",
    "--queues",
    "1",
    "--type",
    "TRANSACTION",
    "--retention",
    "2h",
  );
  const producer = new Producer({ nameServers: east.nameServers, group: "payers", decide: () => "UNKNOWN" });
  for (const decision of ["ROLLBACK", "COMMIT", "UNKNOWN"] as const) {
    await producer.sendInTransaction({ topic: "payments", body: decision }, () => decision);
  }
  await producer.stop();
  await eventually(async () => (await east.bodies("payments")).length === 1);
  await mirrors.caughtUp({}, 2);

  const essence = async (site: typeof east) =>
    (await readTopic(site, "orders")).sort((a, b) => b.length - a.length).map((queue) =>
      queue.map(({ messageId, tags, properties, bornTimestampMs, body }) => (
        { messageId, tags, properties, bornTimestampMs, body }
      ))
    );
  assert.deepEqual(await essence(west), await essence(east));
  assert.deepEqual(await west.bodies("payments"), ["COMMIT"]);
  const [original, copy] = await Promise.all(
    [east, west].map((site) => topicConfigOf(site.master(), "payments")),
  );
  assert.deepEqual(copy!.attributes, new Map(original!.attributes).set("mirror.closed", "true"));
  assert.equal(await topicConfigOf(west.master(), "other"), undefined);
  await assert.rejects(west.send("orders", ["too early"]), /takes sends only on the other cluster/);
  const { out } = await mirrors.command("status");
  assert.match(out, /^east-a +west-a +copying +2 +0 +0 /m);
  assert.match(out, /paybatch is not mirrored: it stores batches as one record/);
  assert.match((await mirrors.command("cutover", ["--yes"])).err, /paybatch is not mirrored/);
  await east.send("orders", ["still open"]);
});

test("a target that loses the end of its log, even inside a batch, gets each message once", async () => {
  await using sites = await twoSites();
  const { east, west, mirrors } = sites;
  const sent = numbered("m", 300);
  await east.send("orders", sent);
  mirrors.run("orders");
  for (const lostFrom of [290, 150]) {
    await mirrors.caughtUp();
    const [copies] = await readTopic(west, "orders");
    assert.deepEqual(bodiesOf(copies), sent);
    await west.loseLogFrom(copies[lostFrom].physicalOffset + 20);
  }
  await mirrors.caughtUp();
  assert.deepEqual(await west.bodies("orders"), sent);
});

test("a source that loses messages and uses their offsets again has its new ones copied", async () => {
  await using sites = await twoSites();
  const { east, west, mirrors } = sites;
  const expected = numbered("old", 20);
  await east.send("orders", expected);
  // The queue ends before its old end, and then beyond it.
  for (const [round, count] of [3, 30].entries()) {
    const stop = mirrors.run("orders");
    await mirrors.caughtUp();
    await stop();
    const [originals] = await readTopic(east, "orders");
    await east.loseLogFrom(originals[12 - round].physicalOffset);
    await east.send("orders", numbered(`new${round}-`, count));
    expected.push(...numbered(`new${round}-`, count));
  }
  mirrors.run("orders");
  await mirrors.caughtUp();
  assert.deepEqual(await west.bodies("orders"), expected);
  assert.equal((await mirrors.json("status")).sets[0].sourceLosses, 2);
});

test("a source whose clock is behind after a loss has its new messages copied", async (context) => {
  await using sites = await twoSites();
  const { east, west, mirrors } = sites;
  const [old, fresh] = [numbered("old", 10), numbered("new", 2)];
  await east.send("orders", old);
  await mirrors.copy("orders");
  const [originals] = await readTopic(east, "orders");
  await east.loseLogFrom(originals[0].physicalOffset);
  const bornTimestamp = String(Date.now());
  const behindMs = originals[0].storeTimestampMs - 30_000;
  const clock = context.mock.method(Date, "now", () => behindMs);
  await east.send("orders", fresh, { header: { bornTimestamp } }).finally(() => clock.mock.restore());
  assert.equal((await readTopic(east, "orders"))[0][0].storeTimestampMs, behindMs);
  await mirrors.copy("orders");
  assert.deepEqual(await west.bodies("orders"), [...old, ...fresh]);
});

test("messages that the source deletes first are counted", async () => {
  await using sites = await twoSites({
    eastPairs: ["fileReservedTime=0", "cleanResourceInterval=100", "flushConsumeQueueThoroughInterval=100"],
    westPairs: ["metricsExporterType=PROM", "metricsPromExporterHost=127.0.0.1", "metricsPromExporterPort=0"],
  });
  const { east, west, mirrors } = sites;
  await east.send("orders", ["first"]);
  const stop = mirrors.run("orders");
  await mirrors.caughtUp();
  await stop();
  await east.send("orders", numbered("large", 5), { body: "x".repeat(400_000) });
  await eventually(async () => {
    await east.rmq.run(["broker", "clean", "log", "--yes"]);
    return await minOffset(east.master(), "orders", 0) === 5;
  });
  mirrors.run("orders");
  await mirrors.caughtUp();
  const [copies] = await readTopic(west, "orders");
  assert.deepEqual(copies.map(({ messageId }) => messageId), ["first", "large4"]);
  assert.equal((await mirrors.json("status")).sets[0].missedMessages, 4);
  assert.match(mirrors.log, /the source deleted 4 messages before they were copied/);
  assert.match(
    (await west.rmq.run(["doctor"])).out,
    /mirror of east-a from east.*the source deleted 4 messages/,
  );
  const page = await (await fetch(`http://127.0.0.1:${west.members[0].broker!.metricsPort}/metrics`)).text();
  assert.match(page, /^rmq_mirror_missed_messages_total\{.*source="east".*\} 4$/m);
  assert.match(page, /^rmq_mirror_lag_seconds\{.*source_broker="east-a".*\} \d+$/m);
  const [link] = (await mirrorLinks(west.master()))!;
  const codeOf = (isRunning: boolean) => linkFindings({ ...link, isRunning, lagMs: 61_000 })[0].code;
  assert.deepEqual([codeOf(true), codeOf(false)], ["mirrorLate", "mirrorStopped"]);
});

test("a second mirror stands by, and one that has lost its link stores nothing", async () => {
  await using sites = await twoSites();
  const { east, west, mirrors } = sites;
  const stop = mirrors.run("orders");
  await mirrors.caughtUp();
  mirrors.run("orders", { more: ["--max-bytes-per-second", "100000"] });
  await until(() => mirrors.log.includes("standing by"));
  await stop();
  await east.send("orders", numbered("m", 50));
  await mirrors.caughtUp();
  assert.deepEqual(await west.bodies("orders"), numbered("m", 50));

  const [link] = (await mirrorLinks(west.master()))!;
  const stale = new LinkApi(west.master(), link, "stale");
  const append = {
    topic: "orders",
    queueId: 0,
    from: 49,
    next: 60,
    missedCount: 0,
    isRewind: false,
    delayMs: 0,
  };
  const whole = { ...append, lastOffset: undefined, lastBornMs: 0, lastBodyCrc: 0, lastStoreMs: 0 };
  await assert.rejects(stale.append({ ...whole, from: 50 }), /another mirror has taken over/);
  await stale.claim({ ...link, isForced: true });
  await assert.rejects(stale.append(whole), /is not at offset 49/);
});

test("a topic with other messages on the target is left alone", async () => {
  await using sites = await twoSites();
  const { east, west, mirrors } = sites;
  await west.rmq.ok("topic", "create", "orders", "--queues", "1");
  await west.send("orders", ["west's own"]);
  await east.send("orders", ["east's"]);
  mirrors.run("orders");
  await until(() => mirrors.log.includes("orders is not mirrored: it has other messages on the target"));
  await west.send("orders", ["still open"]);
  assert.deepEqual(await west.bodies("orders"), ["west's own", "still open"]);
  assert.match((await mirrors.command("run", ["--topics", "a b"])).err, /--topics takes names/);
  assert.match((await mirrors.command("status", [], { to: "north" })).err, /context north does not exist/);
});
