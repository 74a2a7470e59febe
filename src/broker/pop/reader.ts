// SPDX-License-Identifier: Apache-2.0
/**
 * Reads messages for a pop: queue by queue from where the group has come, a check point for each queue that gave
 * something. What is read is the group's no longer until its invisible time has passed, so no answer may leave
 * before the check points are as safe as a sent message. [RMQ PopMessageProcessor.popMsgFromQueue]
 */
import { Buffer } from "node:buffer";
import {
  type CheckPointName,
  encodeReceipt,
  messageOffsetsItem,
  retryFlagOf,
  startOffsetItem,
} from "../../protocol/pop_receipt.ts";
import { encodeProperties, parseProperties, Property } from "../../protocol/message/properties.ts";
import { measureRecord, type MessageRecord, writeRecord } from "../../protocol/message/record.ts";
import { mapRecords, requireRecord } from "../../protocol/message/records.ts";
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/clock.ts";
import { type CheckPoint, MAX_CHECK_POINT_MESSAGES } from "../../protocol/bodies/check_point.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { PopInitMode } from "../../protocol/headers/pop.ts";
import { isMediumError } from "../../store/files/files.ts";
import {
  type Appended,
  type GetLimits,
  type GetResult,
  type MessageFilter,
  QueueRefusedError,
  type ReadableQueues,
  StoreRefusedError,
} from "../../store/types.ts";
import { NO_OFFSET } from "../offsets/offset_table.ts";
import { queueOffsetsIn } from "./queue_offset.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";

const logger = getLogger(["rmq", "pop"]);

export interface PopReaderOptions {
  store: ReadableQueues & {
    isHot(topic: string, queueId: number, queueOffset: number): boolean;
  };
  offsets: {
    query(group: string, topic: string, queueId: number): number;
    commit(group: string, topic: string, queueId: number, offset: number): void;
    takeReset(group: string, topic: string, queueId: number): number | undefined;
  };
  positions: {
    next(topic: string, group: string, queueId: number): number;
    advance(topic: string, group: string, queueId: number, nextOffset: number, endOffset?: number): void;
    drop(topic: string, group: string, queueId: number): void;
  };
  order: {
    isBlocked(topic: string, group: string, queueId: number, attemptId: string | undefined): boolean;
    onPopped(
      queue: { topic: string; group: string; queueId: number },
      batch: {
        attemptId: string | undefined;
        popTimeMs: number;
        invisibleMs: number;
        offsets: readonly number[];
      },
    ): string[];
    forget(topic: string, group: string, queueId: number): void;
  };
  inFlight: {
    isFull(topic: string, group: string, queueId: number): boolean;
    add(topic: string, group: string, queueId: number, messageCount: number): void;
    clear(topic: string, group: string, queueId: number): void;
  };
  reviveLog: { appendCheckPoint(checkPoint: CheckPoint, reviveQueueId: number): Appended };
  /** Check points may wait in memory. */
  buffer: { hold(checkPoint: CheckPoint, reviveQueueId: number, nextOffset: number): boolean };
  statistics: {
    onDelivered(topic: string, group: string, messageCount: number, byteCount: number): void;
    onGetMiss(): void;
  };
  /** Called when a queue may be read again that somebody has passed over because it was busy. */
  onQueueFree: (topic: string, group: string, queueId: number) => void;
  clock: Pick<Clock, "monotonicMs">;
  brokerName: string;
  /** Of a slave: groups stay where it has nothing, for its master may have what they are to be given there. */
  leavesOffsets?: () => boolean;
  settings: () => PopReaderSettings;
}

export interface PopReaderSettings {
  /** A new group that wants the newest begins with the oldest in memory. */
  readonly popStartsInMemory: boolean;
  /** Messages of retry topics show the retry topic's name. */
  readonly popShowsRetryTopic: boolean;
}

/** What is asked for, whatever the queue. */
export interface PopQuery {
  /** As asked for; queues of retry topics are read for it as well. */
  readonly topic: string;
  readonly group: string;
  readonly maxCount: number;
  readonly invisibleMs: number;
  /** One of `PopInitMode`. */
  readonly initMode: number;
  readonly isOrdered: boolean;
  readonly attemptId: string | undefined;
  readonly filter: MessageFilter | undefined;
  readonly popTimeMs: number;
  /** Where check points go; `ORDER_REVIVE_QUEUE` for a pop in order. */
  readonly reviveQueueId: number;
}

/** What was read so far for one answer. */
export class Popped {
  readonly records: Uint8Array[] = [];
  messageCount = 0;
  byteCount = 0;
  /** Messages that are there and were not read. */
  restCount = 0;
  readonly startOffsets: string[] = [];
  readonly messageOffsets: string[] = [];
  readonly orderCounts: string[] = [];
  /** End of the last check point in the log. */
  endOffset = 0;
  /** Something was passed over, and what comes behind it was not looked at yet. */
  hasMore = false;
  /** A queue was left out because another pop was reading it, or for what the group has of it: it may be free by now. */
  sawBusy = false;
  /** Messages were found, and can't be given out now: to look again would find the same. */
  isRefused = false;
}

export class PopReader {
  #options: PopReaderOptions;
  /** Queues that are being read (reading waits only for a disk), and whether another pop has passed one over. */
  #busy = new Map<string, boolean>();
  /** Where a group can't go on because the disk can't be read, which is told once, and when it is tried again. */
  #unreadable = new Map<string, { offset: number; againMs: number }>();

  constructor(options: PopReaderOptions) {
    this.#options = options;
  }

  /** Reads a queue of the topic, or of a retry topic of it, into `popped`. A promise only where the disk is waited for. */
  read(query: PopQuery, topic: string, queueId: number, popped: Popped): void | Promise<void> {
    const { group } = query;
    const key = `${queueId}@${topic}@${group}`;
    const { positions, order, inFlight } = this.#options;
    if (this.#busy.has(key)) {
      this.#busy.set(key, true);
      popped.sawBusy = true;
      if (!query.isOrdered) {
        popped.restCount += this.#unread(topic, queueId, positions.next(topic, group, queueId));
      }
      return;
    }
    // in order, what was not acknowledged is popped again by the group itself
    if (!query.isOrdered && inFlight.isFull(topic, group, queueId)) {
      popped.sawBusy = true;
      popped.restCount += this.#unread(topic, queueId, positions.next(topic, group, queueId));
      return;
    }
    const maxCount = Math.min(query.maxCount, MAX_CHECK_POINT_MESSAGES) - popped.messageCount;
    const hasRoom = maxCount > 0 && popped.byteCount < MAX_BYTES;
    const offset = this.#begin(query, topic, queueId, hasRoom);
    if (query.isOrdered) {
      if (order.isBlocked(topic, group, queueId, query.attemptId)) {
        popped.sawBusy = true;
        return;
      }
      inFlight.clear(topic, group, queueId);
    }
    const place = positions.next(topic, group, queueId);
    if (!hasRoom) {
      popped.restCount += this.#unread(topic, queueId, offset);
      return;
    }
    const bad = this.#unreadable.get(key);
    if (bad?.offset === offset && this.#options.clock.monotonicMs() < bad.againMs) return;
    let result: GetResult | Promise<GetResult>;
    try {
      result = this.#get(topic, queueId, offset, { maxCount, filter: query.filter });
    } catch (error) {
      return this.#passUnreadable(key, offset, error);
    }
    if (!(result instanceof Promise)) return this.#take(query, topic, queueId, offset, result, popped);
    this.#busy.set(key, false);
    return result.then(
      (result) => {
        // The group was set back meanwhile: going on from here would leave out what is before.
        const now = positions.next(topic, group, queueId);
        if (now === place) return this.#take(query, topic, queueId, offset, result, popped);
        popped.restCount += this.#unread(topic, queueId, now);
        popped.hasMore = true;
      },
      (error) => this.#passUnreadable(key, offset, error),
    ).finally(() => {
      // only then: where nothing can be given out, those who wait would wake each other for ever
      const isWanted = this.#busy.get(key);
      this.#busy.delete(key);
      if (isWanted && !popped.isRefused) this.#options.onQueueFree(topic, group, queueId);
    });
  }

  /** Whether a topic has messages that the group was not given yet. */
  isBehind(group: string, { topicName, readQueueNums }: TopicConfig): boolean {
    for (let queueId = 0; queueId < readQueueNums; queueId++) {
      const next = this.#options.positions.next(topicName, group, queueId);
      if (this.#unread(topicName, queueId, next) > 0) return true;
    }
    return false;
  }

  /** A sector that can't be read keeps a group from its queue, but not from the others. @throws any other error */
  #passUnreadable(key: string, offset: number, error: unknown): void {
    if (!isMediumError(error)) throw error;
    const isTold = this.#unreadable.get(key)?.offset === offset;
    if (!isTold && this.#unreadable.size >= MAX_UNREADABLE) this.#unreadable.clear();
    this.#unreadable.set(key, { offset, againMs: this.#options.clock.monotonicMs() + UNREADABLE_PAUSE_MS });
    if (isTold) return;
    const [queueId, topic, group] = key.split("@");
    logger.error(
      "{topic}, queue {queueId}: the message at {offset} can't be read, so {group} is given nothing of this queue " +
        "(`rmq offset reset` moves it on): {error}",
      { topic, queueId, offset, group, error },
    );
  }

  /**
   * Where the group goes on, or begins. A reset waits until something is read: before, acknowledgements of what was popped
   * in order would take the group on from where it was set.
   */
  #begin({ group, initMode }: PopQuery, topic: string, queueId: number, isRead: boolean): number {
    const { offsets, positions, order } = this.#options;
    const reset = isRead ? offsets.takeReset(group, topic, queueId) : undefined;
    if (reset !== undefined) {
      order.forget(topic, group, queueId);
      positions.drop(topic, group, queueId);
      offsets.commit(group, topic, queueId, reset);
      return reset;
    }
    const next = positions.next(topic, group, queueId);
    if (next !== NO_OFFSET) return next;
    const first = this.#firstOffset(topic, queueId, initMode);
    offsets.commit(group, topic, queueId, first);
    return first;
  }

  /** A group that wants the newest begins with the last message, or on a young queue with the first. */
  #firstOffset(topic: string, queueId: number, initMode: number): number {
    const { store, settings } = this.#options;
    const minOffset = store.minOffset(topic, queueId);
    if (initMode === PopInitMode.MIN || isRetryTopic(topic)) return minOffset;
    if (settings().popStartsInMemory && minOffset <= 0 && store.isHot(topic, queueId, 0)) return 0;
    return Math.max(0, store.maxOffset(topic, queueId) - 1);
  }

  /** Reads; from another place where there is nothing at this one, and never will be. */
  #get(topic: string, queueId: number, offset: number, limits: GetLimits): GetResult | Promise<GetResult> {
    const result = this.#options.store.getMessages(topic, queueId, offset, limits);
    if (result instanceof Promise || !isOutOfRange(result)) return result;
    if (this.#options.leavesOffsets?.()) return { ...result, nextBeginOffset: offset };
    logger.warn("{topic}, queue {queueId}: a group is at {offset}, where nothing is; it goes on at {next}", {
      topic,
      queueId,
      offset,
      next: result.nextBeginOffset,
    });
    return this.#options.store.getMessages(topic, queueId, result.nextBeginOffset, limits);
  }

  #take(
    query: PopQuery,
    topic: string,
    queueId: number,
    startOffset: number,
    result: GetResult,
    popped: Popped,
  ): void {
    if (result.messageCount === 0) {
      this.#passOver(query, topic, queueId, startOffset, result);
      popped.hasMore ||= result.nextBeginOffset > startOffset && result.maxOffset > result.nextBeginOffset;
    } else {
      const offsets = queueOffsetsIn(topic, result.records);
      // Where reading went on elsewhere, what lies between is not there: distances count from the first message.
      const start = startOffset <= offsets[0] && offsets[offsets.length - 1] - startOffset <= MAX_DISTANCE
        ? startOffset
        : offsets[0];
      const isTaken = query.isOrdered
        ? this.#takeInOrder(query, topic, queueId, offsets, popped)
        : this.#takeOnce(query, topic, queueId, start, offsets, result, popped);
      if (!isTaken) {
        popped.isRefused = true;
        popped.restCount += result.messageCount;
        return;
      }
      const retry = retryFlagOf(topic);
      popped.startOffsets.push(startOffsetItem(retry, queueId, start));
      popped.messageOffsets.push(messageOffsetsItem(retry, queueId, offsets));
      popped.messageCount += result.messageCount;
      this.#options.inFlight.add(topic, query.group, queueId, result.messageCount);
      popped.byteCount += result.byteCount;
      popped.records.push(...this.#shown(query, topic, start, result.records));
      this.#options.statistics.onDelivered(query.topic, query.group, result.messageCount, result.byteCount);
    }
    popped.restCount += Math.max(0, result.maxOffset - result.nextBeginOffset);
  }

  /** Nothing here is for the group: it goes on behind. */
  #passOver(query: PopQuery, topic: string, queueId: number, startOffset: number, result: GetResult): void {
    this.#options.statistics.onGetMiss();
    const { nextBeginOffset } = result;
    if (nextBeginOffset === startOffset) return;
    const { offsets, positions } = this.#options;
    // Back only to where the queue has ended; a queue that is not there yet says nothing of the offset.
    const isBack = nextBeginOffset < startOffset;
    if (isBack && result.status === "NO_MATCHED_LOGIC_QUEUE") return;
    if (query.isOrdered || isBack) {
      positions.drop(topic, query.group, queueId);
      offsets.commit(query.group, topic, queueId, nextBeginOffset);
    } else {
      positions.advance(topic, query.group, queueId, nextBeginOffset);
    }
  }

  #takeInOrder(
    query: PopQuery,
    topic: string,
    queueId: number,
    offsets: readonly number[],
    popped: Popped,
  ): boolean {
    const { group, attemptId, popTimeMs, invisibleMs } = query;
    const batch = { attemptId, popTimeMs, invisibleMs, offsets };
    popped.orderCounts.push(...this.#options.order.onPopped({ topic, group, queueId }, batch));
    // Until it is acknowledged the group stays where the batch begins.
    this.#options.offsets.commit(group, topic, queueId, offsets[0]);
    return true;
  }

  /** @returns whether the check point could be stored; without it the messages are nobody's */
  #takeOnce(
    query: PopQuery,
    topic: string,
    queueId: number,
    startOffset: number,
    offsets: readonly number[],
    result: GetResult,
    popped: Popped,
  ): boolean {
    const { group, popTimeMs, invisibleMs } = query;
    const { positions, reviveLog, buffer, brokerName } = this.#options;
    const checkPoint = {
      ...{ topic, group, queueId, startOffset, popTimeMs, invisibleMs, brokerName, offsets },
      ...{ acked: 0, rePutTimes: 0 },
    };
    if (buffer.hold(checkPoint, query.reviveQueueId, result.nextBeginOffset)) return true;
    let appended: Appended;
    try {
      appended = reviveLog.appendCheckPoint(checkPoint, query.reviveQueueId);
    } catch (error) {
      // the store itself says why it takes nothing
      if (!(error instanceof StoreRefusedError) || error instanceof QueueRefusedError) {
        logger.warn("{topic}, queue {queueId}: {group} is given nothing: {error}", {
          topic,
          queueId,
          group,
          error,
        });
      }
      return false;
    }
    popped.endOffset = appended.endOffset;
    positions.advance(topic, group, queueId, result.nextBeginOffset, appended.endOffset);
    return true;
  }

  #shown(
    query: PopQuery,
    topic: string,
    startOffset: number,
    records: readonly Uint8Array[],
  ): readonly Uint8Array[] {
    if (topic === query.topic || this.#options.settings().popShowsRetryTopic) return records;
    const { popTimeMs, invisibleMs, reviveQueueId } = query;
    const { brokerName } = this.#options;
    const retry = retryFlagOf(topic);
    const pop = { startOffset, popTimeMs, invisibleMs, reviveQueueId, retry, brokerName };
    return withOriginalTopic(query.topic, pop, records);
  }

  #unread(topic: string, queueId: number, offset: number): number {
    return Math.max(0, this.#options.store.maxOffset(topic, queueId) - Math.max(0, offset));
  }
}

const MAX_UNREADABLE = 1000;
/** What can't be read is tried again after so long, however many pops there are. */
const UNREADABLE_PAUSE_MS = 5000;
/** No further queue is read when there is so much: clients refuse frames of more than 16 MiB. */
const MAX_BYTES = 4 << 20;
/** Distances of a check point are stored as 32-bit numbers. */
const MAX_DISTANCE = 0x7fffffff;

function isOutOfRange({ status }: GetResult): boolean {
  return status === "OFFSET_TOO_SMALL" || status === "OFFSET_OVERFLOW_BADLY" ||
    status === "OFFSET_FOUND_NULL";
}

/** Longer ones have no place in a record. */
const MAX_PROPERTIES_BYTES = 32_767;

/**
 * Messages of a retry topic as a client sees them: under the topic that they were sent to, and with their receipt,
 * for the client could not make it without knowing the retry topic.
 * @param pop how they were popped
 */
export function withOriginalTopic(
  topic: string,
  pop: CheckPointName,
  records: readonly Uint8Array[],
): Uint8Array[] {
  return mapRecords(records, (bytes, at) => {
    const record = requireRecord(bytes, at, false);
    // A record without space for the receipt stays unchanged: clients also understand the retry topic's name.
    return viewOf(record, topic, pop) ?? bytes.subarray(at, at + record.totalBytes);
  });
}

function viewOf(record: MessageRecord, topic: string, pop: CheckPointName): Uint8Array | undefined {
  const { queueId, queueOffset } = record;
  const propertyMap = parseProperties(record.properties);
  if (!propertyMap.has(Property.POP_CK)) {
    propertyMap.set(Property.POP_CK, encodeReceipt({ ...pop, queueId, queueOffset }));
  }
  const fields = { ...record, topic, properties: encodeProperties(propertyMap) };
  const lengths = measureRecord(fields);
  if (lengths.propertiesBytes > MAX_PROPERTIES_BYTES) return undefined;
  const view = Buffer.allocUnsafe(lengths.totalBytes);
  writeRecord(view, 0, fields, lengths, record);
  return view;
}
