// SPDX-License-Identifier: Apache-2.0
/** Unconsumed messages in both kinds of tier. */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { KEEP_NOTHING } from "../../../../src/store/retention/retention.ts";
import type { MessageStore } from "../../../../src/store/message_store.ts";
import { Site } from "../tiers/tiered_store.ts";
import { consume, holds, leap, LOCAL, MINUTE_MS, open } from "./steps.ts";

function keepFrom(store: MessageStore, offsets: ReadonlyMap<string, number>): void {
  store.retention.keep = {
    ...KEEP_NOTHING,
    keepsAny: () => true,
    keeps: (topic) => offsets.has(topic) || undefined,
    firstUnconsumed: (topic) => offsets.get(topic)!,
  };
}

for (
  const [tier, given, path] of [["the local tier", LOCAL, "store/retained"], [
    "object storage",
    {},
    "bucket/b",
  ]] as const
) {
  test(`${tier} holds unconsumed messages beyond its time, and nothing once they are consumed`, () =>
    Site.with(async (site) => {
      const directory = site.path(path);
      const offsets = new Map([["Slow", 0], ["Fast", 5]]);
      const store = await open(site, new Map(), given, { tierMs: MINUTE_MS });
      keepFrom(store, offsets);
      await site.send(store, "Fast", "fast", 5);
      const early = await site.send(store, "Slow", "early", 5);
      // Enough files without the topic to leave a gap in the local tier.
      for (let count = 0; count < 35; count++) await site.roll(store);
      const late = await site.send(store, "Slow", "late", 5);
      await site.expire(store);
      leap(site, 60 * MINUTE_MS);
      await site.until(() => !holds(directory, "fast") && !holds(directory, "ffffffff"));
      assert.deepEqual(await consume(store, "Slow"), [...early, ...late]);

      offsets.set("Slow", 9);
      await site.until(() => readdirSync(join(directory, "v1/segments")).length <= 2);
      assert.deepEqual(await consume(store, "Slow"), late);
      offsets.set("Slow", 10);
      await site.until(() => readdirSync(join(directory, "v1/segments")).length === 0);
      assert.deepEqual([store.minOffset("Slow", 0), store.tiers!.status().state], [10, "up"]);
    }));
}

test("a topic whose group is reset during a copy is part of it", () =>
  Site.with(async (site) => {
    const offsets = new Map([["Slow", 0], ["Reset", 5]]);
    const store = await open(site, new Map());
    keepFrom(store, offsets);
    await site.send(store, "Slow", "slow", 5);
    const sent = await site.send(store, "Reset", "reset", 5);
    // Only the copy asks about this topic.
    store.retention.rules.keptMsOf = (topic) => void (topic === "Filler" && offsets.set("Reset", 0));
    await site.expire(store);
    assert.deepEqual(await consume(store, "Reset"), sent);
  }));
