// SPDX-License-Identifier: Apache-2.0
/**
 * Finds what is wrong with the consumer groups of this broker, whatever their protocol. It looks periodically,
 * because only a comparison over time shows that a group stands still. Times start anew when the broker opens.
 */
import { getLogger } from "@logtape/logtape";
import { atMost } from "../../base/loop/at_most.ts";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { eachSliced } from "../../base/loop/slices.ts";
import { messageOf } from "../../base/message_of.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import {
  type GroupSymptom,
  LATE_MESSAGES,
  MAX_DETAIL_LENGTH,
  type SymptomKind,
  type TopicSymptom,
} from "../../protocol/bodies/broker_health.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { broadcasts } from "../../protocol/broadcast.ts";
import { MAX_DELAY, maxDelayMs, maxFailuresPercent } from "../../protocol/expectations.ts";
import { parseLiteQueue } from "../../protocol/lite.ts";
import { dlqTopicOf, isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { isLightName } from "../../protocol/topic_name.ts";
import type { OnlineGroup } from "../clients/clients.ts";
import { letterCounts } from "../diagnostics/dead_letters.ts";
import type { Diagnostics } from "../diagnostics/diagnostics.ts";
import {
  isStranded,
  lagOf,
  pendingCountOf,
  positionsOf,
  type PositionSources,
} from "../diagnostics/positions.ts";
import type { Deliveries } from "../stats/outcomes.ts";
import type { Statistics } from "../stats/statistics.ts";
import { isCompacted } from "../topics/compaction.ts";
import { type Backlog, backlogAt, joined, NEAR_EXPIRY } from "./backlogs.ts";
import { keyOf, watchedGroups } from "./group_queues.ts";
import type { KeptWatch } from "./kept_watch.ts";
import type { ProxyWatch, WatchedProxy } from "./proxy_watch.ts";
import { type Counts, failedPercent, Streak } from "./streak.ts";
import type { TopicWatch } from "./topic_watch.ts";

const logger = getLogger(["rmq", "broker"]);

const LOOK_MS = 10_000;
/** A periodic look is followed by a pause this many times as long as its work. */
const PAUSE_PER_WORK = 100;
const MAX_ASKED_WORK_MS = 300;
/** Well below the timeout of tools, which would take the broker for frozen. */
const MAX_ASKED_WAIT_MS = 1500;
/** A filter is suspect once it has let none of this many messages pass. */
const UNMATCHED_MESSAGES = 1000;
const RECENT_DEATH_MS = 3_600_000;

export interface GroupWatchOptions extends PositionSources {
  readonly clock: Clock;
  readonly diagnostics: Diagnostics;
  readonly statistics: Statistics;
  readonly settings: () => Pick<BrokerSettings, "groupStallMs">;
  /** Without a topic, the broker's own. */
  readonly retentionMs: (topic?: string) => number;
  /** Whether a master reports the same groups. */
  readonly isCopy: () => boolean;
  /** Further checks that share each scan and its time budget. */
  readonly topicWatch: TopicWatch;
  readonly keptWatch: KeptWatch;
  readonly proxyWatch: ProxyWatch;
}

export interface GroupScan {
  /** The backlogs that are not empty. */
  readonly backlogs: readonly Backlog[];
  readonly symptoms: readonly GroupSymptom[];
  readonly topicSymptoms: readonly TopicSymptom[];
  readonly silentProxies: readonly WatchedProxy[];
}

/** What a scan in progress has found. */
interface Findings {
  readonly backlogs: Backlog[];
  readonly symptoms: GroupSymptom[];
  readonly topicSymptoms: TopicSymptom[];
}

/** When a condition was first seen, and a count at that time. */
interface FirstSeen {
  readonly sinceMs: number;
  readonly count: number;
}

export class GroupWatch {
  latest: GroupScan = { backlogs: [], symptoms: [], topicSymptoms: [], silentProxies: [] };
  readonly #options: GroupWatchOptions;
  #onsetsBefore = new Map<string, FirstSeen>();
  #onsets = new Map<string, FirstSeen>();
  /** By dead-letter topic. Kept, because reading the time may need the disk. */
  readonly #lastDeaths = new WeakMap<TopicConfig, { end: number; latestMs: number }>();
  readonly #failures = new WeakMap<Deliveries, Streak>();
  #looking: Promise<void> | undefined;
  /** The time of the quicker of the last two scans, so that one stall does not blind the broker for minutes. */
  #workMs = 0;
  #lastWorkMs = 0;
  #timer: Timer;
  #isStopped = false;

  constructor(options: GroupWatchOptions) {
    this.#options = options;
    this.#timer = options.clock.after(LOOK_MS, () => void this.#lookPeriodically());
  }

  /** Renews `latest` for a tool that asks, unless there are so many queues that the periodic looks must do. */
  async refresh(): Promise<void> {
    if (this.#workMs <= MAX_ASKED_WORK_MS) {
      await atMost(this.#options.clock, MAX_ASKED_WAIT_MS, this.#sharedLook());
    }
  }

  /** Never rejects. */
  #sharedLook(): Promise<void> {
    this.#looking ??= this.#look()
      .catch((error) => logger.warn("can't check the groups: {problem}", { problem: messageOf(error) }))
      .finally(() => {
        this.#looking = undefined;
      });
    return this.#looking;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer.cancel();
    await this.#looking;
  }

  async #lookPeriodically(): Promise<void> {
    await this.#sharedLook();
    if (this.#isStopped) return;
    const pauseMs = Math.max(LOOK_MS, this.#workMs * PAUSE_PER_WORK);
    this.#timer = this.#options.clock.after(pauseMs, () => void this.#lookPeriodically());
  }

  async #look(): Promise<void> {
    const { clock, isCopy, diagnostics } = this.#options;
    if (!isCopy()) await diagnostics.decisions.update();
    diagnostics.stalls.forgetUnseen();
    [this.#onsetsBefore, this.#onsets] = [this.#onsets, new Map()];
    const look = {
      backlogs: [],
      symptoms: [],
      topicSymptoms: [],
      silentProxies: this.#options.proxyWatch.look(),
    };
    const steps = isCopy() ? [] : this.#steps(look);
    const workMs = await eachSliced(clock, steps, () => {});
    this.#workMs = Math.min(workMs, this.#lastWorkMs);
    this.#lastWorkMs = workMs;
    if (!isCopy() && !this.#isStopped) await this.#lookAtMqtt(look);
    this.latest = look;
  }

  /** Devices come and go, so a session that is offline matters only when its messages are about to expire. */
  async #lookAtMqtt({ backlogs, symptoms }: Findings): Promise<void> {
    const { diagnostics, settings, retentionMs } = this.#options;
    const limits = { stallMs: settings().groupStallMs, oldMs: retentionMs() * NEAR_EXPIRY };
    const found = await diagnostics.protocols.get("mqtt")?.backlogs?.(limits) ?? [];
    const watched = found.filter(({ isShared, isConnected }) => isShared || isConnected);
    for (const some of Map.groupBy(watched, keyOf).values()) {
      const backlog = some.map((one): Backlog => ({ ...one, passed: 0 })).reduce(joined);
      backlogs.push(backlog);
      symptoms.push(...this.#backlogSymptoms(backlog, some.some(({ isConnected }) => isConnected)));
    }
    const expiring = found.filter((one) => !watched.includes(one) && one.ageMs > limits.oldMs);
    const [oldest] = expiring.sort((a, b) => b.ageMs - a.ageMs);
    if (oldest === undefined) return;
    const { group, topic, ageMs } = oldest;
    const count = new Set(expiring.map((one) => one.group)).size;
    symptoms.push({ kind: "sessionsNearExpiry", group, topic, count, ageMs });
  }

  /** Yields where the look may pause. */
  *#steps({ backlogs, symptoms, topicSymptoms }: Findings): Generator<void> {
    const { groups, statistics: { outcomes: { throttlings } }, topicWatch } = this.#options;
    yield* topicWatch.steps(topicSymptoms);
    for (const group of throttlings.keys()) if (!groups.has(group)) throttlings.delete(group);
    for (const group of watchedGroups(this.#options)) {
      const byTopic = new Map<string, Backlog>();
      const stranded = new Map<string, number>();
      let heldCount = 0;
      for (const position of positionsOf(this.#options, group)) {
        // A group that pulls commits late, and not at all behind a slow message, so its offsets would hide successes.
        if (position.cursor !== undefined) heldCount += pendingCountOf(position);
        if (isStranded(this.#options, position)) {
          stranded.set(position.topic, (stranded.get(position.topic) ?? 0) + lagOf(position));
        } else if (!isLightName(position.topic) || parseLiteQueue(position.topic) !== undefined) {
          const backlog = backlogAt(this.#options.diagnostics, position);
          const others = byTopic.get(backlog.topic);
          byTopic.set(backlog.topic, others === undefined ? backlog : joined(backlog, others));
        }
        yield;
        if (this.#isStopped) return;
      }
      for (const [topic, count] of stranded) {
        if (count > 0) symptoms.push({ kind: "stranded", group, topic, count, ageMs: 0 });
      }
      symptoms.push(...this.#failureSymptoms(group, heldCount));
      const online = this.#options.clients.consumerGroup(group);
      for (const backlog of byTopic.values()) {
        symptoms.push(...this.#filterSymptoms(backlog));
        if (backlog.lag === 0) continue;
        backlogs.push(backlog);
        symptoms.push(...this.#backlogSymptoms(backlog, online !== undefined));
      }
      if (online !== undefined) symptoms.push(...this.#subscriptionSymptoms(online));
      symptoms.push(...this.#skipSymptoms(group));
      symptoms.push(...this.#deadLetterSymptoms(group));
      yield;
    }
    yield* this.#options.keptWatch.steps();
  }

  *#backlogSymptoms(
    { group, topic, lag: count, ageMs, stillMs }: Backlog,
    isConnected: boolean,
  ): Generator<GroupSymptom> {
    const { clock, groups, topics, statistics, settings, retentionMs } = this.#options;
    const symptom = (kind: SymptomKind, ageMs: number) => ({ kind, group, topic, count, ageMs });
    const config = topics.get(topic);
    const expires = config === undefined || !isCompacted(config);
    if (expires && ageMs > retentionMs(topic) * NEAR_EXPIRY) {
      yield { ...symptom("nearExpiry", ageMs), retentionMs: retentionMs(topic) };
    }
    const definition = groups.table.groups.get(group);
    if (definition?.consumeEnable === false) return yield symptom("paused", ageMs);
    const allowedMs = maxDelayMs(definition?.attributes.get(MAX_DELAY));
    if (allowedMs !== undefined && ageMs < allowedMs) return;
    const { groupStallMs } = settings();
    const isStill = stillMs >= Math.min(groupStallMs, allowedMs ?? Infinity);
    const isLate = allowedMs !== undefined || (count >= LATE_MESSAGES && ageMs >= groupStallMs);
    const quota = statistics.outcomes.quotaHolding(group, clock.monotonicMs());
    if (!isConnected) yield symptom(isStill ? "absent" : "unattended", ageMs);
    else if (quota !== undefined && (isStill || isLate)) {
      yield { ...symptom("throttled", ageMs), detail: quota };
    } else if (isStill) yield symptom("stalled", stillMs);
    else if (isLate) yield symptom("late", ageMs);
  }

  /**
   * A failed message leaves its queue, so the group seems to move. What has neither failed nor is still held has succeeded.
   * @param heldCount the messages that its consumers have popped
   */
  *#failureSymptoms(group: string, heldCount: number): Generator<GroupSymptom> {
    const { clock, groups, statistics, settings } = this.#options;
    const deliveries = statistics.deliveriesOf(group);
    if (deliveries === undefined) return;
    const streak = this.#failures.get(deliveries) ?? new Streak();
    this.#failures.set(deliveries, streak);
    const maxPercent = maxFailuresPercent(groups.table.groups.get(group)?.attributes);
    const isBad = (counts: Counts) => failedPercent(counts) > maxPercent;
    const { delivered, failed } = deliveries;
    const failing = streak.note(
      { failed, succeeded: delivered - failed - heldCount },
      clock.monotonicMs(),
      isBad,
    );
    if (failing === undefined || failing.lastedMs < settings().groupStallMs || !isBad(failing)) return;
    const totalCount = failing.failed + failing.succeeded;
    yield { kind: "failing", group, topic: "", count: failing.failed, totalCount, ageMs: failing.lastedMs };
  }

  /** One match clears a filter until the broker opens again: what it selects may just be rare. */
  *#filterSymptoms({ group, topic, passed }: Backlog): Generator<GroupSymptom> {
    const { clients, statistics } = this.#options;
    const filter = clients.subscription(group, topic)?.subString ?? "";
    if (filter === "" || filter === "*" || statistics.deliveredCount(topic, group) > 0) return;
    const { ageMs, count, lasts } = this.#seen(`filter ${topic}@${group} ${filter}`, passed);
    if (!lasts || count < UNMATCHED_MESSAGES) return;
    yield { kind: "filtersAll", group, topic, count, ageMs, detail: filter.slice(0, MAX_DETAIL_LENGTH) };
  }

  *#subscriptionSymptoms(online: OnlineGroup): Generator<GroupSymptom> {
    const { name: group } = online;
    const differing = online.differingSubscriptions();
    if (differing !== undefined && !broadcasts(this.#options.groups.get(group))) {
      const { ageMs, lasts } = this.#seen(`differ ${group}`);
      const detail = differing.map((text) => text.slice(0, MAX_DETAIL_LENGTH)).join(" ≠ ");
      if (lasts) yield { kind: "subscriptionsDiffer", group, topic: "", count: 0, ageMs, detail };
    }
    const duplicates = online.duplicates();
    if (duplicates.length > 0) {
      const detail = duplicates[0].clientId.slice(0, MAX_DETAIL_LENGTH);
      yield { kind: "sharedClientId", group, topic: "", count: duplicates.length, ageMs: 0, detail };
    }
    for (const topic of online.subscriptions.keys()) {
      if (this.#options.topics.has(topic) || isRetryTopic(topic) || isLightName(topic)) continue;
      const { ageMs, lasts } = this.#seen(`unknown ${topic}@${group}`);
      if (lasts) yield { kind: "unknownTopic", group, topic, count: 0, ageMs };
    }
  }

  *#skipSymptoms(group: string): Generator<GroupSymptom> {
    const { clients, clock } = this.#options;
    for (const [topic, { count, firstStoredMs }] of clients.skipped.of(group) ?? []) {
      yield { kind: "skipsWanted", group, topic, count, ageMs: Math.max(0, clock.nowMs() - firstStoredMs) };
    }
  }

  *#deadLetterSymptoms(group: string): Generator<GroupSymptom> {
    const { store, topics, clock } = this.#options;
    const topic = dlqTopicOf(group);
    const config = topics.get(topic);
    if (config === undefined) return;
    const end = store.maxOffset(topic, 0);
    const count = letterCounts(this.#options.diagnostics, group).open;
    if (count <= 0) return;
    const known = this.#lastDeaths.get(config);
    const latestMs = known?.end === end ? known.latestMs : store.storeTimestampOf(topic, 0, end - 1);
    this.#lastDeaths.set(config, { end, latestMs });
    const ageMs = Math.max(0, clock.nowMs() - latestMs);
    if (ageMs < RECENT_DEATH_MS) yield { kind: "deadLetters", group, topic: "", count, ageMs };
  }

  /**
   * Notes that a condition holds in this look.
   * @returns how long it has held, how much `count` has grown since, and whether it is more than a deployment
   */
  #seen(condition: string, count = 0): { ageMs: number; count: number; lasts: boolean } {
    const nowMs = this.#options.clock.monotonicMs();
    const onset = this.#onsetsBefore.get(condition) ?? { sinceMs: nowMs, count };
    this.#onsets.set(condition, onset);
    const ageMs = Math.round(nowMs - onset.sinceMs);
    return { ageMs, count: count - onset.count, lasts: ageMs >= this.#options.settings().groupStallMs };
  }
}
