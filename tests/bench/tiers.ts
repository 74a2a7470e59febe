// SPDX-License-Identifier: Apache-2.0
/**
 * The processor time that tiered storage costs per message, next to what the store spends on the same
 * messages on its disk. It uses SeaweedFS if `weed` is on the PATH, and otherwise a directory.
 *
 *     deno task bench tiers [MIB_PER_FILE=512] [BODY_BYTES=1024] [QUEUES=16]
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { setImmediate, setTimeout } from "node:timers/promises";
import { markdownTable } from "markdown-table";
import type { MessageStore } from "../../src/store/message_store.ts";
import { draft, openStore, temporaryDirectory } from "../harness/store.ts";
import { BUCKET, hasS3Server, startS3Server } from "../harness/processes/s3_server.ts";
import { threadMs } from "./thread_time.ts";

const [fileMib = 512, bodyBytes = 1024, queueCount = 16] = process.argv.slice(2).map(Number);
const directory = temporaryDirectory();
const server = hasS3Server ? await startS3Server() : undefined;
const path = join(directory.path, "store");
const bucket = join(directory.path, "bucket");
mkdirSync(bucket);
const options = {
  commitLogFileBytes: fileMib << 20,
  consumeQueueFileBytes: 6_000_000,
  maxMessageBytes: 4 << 20,
  indexHashSlotCount: 5_000_000,
  indexEntryCount: 20_000_000,
  maxOpenFiles: 4096,
};
const rows = [["step", "µs of processor per message", "MB/s", "longest pause, ms", "resident MB"]];
let messageCount = 0;

async function measure(step: string, work: () => Promise<unknown>): Promise<void> {
  const [usage, startMs] = [process.cpuUsage(), performance.now()];
  let [tickMs, pauseMs, resident] = [threadMs(), 0, 0];
  const ticking = setInterval(() => {
    pauseMs = Math.max(pauseMs, -tickMs + (tickMs = threadMs()));
    resident = Math.max(resident, process.memoryUsage.rss());
  }, 5);
  await work().finally(() => clearInterval(ticking));
  const { user, system } = process.cpuUsage(usage);
  const rate = (fileMib << 20) / 1000 / (performance.now() - startMs);
  rows.push([
    step,
    ((user + system) / messageCount).toFixed(2),
    ...[rate, pauseMs, resident / 1e6].map((one) => one.toFixed(0)),
  ]);
}

async function readAll(store: MessageStore): Promise<void> {
  let count = 0;
  for (let queueId = 0; queueId < queueCount; queueId++) {
    for (let offset = 0; offset < store.maxOffset("T", queueId);) {
      const result = await store.getMessages("T", queueId, offset, { maxCount: 32 });
      [offset, count] = [result.nextBeginOffset, count + result.messageCount];
      result.giveBack?.();
      await setImmediate();
    }
  }
  if (count !== messageCount) throw new Error(`read ${count} of ${messageCount} messages`);
}

try {
  let store = await openStore(path, options);
  const body = new Uint8Array(bodyBytes).map(() => Math.random() * 256);
  await measure("append", async () => {
    while (store.maxPhysicalOffset <= store.logFileBytes) {
      store.append(draft("T", "", { body, queueId: messageCount % queueCount, keys: `k${messageCount}` }));
      if (++messageCount % 256 === 0) await setImmediate();
    }
  });
  await measure("read from the disk", () => readAll(store));
  await store.close();
  const location = server ? { bucket: BUCKET, prefix: "" } : { directory: bucket };
  const tiers = {
    location,
    access: server?.access,
    folder: "b",
    retentionMs: Infinity,
    cacheBytes: 64 << 20,
  };
  store = await openStore(path, { ...options, tiers, fileReservedHours: 0, cleanIntervalMs: 200 });
  await measure("upload", async () => {
    while (store.tiers!.uploadedOffset === 0) await setTimeout(20);
  });
  for (; store.minPhysicalOffset === 0; await setTimeout(20)) store.deleteExpiredFiles();
  await measure(`read from ${server ? "SeaweedFS" : "a directory"}`, () => readAll(store));
  await store.close();
  console.log(markdownTable(rows));
} finally {
  await server?.stop();
  directory.remove();
}
