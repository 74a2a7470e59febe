// SPDX-License-Identifier: Apache-2.0
/**
 * Copies a master's log byte for byte. Data arrives in order but split anywhere. Complete records are
 * validated and appended; a partial record is buffered, so the log always ends at a record boundary.
 */
import { Buffer } from "node:buffer";
import { brokenInvariant } from "../../base/invariant.ts";
import { isText } from "../../base/text/ascii.ts";
import { javaHashOfAscii, topicHashOf } from "../../protocol/message/java_string.ts";
import { emptyDescribedProperties, Property, PropertyText } from "../../protocol/message/properties.ts";
import { PropertyScan } from "../../protocol/message/property_scan.ts";
import { BLANK_BYTES, frameRecord, MAGIC_BLANK, type RecordFrame } from "../../protocol/message/record.ts";
import { SysFlag, TRANSACTION_MASK } from "../../protocol/message/sys_flag.ts";
import type { DispatchEntry, Dispatcher } from "../dispatch/dispatcher.ts";
import { MAX_QUEUE_OFFSET } from "../dispatch/enqueue.ts";
import { type FurtherEntry, furtherQueues } from "../dispatch/light_queues.ts";
import { queueTagsCode, SCHEDULE_TOPIC } from "../dispatch/queue_tags.ts";
import { isInQueues, propertyTextOf } from "../dispatch/record_targets.ts";
import { isMediumError } from "../files/files.ts";
import type { MessageIndex } from "../index/message_index.ts";
import { innerMessageCount } from "../queues/batch_unit.ts";
import type { QueueTable } from "../queues/queue_table.ts";
import { ReplicaError } from "../types.ts";
import type { CommitLog } from "./commit_log.ts";
import type { LogMemory } from "./last_page.ts";
import { keysOf, LoggedProperties, uniqueKeyOf } from "./plain_entry.ts";
import { HEAD_BYTES, plausibleLength } from "./record_head.ts";

/** A longer record or filler is treated as corrupt. */
const MAX_UNFINISHED_BYTES = 64 << 20;
const FIRST_UNFINISHED_BYTES = 64 << 10;
/** Batch size for copying records. */
const RUN_BYTES = 256 << 10;

/** Properties that rule out the fast path. */
const SPECIAL = [Property.INNER_MULTI_DISPATCH, Property.INNER_MULTI_QUEUE_OFFSET, Property.INNER_NUM];

export interface ReplicaAppenderOptions {
  log: CommitLog;
  queues: QueueTable;
  dispatcher: Dispatcher;
  delayLevelsMs: readonly number[];
  /** Whether light queues are enabled. */
  multiDispatch: boolean;
  index: Pick<MessageIndex, "hashOf"> | undefined;
}

/** A queue could not be opened. No write of the log has failed, so its records can be copied again. */
export class UnreadableQueueError extends Error {
  override name = "UnreadableQueueError";
}

/** A record that waits for `describe`. */
interface Entered {
  readonly entry: DispatchEntry;
  readonly sysFlag: number;
  readonly propertiesBytes: number;
}

export class ReplicaAppender {
  #options: ReplicaAppenderOptions;
  #log: CommitLog;
  /** A partial record. */
  #unfinished = Buffer.alloc(0);
  #unfinishedBytes = 0;
  #storeTimestampMs = 0;
  /** Cached, since consecutive records usually share a topic. */
  #topic = "";
  #topicBytes = Buffer.alloc(0);
  readonly #properties = new PropertyScan(0, SPECIAL);
  readonly #described = emptyDescribedProperties();
  readonly #entered: Entered[] = [];

  constructor(options: ReplicaAppenderOptions) {
    this.#options = options;
    this.#log = options.log;
  }

  /** Offset of the next expected byte. */
  get nextOffset(): number {
    return this.#log.appendedOffset + this.#unfinishedBytes;
  }

  /** Store time of the last record; 0 if none. */
  get storeTimestampMs(): number {
    return this.#storeTimestampMs;
  }

  /**
   * Appends bytes from one file; the caller may reuse the buffer. An empty log starts at `physicalOffset`.
   * @throws ReplicaError or I/O errors; complete records before the error stay appended
   */
  append(physicalOffset: number, bytes: Buffer): void {
    if (this.#log.isEmpty && this.#unfinishedBytes === 0) this.#begin(physicalOffset);
    if (physicalOffset !== this.nextOffset) {
      throw new ReplicaError(
        physicalOffset,
        `bytes from offset ${physicalOffset} can't follow ${this.nextOffset}`,
      );
    }
    let at = 0;
    while (at < bytes.length && this.#unfinishedBytes > 0) at += this.#goOn(bytes, at);
    if (at < bytes.length) this.#take(bytes, at);
  }

  dropUnfinished(): void {
    this.#unfinishedBytes = 0;
    if (this.#unfinished.length > FIRST_UNFINISHED_BYTES) this.#unfinished = Buffer.alloc(0);
  }

  /** Discards the unwritten records from `physicalOffset` on, and any partial record. */
  drop(physicalOffset: number): void {
    this.dropUnfinished();
    const kept = this.#entered.findIndex(({ entry }) => entry.physicalOffset >= physicalOffset);
    if (kept >= 0) this.#entered.length = kept;
  }

  #begin(offset: number): void {
    const goesOn = offset === this.#log.appendedOffset && this.#log.hasFiles;
    if (!goesOn && offset % this.#log.fileBytes !== 0) {
      throw new ReplicaError(offset, `the log is empty and can't begin at offset ${offset}, within a file`);
    }
    // A power failure may have left queues without their messages. Clear them to accept any start offset.
    for (const queue of this.#options.queues.all()) if (!queue.isBlank) queue.clear();
    if (goesOn) return;
    this.#log.startAt(offset);
    this.#options.dispatcher.startAt(offset);
  }

  /** Appends the whole records of `bytes` from `at` on, and keeps what is left. */
  #take(bytes: Buffer, at: number): void {
    let runAt = at;
    let offset = this.#log.appendedOffset;
    while (at < bytes.length) {
      const fileRest = this.#log.nextFileOffset(offset) - offset;
      const frame = fileRest < BLANK_BYTES ? "FILLER" : frameRecord(bytes, at, true);
      if (frame === "TRUNCATED") break;
      const error = errorOf(frame, bytes, at, offset, fileRest);
      if (error !== undefined) {
        this.#appendRun(bytes, runAt, at);
        throw error;
      }
      if (typeof frame === "string") {
        if (bytes.length - at < fileRest) break;
        this.#appendRun(bytes, runAt, at);
        this.#log.appendRaw(bytes, at, at + fileRest, true);
        at += fileRest;
        offset += fileRest;
        runAt = at;
        continue;
      }
      const { totalBytes } = frame;
      this.#enter(frame, bytes);
      at += totalBytes;
      offset += totalBytes;
      if (at - runAt >= RUN_BYTES) {
        this.#appendRun(bytes, runAt, at);
        runAt = at;
      }
    }
    this.#appendRun(bytes, runAt, at);
    if (this.#log.appendedOffset !== offset) {
      brokenInvariant(`the master's log up to ${offset} is copied up to ${this.#log.appendedOffset}`);
    }
    if (at === bytes.length) return;
    this.#keep(bytes, at, bytes.length);
    this.#wantedBytes(); // Rejects an invalid header at once.
  }

  #appendRun(bytes: Buffer, from: number, to: number): void {
    if (to > from) this.#log.appendRaw(bytes, from, to);
  }

  /** Continues the partial record and appends it once complete. @returns bytes consumed */
  #goOn(bytes: Buffer, at: number): number {
    const wanted = this.#wantedBytes() - this.#unfinishedBytes;
    const count = Math.min(wanted, bytes.length - at);
    this.#keep(bytes, at, at + count);
    if (this.#unfinishedBytes < this.#wantedBytes()) return count;
    const whole = this.#unfinished.subarray(0, this.#unfinishedBytes);
    this.#unfinishedBytes = 0;
    this.#take(whole, 0);
    if (this.#unfinishedBytes === 0) this.dropUnfinished();
    return count;
  }

  /** Bytes needed to complete the partial record, or to learn more about its length. */
  #wantedBytes(): number {
    const offset = this.#log.appendedOffset;
    const fileRest = this.#log.nextFileOffset(offset) - offset;
    const known = this.#unfinished.subarray(0, this.#unfinishedBytes);
    if (fileRest < BLANK_BYTES) return fileRest;
    if (known.length < BLANK_BYTES) return BLANK_BYTES;
    const totalBytes = known.readInt32BE(0);
    const isRecord = known.readInt32BE(4) !== MAGIC_BLANK;
    const isPlausible = !isRecord || known.length < HEAD_BYTES ||
      plausibleLength(known, offset) === totalBytes;
    if (totalBytes < BLANK_BYTES || !isPlausible) {
      throw new ReplicaError(offset, `the data received for offset ${offset} is not a message (LENGTHS)`);
    }
    if (isRecord && known.length < HEAD_BYTES && totalBytes > HEAD_BYTES) return HEAD_BYTES;
    if (isRecord ? totalBytes > fileRest : totalBytes !== fileRest) throw fileSizeMismatch(offset);
    return this.#believed(totalBytes, offset);
  }

  #believed(bytes: number, offset: number): number {
    if (bytes <= MAX_UNFINISHED_BYTES) return bytes;
    throw new ReplicaError(
      offset,
      `the data received for offset ${offset} claims a length of ${bytes} bytes`,
    );
  }

  #keep(source: Buffer, from: number, to: number): void {
    const bytes = this.#unfinishedBytes + to - from;
    if (bytes > this.#unfinished.length) {
      const larger = Buffer.allocUnsafeSlow(
        Math.max(bytes, 2 * this.#unfinished.length, FIRST_UNFINISHED_BYTES),
      );
      this.#unfinished.copy(larger, 0, 0, this.#unfinishedBytes);
      this.#unfinished = larger;
    }
    source.copy(this.#unfinished, this.#unfinishedBytes, from, to);
    this.#unfinishedBytes = bytes;
  }

  /** Queues a record for dispatch; `describe` parses its properties later. */
  #enter(frame: RecordFrame, bytes: Buffer): void {
    const { physicalOffset, storeTimestampMs, sysFlag, propertiesBytes } = frame;
    const { multiDispatch, dispatcher } = this.#options;
    const topic = this.#topicOf(frame, bytes);
    const isQueued = isInQueues(frame);
    const entry: DispatchEntry = {
      topic,
      queue: isQueued ? this.#queueOf(topic, frame) : undefined,
      queueOffset: frame.queueOffset,
      physicalOffset,
      bytes: frame.totalBytes,
      messageCount: 1,
      tagsCode: 0,
      storeTimestampMs,
      uniqueKey: undefined,
      keys: undefined,
      properties: new LoggedProperties(this.#log, physicalOffset, frame.totalBytes),
      further: isQueued && multiDispatch ? this.#furtherOf(topic, frame, bytes) : undefined,
    };
    this.#storeTimestampMs = storeTimestampMs;
    dispatcher.add(entry);
    this.#entered.push({ entry, sysFlag, propertiesBytes });
  }

  /** Parses the properties of new records. Runs after the master is acknowledged, and before dispatch. */
  describe(): void {
    if (this.#entered.length === 0) return;
    let memory: LogMemory | undefined;
    for (const entered of this.#entered) {
      const { physicalOffset, bytes } = entered.entry;
      const endOffset = physicalOffset + bytes;
      if (memory === undefined || endOffset > memory.endOffset) memory = this.#log.memoryAt(physicalOffset);
      // Never undefined: what was just written is in memory.
      if (memory !== undefined) this.#describe(entered, memory.buffer, endOffset - memory.startOffset);
    }
    this.#entered.length = 0;
  }

  /** @param end of the record in `bytes`, and so of its properties */
  #describe({ entry, sysFlag, propertiesBytes }: Entered, bytes: Buffer, end: number): void {
    const { index, delayLevelsMs } = this.#options;
    const { topic, queue, storeTimestampMs } = entry;
    const start = end - propertiesBytes;
    const transaction = sysFlag & TRANSACTION_MASK;
    const scan = this.#properties;
    const isPlain = transaction === 0 && (sysFlag & SysFlag.INNER_BATCH) === 0 && topic !== SCHEDULE_TOPIC;
    if (isPlain && scan.readPlain(bytes, start, end)) {
      const described = this.#described;
      scan.describe(described, start, end);
      entry.tagsCode = javaHashOfAscii(described.properties, described.tagsStart, described.tagsEnd);
      const topicHash = queue?.topicHash ?? topicHashOf(topic);
      entry.uniqueKey = uniqueKeyOf(index, topicHash, described);
      entry.keys = keysOf(index, topicHash, described);
      return;
    }
    const properties = new PropertyText(bytes.toString("utf8", start, end));
    entry.properties = properties;
    if (queue !== undefined) {
      entry.tagsCode = queueTagsCode(topic, properties, storeTimestampMs, delayLevelsMs);
    }
    if (queue?.isBatched === true) entry.messageCount = innerMessageCount(properties);
    if (transaction === SysFlag.TRANSACTION_ROLLBACK) return;
    entry.uniqueKey = properties.get(Property.UNIQ_KEY);
    entry.keys = properties.get(Property.KEYS);
  }

  #queueOf(
    topic: string,
    place: Pick<RecordFrame, "queueId" | "physicalOffset" | "sysFlag">,
  ): DispatchEntry["queue"] {
    try {
      return this.#options.queues.ofRecord(topic, place);
    } catch (cause) {
      throw isMediumError(cause) ? new UnreadableQueueError((cause as Error).message, { cause }) : cause;
    }
  }

  #topicOf({ topicAt, topicBytes }: RecordFrame, bytes: Buffer): string {
    if (!isText(bytes, topicAt, topicAt + topicBytes, this.#topicBytes)) {
      this.#topicBytes = Buffer.from(bytes.subarray(topicAt, topicAt + topicBytes));
      this.#topic = this.#topicBytes.toString("utf8");
    }
    return this.#topic;
  }

  #furtherOf(topic: string, frame: RecordFrame, bytes: Buffer): FurtherEntry[] | undefined {
    const { queueId, physicalOffset, sysFlag } = frame;
    const properties = new PropertyText(propertyTextOf(frame, bytes));
    const targets = furtherQueues(topic, properties, queueId);
    if (targets.length === 0) return undefined;
    return targets.flatMap((target) => {
      const place = { queueId: target.queueId, physicalOffset, sysFlag };
      const queue = this.#queueOf(target.topic, place);
      return queue === undefined ? [] : [{ queue, queueOffset: target.queueOffset }];
    });
  }
}

/** The two logs have different file sizes. */
function fileSizeMismatch(offset: number): ReplicaError {
  return new ReplicaError(
    offset,
    `the data received for offset ${offset} does not end where a file of this log does: mappedFileSizeCommitLog must be the ` +
      "same here and at the master",
  );
}

/** Validates a record or filler at `offset`, with `fileRest` bytes left in the file. */
function errorOf(
  frame: RecordFrame | string,
  bytes: Buffer,
  at: number,
  offset: number,
  fileRest: number,
): ReplicaError | undefined {
  if (frame === "FILLER") return undefined;
  if (frame === "BLANK") return bytes.readInt32BE(at) === fileRest ? undefined : fileSizeMismatch(offset);
  const defect = typeof frame === "string" ? frame : defectOf(frame, offset);
  if (defect !== undefined) {
    return new ReplicaError(
      offset,
      `the data received for offset ${offset} is not a valid message (${defect})`,
    );
  }
  return (frame as RecordFrame).totalBytes > fileRest ? fileSizeMismatch(offset) : undefined;
}

function defectOf(frame: RecordFrame, offset: number): string | undefined {
  if (frame.physicalOffset !== offset) return "MISPLACED";
  return frame.queueOffset < 0 || frame.queueOffset > MAX_QUEUE_OFFSET ? "QUEUE_OFFSET" : undefined;
}
