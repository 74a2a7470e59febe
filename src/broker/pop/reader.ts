// SPDX-License-Identifier: Apache-2.0
/**
 * Reads messages for a pop, queue by queue, and creates a checkpoint for each queue that had any. Only the
 * checkpoint brings unacknowledged messages back, so the response must wait until it is as durable as a sent
 * message. [RMQ PopMessageProcessor.popMsgFromQueue]
 */
import { Buffer } from "node:buffer";
import {
  type CheckPointName,
  encodeReceipt,
  type PoppedQueue,
  retryFlagOf,
} from "../../protocol/pop_receipt.ts";
import { encodeProperties, parseProperties, Property } from "../../protocol/message/properties.ts";
import { measureRecord, type MessageRecord, writeRecord } from "../../protocol/message/record.ts";
import { mapRecords, requireRecord } from "../../protocol/message/records.ts";
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/clock.ts";
import { UnreachableError } from "../../base/unreachable_error.ts";
import { MAX_BITS } from "../../protocol/bodies/batch_ack.ts";
import { MAX_CHECK_POINT_MESSAGES } from "../../protocol/bodies/check_point.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { PopInitMode } from "../../protocol/headers/pop.ts";
import { isMediumError } from "../../store/files/files.ts";
import {
  type Appended,
  type GetLimits,
  type GetResult,
  MAX_PROPERTIES_BYTES,
  type MessageFilter,
  QueueRefusedError,
  type ReadableQueues,
  StoreRefusedError,
} from "../../store/types.ts";
import { NO_OFFSET } from "../offsets/offset_table.ts";
import { queueOffsetsIn } from "./queue_offset.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import type { PopBuffer } from "./buffer.ts";
import type { PopInFlight } from "./in_flight.ts";
import type { PopOrder } from "./order.ts";
import type { PopPositions } from "./positions.ts";
import { queueKey } from "./queue_key.ts";
import type { ReviveLog } from "./revive_log.ts";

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
  positions: Pick<PopPositions, "next" | "advance" | "drop">;
  order: Pick<PopOrder, "isBlocked" | "onPopped" | "forget">;
  inFlight: Pick<PopInFlight, "isFull" | "add" | "clear">;
  reviveLog: Pick<ReviveLog, "appendCheckPoint">;
  buffer: Pick<PopBuffer, "hold">;
  statistics: {
    onDelivered(topic: string, group: string, messageCount: number, byteCount: number): void;
    onGetMiss(): void;
  };
  /** Called when a queue that a pop skipped as busy can be read again. */
  onQueueFree: (topic: string, group: string, queueId: number) => void;
  clock: Pick<Clock, "monotonicMs">;
  brokerName: string;
  /** True on a slave that must not correct out-of-range offsets: its master may have those messages. */
  leavesOffsets?: () => boolean;
  settings: () => PopReaderSettings;
}

export interface PopReaderSettings {
  /** A new group that asks for the latest offset starts at 0 if that message is still in memory. */
  readonly popStartsInMemory: boolean;
  /** Messages of retry topics show the retry topic's name. */
  readonly popShowsRetryTopic: boolean;
}

/** The parameters of a pop that apply to all queues. */
export interface PopQuery {
  /** The requested topic, even while one of its retry topics or lite topics is read. */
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
  /** The revive queue for the checkpoints; `ORDER_REVIVE_QUEUE` for an ordered pop. */
  readonly reviveQueueId: number;
}

/** Accumulates the result of one pop. */
export class Popped {
  readonly records: Uint8Array[] = [];
  /** The reads that `records` came from. */
  readonly reads: GetResult[] = [];
  messageCount = 0;
  byteCount = 0;
  /** Messages left in the queues. */
  restCount = 0;
  readonly queues: PoppedQueue[] = [];
  readonly orderCounts: string[] = [];
  /** End of the last checkpoint in the log. */
  endOffset = 0;
  /** Messages were skipped, and later ones have not been examined yet. */
  hasMore = false;
  /** A queue was skipped because it was being read, blocked or at its in-flight limit. It may be free now. */
  sawBusy = false;
  /** Messages were found but can't be delivered now, so an immediate retry is pointless. */
  isRefused = false;
}

export class PopReader {
  #options: PopReaderOptions;
  /** Queues with a disk read in progress, and whether another pop skipped them meanwhile. */
  #busy = new Map<string, boolean>();
  /** Offsets at which a disk error blocks a group (logged once), and when to retry. */
  #unreadable = new Map<string, { offset: number; retryAtMs: number }>();

  constructor(options: PopReaderOptions) {
    this.#options = options;
  }

  /** Reads one queue of the topic or its retry topic into `popped`. Returns a promise only for disk reads. */
  read(query: PopQuery, topic: string, queueId: number, popped: Popped): void | Promise<void> {
    const { group } = query;
    const key = queueKey(topic, group, queueId);
    const { positions, order, inFlight } = this.#options;
    if (this.#busy.has(key)) {
      this.#busy.set(key, true);
      popped.sawBusy = true;
      if (!query.isOrdered) {
        popped.restCount += this.#unread(topic, queueId, positions.next(topic, group, queueId));
      }
      return;
    }
    // Ordered pops are exempt: they redeliver the unacknowledged messages.
    if (!query.isOrdered && inFlight.isFull(topic, group, queueId)) {
      popped.sawBusy = true;
      popped.restCount += this.#unread(topic, queueId, positions.next(topic, group, queueId));
      return;
    }
    const maxCount = Math.min(query.maxCount, MAX_CHECK_POINT_MESSAGES) - popped.messageCount;
    const hasRoom = maxCount > 0 && popped.byteCount < MAX_POP_BYTES;
    const offset = this.#startOffset(query, topic, queueId, hasRoom);
    if (query.isOrdered) {
      if (order.isBlocked(topic, group, queueId, query.attemptId)) {
        popped.sawBusy = true;
        return;
      }
      inFlight.clear(topic, group, queueId);
    }
    if (!hasRoom) {
      popped.restCount += this.#unread(topic, queueId, offset);
      return;
    }
    const offsetBeforeRead = positions.next(topic, group, queueId);
    const bad = this.#unreadable.get(key);
    if (bad?.offset === offset && this.#options.clock.monotonicMs() < bad.retryAtMs) return;
    let result: GetResult | Promise<GetResult>;
    try {
      result = this.#get(topic, queueId, offset, {
        maxCount,
        filter: query.filter,
        maxDistance: MAX_DISTANCE,
      });
    } catch (error) {
      return this.#skipUnreadable(key, offset, error);
    }
    if (!(result instanceof Promise)) return this.#take(query, topic, queueId, offset, result, popped);
    this.#busy.set(key, false);
    return result.then(
      (result) => {
        // If the offset was reset during the read, using the result would skip messages.
        const now = positions.next(topic, group, queueId);
        if (now === offsetBeforeRead) return this.#take(query, topic, queueId, offset, result, popped);
        popped.restCount += this.#unread(topic, queueId, now);
        popped.hasMore = true;
      },
      (error) => this.#skipUnreadable(key, offset, error),
    ).finally(() => {
      // Wake only if delivery is possible, or waiting pops would wake each other forever.
      const isWanted = this.#busy.get(key);
      this.#busy.delete(key);
      if (isWanted && !popped.isRefused) this.#options.onQueueFree(topic, group, queueId);
    });
  }

  /** Whether the topic has messages that the group has not popped. */
  isBehind(group: string, { topicName, readQueueNums }: TopicConfig): boolean {
    for (let queueId = 0; queueId < readQueueNums; queueId++) {
      const next = this.#options.positions.next(topicName, group, queueId);
      if (this.#unread(topicName, queueId, next) > 0) return true;
    }
    return false;
  }

  /** A bad sector, or an outage of tiered storage, blocks only its own queue. @throws any other error */
  #skipUnreadable(key: string, offset: number, error: unknown): void {
    if (!isMediumError(error) && !(error instanceof UnreachableError)) throw error;
    const isLogged = this.#unreadable.get(key)?.offset === offset;
    if (!isLogged && this.#unreadable.size >= MAX_UNREADABLE) this.#unreadable.clear();
    this.#unreadable.set(key, { offset, retryAtMs: this.#options.clock.monotonicMs() + UNREADABLE_PAUSE_MS });
    if (isLogged) return;
    const [queueId, topic, group] = key.split("@");
    logger.error(
      "{topic}, queue {queueId}: the message at {offset} can't be read, which blocks the queue for {group} " +
        "(skip it with `rmq offset reset`): {error}",
      { topic, queueId, offset, group, error },
    );
  }

  /**
   * The offset to read from. A pending reset is applied only with an actual read; if applied earlier, acks of
   * an ordered batch could overwrite it.
   */
  #startOffset({ group, initMode }: PopQuery, topic: string, queueId: number, isRead: boolean): number {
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

  /** A group that asks for the latest offset starts at the last message, or at 0 in a recent queue. */
  #firstOffset(topic: string, queueId: number, initMode: number): number {
    const { store, settings } = this.#options;
    const minOffset = store.minOffset(topic, queueId);
    if (initMode === PopInitMode.MIN || isRetryTopic(topic)) return minOffset;
    if (settings().popStartsInMemory && minOffset <= 0 && store.isHot(topic, queueId, 0)) return 0;
    return Math.max(0, store.maxOffset(topic, queueId) - 1);
  }

  /** Reads at `offset`, or at the nearest valid offset if it is out of range. */
  #get(topic: string, queueId: number, offset: number, limits: GetLimits): GetResult | Promise<GetResult> {
    const result = this.#options.store.getMessages(topic, queueId, offset, limits);
    if (result instanceof Promise || !isOutOfRange(result)) return result;
    if (this.#options.leavesOffsets?.()) return { ...result, nextBeginOffset: offset };
    logger.warn("{topic}, queue {queueId}: consumer offset {offset} is out of range; continuing at {next}", {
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
      this.#skipRange(query, topic, queueId, startOffset, result);
      popped.hasMore ||= result.nextBeginOffset > startOffset && result.maxOffset > result.nextBeginOffset;
    } else {
      const offsets = queueOffsetsIn(topic, result.records);
      // After a corrected offset or a gap, the checkpoint's distances count from the first message found.
      const start = startOffset <= offsets[0] && offsets[offsets.length - 1] - startOffset <= MAX_DISTANCE
        ? startOffset
        : offsets[0];
      const isTaken = query.isOrdered
        ? this.#takeInOrder(query, topic, queueId, offsets, popped)
        : this.#takeWithCheckpoint(query, topic, queueId, start, offsets, result, popped);
      if (!isTaken) {
        popped.isRefused = true;
        popped.restCount += result.messageCount;
        return;
      }
      popped.queues.push({ retry: retryFlagOf(topic), queueId, startOffset: start, offsets });
      popped.messageCount += result.messageCount;
      this.#options.inFlight.add(topic, query.group, queueId, result.messageCount);
      popped.byteCount += result.byteCount;
      popped.reads.push(result);
      popped.records.push(...this.#recordsForClient(query, topic, start, result.records));
      this.#options.statistics.onDelivered(query.topic, query.group, result.messageCount, result.byteCount);
    }
    popped.restCount += Math.max(0, result.maxOffset - result.nextBeginOffset);
  }

  /** Advances past a range with no messages for the group. */
  #skipRange(query: PopQuery, topic: string, queueId: number, startOffset: number, result: GetResult): void {
    this.#options.statistics.onGetMiss();
    const { nextBeginOffset } = result;
    if (nextBeginOffset === startOffset) return;
    const { offsets, positions } = this.#options;
    // Move back only to the end of an existing queue; a missing queue says nothing about the offset.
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
    // The consumer offset stays at the start of the batch until it is acknowledged.
    this.#options.offsets.commit(group, topic, queueId, offsets[0]);
    return true;
  }

  /** @returns whether the checkpoint was stored; if not, the messages must not be delivered */
  #takeWithCheckpoint(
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
      topic,
      group,
      queueId,
      startOffset,
      popTimeMs,
      invisibleMs,
      brokerName,
      offsets,
      acked: 0,
      rePutTimes: 0,
    };
    if (buffer.hold(checkPoint, query.reviveQueueId, result.nextBeginOffset)) return true;
    let appended: Appended;
    try {
      appended = reviveLog.appendCheckPoint(checkPoint, query.reviveQueueId);
    } catch (error) {
      // The store logs its own rejections.
      if (!(error instanceof StoreRefusedError) || error instanceof QueueRefusedError) {
        logger.warn("{topic}, queue {queueId}: can't store a pop checkpoint for {group}: {error}", {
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

  #recordsForClient(
    query: PopQuery,
    topic: string,
    startOffset: number,
    records: readonly Uint8Array[],
  ): readonly Uint8Array[] {
    if (topic === query.topic || !isRetryTopic(topic) || this.#options.settings().popShowsRetryTopic) {
      return records;
    }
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
/** Retry interval for an unreadable message, regardless of the pop rate. */
const UNREADABLE_PAUSE_MS = 5000;
/** No further queue is read beyond this size: clients reject frames over 16 MiB. */
export const MAX_POP_BYTES = 4 << 20;
/** A batch ack has one bit for each offset from its checkpoint's start. */
const MAX_DISTANCE = MAX_BITS - 1;

function isOutOfRange({ status }: GetResult): boolean {
  return status === "OFFSET_TOO_SMALL" || status === "OFFSET_OVERFLOW_BADLY" ||
    status === "OFFSET_FOUND_NULL";
}

/**
 * Re-encodes retry messages with their original topic and a receipt, which the client could not build without
 * knowing the retry topic.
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

const BODY_CRC_AT = 8;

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
  // The body was not verified, so a fresh checksum would hide damage from the consumer.
  view.writeInt32BE(record.bodyCrc, BODY_CRC_AT);
  return view;
}
