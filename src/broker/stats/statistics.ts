// SPDX-License-Identifier: Apache-2.0
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { eachSliced } from "../../base/loop/slices.ts";
import { Buckets } from "./buckets.ts";
import { type Deliveries, Outcomes } from "./outcomes.ts";
import { type Counts, SampleWindow, type WindowStats } from "./sample_window.ts";

/** Windows of one item: the last minute, hour and day. */
export interface ItemStats {
  minute: WindowStats;
  hour: WindowStats;
  day: WindowStats;
}

/**
 * Traffic counters per topic, per topic and group, and in total. They reset on restart and are dropped with
 * their topic or group. [RMQ BrokerStatsManager, BrokerStats]
 */
export class Statistics {
  /** Broker totals. The `ByUsers` variants exclude system topics. */
  readonly put = new Tally();
  readonly got = new Tally();
  readonly putByUsers = new Tally();
  readonly gotByUsers = new Tally();
  /** Sends that the store rejected. */
  putFailedTimes = 0;
  /** Reads that found something, and that found nothing. */
  getFoundTimes = 0;
  getMissTimes = 0;
  /** Duration of the slowest read. */
  getTimeMaxMs = 0;
  readonly outcomes = new Outcomes();
  readonly startedAtMs: number;
  readonly #clock: Clock;
  readonly #isSystemTopic: (topic: string) => boolean;
  readonly #topics = new Map<string, TopicStats>();
  /** Nested by topic and group, so that a pull doesn't build a key string. */
  readonly #groups = new Map<string, Map<string, GroupStats>>();
  /** By group, for all its topics. */
  readonly #deliveries = new Map<string, Deliveries>();
  #groupCount = 0;
  readonly #timers: Timer[] = [];
  #today = { put: 0, got: 0 };
  #yesterday = { put: 0, got: 0 };
  #nextMidnightMs: number;

  constructor(
    options: { clock: Clock; startedMs?: number | undefined; isSystemTopic: (topic: string) => boolean },
  ) {
    this.#clock = options.clock;
    this.#isSystemTopic = options.isSystemTopic;
    this.startedAtMs = options.startedMs ?? this.#clock.nowMs();
    this.#nextMidnightMs = midnightAfter(this.#clock.nowMs());
  }

  /** Starts sampling. */
  start(): void {
    if (this.#timers.length > 0) return;
    this.#timers.push(
      this.#clock.every(MINUTE_PERIOD_MS, () => this.#sample("minute")),
      this.#clock.every(HOUR_PERIOD_MS, () => this.#sample("hour")),
      this.#clock.every(DAY_PERIOD_MS, () => this.#sample("day")),
    );
  }

  stop(): void {
    for (const timer of this.#timers.splice(0)) timer.cancel();
  }

  /** A send (of one message or a batch) was stored. */
  onStored(topic: string, messageCount: number, byteCount: number, kind: MessageKind = "normal"): void {
    this.#count(this.#topics.get(topic) ?? this.#addTopic(topic), messageCount, byteCount, kind);
  }

  /** Like `onStored`, but caches the counters on `topic`. */
  onStoredIn(
    topic: CountedTopic,
    messageCount: number,
    byteCount: number,
    kind: MessageKind = "normal",
  ): void {
    let { stats } = topic;
    if (stats === undefined || !stats.isKept) {
      stats = this.#topics.get(topic.text) ?? this.#addTopic(topic.text);
      topic.stats = stats;
    }
    this.#count(stats, messageCount, byteCount, kind);
  }

  #count(stats: TopicStats, messageCount: number, byteCount: number, kind: MessageKind): void {
    stats.addOf(kind, messageCount, byteCount);
    this.put.add(messageCount, byteCount);
    if (!stats.isSystem) this.putByUsers.add(messageCount, byteCount);
  }

  /** The store rejected a send. */
  onRefused(): void {
    this.putFailedTimes++;
  }

  /** A send was refused, by any rule and in any protocol. */
  onSendRefused(topic: string, user: string | undefined, cause: unknown, count = 1): void {
    this.outcomes.onSendRefused(topic, user, cause, count, this.#topics.get(topic)?.times ?? 0);
  }

  /** A quota has delayed or refused a group's read. */
  onThrottled(group: string, quota: string): void {
    this.outcomes.onThrottled(group, { atMs: this.#clock.monotonicMs(), quota });
  }

  /** A read returned messages to a group. */
  onDelivered(topic: string, group: string, messageCount: number, byteCount: number): void {
    const stats = this.#groupStats(topic, group);
    stats.add(messageCount, byteCount);
    stats.ofGroup.delivered += messageCount;
    this.getFoundTimes++;
    this.got.add(messageCount, byteCount);
    if (!stats.isSystem) this.gotByUsers.add(messageCount, byteCount);
  }

  /** A read found nothing. */
  onGetMiss(): void {
    this.getMissTimes++;
  }

  /** Records the duration of a read, whatever its result. */
  onGetTime(ms: number): void {
    if (ms > this.getTimeMaxMs) this.getTimeMaxMs = ms;
  }

  /** A group sent a message back for a retry. */
  onSentBack(topic: string, group: string): void {
    this.#failed(topic, group).sentBack.add(1, 0);
  }

  /** A popped message was not acknowledged, and comes again. */
  onUnacknowledged(topic: string, group: string): void {
    this.#failed(topic, group);
  }

  /** A message moved to the group's dead-letter queue. */
  onDeadLetter(topic: string, group: string): void {
    this.#failed(topic, group).deadLetters.add(1, 0);
  }

  #failed(topic: string, group: string): GroupStats {
    const stats = this.#groupStats(topic, group);
    stats.ofGroup.failed++;
    return stats;
  }

  removeTopic(topic: string): void {
    const stats = this.#topics.get(topic);
    if (stats !== undefined) stats.isKept = false;
    this.#topics.delete(topic);
    this.#groupCount -= this.#groups.get(topic)?.size ?? 0;
    this.#groups.delete(topic);
  }

  removeGroup(group: string): void {
    this.#deliveries.delete(group);
    for (const [topic, groups] of this.#groups) {
      if (!groups.delete(group)) continue;
      this.#groupCount--;
      if (groups.size === 0) this.#groups.delete(topic);
    }
  }

  /**
   * Looks up an item by Apache's name and key, such as `GROUP_GET_NUMS` and `topic@group`; undefined if it
   * has no counter. The key of a broker-wide item is the cluster name and is not checked.
   */
  view(name: string, key: string): ItemStats | undefined {
    const brokerItem = BROKER_ITEMS.get(name);
    // Apache does not count requests for these items, so their average is 0.
    if (brokerItem !== undefined) return this[brokerItem].stats("messages", { withAverage: false });
    const topicItem = TOPIC_ITEMS.get(name);
    if (topicItem !== undefined) return this.#topics.get(key)?.stats(topicItem);
    const groupItem = GROUP_ITEMS.get(name);
    if (groupItem === undefined) return undefined;
    const at = key.lastIndexOf("@");
    const stats = this.#groups.get(key.slice(0, Math.max(at, 0)))?.get(key.slice(at + 1));
    if (stats === undefined) return undefined;
    if (groupItem === "sentBack" || groupItem === "deadLetters") {
      return stats[groupItem].times === 0 ? undefined : stats[groupItem].stats("messages");
    }
    return stats.times === 0 ? undefined : stats.stats(groupItem);
  }

  /** A live view of the totals per topic. */
  get topicCounts(): ReadonlyMap<string, TopicCounts> {
    return this.#topics;
  }

  /** A live view of the totals per topic and group. */
  get groupCounts(): ReadonlyMap<string, ReadonlyMap<string, GroupCounts>> {
    return this.#groups;
  }

  /** Messages that a group has got from a topic since the broker opened. */
  deliveredCount(topic: string, group: string): number {
    return this.#groups.get(topic)?.get(group)?.messages ?? 0;
  }

  /** Undefined until the group has got a message. */
  deliveriesOf(group: string): Readonly<Deliveries> | undefined {
    return this.#deliveries.get(group);
  }

  /** Messages per second put into a topic, over the last minute. */
  topicPutTps(topic: string): number {
    return this.#topics.get(topic)?.stats("messages").minute.tps ?? 0;
  }

  /** Messages per second read by a group from a topic, over the last minute. */
  groupGetTps(topic: string, group: string): number {
    return this.#groups.get(topic)?.get(group)?.stats("messages").minute.tps ?? 0;
  }

  /** Message totals without system topics, at the last two local midnights and now. */
  totals(): { yesterdayMorning: TrafficCounts; todayMorning: TrafficCounts; now: TrafficCounts } {
    this.#passMidnight();
    return { yesterdayMorning: this.#yesterday, todayMorning: this.#today, now: this.#userTotals() };
  }

  #addTopic(topic: string): TopicStats {
    const stats = new TopicStats(this.#isSystemTopic(topic));
    stats.isKept = this.#topics.size < MAX_COUNTERS;
    if (stats.isKept) this.#topics.set(topic, stats);
    return stats;
  }

  #groupStats(topic: string, group: string): GroupStats {
    return this.#groups.get(topic)?.get(group) ?? this.#addGroup(topic, group);
  }

  #addGroup(topic: string, group: string): GroupStats {
    const ofGroup = this.#deliveries.get(group) ?? { delivered: 0, failed: 0 };
    const stats = new GroupStats(this.#isSystemTopic(topic), ofGroup);
    if (this.#groupCount >= MAX_COUNTERS) return stats;
    if (this.#deliveries.size < MAX_COUNTERS) this.#deliveries.set(group, ofGroup);
    this.#groupCount++;
    const groups = this.#groups.get(topic);
    if (groups === undefined) this.#groups.set(topic, new Map([[group, stats]]));
    else groups.set(group, stats);
    return stats;
  }

  #sample(window: "minute" | "hour" | "day"): void {
    const nowMs = this.#clock.nowMs();
    this.#passMidnight();
    void eachSliced(this.#clock, this.#tallies(), (tally) => tally.sample(window, nowMs));
  }

  *#tallies(): Iterable<Tally> {
    yield* [this.put, this.got, this.putByUsers, this.gotByUsers];
    yield* this.#topics.values();
    for (const groups of this.#groups.values()) yield* groups.values();
  }

  #passMidnight(): void {
    const nowMs = this.#clock.nowMs();
    if (nowMs < this.#nextMidnightMs) return;
    this.#nextMidnightMs = midnightAfter(nowMs);
    this.#yesterday = this.#today;
    this.#today = this.#userTotals();
  }

  #userTotals(): TrafficCounts {
    return { put: this.putByUsers.messages, got: this.gotByUsers.messages };
  }
}

/** The `message_type` label. [RMQ BrokerMetricsManager.getMessageType] */
export type MessageKind = "normal" | "fifo" | "delay" | "transaction";

/** An interned topic name with its cached counters. */
export interface CountedTopic {
  readonly text: string;
  stats?: TopicStats;
}

export interface TopicCounts extends Counts {
  /** Size histogram of normal messages. */
  readonly sizes: Buckets;
  /** Counters for every kind except normal. */
  readonly byKind: ReadonlyMap<MessageKind, KindCounts>;
}

export interface KindCounts {
  readonly messages: number;
  readonly bytes: number;
  readonly sizes: Buckets;
}

export interface GroupCounts extends Counts {
  readonly sentBack: Counts;
  readonly deadLetters: Counts;
}

export interface TrafficCounts {
  readonly put: number;
  readonly got: number;
}

/** Bounds memory, since clients choose the names. Further names count only towards the totals. */
const MAX_COUNTERS = 200_000;

const MINUTE_PERIOD_MS = 10_000;
const HOUR_PERIOD_MS = 600_000;
const DAY_PERIOD_MS = 3_600_000;

/** Counters with sliding windows, which are allocated at the first non-zero sample. */
class Tally implements Counts {
  times = 0;
  messages = 0;
  bytes = 0;
  #windows: { minute: SampleWindow; hour: SampleWindow; day: SampleWindow } | undefined;

  add(messageCount: number, byteCount: number): void {
    this.times++;
    this.messages += messageCount;
    this.bytes += byteCount;
  }

  sample(window: "minute" | "hour" | "day", nowMs: number): void {
    if (this.#windows === undefined) {
      if (this.times === 0) return;
      this.#windows = {
        minute: new SampleWindow(MINUTE_PERIOD_MS, 7),
        hour: new SampleWindow(HOUR_PERIOD_MS, 7),
        day: new SampleWindow(DAY_PERIOD_MS, 25),
      };
    }
    this.#windows[window].sample(this, nowMs);
  }

  stats(of: "times" | "messages" | "bytes", { withAverage = true } = {}): ItemStats {
    const windows = this.#windows;
    const stats = (window: SampleWindow | undefined): WindowStats => {
      const { sum, tps, avgpt } = window?.stats(of) ?? { sum: 0, tps: 0, avgpt: 0 };
      return { sum, tps, avgpt: withAverage ? avgpt : 0 };
    };
    return { minute: stats(windows?.minute), hour: stats(windows?.hour), day: stats(windows?.day) };
  }
}

/** Apache's histogram bounds. */
const SIZE_BOUNDS = [1, 4, 512, 1024, 2048, 4096].map((kibibytes) => kibibytes * 1024);

class TopicStats extends Tally implements TopicCounts {
  /** False once the topic is deleted, or if it exceeded `MAX_COUNTERS`. */
  isKept = false;
  readonly sizes = new Buckets(SIZE_BOUNDS);
  readonly byKind = new Map<MessageKind, { messages: number; bytes: number; sizes: Buckets }>();

  constructor(readonly isSystem: boolean) {
    super();
  }

  addOf(kind: MessageKind, messageCount: number, byteCount: number): void {
    this.add(messageCount, byteCount);
    if (kind === "normal") {
      this.sizes.add(byteCount / messageCount, messageCount);
      return;
    }
    let counts = this.byKind.get(kind);
    if (counts === undefined) {
      counts = { messages: 0, bytes: 0, sizes: new Buckets(SIZE_BOUNDS) };
      this.byKind.set(kind, counts);
    }
    counts.messages += messageCount;
    counts.bytes += byteCount;
    counts.sizes.add(byteCount / messageCount, messageCount);
  }
}

/** Deliveries, retries and dead letters of one group on one topic. */
class GroupStats extends Tally {
  readonly sentBack = new Tally();
  readonly deadLetters = new Tally();

  constructor(readonly isSystem: boolean, readonly ofGroup: Deliveries) {
    super();
  }

  override sample(window: "minute" | "hour" | "day", nowMs: number): void {
    super.sample(window, nowMs);
    this.sentBack.sample(window, nowMs);
    this.deadLetters.sample(window, nowMs);
  }
}

const BROKER_ITEMS = new Map<string, "put" | "got" | "putByUsers" | "gotByUsers">([
  ["BROKER_PUT_NUMS", "put"],
  ["BROKER_GET_NUMS", "got"],
  ["BROKER_PUT_NUMS_WITHOUT_SYSTEM_TOPIC", "putByUsers"],
  ["BROKER_GET_NUMS_WITHOUT_SYSTEM_TOPIC", "gotByUsers"],
]);

const TOPIC_ITEMS = new Map<string, "messages" | "bytes">([
  ["TOPIC_PUT_NUMS", "messages"],
  ["TOPIC_PUT_SIZE", "bytes"],
]);

const GROUP_ITEMS = new Map<string, "messages" | "bytes" | "sentBack" | "deadLetters">([
  ["GROUP_GET_NUMS", "messages"],
  ["GROUP_GET_SIZE", "bytes"],
  ["SNDBCK_PUT_NUMS", "sentBack"],
  ["DLQ_PUT_NUMS", "deadLetters"],
]);

/** The next local midnight. */
function midnightAfter(nowMs: number): number {
  const now = new Date(nowMs);
  return new Date(now.getFullYear(), now.getMonth(), now.getDate() + 1).getTime();
}
