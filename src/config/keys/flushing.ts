// SPDX-License-Identifier: Apache-2.0
import { area, ignored, key } from "../key.ts";
import { count, ms, oneOf } from "../kinds.ts";

export const flushArea = area("Flushing", {
  flushDiskType: key(oneOf("ASYNC_FLUSH", "SYNC_FLUSH"), "ASYNC_FLUSH", { important: true })
    .as("flushMode", (type): "SYNC" | "ASYNC" => type === "SYNC_FLUSH" ? "SYNC" : "ASYNC")
    .doc("Acknowledge a send once the operating system has the message (ASYNC) or the disk has (SYNC)."),
  syncFlushTimeout: key(ms(1), 5000).as("syncFlushTimeoutMs")
    .doc("How long a send waits for the disk before FLUSH_DISK_TIMEOUT. The message stays stored."),
  flushIntervalCommitLog: key(ms(1), 500, { important: true }).as("commitLogFlushIntervalMs")
    .doc("How often the commit log is flushed under ASYNC_FLUSH."),
  flushCommitLogLeastPages: key(count(), 4).as("commitLogFlushMinPages")
    .doc("With fewer dirty 4 KiB pages, the flush waits for flushCommitLogThoroughInterval."),
  flushCommitLogThoroughInterval: key(ms(), 10000).as("commitLogFlushThoroughIntervalMs")
    .doc("How often the commit log is flushed regardless of the number of dirty pages."),
  flushIntervalConsumeQueue: key(ms(1), 1000).as("consumeQueueFlushIntervalMs")
    .doc("Pause between flushes of consume queues."),
  flushConsumeQueueThoroughInterval: key(ms(), 60000).as("consumeQueueFlushThoroughIntervalMs")
    .doc("How often all consume queues are flushed."),
  ...ignored(`
    flushConsumeQueueLeastPages=2  *flushCommitLogTimed=true  *wakeFlushWhenPutMessage=false
    *wakeCommitWhenPutMessage=true  *commitIntervalCommitLog:ms=200  commitCommitLogLeastPages=4
    commitCommitLogThoroughInterval:ms=200  *enableRunningFlagsInFlush=false
  `),
}, "When written data becomes safe from a power cut.");
