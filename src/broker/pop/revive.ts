// SPDX-License-Identifier: Apache-2.0
/**
 * Gives messages out again that were popped and not acknowledged in time. Reads the revive topic, one position
 * per queue, committed for the group CID_RMQ_SYS_REVIVE_GROUP: the offset of the last check point that is
 * settled. What lies behind it is read again after a restart, so a crash may give messages out twice, and leaves
 * none out. [RMQ PopReviveService]
 *
 * A check point is settled when everything is read that came within two seconds after the end of its invisible
 * time: whatever is not acknowledged by then goes to the group's retry topic.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../base/clock.ts";
import { Slices } from "../../base/slices.ts";
import {
  type AckBody,
  type CheckPoint,
  checkPointKey,
  decodeAck,
  decodeBatchAck,
  decodeCheckPoint,
  ReviveTag,
  reviveTimeMs,
} from "../../protocol/bodies/check_point.ts";
import { MalformedError } from "../../protocol/header.ts";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { decodeQueueRead, decodeRecords, type QueueRead } from "../../protocol/message/records.ts";
import {
  type Appended,
  type MessageDraft,
  MessageIllegalError,
  QueueRefusedError,
  type ReadableQueues,
  type StoredHost,
  StoreRefusedError,
} from "../../store/types.ts";
import { NO_OFFSET } from "../offsets/offset_table.ts";
import type { Outcome } from "../durability/durability.ts";
import { draftOfRecord } from "../../store/record_draft.ts";
import { placeOfMessage, type PlaceWatch, type UnreadablePlaces } from "../files/unreadable_places.ts";
import { type PopCounts, putStatusOf } from "./pop_counts.ts";
import type { RemoteMessages } from "./remote_messages.ts";
import { queueOffsetIn } from "./queue_offset.ts";
import {
  isRetryTopic,
  normalTopicOf,
  popRetryTopicV1,
  popRetryTopicV2,
} from "../../protocol/message/retry_topic.ts";
import { REVIVE_GROUP } from "./revive_log.ts";

const logger = getLogger(["rmq", "pop"]);

/** So long after the end of its invisible time a check point waits for acknowledgements. */
const GRACE_MS = 2000;
/** Check points come a second before their time. */
const MAX_EARLY_MS = 60_000;
/** Entries of one read. */
const BATCH = 32;
/** Check points of one queue that are in memory: then the oldest are settled by the clock alone. */
const MAX_PENDING = 200_000;
/** Waits before another try with messages that could not be given out again. [RMQ ckRewriteIntervalsInSeconds] */
const REPUT_DELAYS_S = [10, 20, 30, 60, 120, 180, 240, 300, 360, 420, 480, 540, 600, 1200, 1800, 3600, 7200];
const RETRY_QUEUE_PERM = 6;

export interface ReviveOptions {
  store: ReadableQueues & {
    readonly flushedOffset: number;
    onWatermark(listener: () => void): void;
    onLoss(listener: () => void): void;
    queueIdsOf(topic: string): number[];
    /** Store time of a message; -1 where it can't be read. */
    storeTimestampOf(topic: string, queueId: number, queueOffset: number): number;
    queueEntry(
      topic: string,
      queueId: number,
      queueOffset: number,
    ): { readonly physicalOffset: number } | undefined;
    append(draft: MessageDraft): Appended;
  };
  /** Calls back when the record that ends at an offset is as safe as a sender may expect. */
  whenStored: (endOffset: number, settle: (outcome: Outcome) => void) => void;
  clock: Clock;
  unreadable: Pick<UnreadablePlaces, "watch">;
  topics: {
    has(topic: string): boolean;
    createForSendBack(topic: string, wish: { queueCount: number; perm: number }): unknown;
  };
  groups: { find(group: string): unknown };
  /** Where the log ended when topics were deleted. */
  deletedTopics: { readonly ends: ReadonlyMap<string, number> };
  offsets: {
    query(group: string, topic: string, queueId: number): number;
    commit(group: string, topic: string, queueId: number, offset: number): void;
  };
  reviveLog: { appendCheckPoint(checkPoint: CheckPoint, reviveQueueId: number): Appended };
  /** Check points go to another broker, which gives out their messages. */
  storesRemotely: boolean;
  /** Timed messages that were stored by this time, and were due by then, are in their queues. */
  deliveredUpToMs: () => number;
  inFlight: {
    subtract(topic: string, group: string, queueId: number, popTimeMs: number, messageCount: number): void;
  };
  /** Called when a message is in a group's retry topic and may be popped. */
  onRevived: (topic: string, group: string) => void;
  statistics: { onStored(topic: string, messageCount: number, byteCount: number): void };
  /** Messages that were popped from other brokers, whose check points a slave has brought here. */
  remote: RemoteMessages;
  counts: Pick<PopCounts, "onGot" | "onRevived">;
  storeHost: StoredHost;
  brokerName: string;
  reviveTopic: string;
  settings: () => ReviveSettings;
}

export interface ReviveSettings {
  /** Without timed messages no acknowledgement comes. */
  readonly timersEnabled: boolean;
  readonly reviveIntervalMs: number;
  /** How long one look at a queue may take. */
  readonly reviveScanMs: number;
  /** A check point can't wait longer in the log. */
  readonly timerMaxDelayMs: number;
  /** New retry topics are named in the new form. */
  readonly popRetryTopicV2: boolean;
  /** Give up on messages that could not be given out again after all tries. */
  readonly popSkipsAfterReputs: boolean;
}

export class Revive {
  #options: ReviveOptions;
  #queues = new Map<number, ReviveQueue>();
  #timer: Timer | undefined;

  constructor(options: ReviveOptions) {
    this.#options = options;
    options.store.onWatermark(() => this.#queues.forEach((queue) => queue.commitFlushed()));
    options.store.onLoss(() => this.#queues.forEach((queue) => queue.startOver()));
  }

  start(): void {
    this.#queues.clear();
    this.#timer = this.#options.clock.every(this.#options.settings().reviveIntervalMs, () => this.look());
  }

  /** Looks at all queues that have something; each once at a time. */
  look(): void {
    const { store, reviveTopic, settings } = this.#options;
    if (!settings().timersEnabled) return;
    for (const queueId of store.queueIdsOf(reviveTopic)) {
      let queue = this.#queues.get(queueId);
      if (queue === undefined) this.#queues.set(queueId, queue = new ReviveQueue(queueId, this.#options));
      void queue.look();
    }
  }

  /** How far each queue is behind: entries that are not settled, and for how long the first of them has been there. */
  *lags(): Generator<{ queueId: number; messages: number; ms: number }> {
    for (const [queueId, queue] of this.#queues) yield { queueId, ...queue.lag() };
  }

  async stop(): Promise<void> {
    this.#timer?.cancel();
    await Promise.all([...this.#queues.values()].map((queue) => queue.stop()));
  }
}

interface Pending {
  readonly checkPoint: CheckPoint;
  /** Its offset in the revive queue. */
  readonly reviveOffset: number;
  /** Its end in the log: before that is flushed, a power cut may give its offset to another one. */
  readonly endOffset: number;
}

class ReviveQueue {
  #queueId: number;
  #options: ReviveOptions;
  #pending = new Map<string, Pending>();
  /** What is read next; undefined before the first look. */
  #nextOffset: number | undefined;
  /** Newest time of delivery that was seen. */
  #seenMs = 0;
  /** Offsets that may be committed when the log is flushed up to there. */
  #steps: { reviveOffset: number; endOffset: number }[] = [];
  #lastEndOffset = 0;
  #looking: Promise<void> | undefined;
  #isStopped = false;
  /** Moves when what was read is no longer to be trusted. */
  #epoch = 0;
  #watch: PlaceWatch;
  /** How looking failed last, until it succeeds. */
  #failure: string | undefined;
  /** What is in memory is read and stored without a pause. */
  #slices: Slices;

  constructor(queueId: number, options: ReviveOptions) {
    this.#queueId = queueId;
    this.#options = options;
    this.#watch = options.unreadable.watch();
    this.#slices = new Slices(options.clock);
  }

  look(): Promise<void> {
    return this.#looking ??= this.#look().then(() => this.#failure = undefined, (error) => {
      const isNew = String(error) !== this.#failure;
      this.#failure = String(error);
      // the store itself says why it takes nothing
      if (isNew && !(error instanceof StoreRefusedError)) {
        logger.error("revive queue {queueId}: looking failed, it is tried again: {error}", {
          queueId: this.#queueId,
          error,
        });
      }
    }).finally(() => this.#looking = undefined);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#looking;
  }

  lag(): { messages: number; ms: number } {
    const { store, reviveTopic, clock } = this.#options;
    const [first] = this.#pending.values();
    const offset = first?.reviveOffset ?? this.#nextOffset ?? this.#firstOffset();
    const messages = Math.max(0, store.maxOffset(reviveTopic, this.#queueId) - offset);
    if (messages === 0) return { messages, ms: 0 };
    const storedMs = store.storeTimestampOf(reviveTopic, this.#queueId, offset);
    return { messages, ms: storedMs < 0 ? 0 : Math.max(0, clock.nowMs() - storedMs) };
  }

  /** Reads again what is not settled for certain. */
  startOver(): void {
    this.#epoch++;
    this.#nextOffset = undefined;
    this.#pending.clear();
    this.#steps = [];
    this.#lastEndOffset = 0;
    this.#seenMs = 0;
  }

  commitFlushed(): void {
    const { store, offsets, reviveTopic } = this.#options;
    let committed: number | undefined;
    while (this.#steps.length > 0 && this.#steps[0].endOffset <= store.flushedOffset) {
      committed = this.#steps.shift()!.reviveOffset;
    }
    if (committed !== undefined) offsets.commit(REVIVE_GROUP, reviveTopic, this.#queueId, committed);
  }

  async #look(): Promise<void> {
    const { clock, settings, deliveredUpToMs } = this.#options;
    this.#slices = new Slices(clock);
    const untilMs = clock.monotonicMs() + settings().reviveScanMs;
    while (!this.#isStopped) {
      // After the clock was set back, acknowledgements of the time that comes again are not known.
      this.#seenMs = Math.min(this.#seenMs, clock.nowMs());
      // before reading: what comes meanwhile is of a later time
      const dueMs = deliveredUpToMs();
      const isAtEnd = !await this.#readOn();
      await this.#settle(isAtEnd ? Math.max(dueMs, this.#seenMs) : this.#seenMs, isAtEnd);
      if (isAtEnd || clock.monotonicMs() > untilMs) return;
      if (this.#slices.isOver) await this.#slices.pause();
    }
  }

  /** @returns whether there was something to read */
  async #readOn(): Promise<boolean> {
    const { store, reviveTopic } = this.#options;
    const offset = this.#nextOffset ??= this.#firstOffset();
    if (offset >= store.maxOffset(reviveTopic, this.#queueId) || this.#pending.size >= MAX_PENDING) {
      return false;
    }
    const epoch = this.#epoch;
    const result = await this.#read(offset);
    if (epoch !== this.#epoch) return false;
    if (result === undefined) {
      this.#nextOffset = offset + 1;
      return true;
    }
    for (const record of result.records) this.#take(record);
    const isMoved = result.nextBeginOffset > offset;
    if (isMoved) this.#nextOffset = result.nextBeginOffset;
    return isMoved;
  }

  /** Entries; undefined for one that can't be read for long: it is left out. @throws what the disk says */
  async #read(offset: number): Promise<QueueRead | undefined> {
    const { store, reviveTopic } = this.#options;
    try {
      return decodeQueueRead(
        await store.getMessages(reviveTopic, this.#queueId, offset, { maxCount: BATCH }),
      );
    } catch (error) {
      const what = `the check point or acknowledgement ${offset} of revive queue ${this.#queueId}`;
      const place = placeOfMessage(store, what, reviveTopic, offset, this.#queueId);
      if (this.#watch.givesUp(place, error)) return undefined;
      throw error;
    }
  }

  #firstOffset(): number {
    const { store, offsets, reviveTopic } = this.#options;
    const committed = offsets.query(REVIVE_GROUP, reviveTopic, this.#queueId);
    const next = committed === NO_OFFSET ? 0 : committed + 1;
    const end = store.maxOffset(reviveTopic, this.#queueId);
    return Math.max(store.minOffset(reviveTopic, this.#queueId), Math.min(next, end));
  }

  #take(record: MessageRecord): void {
    const properties = parseProperties(record.properties);
    const deliveryMs = Number(properties.get(Property.TIMER_DELIVER_MS));
    try {
      switch (properties.get(Property.TAGS)) {
        case ReviveTag.CHECK_POINT:
          this.#expect(decodeCheckPoint(record.body), record, deliveryMs);
          break;
        case ReviveTag.ACK:
          this.#acknowledge(decodeAck(record.body));
          break;
        case ReviveTag.BATCH_ACK:
          this.#acknowledge(decodeBatchAck(record.body));
          break;
      }
    } catch (error) {
      logger.error("revive queue {queueId}: the entry at {offset} can't be read, it is left out: {error}", {
        queueId: this.#queueId,
        offset: record.queueOffset,
        error,
      });
    }
    // Anybody can send to this topic: nothing that claims to be from the future may settle what waits.
    const seenMs = Math.min(deliveryMs, this.#options.clock.nowMs());
    if (seenMs > this.#seenMs) this.#seenMs = seenMs;
  }

  /**
   * A check point that comes twice, as timed messages may after a crash, counts once, at its first place: later
   * ones must not be settled before those between. One that came long before its own time would keep those behind
   * it from being settled; no broker writes such.
   * @throws MalformedError
   */
  #expect(checkPoint: CheckPoint, record: MessageRecord, deliveryMs: number): void {
    const earlyMs = reviveTimeMs(checkPoint) - deliveryMs;
    if (!(earlyMs <= MAX_EARLY_MS)) {
      throw new MalformedError(`a check point came ${earlyMs} ms before its time`);
    }
    this.#options.counts.onGot(checkPoint.topic, checkPoint.group, "CK", this.#queueId);
    const key = this.#keyOf(checkPoint);
    const before = this.#pending.get(key)?.checkPoint;
    const { queueOffset: reviveOffset, physicalOffset, totalBytes } = record;
    const pending = { checkPoint, reviveOffset, endOffset: physicalOffset + totalBytes };
    if (before === undefined) this.#pending.set(key, pending);
    else if (!isSame(before, checkPoint)) this.#pending.set(`${key}#${reviveOffset}`, pending);
  }

  /** One that comes when its check point is settled, or names none, says nothing any more. */
  #acknowledge(ack: AckBody): void {
    this.#options.counts.onGot(ack.topic, ack.group, "ACK", this.#queueId);
    const checkPoint = this.#pending.get(this.#keyOf(ack))?.checkPoint;
    if (checkPoint === undefined) return;
    for (const offset of ack.offsets) {
      const index = checkPoint.offsets.indexOf(offset);
      if (index >= 0) checkPoint.acked |= 1 << index;
    }
  }

  #keyOf(batch: CheckPoint | AckBody): string {
    const brokerName = batch.brokerName === "" ? this.#options.brokerName : batch.brokerName;
    return checkPointKey({ ...batch, brokerName });
  }

  /**
   * Settles the check points whose time is over, in their order.
   * @param readUpToMs acknowledgements that came before this time are known
   * @param isAtEnd all that came until now is read
   */
  async #settle(readUpToMs: number, isAtEnd: boolean): Promise<void> {
    for (const [key, pending] of this.#pending) {
      const timeMs = reviveTimeMs(pending.checkPoint);
      // It came before the clock was set back, and would hold up all behind it until its time comes again.
      const isStray = isAtEnd && timeMs - this.#options.clock.nowMs() > MAX_EARLY_MS;
      if (this.#isStopped || (!isStray && readUpToMs - timeMs <= GRACE_MS)) return;
      const epoch = this.#epoch;
      const { checkPoint } = pending;
      const endOffset = await (isStray ? this.#putOff(checkPoint) : this.#giveOut(checkPoint));
      if (epoch !== this.#epoch) return;
      this.#pending.delete(key);
      this.#lastEndOffset = Math.max(this.#lastEndOffset, pending.endOffset, endOffset);
      this.#steps.push({ reviveOffset: pending.reviveOffset, endOffset: this.#lastEndOffset });
      this.commitFlushed();
      if (this.#slices.isOver) await this.#slices.pause();
    }
  }

  /**
   * Lets a check point come once more when its time does: acknowledgements of its messages wait for that, too.
   * @returns the end of what was written for it
   */
  async #putOff(checkPoint: CheckPoint): Promise<number> {
    if (this.#options.storesRemotely) return this.#handOver(checkPoint);
    try {
      return this.#options.reviveLog.appendCheckPoint(checkPoint, this.#queueId).endOffset;
    } catch (error) {
      if (error instanceof StoreRefusedError) throw error;
      // The clock was set back so far that the log lets nothing wait for it.
      return await this.#giveOut(checkPoint);
    }
  }

  /**
   * Should it fail in between, what was given out until then is not given out again by the next try.
   * @returns the end of the last record that was written for it
   */
  async #giveOut(checkPoint: CheckPoint): Promise<number> {
    const { topics, groups } = this.#options;
    if (this.#options.storesRemotely) return this.#handOver(checkPoint);
    const { topic, group } = checkPoint;
    const isThere = topics.has(normalTopicOf(topic, group)) && groups.find(group) !== undefined;
    if (!isThere && !this.#isRemote(checkPoint)) {
      logger.info("what {group} has popped from {topic} is not given out again: one of them is gone", {
        group,
        topic,
      });
      return 0;
    }
    let endOffset = 0;
    for (const [index, offset] of checkPoint.offsets.entries()) {
      if ((checkPoint.acked & (1 << index)) !== 0) continue;
      const epoch = this.#epoch;
      const written = isThere
        ? await this.#giveOutOne(checkPoint, offset)
        : this.#putAgain(checkPoint, offset, "nobody would pop it here, without the topic and the group");
      endOffset = Math.max(endOffset, written);
      if (epoch !== this.#epoch) return endOffset;
      checkPoint.acked |= 1 << index;
      this.#lastEndOffset = Math.max(this.#lastEndOffset, endOffset);
    }
    return endOffset;
  }

  /** Another broker gives out what is not acknowledged. */
  #handOver(checkPoint: CheckPoint): number {
    const offsets = checkPoint.offsets.filter((_, index) => (checkPoint.acked & (1 << index)) === 0);
    if (offsets.length === 0) return 0;
    const brokerName = checkPoint.brokerName || this.#options.brokerName;
    const left = { ...checkPoint, brokerName, offsets, acked: 0 };
    return this.#options.reviveLog.appendCheckPoint(left, this.#queueId).endOffset;
  }

  async #giveOutOne(checkPoint: CheckPoint, offset: number): Promise<number> {
    const { topic, queueId, group } = checkPoint;
    let record: MessageRecord | undefined;
    try {
      record = await this.#message(checkPoint, offset);
    } catch (error) {
      return this.#putAgain(checkPoint, offset, error);
    }
    if (record === undefined) {
      const what =
        "{topic}, queue {queueId}: the message at {offset} was gone before {group} acknowledged it";
      logger.info(what, { topic, queueId, offset, group });
      this.#options.inFlight.subtract(topic, group, queueId, checkPoint.popTimeMs, 1);
      return 0;
    }
    const retryTopic = this.#retryTopicOf(checkPoint);
    if (!this.#makeTopic(retryTopic, group)) {
      return this.#putAgain(checkPoint, offset, "its retry topic can't be made");
    }
    let appended: Appended;
    try {
      appended = this.#append(this.#copyOf(record, retryTopic, checkPoint), record);
    } catch (error) {
      this.#options.counts.onRevived(topic, group, putStatusOf(error));
      // anything else concerns all messages
      if (!(error instanceof MessageIllegalError || error instanceof QueueRefusedError)) throw error;
      return this.#putAgain(checkPoint, offset, error);
    }
    this.#options.counts.onRevived(topic, group, "PUT_OK");
    const { endOffset } = appended;
    this.#options.statistics.onStored(retryTopic, 1, endOffset - appended.physicalOffset);
    this.#options.inFlight.subtract(topic, group, queueId, checkPoint.popTimeMs, 1);
    this.#options.whenStored(endOffset, (outcome) => {
      if (!(outcome instanceof Error)) this.#options.onRevived(normalTopicOf(topic, group), group);
    });
    return endOffset;
  }

  /** A slave that stood in for its master has sent the check point here. */
  #isRemote({ brokerName }: CheckPoint): boolean {
    return brokerName !== "" && brokerName !== this.#options.brokerName;
  }

  async #message(checkPoint: CheckPoint, offset: number): Promise<MessageRecord | undefined> {
    if (this.#isRemote(checkPoint)) return await this.#options.remote(checkPoint, offset);
    const { topic, queueId } = checkPoint;
    const got = this.#options.store.getMessages(topic, queueId, offset, { maxCount: 1 });
    const result = got instanceof Promise ? await got : got;
    for (const record of decodeRecords(result.records)) {
      if (queueOffsetIn(topic, record) === offset) {
        return this.#isOther(checkPoint, record) ? undefined : record;
      }
    }
    return undefined;
  }

  /** Whether the topic was made anew since, and another message has the place of the one that was popped. */
  #isOther({ topic, popTimeMs }: CheckPoint, record: MessageRecord): boolean {
    const end = this.#options.deletedTopics.ends.get(topic);
    // the time alone may have been set back
    return end !== undefined && record.physicalOffset >= end && record.storeTimestampMs > popTimeMs;
  }

  #retryTopicOf({ topic, group }: CheckPoint): string {
    if (isRetryTopic(topic)) return topic;
    return this.#options.settings().popRetryTopicV2
      ? popRetryTopicV2(topic, group)
      : popRetryTopicV1(topic, group);
  }

  /** @returns whether the topic is there */
  #makeTopic(retryTopic: string, group: string): boolean {
    const { topics, offsets } = this.#options;
    if (topics.has(retryTopic)) return true;
    // durable at once: nobody would look for messages in a topic that a crash has made unknown
    topics.createForSendBack(retryTopic, { queueCount: 1, perm: RETRY_QUEUE_PERM });
    if (offsets.query(group, retryTopic, 0) === NO_OFFSET) offsets.commit(group, retryTopic, 0, 0);
    return topics.has(retryTopic);
  }

  #copyOf(record: MessageRecord, topic: string, checkPoint: CheckPoint): MessageDraft {
    const propertyMap = parseProperties(record.properties);
    if (record.reconsumeTimes === 0 || !propertyMap.has(Property.FIRST_POP_TIME)) {
      propertyMap.set(Property.FIRST_POP_TIME, String(checkPoint.popTimeMs));
    }
    propertyMap.set(Property.ORIGIN_GROUP, checkPoint.group);
    const { storeHost } = this.#options;
    const draft = draftOfRecord(record, { topic, queueId: 0 }, propertyMap);
    return { ...draft, bornHost: storeHost, storeHost, reconsumeTimes: record.reconsumeTimes + 1 };
  }

  /** Properties that have no room for what is added go without it. @throws StoreRefusedError, MessageIllegalError */
  #append(draft: MessageDraft, record: MessageRecord): Appended {
    try {
      return this.#options.store.append(draft);
    } catch (error) {
      if (!(error instanceof MessageIllegalError)) throw error;
      const { properties } = record;
      return this.#options.store.append({ ...draft, properties, propertyMap: parseProperties(properties) });
    }
  }

  /** Tries again later, by a check point of its own. @throws StoreRefusedError */
  #putAgain(checkPoint: CheckPoint, offset: number, reason: unknown): number {
    const { reviveLog, clock, settings } = this.#options;
    const { topic, queueId, group, rePutTimes } = checkPoint;
    const isLast = rePutTimes >= REPUT_DELAYS_S.length;
    logger.warn(
      "{topic}, queue {queueId}: the message at {offset} can't be given to {group} again: {reason}",
      {
        ...{ topic, queueId, offset, group, reason },
      },
    );
    if (isLast && settings().popSkipsAfterReputs) return 0;
    const delayMs = REPUT_DELAYS_S[Math.min(rePutTimes, REPUT_DELAYS_S.length - 1)] * 1000;
    const isPast = reviveTimeMs(checkPoint) <= clock.nowMs();
    return reviveLog.appendCheckPoint({
      ...checkPoint,
      startOffset: offset,
      offsets: [offset],
      acked: 0,
      invisibleMs: checkPoint.invisibleMs + (isPast ? Math.min(delayMs, settings().timerMaxDelayMs) : 0),
      rePutTimes: rePutTimes + 1,
    }, this.#queueId).endOffset;
  }
}

function isSame(a: CheckPoint, b: CheckPoint): boolean {
  return a.invisibleMs === b.invisibleMs && a.offsets.join() === b.offsets.join();
}
