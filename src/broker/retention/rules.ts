// SPDX-License-Identifier: Apache-2.0
/** Tells the store how long each topic is kept, from the attributes of topics and groups. */
import { isDeepStrictEqual } from "node:util";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { groupOfName } from "../../protocol/broadcast.ts";
import { parseLiteQueue } from "../../protocol/lite.ts";
import { isRetryTopicOf, retryTopicsOf } from "../../protocol/message/copies.ts";
import { DLQ_PREFIX, isDlqTopic, isRetryTopic, retryTopicOf } from "../../protocol/message/retry_topic.ts";
import { DLQ_RESERVE_TIME, RESERVE_TIME, retentionMsOf } from "../../protocol/retention.ts";
import { isLightName } from "../../protocol/topic_name.ts";
import { isInternalTopic } from "../../protocol/topic_rules.ts";
import type { RetentionRules } from "../../store/types.ts";
import type { Groups } from "../groups/groups.ts";
import { isCompacted } from "../topics/compaction.ts";
import type { Topics } from "../topics/topics.ts";

const HOUR_MS = 3_600_000;

type Attributes = ReadonlyMap<string, string>;

/** How long the store keeps a topic that has no retention. Infinity if tiered storage keeps it forever. */
export function defaultRetentionMs({ fileReservedHours, tiers }: BrokerSettings): number {
  return Math.max(fileReservedHours * HOUR_MS, tiers?.retentionMs ?? 0);
}

export interface RetentionSources {
  readonly topics: Topics;
  readonly groups: Groups;
  /** Says which groups consume a topic. */
  readonly offsets: {
    readonly dataVersion: object;
    readonly rowCount: number;
    groupsOf(topic: string): string[];
    topicsOf(group: string): string[];
  };
  /** See `defaultRetentionMs`. */
  readonly defaultMs: () => number;
}

/** The retentions that are set in attributes. */
interface Configured {
  readonly all: ReadonlyMap<string, number>;
  readonly longestMs: number;
  readonly ofTopics: object;
  readonly ofGroups: object;
}

export class TopicRetentions implements RetentionRules {
  readonly #sources: RetentionSources;
  readonly #topics: Topics;
  readonly #groups: Groups;
  /** Tables replace an attribute map when it changes. */
  readonly #parsed = new WeakMap<Attributes, number | undefined>();
  #known: Configured | undefined;
  #all: ReadonlyMap<string, number> = new Map();
  /** What `#all` was derived from. */
  #allInputs: readonly unknown[] = [];

  constructor(sources: RetentionSources) {
    this.#sources = sources;
    this.#topics = sources.topics;
    this.#groups = sources.groups;
  }

  msOf(topic: string): number | undefined {
    const config = this.#topics.table.get(topic);
    const own = this.#msIn(config?.attributes, RESERVE_TIME);
    // Apache accepts the attribute on topics that it does not apply to.
    if (own !== undefined) return isCompacted(config!) || isInternalTopic(topic) ? undefined : own;
    if (isDlqTopic(topic)) {
      return this.#msIn(this.#groups.get(topic.slice(DLQ_PREFIX.length))?.attributes, DLQ_RESERVE_TIME);
    }
    const parent = config === undefined && isLightName(topic) ? parseLiteQueue(topic)?.parent : undefined;
    return parent === undefined ? undefined : this.msOf(parent);
  }

  keptMsOf(topic: string): number | undefined {
    return isRetryTopic(topic) ? this.all().get(topic) : this.msOf(topic);
  }

  longestMs(): number {
    return this.#current().longestMs;
  }

  /** Whether any retention is longer than the default. */
  hasLong(): boolean {
    return this.longestMs() > this.#sources.defaultMs();
  }

  all(): ReadonlyMap<string, number> {
    const { offsets, defaultMs } = this.#sources;
    const inputs = [this.#current(), offsets.dataVersion, offsets.rowCount, defaultMs()];
    if (inputs.every((input, index) => input === this.#allInputs[index])) return this.#all;
    this.#allInputs = inputs;
    const all = new Map([...this.#ofRetryTopics(), ...this.#current().all]);
    if (!isDeepStrictEqual(all, this.#all)) this.#all = all;
    return this.#all;
  }

  /** A retry must last as long as its original would, and a resent letter as long as its dead letter would. */
  #ofRetryTopics(): Map<string, number> {
    const { offsets, defaultMs } = this.#sources;
    const kept = new Map<string, number>();
    const keep = (retryTopics: readonly string[], ms: number) => {
      for (const topic of retryTopics) {
        if (this.#topics.table.has(topic)) kept.set(topic, Math.max(ms, kept.get(topic) ?? 0));
      }
    };
    for (const [topic, ms] of this.#current().all) {
      if (ms <= defaultMs()) continue;
      for (const name of offsets.groupsOf(topic)) keep(retryTopicsOf(topic, groupOfName(name)), ms);
      if (!isDlqTopic(topic)) continue;
      const group = topic.slice(DLQ_PREFIX.length);
      keep([retryTopicOf(group), ...offsets.topicsOf(group).filter((one) => isRetryTopicOf(one, group))], ms);
    }
    return kept;
  }

  isDelivered(topic: string): boolean {
    return !isInternalTopic(topic) && !isDlqTopic(topic);
  }

  #current(): Configured {
    const [ofTopics, ofGroups] = [this.#topics.dataVersion, this.#groups.dataVersion];
    if (this.#known?.ofTopics === ofTopics && this.#known.ofGroups === ofGroups) return this.#known;
    const all = new Map<string, number>();
    let longestMs = 0;
    const add = (topic: string) => {
      const ms = this.msOf(topic);
      if (ms === undefined) return;
      all.set(topic, ms);
      longestMs = Math.max(longestMs, ms);
    };
    for (const { topicName, attributes } of this.#topics.table.values()) {
      if (attributes.has(RESERVE_TIME)) add(topicName);
    }
    for (const { groupName, attributes } of this.#groups.table.groups.values()) {
      if (attributes.has(DLQ_RESERVE_TIME)) add(DLQ_PREFIX + groupName);
    }
    this.#known = { all, longestMs, ofTopics, ofGroups };
    return this.#known;
  }

  #msIn(attributes: Attributes | undefined, name: string): number | undefined {
    if (attributes === undefined || !attributes.has(name)) return undefined;
    if (!this.#parsed.has(attributes)) this.#parsed.set(attributes, retentionMsOf(attributes.get(name)));
    return this.#parsed.get(attributes);
  }
}
