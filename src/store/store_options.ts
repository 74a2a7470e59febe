// SPDX-License-Identifier: Apache-2.0
import type { Clock } from "../base/loop/clock.ts";
import type { CleanOptions } from "./cleaning/cleaner.ts";
import type { DiskLimits } from "./cleaning/disk_space.ts";
import type { Files } from "./files/files.ts";
import type { FlushOptions } from "./log/log_flusher.ts";
import type { ReadOptions } from "./read/queue_reader.ts";
import type { Replicas } from "./repair/log_repair.ts";
import type { TierSettings } from "./tiers/open.ts";

export interface StoreOptions extends FlushOptions, CleanOptions, DiskLimits, ReadOptions {
  files: Files;
  clock: Clock;
  storeDirectory: string;
  /** See `StoreDirectoryOptions`. */
  isImporting?: boolean;
  commitLogDirectory: string;
  commitLogFileBytes: number;
  /** Where damaged parts of the log are fetched. Set by an owner that calls `repairs.start`. */
  replicas?: Replicas | undefined;
  /** Undefined without tiered storage. */
  tiers?: TierSettings | undefined;
  /** Memory for messages read from the local tier. */
  tierCacheBytes?: number;
  consumeQueueFileBytes: number;
  /** Size of the files of queues of inner batches. */
  batchConsumeQueueFileBytes: number;
  /** Called once after locking. Returns a live lookup; see `QueueTableOptions.isBatched`. */
  queueKinds?: () => (topic: string) => boolean | undefined;
  /** Messages are put into the light queues that they name. */
  multiDispatch: boolean;
  maxLightQueueCount: number;
  /** Whether new queue entries get filter bitmaps. */
  consumeQueueExtension: boolean;
  consumeQueueExtensionFileBytes: number;
  /** Queue and log files open at the same time. */
  maxOpenFiles: number;
  checkCrcOnRecover: boolean;
  /** Whether to write whole-record checksums, and whether recovery requires them. */
  appendRecordCrc: boolean;
  requireRecordCrc: boolean;
  messageIndex: boolean;
  indexHashSlotCount: number;
  indexEntryCount: number;
  consumeQueueFlushIntervalMs: number;
  consumeQueueFlushThoroughIntervalMs: number;
  cleanIntervalMs: number;
  commitLogDeletePauseMs: number;
  maxMessageBytes: number;
  /** Messages are dispatched only as far as `MessageStore.confirm` allows. */
  controllerMode?: boolean;
  delayLevelsMs: readonly number[];
  /** File sizes, period and memory of compaction; undefined turns it off. */
  compaction?: { logBytes: number; queueBytes: number; intervalMs: number; keyMapBytes: number } | undefined;
}
