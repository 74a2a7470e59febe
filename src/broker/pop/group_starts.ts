// SPDX-License-Identifier: Apache-2.0
/**
 * Decides where a group starts that asks for the newest messages. Its first pop of a topic fixes a time, which
 * the journal keeps: that of the pop, or an earlier one from the group's settings. Every queue starts at that time,
 * also one that is added later. A broker without the time first asks the topic's other masters, and adopts the
 * earliest. If one can't tell, the group may be running there. Its consumers would have come here before, unless
 * this set has only just returned or got the topic; only then does the group get what has arrived since.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { POP_FROM, popFromMs } from "../../protocol/pop_start.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { Groups } from "../groups/groups.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import { NO_OFFSET } from "../offsets/offset_table.ts";
import { firstSince } from "../queue_records.ts";
import type { Cursors } from "./cursors/cursors.ts";

const logger = getLogger(["rmq", "pop"]);

/** Covers the difference between the clocks of brokers. */
const MARGIN_MS = 5000;
/** How long a new group waits for a name server or master that does not respond. */
const MAX_WAIT_MS = 30_000;
const ASK_AGAIN_MS = 1000;
/** Running consumers find a set within this time, by their next route and assignment. */
const DISCOVERY_MS = 300_000;
/** The start time of a group whose offsets are older than any record of its start. */
const LONG_AGO = 0;

/** What the topic's other masters know of a group. */
export interface OtherStarts {
  readonly timesMs: readonly number[];
  /** Why some were not asked, or did not respond. */
  readonly failure?: unknown;
  /** Those that may know the group, and would not tell its time if they were asked again. */
  readonly unsure?: readonly string[];
}

export interface GroupStartsOptions {
  readonly clock: Clock;
  readonly log: Pick<MessageStore, "minOffset" | "maxOffset" | "isHot" | "offsetByTime" | "tiers">;
  readonly offsets: Pick<ConsumerOffsets, "query" | "queuesOf" | "pendingReset">;
  readonly groups: Pick<Groups, "get">;
  readonly cursors: Cursors;
  /** Never rejects. Undefined if there is no other broker to ask. */
  readonly askOthers: (topic: string, group: string) => Promise<OtherStarts> | undefined;
  /** When a running group has added the topic to its subscriptions. Its first pop may come seconds later. */
  readonly addedMsOf?: ((topic: string, group: string) => number | undefined) | undefined;
  /** Called when a group can pop that has had to wait. */
  readonly onStarted: (topic: string, group: string) => void;
  readonly settings: () => {
    /** A new group starts at 0 if that message is still in memory. */
    readonly popStartsInMemory: boolean;
  };
}

/** A first pop that waits for the other masters. */
interface Inquiry {
  readonly config: TopicConfig;
  readonly group: string;
  readonly timeMs: number;
  /** A time of the monotonic clock. */
  readonly giveUpMs: number;
  /** Where each queue would have started at that time. */
  readonly offsets: readonly number[];
  earliestMs: number;
  /** Whether the group's settings name the time, which is then the same on every broker. */
  readonly isStated: boolean;
  /** Pending during the first attempt. */
  first: Promise<void> | undefined;
}

export class GroupStarts {
  readonly #options: GroupStartsOptions;
  /** The inquiries, by `topic@group`. */
  readonly #inquiries = new Map<string, Inquiry>();
  readonly #openedMs: number;

  constructor(options: GroupStartsOptions) {
    this.#options = options;
    this.#openedMs = options.clock.nowMs();
  }

  /** Undefined if the group has not started in the topic. */
  timeOf(topic: string, group: string): number | undefined {
    return this.#inquiries.get(`${topic}@${group}`)?.earliestMs ?? this.#decidedTimeOf(topic, group);
  }

  /**
   * Gives the group an offset in every queue of the topic.
   * @returns false if it has to wait for `onStarted`; a promise if the next call may well succeed after it
   */
  start(config: TopicConfig, group: string): boolean | Promise<void> {
    const { offsets, cursors, clock, askOthers, groups } = this.#options;
    const { topicName: topic, readQueueNums } = config;
    if ((offsets.queuesOf(group, topic)?.size ?? 0) >= readQueueNums) return true;
    if (!cursors.isWritable) return false;
    const waiting = this.#inquiries.get(`${topic}@${group}`);
    if (waiting !== undefined) return waiting.first ?? false;
    const decidedMs = this.#decidedTimeOf(topic, group);
    if (decidedMs !== undefined) {
      this.#openQueues(config, group, (queueId) => this.#offsetAt(topic, queueId, decidedMs));
      return true;
    }
    const fromMs = popFromMs(groups.get(group)?.attributes.get(POP_FROM)) ?? Infinity;
    const isFromNow = !(fromMs < clock.nowMs());
    const addedMs = this.#options.addedMsOf?.(topic, group);
    const timeMs = isFromNow ? addedMs ?? clock.nowMs() : fromMs;
    const offsetOf = (queueId: number) => {
      if (!isFromNow) return firstSince(this.#options.log, topic, queueId, fromMs);
      return addedMs === undefined
        ? this.#newestOffset(topic, queueId)
        : this.#offsetAt(topic, queueId, addedMs);
    };
    const inquiry: Inquiry = {
      config,
      group,
      timeMs,
      giveUpMs: clock.monotonicMs() + MAX_WAIT_MS,
      offsets: Array.from({ length: readQueueNums }, (_, queueId) => offsetOf(queueId)),
      earliestMs: timeMs,
      isStated: !isFromNow,
      first: undefined,
    };
    const answers = askOthers(topic, group);
    if (answers === undefined) {
      this.#decide(inquiry);
      return true;
    }
    this.#inquiries.set(`${topic}@${group}`, inquiry);
    inquiry.first = answers.then((starts) => this.#onAnswers(inquiry, starts));
    return inquiry.first;
  }

  /** Abandons all inquiries. */
  stop(): void {
    this.#inquiries.clear();
  }

  #onAnswers(inquiry: Inquiry, { timesMs, failure, unsure = [] }: OtherStarts): void {
    const { clock, cursors, askOthers, onStarted } = this.#options;
    const { config: { topicName: topic }, group } = inquiry;
    const key = `${topic}@${group}`;
    inquiry.first = undefined;
    if (this.#inquiries.get(key) !== inquiry) return;
    inquiry.earliestMs = Math.min(inquiry.earliestMs, ...timesMs);
    const waits = failure !== undefined && clock.monotonicMs() < inquiry.giveUpMs;
    if (waits || !cursors.isWritable) {
      clock.after(ASK_AGAIN_MS, () => {
        if (this.#inquiries.get(key) !== inquiry) return;
        void Promise.resolve(askOthers(topic, group))
          .then((starts) => this.#onAnswers(inquiry, starts ?? { timesMs: [] }));
      });
      return;
    }
    const isUnknown = !inquiry.isStated && (failure !== undefined || unsure.length > 0);
    if (isUnknown) {
      const cause = failure ?? `no start time from ${unsure.join(", ")}`;
      logger.warn("{group} starts in {topic} without knowing what all other brokers know of it: {cause}", {
        group,
        topic,
        cause,
      });
    }
    this.#inquiries.delete(key);
    try {
      this.#decide(inquiry, isUnknown);
      onStarted(topic, group);
    } catch (error) {
      logger.error("{group} can't start in {topic}, will retry: {error}", { group, topic, error });
    }
  }

  #decide({ config, group, timeMs, earliestMs, offsets }: Inquiry, isUnknown = false): void {
    const { topicName: topic } = config;
    this.#options.cursors.setStart(topic, group, earliestMs);
    const sinceMs = isUnknown ? Math.min(earliestMs, this.#undiscoveredSinceMs(config, timeMs)) : earliestMs;
    this.#openQueues(config, group, (queueId) => {
      if (sinceMs === timeMs) return offsets[queueId];
      return Math.min(offsets[queueId], this.#offsetAt(topic, queueId, sinceMs));
    });
  }

  /** Since when running consumers may have been unaware of the messages here; `timeMs` if they can't have been. */
  #undiscoveredSinceMs({ topicName: topic, readQueueNums }: TopicConfig, timeMs: number): number {
    const { log } = this.#options;
    const recentMs = timeMs - DISCOVERY_MS;
    const isNewTopic = Array.from(
      { length: readQueueNums },
      (_, queueId) => firstSince(log, topic, queueId, recentMs),
    )
      .every((offset) => offset <= 0);
    if (isNewTopic) return recentMs;
    return this.#openedMs > recentMs ? this.#openedMs : timeMs;
  }

  #decidedTimeOf(topic: string, group: string): number | undefined {
    const { cursors, offsets } = this.#options;
    const hasOffsets = offsets.queuesOf(group, topic) !== undefined;
    return cursors.startMsOf(topic, group) ?? (hasOffsets ? LONG_AGO : undefined);
  }

  /** The cursors put the offsets into the log, so that a failover keeps them. */
  #openQueues(config: TopicConfig, group: string, offsetOf: (queueId: number) => number): void {
    const { cursors, offsets, log } = this.#options;
    const { topicName: topic, readQueueNums } = config;
    for (let queueId = 0; queueId < readQueueNums; queueId++) {
      if (offsets.query(group, topic, queueId) !== NO_OFFSET) continue;
      const offset = offsets.pendingReset(group, topic, queueId) ?? offsetOf(queueId);
      cursors.open({ topic, group, queueId }, Math.min(offset, log.maxOffset(topic, queueId)));
    }
  }

  #offsetAt(topic: string, queueId: number, timeMs: number): number {
    const since = firstSince(this.#options.log, topic, queueId, timeMs - MARGIN_MS);
    return Math.min(since, this.#newestOffset(topic, queueId));
  }

  /** The last message, or the first of a recent queue. [RMQ PopMessageProcessor.getInitOffset] */
  #newestOffset(topic: string, queueId: number): number {
    const { log, settings } = this.#options;
    const minOffset = log.minOffset(topic, queueId);
    if (settings().popStartsInMemory && minOffset <= 0 && log.isHot(topic, queueId, 0)) return 0;
    return Math.max(minOffset, log.maxOffset(topic, queueId) - 1);
  }
}
