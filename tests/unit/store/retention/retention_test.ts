// SPDX-License-Identifier: Apache-2.0
/** Topics with their own retention, in the log, in the local tier and in tiered storage. */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { Site } from "../tiers/tiered_store.ts";
import { byKey, consume, holds, leap, LOCAL, MINUTE_MS, open, textsOf } from "./steps.ts";

test("messages beyond a short retention are not read, counted or found, and return if it is raised", () =>
  Site.with(async (site) => {
    const retentions = new Map([["Debug", MINUTE_MS]]);
    const store = await open(site, retentions, { ...LOCAL, deleteAtHours: [] });
    const old = await site.send(store, "Debug", "old", 20);
    const others = await site.send(store, "Orders", "order", 3);
    assert.equal(store.minOffset("Debug", 0), 0);
    leap(site, MINUTE_MS / 2);
    const young = await site.send(store, "Debug", "young", 5);
    leap(site, MINUTE_MS / 2);

    assert.deepEqual(await consume(store, "Debug"), young);
    assert.equal(store.minOffset("Debug", 0), 20);
    assert.equal(store.offsetByTime("Debug", 0, 0, "LOWER"), 20);
    assert.equal(store.offsetByTime("Debug", 0, 0, "UPPER"), 20);
    assert.deepEqual([await byKey(store, "Debug", "old"), await byKey(store, "Debug", "young")], [[], young]);
    const tagged = await store.queryByTags("Debug", "odd", 64, 0, Number.MAX_SAFE_INTEGER - 1);
    assert.deepEqual(textsOf(tagged.records).sort(), ["young1", "young3"]);
    assert.deepEqual(await consume(store, "Orders"), others);

    leap(site, MINUTE_MS);
    const { status, nextBeginOffset } = await store.getMessages("Debug", 0, 3, { maxCount: 1 });
    assert.deepEqual([status, nextBeginOffset], ["NO_MATCHED_MESSAGE", 25]);
    retentions.set("Debug", 60 * MINUTE_MS);
    assert.deepEqual(await consume(store, "Debug"), [...old, ...young]);
  }));

test("a read is exact to the ms, and a recreated topic starts at 0", () =>
  Site.with(async (site) => {
    const store = await open(site, new Map([["Debug", MINUTE_MS]]), { ...LOCAL, deleteAtHours: [] });
    await site.send(store, "Debug", "m", 3);
    site.clock.advance(MINUTE_MS - 21);
    assert.deepEqual(await consume(store, "Debug"), ["m0", "m1", "m2"]);
    site.clock.advance(1);
    assert.deepEqual(await consume(store, "Debug"), ["m1", "m2"]);
    store.deleteTopic("Debug");
    const again = await site.send(store, "Debug", "again", 3);
    assert.deepEqual([store.minOffset("Debug", 0), await consume(store, "Debug")], [0, again]);
  }));

test("a store without a long retention has no tier", () =>
  Site.with(async (site) => {
    const store = await open(site, new Map());
    await site.send(store, "Orders", "order", 3);
    await site.expire(store);
    assert.deepEqual([store.tiers, existsSync(site.path("store/retained"))], [undefined, false]);
  }));

for (const kind of ["the local tier", "tiered storage"]) {
  const isLocal = kind === "the local tier";
  const given = isLocal ? LOCAL : {};
  const place = (site: Site) => isLocal ? site.path("store/retained") : site.bucket;
  const tierMs = MINUTE_MS;

  test(`${kind} keeps each topic for its own time, and no other topic's bytes`, () =>
    Site.with(async (site) => {
      const retentions = new Map([["Audit", 100 * MINUTE_MS], ["Month", 10 * MINUTE_MS]]);
      let store = await open(site, retentions, given, { tierMs });
      const audit: string[] = [];
      for (const round of [0, 1, 2]) {
        audit.push(...await site.send(store, "Audit", `audit${round}-`, 30));
        await site.send(store, "Month", `month${round}-`, 10);
        await site.send(store, "Plain", `plain${round}-`, 10);
      }
      const { physicalOffset } = store.queueEntry("Audit", 0, 40)!;
      const storedMs = store.storeTimestampOf("Audit", 0, 40);
      await site.expire(store);
      leap(site, 2 * MINUTE_MS);
      await site.until(() => !holds(place(site), "plain") && store.minOffset("Plain", 0) === 30);
      assert.equal((await consume(store, "Month")).length, 30);

      leap(site, 10 * MINUTE_MS);
      await site.until(() => !holds(place(site), "month"));
      for (const isRestarted of [false, true]) {
        if (isRestarted) {
          await site.close(store);
          // What is deleted stays so, and blocks no consumer.
          retentions.set("Month", 100 * MINUTE_MS);
          store = await open(site, retentions, given, { tierMs });
        }
        assert.deepEqual(await consume(store, "Audit"), audit);
        assert.deepEqual([await consume(store, "Month"), await consume(store, "Plain")], [[], []]);
        assert.deepEqual([await byKey(store, "Audit", "audit1-7"), await byKey(store, "Month", "month1-7")], [
          ["audit1-7"],
          [],
        ]);
        assert.equal(await store.offsetInTiers("Audit", 0, storedMs, "LOWER"), 40);
        assert.deepEqual(textsOf([(await store.tiers!.fetchRecord(physicalOffset))!]), [audit[40]]);
      }

      // The retention ends in the middle of a segment.
      site.clock.holdUp(storedMs + 100 * MINUTE_MS - 1 - site.clock.nowMs());
      assert.deepEqual(await consume(store, "Audit"), audit.slice(40));
      assert.equal(store.minOffset("Audit", 0), 40);
      leap(site, 10 * MINUTE_MS);
      await site.until(() => !holds(place(site), "audit"));
    }));

  test(`${kind} keeps what the log has when a topic gets its retention`, () =>
    Site.with(async (site) => {
      const retentions = new Map<string, number>();
      const limits = { ...given, deleteAtHours: [] };
      const store = await open(site, retentions, limits, { tierMs });
      const sent = await site.send(store, "Audit", "audit", 30);
      const end = await site.roll(store);
      await site.until(() => isLocal || store.tiers!.uploadedOffset >= end);
      retentions.set("Audit", 100 * MINUTE_MS);
      leap(site, 2 * MINUTE_MS);
      await site.until(() => (store.deleteExpiredFiles(), store.minPhysicalOffset >= end));
      await site.until(() => store.minOffset("Filler", 0) > 0);
      assert.deepEqual(await consume(store, "Audit"), sent);
    }));
}

test("a slave follows what its master takes out of tiered storage", () =>
  Site.with(async (site) => {
    const retentions = new Map([["Audit", 100 * MINUTE_MS]]);
    const first = await open(site, retentions, {}, { tierMs: MINUTE_MS });
    const audit = await site.send(first, "Audit", "audit", 10);
    await site.send(first, "Plain", "plain", 10);
    await site.expire(first);
    await site.close(first);
    site.copy("store", "slave");
    const slave = await open(site, retentions, {}, { name: "slave", tierMs: MINUTE_MS });
    slave.becomeCopy();
    leap(site, 2 * MINUTE_MS);
    assert.equal((await consume(slave, "Plain")).length, 10);
    await open(site, retentions, {}, { tierMs: MINUTE_MS });
    await site.until(() => slave.minOffset("Plain", 0) === 10);
    assert.deepEqual(await consume(slave, "Audit"), audit);
  }));

test("a full disk costs other topics their messages, and no log file goes before its copy is made", () =>
  Site.with(async (site) => {
    const full = { ...LOCAL, fileReservedHours: 1e6, diskCleanForciblyPercent: -1 };
    const store = await open(
      site,
      new Map([["Audit", Number.MAX_SAFE_INTEGER], ["Debug", 60 * MINUTE_MS]]),
      full,
    );
    mkdirSync(site.path("store/retained"));
    writeFileSync(site.path("store/retained/v1"), "in the way");
    const sent = await site.send(store, "Audit", "audit", 10);
    await site.send(store, "Debug", "debug", 10);
    await site.roll(store);
    await site.until(() => !["up", "starting", undefined].includes(store.tiers?.status().state));
    assert.equal(store.minPhysicalOffset, 0);
    rmSync(site.path("store/retained/v1"));
    await site.expire(store);
    assert.deepEqual([await consume(store, "Audit"), await consume(store, "Debug")], [sent, []]);
    await site.until(() => store.tiers!.status().isUp);
  }));

test("the first start with tiered storage uploads the local tier, on each member", () =>
  Site.with(async (site) => {
    const retentions = new Map([["Audit", 100 * MINUTE_MS]]);
    const store = await open(site, retentions);
    const sent = await site.send(store, "Audit", "audit", 10);
    await site.expire(store);
    await site.close(store);
    site.copy("store", "slave");
    site.isAway = true;
    await assert.rejects(open(site, retentions, {}), /can't be uploaded to tiered storage/);
    site.isAway = false;
    for (const name of ["store", "slave"]) {
      const member = await open(site, retentions, {}, { name });
      assert.deepEqual(await consume(member, "Audit"), sent);
      await site.until(() => !holds(site.path(name), "audit0"));
      await site.close(member);
    }
    await assert.rejects(open(site, retentions), /Set tieredStoreUrl/);
  }));
