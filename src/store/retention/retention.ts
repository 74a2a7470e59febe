// SPDX-License-Identifier: Apache-2.0
/**
 * Hides expired messages that the store still has: those beyond their topic's retention, those that an operator has
 * purged, and those whose own time to live has ended.
 *
 * A queue of such a topic begins at its *floor*, the first message that is young enough. Reads never
 * return an older one. Finding a floor takes a search on the disk, so `minOffset` uses one that is a little old.
 */
import type { Clock } from "../../base/loop/clock.ts";
import { asBuffer, frameRecord, type MessageRecord } from "../../protocol/message/record.ts";
import { topicOf } from "../dispatch/record_targets.ts";
import { isLightQueue } from "../dispatch/light_queues.ts";
import type { GetLimits, GetResult, KeepRules, ReadableQueues, RetentionRules } from "../types.ts";
import { mayExpire, withoutExpired } from "./expired_records.ts";

/** `minOffset` is behind by at most this share of the retention, and at most `MAX_STALE_MS`. */
const STALE_SHARE = 0.01;
const MAX_STALE_MS = 60_000;

const NO_RULES: RetentionRules = {
  msOf: () => undefined,
  keptMsOf: () => undefined,
  longestMs: () => 0,
  all: () => new Map(),
  isDelivered: () => false,
};

export const KEEP_NOTHING: KeepRules = {
  keepsAny: () => false,
  keeps: () => undefined,
  firstUnconsumed: () => 0,
  deletedBefore: () => 0,
  purgedBeforeMs: () => undefined,
};

/** The queues with their expired messages. */
export interface StoredQueues extends ReadableQueues {
  /** The first message stored at or after a time. It may be too early, and is exact if `exactOffsetAt` is undefined. */
  earlyOffsetAt(topic: string, queueId: number, timeMs: number): number;
  exactOffsetAt(topic: string, queueId: number, timeMs: number): Promise<number> | undefined;
}

/** Told that a queue is about to begin at `offset`, because the messages from `fromOffset` on have expired. */
export type ExpiryListener = (topic: string, queueId: number, fromOffset: number, offset: number) => void;

interface RetentionStart {
  readonly topic: string;
  readonly queueId: number;
  /** Infinity for a topic that was only purged. */
  readonly retentionMs: number;
  readonly purgedBeforeMs: number | undefined;
  /** 0 until a message has expired. */
  offset: number;
  /** The listener knows of the messages before this offset. */
  reportedOffset: number | undefined;
  /** A time of the monotonic clock. */
  searchedMs: number;
}

export class Retention {
  /** Set before the store's first timer runs. */
  rules = NO_RULES;
  keep = KEEP_NOTHING;
  onExpiry: ExpiryListener | undefined;
  /** The messages that reads have left out because their time to live had ended. */
  skippedCount = 0;
  readonly #queues: StoredQueues;
  readonly #clock: Clock;
  readonly #openedMs: number;
  /** The first unexpired offsets, by topic and queue id. */
  readonly #floors = new Map<string, Map<number, RetentionStart>>();

  constructor(queues: StoredQueues, clock: Clock) {
    this.#queues = queues;
    this.#clock = clock;
    this.#openedMs = clock.nowMs();
  }

  /** The store time of the oldest message that a topic may show. */
  oldestMsOf(topic: string): number {
    const retentionMs = this.rules.msOf(topic);
    const purgedBeforeMs = this.keep.purgedBeforeMs(topic) ?? -Infinity;
    if (retentionMs === undefined) return purgedBeforeMs;
    return Math.max(purgedBeforeMs, this.#clock.nowMs() - retentionMs + 1);
  }

  /** Whether a message is purged, or beyond its topic's retention. */
  hides({ topic, storeTimestampMs }: Pick<MessageRecord, "topic" | "storeTimestampMs">): boolean {
    return storeTimestampMs < this.oldestMsOf(topic);
  }

  /** `hides`, for the first record in `bytes`. */
  hidesRecord(bytes: Uint8Array): boolean {
    const buffer = asBuffer(bytes);
    const frame = frameRecord(buffer, 0, false);
    return typeof frame !== "string" && frame.storeTimestampMs < this.oldestMsOf(topicOf(frame, buffer));
  }

  minOffset(topic: string, queueId: number): number {
    const minOffset = this.#queues.minOffset(topic, queueId);
    const floor = this.#floorOf(topic, queueId);
    if (floor === undefined) return minOffset;
    const staleMs = Math.min(floor.retentionMs * STALE_SHARE, MAX_STALE_MS);
    if (this.#clock.monotonicMs() - floor.searchedMs >= staleMs) this.#advance(floor)?.catch(() => {});
    return Math.max(minOffset, floor.offset);
  }

  /** Makes `minOffset` exact. @throws UnreachableError */
  async refresh(topic: string, queueId: number): Promise<void> {
    const floor = this.#floorOf(topic, queueId);
    if (floor !== undefined) await this.#advance(floor);
  }

  /** The offset up to which `onExpiry` has been told about a queue, or never will be. */
  reportedOffset(topic: string, queueId: number): number {
    return this.#floors.get(topic)?.get(queueId)?.reportedOffset ?? 0;
  }

  getMessages(
    topic: string,
    queueId: number,
    offset: number,
    limits: GetLimits,
  ): GetResult | Promise<GetResult> {
    const floor = this.#floorOf(topic, queueId);
    const read = floor === undefined
      ? this.#queues.getMessages(topic, queueId, offset, limits)
      : this.#readFromFloor(floor, offset, limits);
    return read instanceof Promise ? this.#livingLater(topic, read) : this.#living(topic, read);
  }

  /** Call when a topic's queues start anew. */
  forget(topic: string): void {
    this.#floors.delete(topic);
  }

  #living(topic: string, result: GetResult): GetResult {
    if (!mayExpire(result) || !this.rules.isDelivered(topic)) return result;
    const living = withoutExpired(result, this.#clock.nowMs(), this.rules);
    this.skippedCount += result.messageCount - living.messageCount;
    return living;
  }

  async #livingLater(topic: string, read: Promise<GetResult>): Promise<GetResult> {
    return this.#living(topic, await read);
  }

  /**
   * A read from before the floor continues there. It is not told that its offset is illegal: Java's consumers then
   * pause for so long that the floor would have passed them again.
   */
  #readFromFloor(floor: RetentionStart, offset: number, limits: GetLimits): GetResult | Promise<GetResult> {
    const { topic, queueId } = floor;
    const from = Math.max(offset, floor.offset);
    const check = (result: GetResult) => {
      const isOld = result.status === "FOUND" && this.hidesRecord(result.records[0]);
      if (!isOld && result.status !== "OFFSET_TOO_SMALL") return skippingTo(from, offset, floor, result);
      const readAgain = () => {
        if (floor.offset <= from && !isOld) return result;
        result.giveBack?.();
        if (floor.offset > from) return this.#readAtFloor(floor, offset, limits);
        // The search stops early at an unreadable message, and in a log whose times go back.
        return {
          ...NOTHING,
          nextBeginOffset: from + 1,
          minOffset: result.minOffset,
          maxOffset: result.maxOffset,
        };
      };
      return this.#advance(floor)?.then(readAgain) ?? readAgain();
    };
    const read = this.#queues.getMessages(topic, queueId, from, limits);
    return read instanceof Promise ? read.then(check) : check(read);
  }

  /** The floor was just found. In a busy queue, a second check would fail again and again. */
  #readAtFloor(floor: RetentionStart, offset: number, limits: GetLimits): GetResult | Promise<GetResult> {
    const { topic, queueId, offset: from } = floor;
    const read = this.#queues.getMessages(topic, queueId, from, limits);
    const skipping = (result: GetResult) => skippingTo(from, offset, floor, result);
    return read instanceof Promise ? read.then(skipping) : skipping(read);
  }

  /** Undefined for a queue that hides nothing. */
  #floorOf(topic: string, queueId: number): RetentionStart | undefined {
    const retentionMs = this.rules.msOf(topic) ?? Infinity;
    const purgedBeforeMs = this.keep.purgedBeforeMs(topic);
    if (retentionMs === Infinity && purgedBeforeMs === undefined) return undefined;
    if (this.#queues.maxOffset(topic, queueId) === 0) return undefined;
    const known = this.#floors.get(topic)?.get(queueId);
    if (known?.retentionMs === retentionMs && known.purgedBeforeMs === purgedBeforeMs) return known;
    const { reportedOffset } = known ?? {};
    const floor = {
      topic,
      queueId,
      retentionMs,
      purgedBeforeMs,
      offset: 0,
      reportedOffset,
      searchedMs: -Infinity,
    };
    // There may be millions of light queues, and each is short.
    if (isLightQueue(topic)) return floor;
    (this.#floors.get(topic) ?? this.#floors.set(topic, new Map()).get(topic)!).set(queueId, floor);
    return floor;
  }

  /** @returns a promise if tiered storage may move the floor further */
  #advance(floor: RetentionStart): Promise<void> | undefined {
    const { topic, queueId } = floor;
    const oldestMs = this.oldestMsOf(topic);
    floor.searchedMs = this.#clock.monotonicMs();
    this.#raise(floor, this.#queues.earlyOffsetAt(topic, queueId, oldestMs));
    return this.#queues.exactOffsetAt(topic, queueId, oldestMs)?.then((offset) => this.#raise(floor, offset));
  }

  #raise(floor: RetentionStart, offset: number): void {
    const { topic, queueId, retentionMs } = floor;
    // If the first message is young enough, earlier ones may be too: a slave's master may have them.
    if (offset <= Math.max(floor.offset, this.#queues.minOffset(topic, queueId))) return;
    if (this.#floors.get(topic)?.get(queueId) === floor) {
      // A purge is no loss to report.
      if (this.oldestMsOf(topic) === floor.purgedBeforeMs) floor.reportedOffset = offset;
      // What had expired when the store was opened may have been reported before.
      floor.reportedOffset ??= this.#queues.earlyOffsetAt(topic, queueId, this.#openedMs - retentionMs + 1);
      if (offset > floor.reportedOffset) this.onExpiry?.(topic, queueId, floor.reportedOffset, offset);
      floor.reportedOffset = Math.max(floor.reportedOffset, offset);
    }
    floor.offset = offset;
  }
}

const NOTHING = { status: "NO_MATCHED_MESSAGE", records: [], messageCount: 0, byteCount: 0 } as const;

/** The result of a read at `from`, for a reader that is at `offset`. */
function skippingTo(from: number, offset: number, floor: RetentionStart, result: GetResult): GetResult {
  const minOffset = Math.max(result.minOffset, floor.offset);
  const isAtEnd = from > offset && result.status === "OFFSET_OVERFLOW_ONE";
  return { ...result, minOffset, status: isAtEnd ? "NO_MATCHED_MESSAGE" : result.status };
}
