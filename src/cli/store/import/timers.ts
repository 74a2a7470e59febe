// SPDX-License-Identifier: Apache-2.0
/**
 * Moves pending timed messages into the timer wheel. Replaying the timer topic instead would deliver
 * duplicates: Apache's RocksDB engine copies every distant message once an hour. [RMQ Timeline]
 */
import { join } from "node:path";
import type { RocksDb } from "../../../base/rocksdb/mod.ts";
import { timerRollWindowMs } from "../../../broker/schedule/timers.ts";
import { placeInWheel } from "../../../broker/schedule/timer_intake.ts";
import type { BrokerSettings } from "../../../config/broker_settings.ts";
import { javaHashCode } from "../../../protocol/message/java_string.ts";
import { parseProperties, Property } from "../../../protocol/message/properties.ts";
import { readLong, type RecordFrame } from "../../../protocol/message/record.ts";
import { SystemTopic } from "../../../protocol/topic_name.ts";
import { propertyTextOf } from "../../../store/dispatch/record_targets.ts";
import type { Files } from "../../../store/files/files.ts";
import { makeDurableDirectory } from "../../../store/files/make_directory.ts";
import { PendingTimers } from "../../../store/timer/pending_timers.ts";
import { TimerCheckpoint } from "../../../store/timer/timer_checkpoint.ts";

const CHECKPOINT = join("config", "timercheck");
/** Relative to the store. */
export const TIMER_PATHS = [CHECKPOINT, "timerlog", "timerwheel"];
const COPY_BYTES = 1 << 20;
/** Messages that are overdue by more than this share the first slot. */
const ORDERED_MS = 24 * 3_600_000;

interface Timer {
  readonly dueMs: number;
  readonly physicalOffset: number;
  readonly messageBytes: number;
  /** Set once the message has been found in the log. */
  topicHash?: number;
}

export class TimerSurvey {
  /** The engine has read the timer topic up to here; 0 if it never ran. */
  #queueOffset: number;
  /** The timers in log order. */
  readonly #timers: Timer[] = [];
  #next = 0;

  constructor(database: RocksDb | undefined) {
    // Keys of timers start with their due time, so the checkpoints come last.
    const checkpoints = new Map<string, number>();
    for (const [key, value] of database?.entries("timer") ?? []) {
      if (value.length === 8) checkpoints.set(String(key), readLong(value, 0));
    }
    this.#queueOffset = checkpoints.get("sys_topic_scan_offset_checkpoint") ?? 0;
    // Delivered timers stay in the database for half an hour.
    const deliveredMs = checkpoints.get("timeline_checkpoint") ?? 0;
    for (const [key, value] of database?.entries("timer") ?? []) {
      if (value.length === 8 || readLong(key, 0) < deliveredMs) continue;
      const place = { messageBytes: value.readInt32BE(), physicalOffset: readLong(value, 4) };
      this.#timers.push({ dueMs: readLong(key, 0), ...place });
    }
    this.#timers.sort((a, b) => a.physicalOffset - b.physicalOffset);
  }

  get isUsed(): boolean {
    return this.#queueOffset > 0 || this.#timers.length > 0;
  }

  get count(): number {
    return this.#timers.length - this.lostCount;
  }

  /** Timers whose message is not in the log. */
  get lostCount(): number {
    return this.#timers.reduce((count, { topicHash }) => count + Number(topicHash === undefined), 0);
  }

  onRecord(topic: string, frame: RecordFrame, bytes: Buffer): void {
    if (topic !== SystemTopic.WHEEL_TIMER) return;
    while (this.#timers[this.#next]?.physicalOffset < frame.physicalOffset) this.#next++;
    const timer = this.#timers[this.#next];
    if (timer?.physicalOffset !== frame.physicalOffset || timer.messageBytes !== frame.totalBytes) return;
    this.#queueOffset = Math.max(this.#queueOffset, frame.queueOffset + 1);
    timer.topicHash = javaHashCode(
      parseProperties(propertyTextOf(frame, bytes)).get(Property.REAL_TOPIC) ?? "",
    );
  }

  /** Writes a copy of the store's wheel with these timers added into `target`. Durable on return. */
  async stage(files: Files, settings: BrokerSettings, target: string, logEnd: number): Promise<void> {
    const { storeDirectory, timerPrecisionMs: precisionMs } = settings;
    const checkpoint = TimerCheckpoint.open(join(storeDirectory, CHECKPOINT), files);
    const { values } = checkpoint;
    checkpoint.close();
    makeDurableDirectory(files, join(target, "config"));
    // The wheel has entries if the engine was switched.
    const hasWheel = values.logFlushPosition > 0;
    const nowMs = Date.now();
    if (hasWheel) {
      for (const path of TIMER_PATHS) copy(files, join(storeDirectory, path), join(target, path));
    } else {
      const firstMs = this.#timers.reduce((first, { dueMs }) => Math.min(first, dueMs), nowMs);
      const readTimeMs = Math.max(firstMs, nowMs - ORDERED_MS);
      const fresh = TimerCheckpoint.open(join(target, CHECKPOINT), files);
      fresh.writeNow({ ...values, readTimeMs, queueOffset: 0, masterQueueOffset: 0 });
      fresh.close();
    }
    const pending = PendingTimers.open({
      files,
      storeDirectory: target,
      precisionMs,
      logFileBytes: settings.timerLogFileBytes,
      nowMs: () => nowMs,
      endOffset: logEnd,
      flushCommitLog: () => Promise.resolve(),
    });
    try {
      if (hasWheel && pending.queueOffset < pending.masterQueueOffset) {
        throw new Error(
          "the timer wheel does not fit timerPrecisionMs and mappedFileSizeTimerLog, or is in snapshots. " +
            "Give the broker's configuration with --configFile, and stop Apache cleanly",
        );
      }
      this.#fill(pending, timerRollWindowMs(settings));
      // Only a change of the queue offset makes the checkpoint cover the new entries.
      pending.passQueue(0);
      pending.passQueue(Math.max(values.queueOffset, this.#queueOffset));
      await pending.flushAll();
    } finally {
      pending.close();
    }
  }

  #fill(pending: PendingTimers, rollWindowMs: number): void {
    const { precisionMs, readTimeMs: writeTimeMs } = pending;
    for (const { dueMs, topicHash, ...place } of this.#timers) {
      if (topicHash === undefined) continue;
      const slot = placeInWheel(Math.max(dueMs, writeTimeMs), writeTimeMs, rollWindowMs, precisionMs);
      if (!pending.put({ ...place, ...slot, writeTimeMs, topicHash })) {
        throw new Error(`the timer wheel has no slot for ${new Date(dueMs).toISOString()}`);
      }
    }
  }
}

/** Copies a file or a directory of files, keeping holes. Durable on return. */
function copy(files: Files, from: string, to: string): void {
  const stat = files.stat(from);
  if (stat === undefined) return;
  if (stat.kind === "directory") {
    makeDurableDirectory(files, to);
    for (const name of files.list(from)) copy(files, join(from, name), join(to, name));
    return files.syncDirectory(to);
  }
  const [source, target] = [files.open(from), files.create(to, stat.sizeBytes)];
  const [block, zeros] = [Buffer.alloc(COPY_BYTES), Buffer.alloc(COPY_BYTES)];
  try {
    for (let at = 0; at < stat.sizeBytes; at += COPY_BYTES) {
      const bytes = block.subarray(0, source.readAt(block, at));
      if (!bytes.equals(zeros)) target.writeAt(bytes, at);
    }
    target.syncNow();
  } finally {
    source.close();
    target.close();
  }
}
