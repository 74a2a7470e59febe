// SPDX-License-Identifier: Apache-2.0
/** What the watcher of deletions can rely on: each deletion ends, and none overlaps another. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CommitLog } from "../../../../src/store/log/commit_log.ts";
import type { MessageStore } from "../../../../src/store/message_store.ts";
import { Site } from "../tiers/tiered_store.ts";

const HOUR_MS = 3_600_000;

/** @returns `(` for each deletion that has begun, and `)` for each that has ended */
function watch(store: MessageStore): () => string {
  let events = "";
  store.watchDeletions(async () => {
    events += "(";
    return async () => void (events += ")");
  });
  return () => events;
}

test("a deletion ends even if its file can't be deleted, and later ones go on", () =>
  Site.with(async (site) => {
    const store = await site.open();
    const events = watch(store);
    const { deleteOldestFile } = CommitLog.prototype;
    CommitLog.prototype.deleteOldestFile = () => Promise.reject(new Error("EIO"));
    try {
      await site.roll(store);
      await site.until(() => events().length >= 2);
    } finally {
      CommitLog.prototype.deleteOldestFile = deleteOldestFile;
    }
    await site.until(() => store.minPhysicalOffset > 0 && events().endsWith(")"));
    assert.match(events(), /^(\(\)){2,}$/);
  }));

test("segments that expire while the log deletes a file wait for their turn", () =>
  Site.with(async (site) => {
    const store = await site.open("store", {}, HOUR_MS);
    await site.send(store, "T", "old", 3);
    await site.expire(store);
    const { promise: mayEnd, resolve: allowEnd } = Promise.withResolvers<void>();
    const events: string[] = [];
    store.watchDeletions(async (place) => {
      events.push(`${place} begins`);
      await mayEnd;
      return async () => void events.push(`${place} ends`);
    });
    try {
      await site.roll(store);
      await site.until(() => events.length > 0);
      site.clock.advance(2 * HOUR_MS);
      let roundCount = 0;
      await site.until(() => ++roundCount > 20);
      assert.equal(events.length, 1);
    } finally {
      allowEnd();
    }
    await site.until(() => events.length >= 4);
    assert.deepEqual(events.slice(0, 4), ["log begins", "log ends", "tier begins", "tier ends"]);
    assert.equal(store.minOffset("T", 0), 3);
  }));
