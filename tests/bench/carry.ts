// SPDX-License-Identifier: Apache-2.0
/**
 * Carries pending timed messages out of a log file that is deleted. Fails if a turn of the event loop takes more
 * than 50 ms, if memory grows by more than 128 MB, or unless each message then arrives once.
 *
 *     deno task bench carry [TIMERS=1000000] [BODY_BYTES=100]
 */
import assert from "node:assert/strict";
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { markdownTable } from "markdown-table";
import { systemClock } from "../../src/base/loop/system_clock.ts";
import { startBroker } from "../../src/broker/broker.ts";
import type { Dispatch } from "../../src/remoting/dispatch.ts";
import type { MessageStore } from "../../src/store/message_store.ts";
import { memoryBrokerConfig, NO_SLAVES } from "../harness/memory_broker.ts";
import { MemoryConnection } from "../harness/memory_connection.ts";
import { type Sending, sendRequest } from "../harness/requests.ts";
import { temporaryDirectory } from "../harness/store.ts";
import { TestDisk } from "../harness/test_disk.ts";
import { threadMs } from "./thread_time.ts";

const MAX_TURN_MS = 50;
const MAX_GROWTH_MB = 128;
const HOUR_MS = 3_600_000;
const SENDS_AT_ONCE = 500;

const [timerCount = 1_000_000, bodyBytes = 100] = process.argv.slice(2).map(Number);
// All originals fit into the first file, and all copies into the second.
const fileBytes = Math.ceil(timerCount * (bodyBytes + 400) / 2 ** 20 + 4) * 2 ** 20;
const directory = temporaryDirectory();
const disk = new TestDisk();
const { settings, live, blackList } = memoryBrokerConfig([
  ...[
    `storePathRootDir=${directory.path}`,
    `mappedFileSizeCommitLog=${fileBytes}`,
    "cleanResourceInterval=200",
  ],
  ...["mappedFileSizeConsumeQueue=6000000", "maxHashSlotNum=5000000", "maxIndexNum=20000000"],
  "flushConsumeQueueThoroughInterval=1000",
]);
let aheadMs = 0;
let store!: MessageStore;
let dispatch!: Dispatch;
const broker = await startBroker({
  settings: () => settings,
  config: live,
  configBlackList: blackList,
  files: disk.files,
  clock: { ...systemClock, nowMs: () => Date.now() + aheadMs },
  listen: async ({ port }) => ({ port, close: async () => {} }),
  replicationNetwork: NO_SLAVES,
  servers: [async (operations, given) => void ([store, dispatch] = [operations.store, given])],
});

async function send(sending: Sending, connection = new MemoryConnection()): Promise<void> {
  const { code, remark } = await connection.ask(dispatch, sendRequest(sending));
  assert.equal(code, 0, remark);
}

/** Resolves once the timers have taken in all earlier messages, and delivered those that are due. */
async function caughtUp(topic: string): Promise<void> {
  await send({ topic, properties: { TIMER_DELAY_MS: "2000" } });
  while (store.maxOffset(topic, 0) === 0) await setTimeout(20);
}

const alive = setInterval(() => {}, 1000);
try {
  const body = "x".repeat(bodyBytes);
  for (let sent = 0; sent < timerCount;) {
    const connection = new MemoryConnection();
    await Promise.all(Array.from({ length: Math.min(SENDS_AT_ONCE, timerCount - sent) }, () => {
      const properties = {
        UNIQ_KEY: `${sent}`,
        TIMER_DELAY_MS: `${HOUR_MS + sent++ * 7919 % (10 * HOUR_MS)}`,
      };
      return send({ topic: "T", body, properties }, connection);
    }));
  }
  while (store.maxPhysicalOffset <= fileBytes) await send({ topic: "filler", body: "f".repeat(1 << 18) });
  await caughtUp("before");

  const [startMs, startBytes] = [performance.now(), process.memoryUsage.rss()];
  let [turnMs, busyMs, peakBytes] = [0, 0, startBytes];
  disk.usedPercent = 88;
  while (store.minPhysicalOffset === 0) {
    const [lastMs, lastBusyMs] = [performance.now(), threadMs()];
    await setTimeout(1);
    turnMs = Math.max(turnMs, performance.now() - lastMs);
    busyMs = Math.max(busyMs, threadMs() - lastBusyMs);
    peakBytes = Math.max(peakBytes, process.memoryUsage.rss());
  }
  disk.usedPercent = 10;
  const [seconds, growthMb] = [(performance.now() - startMs) / 1000, (peakBytes - startBytes) / 1e6];
  console.log(markdownTable([
    ["timers", "seconds", "longest turn, ms", "in processor time", "resident before, MB", "growth, MB"],
    [`${timerCount}`, ...[seconds, turnMs, busyMs, startBytes / 1e6, growthMb].map((one) => one.toFixed(1))],
  ]));

  assert.equal(store.maxOffset("T", 0), 0, "messages that came early");
  aheadMs = 12 * HOUR_MS;
  await caughtUp("after");
  assert.equal(store.maxOffset("T", 0), timerCount, "messages that arrived");
  assert.ok(turnMs <= MAX_TURN_MS, `a turn took more than ${MAX_TURN_MS} ms`);
  assert.ok(growthMb <= MAX_GROWTH_MB, `memory grew by more than ${MAX_GROWTH_MB} MB`);
} finally {
  await broker.stop();
  clearInterval(alive);
  directory.remove();
}
