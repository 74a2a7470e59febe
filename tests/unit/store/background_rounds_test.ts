// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { BackgroundRounds } from "../../../src/store/background_rounds.ts";
import { Refusal } from "../../../src/store/log/refusal.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { turns } from "../../harness/until.ts";

test("while a cleaning round waits, queues are flushed and the disk is checked, but not after it goes on", async () => {
  const clock = new ManualClock();
  const events: string[] = [];
  const [search, flush, trim] = [Promise.withResolvers(), Promise.withResolvers(), Promise.withResolvers()];
  const rounds = new BackgroundRounds({
    clock,
    directory: { keepMarked() {} },
    derived: {
      async flush() {
        events.push("flush");
        if (events.includes("search")) await flush.promise;
      },
      onClosing() {},
    },
    expiry: {
      async round(aside) {
        events.push("search");
        await aside(search.promise);
        events.push("trim");
        await trim.promise;
      },
      checkDisk: () => events.push("check"),
    },
    deletedFiles: { async remove() {} },
    refusal: new Refusal(),
    consumeQueueFlushIntervalMs: 1000,
    cleanIntervalMs: 1000,
  }, [].values());
  const after = async (step: () => void) => {
    const count = events.length;
    step();
    await turns(3);
    return events.slice(count).sort();
  };
  assert.deepEqual(await after(() => clock.advance(1000)), ["flush", "search"]);
  assert.deepEqual(await after(() => clock.advance(1000)), ["check", "flush"]);
  assert.deepEqual(await after(search.resolve), []);
  assert.deepEqual(await after(flush.resolve), ["trim"]);
  assert.deepEqual(await after(() => clock.advance(1000)), []);
  trim.resolve();
  await rounds.stop();
});
