// SPDX-License-Identifier: Apache-2.0
/**
 * Verifies a store in one read-only scan of the log. Memory grows with the number of queues, not messages.
 */
import type { Buffer } from "node:buffer";
import { dirname, join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { tagsCodeOf } from "../../protocol/message/java_string.ts";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import type { RecordFrame } from "../../protocol/message/record.ts";
import { isRecordCrcValid } from "../../protocol/message/record_crc.ts";
import { SysFlag } from "../../protocol/message/sys_flag.ts";
import { furtherQueues, isLightQueue, type QueueTarget } from "../dispatch/light_queues.ts";
import { SCHEDULE_TOPIC } from "../dispatch/queue_tags.ts";
import { isIndexed, isInQueues, propertyTextOf, topicOf } from "../dispatch/record_targets.ts";
import type { IndexShape } from "../index/index_file.ts";
import { innerMessageCount } from "../queues/batch_unit.ts";
import { ENTRY_BYTES } from "../queues/consume_queue.ts";
import { isDirectoryName } from "../queues/queue_files.ts";
import { openView } from "./batch_queue_view.ts";
import { type CheckpointView, readCheckpoint } from "./checkpoint_view.ts";
import type { Findings, Kind } from "./findings.ts";
import { IndexCheck } from "./index_check.ts";
import { queueRoot, type Segment, segmentAt, type StoreLayout } from "./layout.ts";
import { crashRecoveryStart } from "./log_facts.ts";
import { type Damage, type LogEnd, type LogVisitor, walkLog } from "./log_walk.ts";
import { propertiesDefect } from "./message_keys.ts";
import {
  checkCheckpoint,
  checkConsumerOffsets,
  checkDelayOffsets,
  type ConsumerOffset,
  type QueueBounds,
} from "./offset_check.ts";
import { QueueCheck, type StoreState } from "./queue_check.ts";
import type { EntryView } from "./queue_view.ts";
import type { StoreReader } from "./reader.ts";

/** The parts of the `config` tables that are checked against the store. */
export interface StoredTables {
  /** Whether a topic exists even if `topics` lacks it. */
  readonly isBuiltIn?: (topic: string) => boolean;
  /** Names of all topics; undefined if they can't be read. */
  readonly topics: ReadonlySet<string> | undefined;
  /** Topics that keep inner batches. */
  readonly batchTopics?: ReadonlySet<string> | undefined;
  /** End of the log when rmq deleted each topic; queues need not contain earlier messages. */
  readonly deletedUpTo?: ReadonlyMap<string, number> | undefined;
  readonly consumerOffsetFile: string;
  readonly consumerOffsets: readonly ConsumerOffset[];
  readonly delayOffsetFile: string;
  /** Next queue offset of each delay level, counted from 1. */
  readonly delayOffsets: ReadonlyMap<number, number>;
}

export interface VerifyOptions {
  readonly reader: StoreReader;
  readonly layout: StoreLayout;
  readonly state: StoreState;
  readonly tables: StoredTables;
  readonly findings: Findings;
  /** Called periodically. @returns false to cancel */
  readonly onProgress?: (doneBytes: number, totalBytes: number) => boolean;
}

export interface VerifyResult {
  readonly messageCount: number;
  readonly logStart: number;
  readonly logEnd: number;
  /** All queues that have files or messages. */
  readonly queues: readonly QueueCheck[];
  readonly isIndexWrong: boolean;
  /** Undefined if it cannot be inferred. */
  readonly indexShape: IndexShape | undefined;
  /** Whether messages are found by their tags, too. */
  readonly hasIndexedTags: boolean;
  /** Whether the check was cancelled. */
  readonly isStopped: boolean;
}

/** Buffer budget shared by all queues. */
const QUEUE_MEMORY_BYTES = 64 << 20;
const MAX_DAMAGES = 10_000;

/** @throws I/O errors */
export function verifyStore(options: VerifyOptions): Promise<VerifyResult> {
  return new Verification(options).run();
}

class Verification implements LogVisitor {
  #options: VerifyOptions;
  #findings: Findings;
  #logStart: number;
  #checkpoint: CheckpointView;
  /** The log offset from which crash recovery replays. */
  #recoveryStart: number;
  #queues = new Map<string, Map<number, QueueCheck>>();
  #views = new Map<string, EntryView>();
  /** Queue kind of each unknown topic, taken from its first queue. */
  #isBatched = new Map<string, boolean>();
  #index: IndexCheck;
  /** Parts of the log that can't be read. */
  #damages: { readonly offset: number; readonly endOffset: number }[] = [];
  #messageCount = 0;
  #lastTimestampMs: number | undefined;
  /** Exceeds `#lastTimestampMs` if the clock was set back. */
  #latestTimestampMs: number | undefined;

  constructor(options: VerifyOptions) {
    const { reader, layout, findings, state } = options;
    this.#options = options;
    this.#findings = findings;
    this.#logStart = layout.log.files[0]?.start ?? 0;
    this.#checkpoint = readCheckpoint(reader, layout.directory);
    this.#recoveryStart = crashRecoveryStart(reader, layout.log, this.#checkpoint);
    const { files, fileBytes } = layout.log;
    for (let index = 1; index < files.length; index++) {
      const offset = files[index - 1].start + fileBytes;
      if (files[index].start > offset) this.#damages.push({ offset, endOffset: files[index].start });
    }
    const perQueue = Math.floor(QUEUE_MEMORY_BYTES / ENTRY_BYTES / Math.max(1, layout.queues.length));
    const blockEntries = Math.max(16, Math.min(1024, perQueue));
    for (const place of layout.queues) {
      const { topic, queueId, isBatched } = place;
      if (isBatched === this.#kindOf(topic, isBatched)) {
        this.#views.set(`${topic}/${queueId}`, openView(reader, place, blockEntries));
      } else {
        const kind = isBatched
          ? "which this topic does not keep"
          : "but this topic keeps batches as one record";
        findings.add(
          "QUEUE_KIND",
          { file: dirname(place.segments.directory) },
          `${queueRoot(isBatched)}: ${kind}`,
        );
      }
    }
    this.#index = new IndexCheck({
      reader,
      places: layout.index,
      findings,
      logStart: this.#logStart,
      state,
      durableTimestampMs: this.#checkpoint.values?.indexMsgTimestampMs ?? 0,
      isDamaged: (offset) => this.#isDamaged(offset),
    });
  }

  async run(): Promise<VerifyResult> {
    const { reader, layout, state, tables, findings } = this.#options;
    const end = await walkLog({ reader, log: layout.log, checkBodyCrc: true }, this);
    if (end.isStopped) return this.#result(end);
    this.#judgeEnd(end);
    for (const { topic, queueId } of layout.queues) this.#queueOf(topic, queueId);
    const { topics } = tables;
    for (const queue of this.#allQueues()) {
      queue.finish(end.offset);
      if (await this.pause(end.offset) === false) return this.#result({ ...end, isStopped: true });
    }
    this.#index.finish(end.offset);
    const boundsOf = (topic: string, queueId: number): QueueBounds | undefined => {
      const queue = this.#queues.get(topic)?.get(queueId);
      return queue?.hasFiles || (queue !== undefined && topics?.has(topic)) ? queue : undefined;
    };
    checkConsumerOffsets(tables.consumerOffsetFile, tables.consumerOffsets, boundsOf, findings);
    checkDelayOffsets(tables.delayOffsetFile, tables.delayOffsets, boundsOf, findings);
    const log = { endOffset: end.offset, lastStoreTimestampMs: this.#latestTimestampMs };
    checkCheckpoint(this.#checkpoint, log, state, findings);
    return this.#result(end);
  }

  record(frame: RecordFrame, bytes: Buffer, at: number, defect?: "BODY_CRC" | "TORN"): boolean {
    const { physicalOffset, storeTimestampMs, queueId } = frame;
    this.#messageCount++;
    const topic = topicOf(frame, bytes);
    const text = propertyTextOf(frame, bytes);
    const properties = parseProperties(text);
    if (defect !== "TORN") this.#checkFields(frame, bytes, at, topic, text);
    if (this.#lastTimestampMs !== undefined && storeTimestampMs < this.#lastTimestampMs) {
      const back = this.#lastTimestampMs - storeTimestampMs;
      this.#addAt("STORE_TIME_BACK", physicalOffset, `stored ${back} ms before the previous message`);
    }
    this.#lastTimestampMs = storeTimestampMs;
    this.#latestTimestampMs = Math.max(storeTimestampMs, this.#latestTimestampMs ?? 0);
    const isInQueue = isInQueues(frame) && queueId >= 0 && isDirectoryName(topic);
    if (isInQueue) this.#checkQueues(frame, topic, properties, defect !== undefined);
    if (isIndexed(frame)) {
      this.#index.onMessage({
        topic,
        uniqueKey: properties.get(Property.UNIQ_KEY),
        keys: properties.get(Property.KEYS),
        tags: properties.get(Property.TAGS),
        physicalOffset,
        storeTimestampMs,
      });
    }
    return true;
  }

  damage(damage: Damage): void {
    if (this.#damages.length < MAX_DAMAGES) this.#damages.push(damage);
    const { file, offset, endOffset, reason, claimedOffset } = damage;
    const place = { file: file.path, position: offset - file.start };
    const add = (kind: Kind, what: string) =>
      this.#findings.add(kind, place, `at log offset ${offset}: ${what}`);
    const bytes = endOffset - offset;
    if (reason === "BODY_CRC") add("RECORD_CRC", "the message body does not match its checksum");
    else if (reason === "UNREADABLE") add("UNREADABLE", `read error; ${bytes} bytes are lost`);
    else if (reason === "MISPLACED") {
      add("RECORD_DAMAGED", `the record claims offset ${claimedOffset}; ${bytes} bytes hold no message`);
    } else add("RECORD_DAMAGED", `${bytes} bytes ${DAMAGE_TEXTS[reason]}`);
  }

  gone({ start }: Segment): void {
    const endOffset = start + this.#options.layout.log.fileBytes;
    if (this.#damages.length < MAX_DAMAGES) this.#damages.push({ offset: start, endOffset });
    for (const queue of this.#allQueues()) queue.onLogGone();
  }

  wrongBlank(file: Segment, offset: number, size: number, restBytes: number): void {
    const what = `at log offset ${offset}: the filler claims ${size} bytes, the file has ${restBytes} more`;
    this.#findings.add("BLANK_SIZE", { file: file.path, position: offset - file.start }, what);
  }

  /** Yields so that signals are handled, and reports progress. */
  async pause(offset: number): Promise<boolean> {
    await setImmediate();
    const { layout, onProgress } = this.#options;
    const { files, fileBytes } = layout.log;
    const total = files.length * fileBytes;
    return onProgress?.(Math.min(total, offset - this.#logStart), total) ?? true;
  }

  #checkFields(frame: RecordFrame, bytes: Buffer, at: number, topic: string, properties: string): void {
    const { physicalOffset, queueId, propertiesAt, propertiesBytes } = frame;
    const add = (what: string) => this.#addAt("RECORD_FIELDS", physicalOffset, what);
    if (!isDirectoryName(topic) || topic.includes("\ufffd")) add(`its topic is ${JSON.stringify(topic)}`);
    if (queueId < 0) add(`its queue is ${queueId}`);
    const raw = bytes.subarray(propertiesAt, propertiesAt + propertiesBytes);
    const defect = propertiesDefect(properties, raw);
    if (defect !== undefined) add(`its properties can't be read: ${defect}`);
    if (isRecordCrcValid(bytes, at, frame.totalBytes) === false) {
      const what = "the record does not match its checksum (property __CRC32#)";
      this.#addAt("RECORD_PROPERTIES_CRC", physicalOffset, what);
    }
  }

  #checkQueues(
    frame: RecordFrame,
    topic: string,
    properties: ReadonlyMap<string, string>,
    isDamaged: boolean,
  ): void {
    const { physicalOffset, totalBytes, queueId, storeTimestampMs } = frame;
    const isDelayed = topic === SCHEDULE_TOPIC && Number(properties.get(Property.DELAY) ?? 0) > 0;
    const tagsCode = tagsCodeOf(properties.get(Property.TAGS));
    const from = isDelayed ? storeTimestampMs : undefined;
    const isBatch = (frame.sysFlag & SysFlag.INNER_BATCH) !== 0;
    if (!this.#isForgotten({ topic, queueId, queueOffset: frame.queueOffset }, physicalOffset)) {
      const queue = this.#queueOf(topic, queueId, isBatch);
      // A deleted topic's queue kind is unknown, but the record still has its message count.
      const batch = isBatch || queue?.isBatched === true
        ? { messageCount: innerMessageCount(properties), storeTimestampMs }
        : undefined;
      queue?.onMessage(frame.queueOffset, physicalOffset, totalBytes, tagsCode, from, isDamaged, batch);
    }
    if (!properties.has(Property.INNER_MULTI_DISPATCH)) return;
    for (const target of furtherQueues(topic, properties, queueId)) {
      if (this.#isForgotten(target, physicalOffset)) continue;
      const further = this.#queueOf(target.topic, target.queueId);
      further?.onMessage(target.queueOffset, physicalOffset, totalBytes, tagsCode, undefined, isDamaged);
    }
  }

  /** Whether a message was deleted with its topic. A lagging slave may still have its entry. */
  #isForgotten({ topic, queueId, queueOffset }: QueueTarget, physicalOffset: number): boolean {
    if (physicalOffset >= (this.#options.tables.deletedUpTo?.get(topic) ?? 0)) return false;
    const view = this.#views.get(`${topic}/${queueId}`);
    return view === undefined || !view.seek(queueOffset) || view.physicalOffset !== physicalOffset;
  }

  /** Undefined for a queue in an unsupported format. */
  #queueOf(topic: string, queueId: number, holdsBatch = false): QueueCheck | undefined {
    let queues = this.#queues.get(topic);
    if (queues === undefined) {
      queues = new Map();
      this.#queues.set(topic, queues);
    }
    let queue = queues.get(queueId);
    if (queue !== undefined) return queue;
    const { layout, state } = this.#options;
    const view = this.#views.get(`${topic}/${queueId}`);
    if (view === undefined && layout.unknownParts.includes("consumequeue_r")) return undefined;
    const isBatched = this.#kindOf(topic, holdsBatch);
    queue = new QueueCheck({
      topic,
      queueId,
      isBatched,
      directory: join(layout.directory, queueRoot(isBatched), topic, String(queueId)),
      view,
      findings: this.#findings,
      logStart: this.#logStart,
      state,
      recoveryStart: this.#recoveryStart,
      isDamaged: (offset) => this.#isDamaged(offset),
      // Light queues have no topic; one exists if it has files.
      isTopicKnown: isLightQueue(topic) && view !== undefined || this.#options.tables.isBuiltIn?.(topic) ||
        this.#options.tables.topics?.has(topic),
    });
    queues.set(queueId, queue);
    return queue;
  }

  /** Decides as a broker does: by the topic's attribute, or else by its data. */
  #kindOf(topic: string, holdsBatch: boolean): boolean {
    const { topics, batchTopics } = this.#options.tables;
    if (topics?.has(topic)) return batchTopics?.has(topic) ?? false;
    const known = this.#isBatched.get(topic) ?? holdsBatch;
    this.#isBatched.set(topic, known);
    return known;
  }

  *#allQueues(): Generator<QueueCheck> {
    for (const queues of this.#queues.values()) yield* queues.values();
  }

  #isDamaged(physicalOffset: number): boolean {
    return this.#damages.some(({ offset, endOffset }) =>
      physicalOffset >= offset && physicalOffset < endOffset
    );
  }

  #judgeEnd({ offset, reason, garbageOffset }: LogEnd): void {
    const { layout, state } = this.#options;
    if (garbageOffset === undefined || state === "in use") return;
    const file = segmentAt(layout.log, garbageOffset)!;
    const place = { file: file.path, position: garbageOffset - file.start };
    const what = `the log ends at ${offset}; the bytes at ${garbageOffset} are not a message`;
    if (state === "unclean") this.#findings.add("TORN_END", place, what);
    else if (reason === "BODY_CRC") {
      this.#findings.add(
        "RECORD_CRC",
        place,
        `at log offset ${offset}: the body of the last message does not match its checksum`,
      );
    } else this.#findings.add("BEHIND_END", place, what);
  }

  #addAt(kind: Kind, offset: number, what: string): void {
    const file = segmentAt(this.#options.layout.log, offset)!;
    const place = { file: file.path, position: offset - file.start };
    this.#findings.add(kind, place, `at log offset ${offset}: ${what}`);
  }

  #result(end: LogEnd): VerifyResult {
    return {
      messageCount: this.#messageCount,
      logStart: this.#logStart,
      logEnd: end.offset,
      queues: [...this.#allQueues()],
      isIndexWrong: this.#index.isWrong,
      indexShape: this.#index.shape,
      hasIndexedTags: this.#index.hasTags,
      isStopped: end.isStopped,
    };
  }
}

const DAMAGE_TEXTS = {
  ZEROS: "are zeros, and the log continues after them",
  NO_MAGIC: "are not a message",
  LENGTHS: "are not a message: the length fields are inconsistent",
  TRUNCATED: "are the beginning of a message that does not end in this file",
  TORN: "are a message that ends in zeros",
} as const;
