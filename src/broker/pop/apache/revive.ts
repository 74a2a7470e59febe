// SPDX-License-Identifier: Apache-2.0
/**
 * Settles the checkpoints of Apache, of older versions and of their acting masters. For each revive queue, the offset of the
 * last settled checkpoint is committed as CID_RMQ_SYS_REVIVE_GROUP. Later entries are replayed after a
 * restart, so a crash may duplicate messages but loses none. [RMQ PopReviveService]
 *
 * A checkpoint is settled once all entries up to two seconds past its invisible time have been read. Its
 * unacknowledged messages then go to the group's retry topic.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../../base/loop/clock.ts";
import { Slices } from "../../../base/loop/slices.ts";
import {
  type AckBody,
  type CheckPoint,
  checkPointKey,
  decodeAck,
  decodeBatchAck,
  decodeCheckPoint,
  ReviveTag,
  reviveTimeMs,
} from "../../../protocol/bodies/check_point.ts";
import { MalformedError } from "../../../protocol/header.ts";
import { parseProperties, Property } from "../../../protocol/message/properties.ts";
import type { MessageRecord } from "../../../protocol/message/record.ts";
import { decodeQueueRead, type QueueRead } from "../../../protocol/message/records.ts";
import {
  MessageIllegalError,
  QueueRefusedError,
  type ReadableQueues,
  StoreRefusedError,
} from "../../../store/types.ts";
import { NO_OFFSET } from "../../offsets/offset_table.ts";
import { placeOfMessage, type PlaceWatch, type UnreadablePlaces } from "../../state/unreadable_places.ts";
import type { PopCounts } from "../pop_counts.ts";
import { messageAt } from "../../queue_records.ts";
import type { RemoteMessages } from "./remote_messages.ts";
import { NoRetryTopicError, type Retries } from "../retries.ts";
import { REVIVE_GROUP, type ReviveLog } from "./revive_log.ts";

const logger = getLogger(["rmq", "pop"]);

/** Grace period for late acks after the invisible time. */
const GRACE_MS = 2000;
/** How early a checkpoint may arrive; normally it is one second early. */
const MAX_EARLY_MS = 60_000;
const ENTRIES_PER_READ = 32;
/** Limit on pending checkpoints per queue. At the limit, the oldest are settled by time alone. */
const MAX_PENDING = 200_000;
/** Backoff for messages that could not be revived. [RMQ ckRewriteIntervalsInSeconds] */
const REPUT_DELAYS_S = [10, 20, 30, 60, 120, 180, 240, 300, 360, 420, 480, 540, 600, 1200, 1800, 3600, 7200];

export interface ReviveOptions {
  store: ReadableQueues & {
    readonly flushedOffset: number;
    onWatermark(listener: () => void): void;
    onLoss(listener: () => void): void;
    queueIdsOf(topic: string): number[];
    /** Store time of a message; -1 if it can't be read. */
    storeTimestampOf(topic: string, queueId: number, queueOffset: number): number;
    queueEntry(
      topic: string,
      queueId: number,
      queueOffset: number,
    ): { readonly physicalOffset: number } | undefined;
  };
  /** Reads the messages of checkpoints, also after their log file is deleted. */
  leased: Pick<ReadableQueues, "getMessages">;
  clock: Clock;
  unreadable: Pick<UnreadablePlaces, "watch">;
  retries: Pick<Retries, "isWanted" | "store">;
  /** The log's end offset at the time each topic was deleted. */
  deletedTopics: { readonly ends: ReadonlyMap<string, number> };
  offsets: {
    query(group: string, topic: string, queueId: number): number;
    commit(group: string, topic: string, queueId: number, offset: number): void;
  };
  reviveLog: Pick<ReviveLog, "appendCheckPoint">;
  /** True if checkpoints go to another broker, which revives their messages. */
  storesRemotely: boolean;
  /** Every timed message stored and due by this time has been delivered. */
  deliveredUpToMs: () => number;
  /** Like `deliveredUpToMs`, for pops from before the clock was set back; undefined if it was not. */
  formerTimeMs: () => number | undefined;
  /** Reads the messages of checkpoints forwarded by an acting master. */
  remote: RemoteMessages;
  counts: Pick<PopCounts, "onGot">;
  brokerName: string;
  reviveTopic: string;
  /** The revive topics of earlier cluster names, which may hold unsettled checkpoints. */
  formerTopics: () => string[];
  settings: () => ReviveSettings;
}

export interface ReviveSettings {
  /** Acks are timed messages, so revival pauses while timers are off. */
  readonly timersEnabled: boolean;
  readonly reviveQueueCount: number;
  readonly reviveIntervalMs: number;
  /** Time limit for one scan of a queue. */
  readonly reviveScanMs: number;
  /** The longest delay that a stored checkpoint can have. */
  readonly timerMaxDelayMs: number;
  /** Drop a message once all attempts to revive it have failed. */
  readonly popSkipsAfterReputs: boolean;
}

export class Revive {
  #options: ReviveOptions;
  #queues = new Map<number, ReviveQueue>();
  #formerQueues: ReviveQueue[] = [];
  #timer: Timer | undefined;

  constructor(options: ReviveOptions) {
    this.#options = options;
    options.store.onWatermark(() => this.#forEach((queue) => queue.commitFlushed()));
    options.store.onLoss(() => this.#forEach((queue) => queue.startOver()));
  }

  #forEach(visit: (queue: ReviveQueue) => void): void {
    this.#queues.forEach(visit);
    this.#formerQueues.forEach(visit);
  }

  start(): void {
    const { store, formerTopics } = this.#options;
    this.#queues.clear();
    this.#formerQueues = formerTopics().flatMap((reviveTopic) =>
      store.queueIdsOf(reviveTopic).map((queueId) =>
        new ReviveQueue(queueId, { ...this.#options, reviveTopic })
      )
    );
    this.#timer = this.#options.clock.every(this.#options.settings().reviveIntervalMs, () => this.scan());
  }

  /** Scans every revive queue that is not already being scanned. */
  scan(): void {
    const { store, reviveTopic, settings } = this.#options;
    if (!settings().timersEnabled) return;
    for (const queueId of store.queueIdsOf(reviveTopic)) {
      if (!this.#queues.has(queueId)) this.#queues.set(queueId, new ReviveQueue(queueId, this.#options));
    }
    this.#forEach((queue) => void queue.scan());
  }

  /** The lag of each queue: the number of unsettled entries and the age of the oldest. */
  *lags(): Generator<{ queueId: number; messages: number; ms: number }> {
    for (const [queueId, queue] of this.#queues) yield { queueId, ...queue.lag() };
    for (let queueId = 0; queueId < this.#options.settings().reviveQueueCount; queueId++) {
      if (!this.#queues.has(queueId)) yield { queueId, messages: 0, ms: 0 };
    }
  }

  async stop(): Promise<void> {
    this.#timer?.cancel();
    await Promise.all([...this.#queues.values(), ...this.#formerQueues].map((queue) => queue.stop()));
  }
}

interface Pending {
  readonly checkPoint: CheckPoint;
  /** The checkpoint's offset in the revive queue. */
  readonly reviveOffset: number;
  /** The checkpoint's end in the log. Until that is flushed, a power failure can cause `reviveOffset` to be reused. */
  readonly endOffset: number;
}

class ReviveQueue {
  #queueId: number;
  #options: ReviveOptions;
  #pending = new Map<string, Pending>();
  /** The next offset to read; undefined before the first scan. */
  #nextOffset: number | undefined;
  /** The latest delivery time read so far. */
  #seenMs = 0;
  /** Each `reviveOffset` can be committed once the log is flushed to its `endOffset`. */
  #steps: { reviveOffset: number; endOffset: number }[] = [];
  #lastEndOffset = 0;
  #scanning: Promise<void> | undefined;
  #isStopped = false;
  /** Incremented to invalidate work in progress. */
  #epoch = 0;
  #watch: PlaceWatch;
  /** The last scan error, so that it is logged only once. */
  #failure: string | undefined;
  /** Cached reads and appends never yield by themselves. */
  #slices: Slices;

  constructor(queueId: number, options: ReviveOptions) {
    this.#queueId = queueId;
    this.#options = options;
    this.#watch = options.unreadable.watch();
    this.#slices = new Slices(options.clock);
  }

  scan(): Promise<void> {
    this.#scanning ??= this.#scan().then(() => {
      this.#failure = undefined;
    }, (error) => {
      const isNew = String(error) !== this.#failure;
      this.#failure = String(error);
      // The store logs its own rejections.
      if (isNew && !(error instanceof StoreRefusedError)) {
        logger.error("revive queue {queueId}: scan failed, will retry: {error}", {
          queueId: this.#queueId,
          error,
        });
      }
    }).finally(() => {
      this.#scanning = undefined;
    });
    return this.#scanning;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#scanning;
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

  /** Replays from the committed offset. */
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

  async #scan(): Promise<void> {
    const { clock, settings, deliveredUpToMs, formerTimeMs } = this.#options;
    this.#slices = new Slices(clock);
    const untilMs = clock.monotonicMs() + settings().reviveScanMs;
    while (!this.#isStopped) {
      // If the clock was set back, acks for the repeated period have not been read yet.
      this.#seenMs = Math.min(this.#seenMs, clock.nowMs());
      // Sample before reading: entries that arrive during the read are due later.
      const dueMs = deliveredUpToMs();
      const formerMs = formerTimeMs();
      const isAtEnd = !await this.#readNext();
      await this.#settle(isAtEnd ? Math.max(dueMs, this.#seenMs) : this.#seenMs, isAtEnd, formerMs);
      if (isAtEnd || clock.monotonicMs() > untilMs) return;
      if (this.#slices.isOver) await this.#slices.pause();
    }
  }

  /** @returns whether there was something to read */
  async #readNext(): Promise<boolean> {
    const { store, reviveTopic } = this.#options;
    this.#nextOffset ??= this.#firstOffset();
    const offset = this.#nextOffset;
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

  /** Undefined if the entry has stayed unreadable and must be skipped. @throws read errors until then */
  async #read(offset: number): Promise<QueueRead | undefined> {
    const { store, reviveTopic } = this.#options;
    try {
      return decodeQueueRead(
        await store.getMessages(reviveTopic, this.#queueId, offset, { maxCount: ENTRIES_PER_READ }),
      );
    } catch (error) {
      const what = `the checkpoint or ack ${offset} of revive queue ${this.#queueId}`;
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
          this.#addPending(decodeCheckPoint(record.body), record, deliveryMs);
          break;
        case ReviveTag.ACK:
          this.#acknowledge(decodeAck(record.body));
          break;
        case ReviveTag.BATCH_ACK:
          this.#acknowledge(decodeBatchAck(record.body));
          break;
      }
    } catch (error) {
      logger.error("revive queue {queueId}: skipping the malformed entry at {offset}: {error}", {
        queueId: this.#queueId,
        offset: record.queueOffset,
        error,
      });
    }
    // Any client can send to this topic, so a future timestamp must not settle pending checkpoints.
    const seenMs = Math.min(deliveryMs, this.#options.clock.nowMs());
    if (seenMs > this.#seenMs) this.#seenMs = seenMs;
  }

  /**
   * Adds a pending checkpoint. A duplicate, possible after a crash, keeps its first offset so that commits
   * stay in order. A checkpoint that arrives far too early is rejected: it would block later ones, and no
   * broker writes one.
   * @throws MalformedError
   */
  #addPending(checkPoint: CheckPoint, record: MessageRecord, deliveryMs: number): void {
    const earlyMs = reviveTimeMs(checkPoint) - deliveryMs;
    if (!(earlyMs <= MAX_EARLY_MS)) {
      throw new MalformedError(`a checkpoint arrived ${earlyMs} ms early`);
    }
    this.#options.counts.onGot(checkPoint.topic, checkPoint.group, "CK", this.#queueId);
    const key = this.#keyOf(checkPoint);
    const before = this.#pending.get(key)?.checkPoint;
    const { queueOffset: reviveOffset, physicalOffset, totalBytes } = record;
    const brokerName = wasPoppedHere(checkPoint, record) ? this.#options.brokerName : checkPoint.brokerName;
    const pending = {
      checkPoint: brokerName === checkPoint.brokerName ? checkPoint : { ...checkPoint, brokerName },
      reviveOffset,
      endOffset: physicalOffset + totalBytes,
    };
    if (before === undefined) this.#pending.set(key, pending);
    else if (!isSame(before, checkPoint)) this.#pending.set(`${key}#${reviveOffset}`, pending);
  }

  /** Ignores acks for settled or unknown checkpoints. */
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
   * Settles expired checkpoints in order.
   * @param readUpToMs all acks due before this time have been read
   * @param isAtEnd the queue has been read to its end
   * @param formerMs see `formerTimeMs`
   */
  async #settle(readUpToMs: number, isAtEnd: boolean, formerMs = -Infinity): Promise<void> {
    for (const [key, pending] of this.#pending) {
      const { checkPoint } = pending;
      const timeMs = reviveTimeMs(checkPoint);
      const nowMs = this.#options.clock.nowMs();
      // After the clock was set back, the acks of earlier pops arrive by the former time.
      const isFormer = isAtEnd && checkPoint.popTimeMs > nowMs && timeMs - formerMs <= GRACE_MS;
      // Any other checkpoint that is far ahead would block all later ones.
      const isStray = isAtEnd && !isFormer && timeMs - nowMs > MAX_EARLY_MS;
      if (this.#isStopped || (!isStray && (isFormer ? formerMs : readUpToMs) - timeMs <= GRACE_MS)) return;
      const epoch = this.#epoch;
      const endOffset = await (isStray ? this.#reschedule(checkPoint) : this.#revive(checkPoint));
      if (epoch !== this.#epoch) return;
      this.#pending.delete(key);
      this.#lastEndOffset = Math.max(this.#lastEndOffset, pending.endOffset, endOffset);
      this.#steps.push({ reviveOffset: pending.reviveOffset, endOffset: this.#lastEndOffset });
      this.commitFlushed();
      if (this.#slices.isOver) await this.#slices.pause();
    }
  }

  /**
   * Schedules a checkpoint again for its revive time, when its acks will arrive too.
   * @returns the log end of what was written
   */
  async #reschedule(checkPoint: CheckPoint): Promise<number> {
    if (this.#options.storesRemotely) return this.#handOver(checkPoint);
    try {
      // See `wasPoppedHere`.
      const rePutTimes = Math.max(checkPoint.rePutTimes, this.#isRemote(checkPoint) ? 1 : 0);
      return this.#options.reviveLog.appendCheckPoint({ ...checkPoint, rePutTimes }, this.#queueId).endOffset;
    } catch (error) {
      if (error instanceof StoreRefusedError) throw error;
      // The clock was set back by more than the maximum timer delay.
      return await this.#revive(checkPoint);
    }
  }

  /**
   * Revives the unacknowledged messages. After a failure, the retry skips those already revived.
   * @returns the log end of the last record written
   */
  async #revive(checkPoint: CheckPoint): Promise<number> {
    if (this.#options.storesRemotely) return this.#handOver(checkPoint);
    const { topic, group } = checkPoint;
    const exists = this.#options.retries.isWanted(topic, group);
    if (!exists && !this.#isRemote(checkPoint)) {
      logger.info("not reviving {topic} for {group}: the topic or group was deleted", { group, topic });
      return 0;
    }
    let endOffset = 0;
    for (const [index, offset] of checkPoint.offsets.entries()) {
      if ((checkPoint.acked & (1 << index)) !== 0) continue;
      const epoch = this.#epoch;
      const written = exists
        ? await this.#reviveOne(checkPoint, offset)
        : this.#retryLater(checkPoint, offset, "the topic or the group does not exist on this broker");
      endOffset = Math.max(endOffset, written);
      if (epoch !== this.#epoch) return endOffset;
      checkPoint.acked |= 1 << index;
      this.#lastEndOffset = Math.max(this.#lastEndOffset, endOffset);
    }
    return endOffset;
  }

  /** Forwards the unacknowledged part of a checkpoint to another broker. */
  #handOver(checkPoint: CheckPoint): number {
    const offsets = checkPoint.offsets.filter((_, index) => (checkPoint.acked & (1 << index)) === 0);
    if (offsets.length === 0) return 0;
    const brokerName = checkPoint.brokerName || this.#options.brokerName;
    const left = { ...checkPoint, brokerName, offsets, acked: 0 };
    return this.#options.reviveLog.appendCheckPoint(left, this.#queueId).endOffset;
  }

  async #reviveOne(checkPoint: CheckPoint, offset: number): Promise<number> {
    const { topic, queueId, group } = checkPoint;
    let record: MessageRecord | undefined;
    try {
      record = await this.#message(checkPoint, offset);
    } catch (error) {
      return this.#retryLater(checkPoint, offset, error);
    }
    if (record === undefined) {
      const what =
        "{topic}, queue {queueId}: the message at {offset} was gone before {group} acknowledged it";
      logger.info(what, { topic, queueId, offset, group });
      return 0;
    }
    const { popTimeMs, isSuspended } = checkPoint;
    const isLocal = !this.#isRemote(checkPoint);
    const failure = { topic, group, queueId, popTimeMs, attempts: isSuspended ? 0 : 1, isLocal };
    try {
      return this.#options.retries.store(failure, record);
    } catch (error) {
      const isOfMessage = error instanceof MessageIllegalError || error instanceof QueueRefusedError ||
        error instanceof NoRetryTopicError;
      // Other errors affect all messages.
      if (!isOfMessage) throw error;
      return this.#retryLater(checkPoint, offset, error);
    }
  }

  /** Whether an acting master forwarded the checkpoint here. */
  #isRemote({ brokerName }: CheckPoint): boolean {
    return brokerName !== "" && brokerName !== this.#options.brokerName;
  }

  async #message(checkPoint: CheckPoint, offset: number): Promise<MessageRecord | undefined> {
    if (this.#isRemote(checkPoint)) return await this.#options.remote(checkPoint, offset);
    const record = await messageAt(this.#options.leased, checkPoint.topic, checkPoint.queueId, offset);
    return record === undefined || this.#isRecreated(checkPoint, record) ? undefined : record;
  }

  /** Whether the topic was recreated and the popped offset now holds a different message. */
  #isRecreated({ topic, popTimeMs }: CheckPoint, record: MessageRecord): boolean {
    const end = this.#options.deletedTopics.ends.get(topic);
    // Timestamps alone are not enough: the clock may have been set back.
    return end !== undefined && record.physicalOffset >= end && record.storeTimestampMs > popTimeMs;
  }

  /** Schedules a retry for one message, with its own checkpoint. @throws StoreRefusedError */
  #retryLater(checkPoint: CheckPoint, offset: number, reason: unknown): number {
    const { reviveLog, clock, settings } = this.#options;
    const { topic, queueId, group, rePutTimes } = checkPoint;
    const isLast = rePutTimes >= REPUT_DELAYS_S.length;
    logger.warn(
      "{topic}, queue {queueId}: can't revive the message at {offset} for {group}: {reason}",
      { topic, queueId, offset, group, reason },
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

/**
 * Whether a checkpoint refers to this store, whatever the broker's name was then. A forwarded checkpoint was
 * born on another host, or has been put again since.
 */
function wasPoppedHere({ rePutTimes }: CheckPoint, { bornHost, storeHost }: MessageRecord): boolean {
  return rePutTimes === 0 && bornHost.port === storeHost.port &&
    bornHost.ip.every((byte, at) => byte === storeHost.ip[at]);
}

function isSame(a: CheckPoint, b: CheckPoint): boolean {
  return a.invisibleMs === b.invisibleMs && a.offsets.join() === b.offsets.join();
}
