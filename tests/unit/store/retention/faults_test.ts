// SPDX-License-Identifier: Apache-2.0
/** Topics that outlast the log, when tables are lost and when copying or pruning is cut short. */
import assert from "node:assert/strict";
import { cpSync, mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { DirectoryObjects } from "../../../../src/base/objects/directory.ts";
import type { MessageStore } from "../../../../src/store/message_store.ts";
import { deleteSegment } from "../../../../src/store/tiers/pruning.ts";
import { refusal, S3Mock } from "../../../harness/s3_mock.ts";
import { Site } from "../tiers/tiered_store.ts";
import { consume, holds, leap, LOCAL, MINUTE_MS, open } from "./steps.ts";

const DAY_MS = 1440 * MINUTE_MS;
const YEAR_MS = 365 * DAY_MS;
const KEEPING = { ...LOCAL, deleteAtHours: [] };

/** Lets the tier list and delete what it would. Each file that leaves the log takes a round. */
async function work(site: Site, store: MessageStore): Promise<void> {
  for (let count = 0; count < 3; count++) await site.expire(store);
}

function tiersIn(mock: S3Mock) {
  const location = { bucket: "bucket", prefix: "" };
  return { location, access: mock.access(), folder: "b", retentionMs: MINUTE_MS, cacheBytes: 1 << 20 };
}

test("a broker that has lost its disk leaves the history in tiered storage", () =>
  Site.with(async (site) => {
    const retentions = new Map([["Audit", YEAR_MS]]);
    const store = await open(site, retentions, {}, { tierMs: MINUTE_MS });
    const sent = await site.send(store, "Audit", "audit", 10);
    await site.expire(store);
    await site.close(store);
    leap(site, 10 * MINUTE_MS);
    const empty = await open(site, new Map(), {}, { name: "empty", tierMs: MINUTE_MS });
    await work(site, empty);
    await site.close(empty);
    assert.deepEqual(await consume(await open(site, retentions, {}, { tierMs: MINUTE_MS }), "Audit"), sent);
  }));

test("a retention that was lost while the store was closed lasts until it is set", () =>
  Site.with(async (site) => {
    const retentions = new Map([["%DLQ%billing", YEAR_MS], ["Audit", YEAR_MS]]);
    let store = await open(site, retentions);
    const dead = await site.send(store, "%DLQ%billing", "dead", 5);
    const audit = await site.send(store, "Audit", "audit", 5);
    await work(site, store);
    await site.close(store);
    leap(site, DAY_MS);
    retentions.delete("%DLQ%billing");
    retentions.set("Audit", MINUTE_MS);
    store = await open(site, retentions);
    dead.push(...await site.send(store, "%DLQ%billing", "later", 5));
    await work(site, store);
    assert.deepEqual(await consume(store, "%DLQ%billing"), dead);
    retentions.set("Audit", 2 * DAY_MS);
    assert.deepEqual(await consume(store, "Audit"), audit);

    site.clock.setBack(-2 * DAY_MS);
    await site.until(() => !holds(site.path("store/retained"), "audit"));
    assert.deepEqual(await consume(store, "%DLQ%billing"), dead);
    site.clock.setBack(-100 * DAY_MS);
    await work(site, store);
    assert.deepEqual(await consume(store, "%DLQ%billing"), dead);
    retentions.set("%DLQ%billing", DAY_MS);
    await site.until(() => !holds(site.path("store/retained"), "dead"));
  }));

test("a retention that is removed just before a stop is not taken for lost", () =>
  Site.with(async (site) => {
    const retentions = new Map([["Audit", YEAR_MS]]);
    const store = await open(site, retentions);
    await site.send(store, "Audit", "audit", 5);
    await work(site, store);
    retentions.clear();
    await site.close(store);
    await open(site, retentions);
    leap(site, 2 * MINUTE_MS);
    await site.until(() => !holds(site.path("store/retained"), "audit"));
  }));

for (const step of ["its parts", "its contents"]) {
  test(`a copy that a kill ended after ${step} is made again, with the retentions of that time`, () =>
    Site.with(async (site) => {
      const retentions = new Map([["Audit", YEAR_MS], ["Dropped", YEAR_MS]]);
      let store = await open(site, retentions, KEEPING);
      await site.send(store, "Dropped", "dropped", 5);
      const late = await site.send(store, "Late", "late", 5);
      const audit = await site.send(store, "Audit", "audit", 5);
      await site.roll(store);
      await site.close(store);
      site.copy("store", "killed");
      store = await open(site, retentions);
      await site.expire(store);
      await site.close(store);
      const copied = join("retained", "v1", step === "its parts" ? "data" : "");
      cpSync(join(site.path("store"), copied), join(site.path("killed"), copied), { recursive: true });
      const [first, ...later] = readdirSync(site.path("killed/retained/v1/data")).sort();
      for (const name of later) {
        for (const folder of ["data", "segments"]) {
          rmSync(site.path(`killed/retained/v1/${folder}/${name}`), { recursive: true, force: true });
        }
      }

      store = await open(site, retentions, KEEPING, { name: "killed" });
      await site.until(() => store.tiers!.status().isUp);
      retentions.set("Late", YEAR_MS).delete("Dropped");
      await site.until(() => (store.deleteExpiredFiles(), store.minOffset("Filler", 0) > 0));
      assert.deepEqual([await consume(store, "Audit"), await consume(store, "Late")], [audit, late]);
      await site.until(() => !holds(site.path(`killed/retained/v1/data/${first}`), "dropped"));
    }));
}

test("a topic that gets its retention during a copy is part of it", () =>
  Site.with(async (site) => {
    const retentions = new Map([["Audit", YEAR_MS]]);
    const store = await open(site, retentions);
    const late = await site.send(store, "Late", "late", 5);
    const { rules } = store.retention;
    // The copy asks once for each topic.
    const keptMsOf = (topic: string) => {
      if (topic === "Filler") retentions.set("Late", YEAR_MS);
      return rules.keptMsOf(topic);
    };
    store.retention.rules = { ...rules, keptMsOf };
    await site.expire(store);
    assert.deepEqual(await consume(store, "Late"), late);
  }));

test("a log file with nothing to keep is deleted even if nothing can be written", () =>
  Site.with(async (site) => {
    const store = await open(site, new Map([["Audit", YEAR_MS]]));
    mkdirSync(site.path("store/retained/v1"), { recursive: true });
    writeFileSync(site.path("store/retained/v1/.staging"), "in the way");
    await site.expire(store);
    const start = store.minPhysicalOffset;
    const sent = await site.send(store, "Audit", "audit", 5);
    await site.roll(store);
    await site.until(() => store.tiers!.status().state.startsWith("log files stay"));
    assert.equal(store.minPhysicalOffset, start);
    rmSync(site.path("store/retained/v1/.staging"));
    await site.expire(store);
    assert.deepEqual(await consume(store, "Audit"), sent);
  }));

test("a segment is deleted from a disk that has no room until then", () =>
  Site.with(async (site) => {
    const objects = new DirectoryObjects(site.bucket, "v1");
    for (const key of ["data/old/0-0", "segments/old"]) await objects.put(key, Uint8Array.of(1));
    const put = objects.put.bind(objects);
    objects.put = async (key, content) => {
      if ((await objects.list("data/old")).length === 0) return put(key, content);
      throw Object.assign(new Error("no space left on device"), { code: "ENOSPC" });
    };
    await deleteSegment(objects, "old");
    assert.deepEqual([await objects.list("data/old"), await objects.list("segments")], [[], []]);
  }));

test("pruning in S3 resumes after a failure, and takes only the expired topics", () =>
  S3Mock.with((mock) =>
    Site.with(async (site) => {
      // Waiting moves the clock too, so each step has an hour to spare.
      const tiers = { ...tiersIn(mock), retentionMs: 60 * MINUTE_MS };
      const has = (text: string) => [...mock.objects.values()].some((object) => object.includes(text));
      const retentions = new Map([["Audit", 300 * MINUTE_MS], ["Debug", 180 * MINUTE_MS]]);
      let store = await open(site, retentions, { tiers });
      const audit = await site.send(store, "Audit", "audit", 10);
      await site.send(store, "Debug", "debug", 10);
      await site.send(store, "Plain", "plain", 10);
      await site.expire(store);
      mock.fault = ({ method }) => method === "DELETE" ? refusal(403, "AccessDenied") : undefined;
      leap(site, 61 * MINUTE_MS);
      await site.until(() => !store.tiers!.status().isUp);
      mock.fault = () => undefined;
      await site.until(() => !has("plain") && store.minOffset("Plain", 0) === 10);
      await site.close(store);

      store = await open(site, retentions, { tiers });
      assert.equal((await consume(store, "Debug")).length, 10);
      leap(site, 120 * MINUTE_MS);
      await site.until(() => !has("debug"));
      assert.deepEqual([await consume(store, "Audit"), await consume(store, "Plain")], [audit, []]);
      leap(site, 130 * MINUTE_MS);
      await site.until(() => ![...mock.objects.keys()].some((key) => /\/(data|segments)\//.test(key)));
    })
  ));

for (const others of [[], [["Audit", YEAR_MS]]] as const) {
  const what = others.length > 0 ? "pruning" : "deletion";
  test(`a retention that is raised after an interrupted ${what} blocks no consumer`, () =>
    S3Mock.with((mock) =>
      Site.with(async (site) => {
        const retentions = new Map<string, number>([...others, ["Hour", 60 * MINUTE_MS]]);
        const store = await open(site, retentions, { tiers: tiersIn(mock) });
        await site.send(store, "Audit", "audit", 10);
        await site.send(store, "Hour", "hour", 10);
        await site.expire(store);
        const isGone = () => ![...mock.objects.values()].some((object) => object.includes("hour"));
        mock.fault = () => isGone() ? refusal(403, "AccessDenied") : undefined;
        leap(site, 70 * MINUTE_MS);
        await site.until(isGone);
        await site.close(store);

        mock.fault = () => undefined;
        retentions.set("Hour", YEAR_MS);
        assert.deepEqual(await consume(await open(site, retentions, { tiers: tiersIn(mock) }), "Hour"), []);
      })
    ));
}
