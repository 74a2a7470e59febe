// SPDX-License-Identifier: Apache-2.0
/**
 * Tells the store which messages have yet to be consumed. It uses only what slaves have too: the tables of topics,
 * groups and offsets, the catalog, and the decisions about dead letters. Stale offsets or decisions only keep more.
 */
import type { BrokerSettings } from "../../config/broker_settings.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { groupOfName } from "../../protocol/broadcast.ts";
import { isMirrorReader, isServiceReader, KEEP_UNTIL_CONSUMED, unkeptKindOf } from "../../protocol/keep.ts";
import { retryTopicsOf } from "../../protocol/message/copies.ts";
import { isMqttBacklogTopic } from "../../protocol/message/private_topics.ts";
import {
  dlqTopicOf,
  isDlqTopic,
  isRetryTopic,
  popRetryOrigins,
  RETRY_PREFIX,
} from "../../protocol/message/retry_topic.ts";
import { isLightName, isSystemGroup } from "../../protocol/topic_name.ts";
import type { KeepRules } from "../../store/types.ts";
import type { Groups } from "../groups/groups.ts";
import type { DeletedTopics } from "../topics/deleted_topics.ts";
import type { Topics } from "../topics/topics.ts";
import type { RetentionSources, TopicRetentions } from "./rules.ts";

/** Stands for the operator who has yet to settle a dead letter, and for the first group of a topic without any. */
export const NO_READER = "";

export interface KeepSources {
  readonly settings: () => Pick<BrokerSettings, "keepUntilConsumed">;
  readonly retentions: Pick<TopicRetentions, "hasLong">;
  readonly topics: Topics;
  readonly groups: Groups;
  readonly deletedTopics: Pick<DeletedTopics, "ends">;
  readonly offsets: RetentionSources["offsets"] & {
    query(group: string, topic: string, queueId: number): number;
    pendingReset(group: string, topic: string, queueId: number): number | undefined;
  };
}

/** The groups that read a kept topic on other sets. */
export interface OtherReaders {
  /** The groups, each with the earliest time at which a set has listed it. */
  of(topic: string): ReadonlyMap<string, number>;
  /**
   * Stops counting a group on this set. That needs neither the sets that list it nor the catalog's home.
   * @returns whether it was counted @throws ResponseError if the write fails
   */
  release(topic: string, group: string): boolean;
}

export class Keep implements KeepRules {
  /** The queue offset of the first dead letter that is neither resent nor dropped. */
  firstOpenLetter = (_topic: string, _queueId: number) => 0;
  /** Set once the catalog is open. Until then, no message counts as consumed. */
  others: OtherReaders | undefined;
  readonly #sources: KeepSources;
  #marked: { readonly version: object; readonly topics: readonly string[] } | undefined;
  #copies: { readonly inputs: readonly unknown[]; readonly topics: ReadonlySet<string> } | undefined;

  constructor(sources: KeepSources) {
    this.#sources = sources;
  }

  keepsAny(): boolean {
    return this.#sources.settings().keepUntilConsumed || this.#markedTopics().length > 0;
  }

  keeps(topic: string): boolean | undefined {
    const { topics, settings, retentions } = this.#sources;
    if (isMqttBacklogTopic(topic)) return this.keepsAny() || retentions.hasLong() || undefined;
    const config = topics.table.get(topic);
    if (topics.isSystemTopic(topic) || isLightName(topic) || unkeptKindOf(topic, config?.attributes)) {
      return false;
    }
    const own = config && ownSettingOf(config);
    if (own !== undefined) return own;
    return settings().keepUntilConsumed || this.#copyTopics().has(topic) ? true : undefined;
  }

  firstUnconsumed(topic: string, queueId: number): number {
    if (this.others === undefined) return 0;
    return this.readersOf(topic)
      .reduce((first, reader) => Math.min(first, this.offsetOf(reader, topic, queueId)), Infinity);
  }

  /** The names under which offsets hold the topic's messages, or `NO_READER`. A mirror alone consumes nothing. */
  readersOf(topic: string): string[] {
    const readers = this.#ownReadersOf(topic);
    const ownGroups = new Set(readers.map(groupOfName));
    for (const group of this.others?.of(topic).keys() ?? []) if (!ownGroups.has(group)) readers.push(group);
    const owners = isRetryTopic(topic) ? this.#ownersOf(topic) : [];
    // A group may have no offset in its retry topic before its first read, or after a failover.
    if (!readers.some((name) => owners.includes(groupOfName(name)))) readers.push(...owners);
    return isDlqTopic(topic) || readers.every(isMirrorReader) ? [...readers, NO_READER] : readers;
  }

  /** The groups with offsets in a kept topic, sorted. Its other sets keep it for them too. */
  ownGroupsOf(topic: string): string[] {
    if (!this.keeps(topic)) return [];
    const names = this.#ownReadersOf(topic).filter((name) => !isServiceReader(name));
    return [...new Set(names.map(groupOfName))].sort();
  }

  /** A reader needs all of a queue in which it has no offset. */
  offsetOf(reader: string, topic: string, queueId: number): number {
    if (reader === NO_READER) return isDlqTopic(topic) ? this.firstOpenLetter(topic, queueId) : 0;
    const { offsets } = this.#sources;
    const reset = offsets.pendingReset(reader, topic, queueId) ?? Infinity;
    return Math.max(0, Math.min(reset, offsets.query(reader, topic, queueId)));
  }

  deletedBefore(topic: string): number {
    return this.#sources.deletedTopics.ends.get(topic) ?? 0;
  }

  purgedBeforeMs(topic: string): number | undefined {
    return this.#sources.topics.table.get(topic)?.purgedBeforeMs;
  }

  #ownReadersOf(topic: string): string[] {
    const { offsets, groups } = this.#sources;
    return offsets.groupsOf(topic).filter((name) =>
      isServiceReader(name) || (!isSystemGroup(name) && groups.has(groupOfName(name)))
    );
  }

  #ownersOf(retryTopic: string): string[] {
    const { topics, groups } = this.#sources;
    const popping = popRetryOrigins(retryTopic).filter(({ topic }) => topics.table.has(topic));
    return [retryTopic.slice(RETRY_PREFIX.length), ...popping.map(({ group }) => group)]
      .filter((group) => groups.has(group));
  }

  /** The topics that are kept whatever the broker's setting is. */
  #markedTopics(): readonly string[] {
    const { table, dataVersion: version } = this.#sources.topics;
    if (this.#marked?.version !== version) {
      const topics = table.values().filter(ownSettingOf).map(({ topicName }) => topicName).toArray();
      this.#marked = { version, topics };
    }
    return this.#marked.topics;
  }

  /** The retry and dead-letter topics of the groups that read a marked topic. */
  #copyTopics(): ReadonlySet<string> {
    const { offsets } = this.#sources;
    const marked = this.#markedTopics();
    const inputs = [marked, offsets.dataVersion, offsets.rowCount];
    if (!this.#copies?.inputs.every((input, index) => input === inputs[index])) {
      const topics = marked.flatMap((topic) =>
        offsets.groupsOf(topic).map(groupOfName)
          .flatMap((group) => [...retryTopicsOf(topic, group), dlqTopicOf(group)])
      );
      this.#copies = { inputs, topics: new Set(topics) };
    }
    return this.#copies.topics;
  }
}

/** A topic that the catalog has closed waits for an operator's decision. */
function ownSettingOf({ attributes, closedPerm }: TopicConfig): boolean | undefined {
  if (closedPerm !== undefined) return true;
  const value = attributes.get(KEEP_UNTIL_CONSUMED);
  return value === undefined ? undefined : value === "true";
}
