// SPDX-License-Identifier: Apache-2.0
/** Finds the topics whose sends fail, or that several namespaces share. */
import type { Clock } from "../../base/loop/clock.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { MAX_DETAIL_LENGTH, type TopicSymptom } from "../../protocol/bodies/broker_health.ts";
import { isClosedByMirror } from "../../protocol/bodies/mirror.ts";
import { isWritable, type TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { NAMESPACE } from "../../protocol/namespace.ts";
import { isUserTopic } from "../../protocol/topic_rules.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { NamespaceUses } from "../clients/namespaces.ts";
import { reasonOf, type Refusals } from "../stats/outcomes.ts";
import type { Statistics } from "../stats/statistics.ts";
import type { Topics } from "../topics/topics.ts";
import { failedPercent, Streak } from "./streak.ts";

/** Below this part of a topic's sends, refusals concern only some producer. */
const MANY_PERCENT = 5;
/** A read-only topic whose last message is older has been retired. */
const IN_USE_MS = 86_400_000;

export interface TopicWatchOptions {
  readonly clock: Clock;
  readonly store: MessageStore;
  readonly topics: Topics;
  readonly statistics: Statistics;
  readonly namespaces: NamespaceUses;
  readonly settings: () => Pick<BrokerSettings, "groupStallMs">;
  /** Whether the broker as a whole refuses sends, which other findings report. */
  readonly refusesAll: () => boolean;
}

export class TopicWatch {
  readonly #options: TopicWatchOptions;
  readonly #streaks = new WeakMap<Refusals, Streak>();
  /** When each read-only topic got its last message; 0 if never. Kept, because reading it may need the disk. */
  readonly #lastStoredMs = new WeakMap<TopicConfig, number>();

  constructor(options: TopicWatchOptions) {
    this.#options = options;
  }

  /** Adds to `symptoms`, and yields where the look may pause. */
  *steps(symptoms: TopicSymptom[]): Generator<void> {
    const { topics, statistics: { outcomes }, refusesAll } = this.#options;
    if (refusesAll()) outcomes.refusals.clear();
    for (const [topic, refusals] of outcomes.refusals) {
      symptoms.push(...this.#refusalSymptoms(topic, refusals));
      yield;
    }
    for (const [topic, names] of this.#options.namespaces.shared()) {
      if (topics.get(topic)?.attributes.has(NAMESPACE) ?? true) continue;
      const detail = names.join(", ").slice(0, MAX_DETAIL_LENGTH);
      symptoms.push({ kind: "namespacesMixed", topic, count: 0, totalCount: 0, ageMs: 0, detail });
    }
    for (const config of topics.table.values()) {
      if (isWritable(config.perm) && config.writeQueueNums > 0) continue;
      symptoms.push(...this.#readOnlySymptoms(config));
      yield;
    }
  }

  *#refusalSymptoms(topic: string, refusals: Refusals): Generator<TopicSymptom> {
    const { clock, topics, statistics, settings } = this.#options;
    const streak = this.#streaks.get(refusals) ?? new Streak({ failed: 0, succeeded: refusals.storedBefore });
    this.#streaks.set(refusals, streak);
    const counts = { failed: refusals.count, succeeded: statistics.topicCounts.get(topic)?.times ?? 0 };
    const failing = streak.note(counts, clock.monotonicMs(), () => true);
    if (failing === undefined || !topics.has(topic)) {
      statistics.outcomes.refusals.delete(topic);
      return;
    }
    if (failing.lastedMs < settings().groupStallMs) return;
    yield {
      kind: failedPercent(failing) >= MANY_PERCENT ? "sendsRefused" : "someSendsRefused",
      topic,
      count: failing.failed,
      totalCount: failing.failed + failing.succeeded,
      ageMs: failing.lastedMs,
      user: refusals.user?.slice(0, MAX_DETAIL_LENGTH),
      detail: reasonOf(refusals.cause).slice(0, MAX_DETAIL_LENGTH),
    };
  }

  /** Producers learn from the route that a topic is read-only, so their sends fail without reaching a broker. */
  *#readOnlySymptoms(config: TopicConfig): Generator<TopicSymptom> {
    const { clock, store, topics } = this.#options;
    const { topicName: topic } = config;
    if (!isUserTopic(topic) || topics.isSystemTopic(topic) || isClosedByMirror(config)) return;
    const lastMs = this.#lastStoredMs.get(config) ?? store.queueIdsOf(topic).reduce((latestMs, queueId) => {
      const end = store.maxOffset(topic, queueId);
      // A message that has expired was stored at some early time.
      return end > 0 ? Math.max(latestMs, 1, store.storeTimestampOf(topic, queueId, end - 1)) : latestMs;
    }, 0);
    this.#lastStoredMs.set(config, lastMs);
    if (lastMs === 0 || clock.nowMs() - lastMs < IN_USE_MS) {
      yield { kind: "readOnly", topic, count: 0, totalCount: 0, ageMs: 0 };
    }
  }
}
