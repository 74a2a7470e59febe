// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { LogFlusher } from "../../../../src/store/log/log_flusher.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { append, commitLog } from "../parts.ts";

test("a wait for a flush ends while senders keep asking for the next", async () => {
  const { log } = commitLog(new MemoryFiles(), 1 << 20);
  const options = {
    flushMode: "SYNC" as const,
    commitLogFlushIntervalMs: 500,
    commitLogFlushMinPages: 4,
    commitLogFlushThoroughIntervalMs: 10_000,
  };
  let sentCount = 0;
  const send = () => {
    if (++sentCount > 100) return;
    append(log, "message");
    log.write();
    flusher.request();
  };
  const flusher: LogFlusher = new LogFlusher(log, new ManualClock(), options, send, assert.ifError);
  send();
  await flusher.flushed();
  assert.equal(sentCount, 2);
  await flusher.stop();
});
