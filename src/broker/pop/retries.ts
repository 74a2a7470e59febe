// SPDX-License-Identifier: Apache-2.0
/** Copies unacknowledged messages to their group's retry topic. [RMQ PopReviveService.reviveRetry] */
import { Perm, type TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { encodeProperties, parseProperties, Property } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import {
  isRetryTopic,
  normalTopicOf,
  popRetryOrigins,
  popRetryTopicV1,
  popRetryTopicV2,
  RETRY_PREFIX,
} from "../../protocol/message/retry_topic.ts";
import { draftOfRecord } from "../../store/record_draft.ts";
import {
  type Appended,
  type MessageDraft,
  MessageIllegalError,
  type RetentionRules,
  type StoredHost,
} from "../../store/types.ts";
import type { Outcome } from "../durability/durability.ts";
import type { ServiceStore } from "../durability/service_store.ts";
import { NO_OFFSET } from "../offsets/offset_table.ts";
import type { Statistics } from "../stats/statistics.ts";
import { originMark } from "./origin.ts";
import { type PopCounts, putStatusOf } from "./pop_counts.ts";
import { withOriginalsExpiry } from "../retention/expiry.ts";

export interface RetriesOptions {
  store: Pick<ServiceStore, "append" | "queueIdsOf" | "maxOffset">;
  /** Calls back once the log up to `endOffset` is as durable as a send requires. */
  whenStored: (endOffset: number, settle: (outcome: Outcome) => void) => void;
  topics: {
    has(topic: string): boolean;
    get(topic: string): TopicConfig | undefined;
    update(config: TopicConfig): void;
    createForSendBack(topic: string, config: { queueCount: number; perm: number }): unknown;
  };
  groups: { has(group: string): boolean; find(group: string): unknown; wasDeleted(group: string): boolean };
  offsets: {
    query(group: string, topic: string, queueId: number): number;
    commit(group: string, topic: string, queueId: number, offset: number): void;
  };
  /** Called when a message is in a group's retry topic and may be popped. */
  onStored: (topic: string, group: string) => void;
  statistics: Pick<Statistics, "onStored" | "onUnacknowledged">;
  counts: Pick<PopCounts, "onRevived">;
  retentions?: Pick<RetentionRules, "msOf"> | undefined;
  storeHost: StoredHost;
  settings: () => RetrySettings;
}

export interface RetrySettings {
  /** Use the V2 naming scheme for retry topics. */
  readonly popRetryTopicV2: boolean;
  /** Drop the unacknowledged messages of a deleted group instead of creating it again. */
  readonly popSkipsDeletedGroups: boolean;
  /** A retry goes to the queue with the id of the original one. */
  readonly popKeepsRetryQueueId: boolean;
}

/** A delivery that was not acknowledged. */
export interface Failure {
  readonly topic: string;
  readonly group: string;
  readonly queueId: number;
  readonly popTimeMs: number;
  /** Added to the message's `reconsumeTimes`. */
  readonly attempts: number;
  /** See `endsInSilence`. */
  readonly isSilent?: boolean;
  /** Whether the message is from this broker's log. */
  readonly isLocal: boolean;
}

export class NoRetryTopicError extends Error {
  override name = "NoRetryTopicError";
}

export class Retries {
  readonly #options: RetriesOptions;

  constructor(options: RetriesOptions) {
    this.#options = options;
  }

  /** Whether the group was deleted, and its unacknowledged messages with it. */
  isAbandoned(group: string): boolean {
    return this.#options.settings().popSkipsDeletedGroups && this.#options.groups.wasDeleted(group);
  }

  /** Whether the topic and the group exist. */
  isWanted(topic: string, group: string): boolean {
    const { topics, groups } = this.#options;
    return topics.has(normalTopicOf(topic, group)) && !this.isAbandoned(group) &&
      groups.find(group) !== undefined;
  }

  /**
   * Makes all retries of a group and topic readable. The log reaches a slave before the topic table does, so a new
   * master may have copies in a topic or queue that it does not know.
   */
  restoreTopics(topic: string, group: string): void {
    const { store, topics } = this.#options;
    for (const retryTopic of [popRetryTopicV1(topic, group), popRetryTopicV2(topic, group)]) {
      const used = store.queueIdsOf(retryTopic).filter((queueId) => store.maxOffset(retryTopic, queueId) > 0);
      const queueCount = Math.max(-1, ...used) + 1;
      if (queueCount > (topics.get(retryTopic)?.readQueueNums ?? 0)) {
        this.#provide(retryTopic, group, queueCount);
      }
    }
  }

  /** @returns the copy's end in the log @throws NoRetryTopicError, StoreRefusedError, MessageIllegalError */
  store(failure: Failure, record: MessageRecord): number {
    const { counts, statistics, whenStored, onStored } = this.#options;
    const { topic, group } = failure;
    const retryTopic = this.retryTopicOf(topic, group);
    const queueId = this.#retryQueueIdOf(failure, retryTopic);
    if (queueId === undefined) throw new NoRetryTopicError("its retry topic can't be created");
    let appended: Appended;
    try {
      appended = this.#append(this.#copyOf(record, { topic: retryTopic, queueId }, failure), record);
    } catch (error) {
      counts.onRevived(topic, group, putStatusOf(error));
      throw error;
    }
    counts.onRevived(topic, group, "PUT_OK");
    if (failure.attempts > 0) statistics.onUnacknowledged(normalTopicOf(topic, group), group);
    statistics.onStored(retryTopic, 1, appended.endOffset - appended.physicalOffset);
    whenStored(appended.endOffset, (outcome) => {
      if (!(outcome instanceof Error)) onStored(normalTopicOf(topic, group), group);
    });
    return appended.endOffset;
  }

  /**
   * Whether a message in one of the group's V1 retry topics belongs to another group. The group `order_service`
   * on the topic `events` shares `%RETRY%order_service_events` with the group `order` on `service_events`, and
   * with a pulling group `order_service_events`.
   */
  isForeign(
    { topic: retryTopic, reconsumeTimes }: MessageRecord,
    group: string,
    properties: ReadonlyMap<string, string>,
  ): boolean {
    const owner = properties.get(Property.ORIGIN_GROUP);
    if (owner !== undefined) return owner !== group && retryTopic.startsWith(popRetryTopicV1("", owner));
    const origin = properties.get(Property.RETRY_TOPIC);
    if (origin === undefined || properties.has(Property.FIRST_POP_TIME)) return false;
    // A dead letter that was sent again also names its topic, but has had no attempt.
    if (reconsumeTimes === 0 && origin === normalTopicOf(retryTopic, group)) return false;
    const { groups, offsets } = this.#options;
    const namesake = retryTopic.slice(RETRY_PREFIX.length);
    // A deleted group keeps an offset in a retry topic that it has shared.
    return groups.has(namesake) || offsets.query(namesake, retryTopic, 0) !== NO_OFFSET;
  }

  /** Where the next copy goes. */
  retryTopicOf(topic: string, group: string): string {
    if (isRetryTopic(topic)) return topic;
    return this.#options.settings().popRetryTopicV2 || this.#isAmbiguous(topic, group)
      ? popRetryTopicV2(topic, group)
      : popRetryTopicV1(topic, group);
  }

  /** Whether the V1 name is also that of another existing group. */
  #isAmbiguous(topic: string, group: string): boolean {
    const { topics, groups } = this.#options;
    const retryTopic = popRetryTopicV1(topic, group);
    return groups.has(retryTopic.slice(RETRY_PREFIX.length)) ||
      popRetryOrigins(retryTopic).some((one) =>
        one.group !== group && groups.has(one.group) && topics.has(one.topic)
      );
  }

  /** Undefined if the retry topic can't be created. */
  #retryQueueIdOf({ topic, group, queueId }: Failure, retryTopic: string): number | undefined {
    const { topics, settings } = this.#options;
    const isSeparate = settings().popKeepsRetryQueueId;
    const queueCount = Math.max(
      1,
      isSeparate ? topics.get(normalTopicOf(topic, group))?.writeQueueNums ?? 1 : 1,
    );
    if (topics.has(retryTopic) && !isSeparate) return 0;
    this.#provide(retryTopic, group, queueCount);
    const after = topics.get(retryTopic);
    return after && (isSeparate && queueId < after.readQueueNums ? queueId : 0);
  }

  /** Creates the retry topic, or adds queues to it. */
  #provide(retryTopic: string, group: string, queueCount: number): void {
    const { topics, offsets } = this.#options;
    const before = topics.get(retryTopic);
    const countBefore = before?.readQueueNums ?? 0;
    // Saved synchronously: if a crash lost the topic, its messages would never be popped.
    if (before === undefined) {
      topics.createForSendBack(retryTopic, { queueCount, perm: Perm.READ | Perm.WRITE });
    } else if (countBefore < queueCount) {
      topics.update({
        ...before,
        readQueueNums: queueCount,
        writeQueueNums: queueCount,
        attributes: new Map(),
      });
    }
    for (let id = countBefore; id < queueCount; id++) {
      if (offsets.query(group, retryTopic, id) === NO_OFFSET) offsets.commit(group, retryTopic, id, 0);
    }
  }

  #copyOf(
    record: MessageRecord,
    place: { topic: string; queueId: number },
    failure: Failure,
  ): MessageDraft {
    const propertyMap = parseProperties(record.properties);
    if (record.reconsumeTimes === 0 || !propertyMap.has(Property.FIRST_POP_TIME)) {
      propertyMap.set(Property.FIRST_POP_TIME, String(failure.popTimeMs));
    }
    propertyMap.set(Property.ORIGIN_GROUP, failure.group);
    if (failure.isSilent) propertyMap.set(Property.UNANSWERED, "true");
    else if (failure.attempts > 0) propertyMap.delete(Property.UNANSWERED);
    const { storeHost, retentions } = this.#options;
    const draft = withOriginalsExpiry(draftOfRecord(record, place, propertyMap), record, retentions);
    const reconsumeTimes = record.reconsumeTimes + failure.attempts;
    const preparedTransactionOffset = failure.isLocal ? originMark(record) : 0;
    return { ...draft, bornHost: storeHost, storeHost, reconsumeTimes, preparedTransactionOffset };
  }

  /** Omits the added properties if they don't fit. @throws StoreRefusedError, MessageIllegalError */
  #append(draft: MessageDraft, record: MessageRecord): Appended {
    try {
      return this.#options.store.append(draft, "copy");
    } catch (error) {
      if (!(error instanceof MessageIllegalError)) throw error;
      const propertyMap = parseProperties(record.properties);
      // A forwarded message may name another group.
      const properties = propertyMap.delete(Property.ORIGIN_GROUP)
        ? encodeProperties(propertyMap)
        : record.properties;
      return this.#options.store.append({ ...draft, properties, propertyMap }, "copy");
    }
  }
}
