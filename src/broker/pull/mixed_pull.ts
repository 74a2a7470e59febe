// SPDX-License-Identifier: Apache-2.0
/**
 * A pull in a group whose members subscribe differently. It ends before a message that a wider member wants, which
 * is about to take the queue (`clients/queue_owners.ts`). If no member could serve both, the message is skipped and
 * counted: waiting would block the queue for good.
 */
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { mapRecords, requireRecord } from "../../protocol/message/records.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { SysFlag } from "../../protocol/message/sys_flag.ts";
import type { GetResult, MessageFilter } from "../../store/types.ts";
import type { GroupSubscriptions } from "../clients/group_subscriptions.ts";
import type { SubscriptionSet } from "../clients/subscription_set.ts";
import { unionOf } from "../filter/coverage.ts";
import type { Subscription } from "../filter/subscription.ts";
import { queueOffsetIn } from "../queue_records.ts";

export class MixedPull {
  /** The read has ended before the message of a wider member. */
  isBlocked = false;
  readonly #wanted: GroupSubscriptions;
  readonly #own: SubscriptionSet;
  #wider: readonly SubscriptionSet[];
  readonly #subscription: Subscription;

  /**
   * Undefined for a reader that chooses its own queues and filter, which no other member would relieve.
   * @param subscription the one that the pull is served with @param isStated whether it came with the pull
   */
  static of(wanted: GroupSubscriptions, connectionId: number, subscription: Subscription, isStated: boolean) {
    const hasIt = (set: SubscriptionSet) =>
      set.of(subscription.topic).some(({ text }) => !isStated || text === subscription.text);
    // After a reconnect, a member pulls before its next heartbeat.
    const own = wanted.of(connectionId) ?? wanted.sets.find(hasIt);
    return own !== undefined && hasIt(own) ? new MixedPull(wanted, own, subscription) : undefined;
  }

  private constructor(wanted: GroupSubscriptions, own: SubscriptionSet, subscription: Subscription) {
    this.#wanted = wanted;
    this.#own = own;
    this.#wider = wanted.sets.includes(own) ? wanted.sets.filter((set) => set.isWiderThan(own)) : [];
    this.#subscription = subscription;
  }

  /** For a member that no wider one will relieve. */
  neverBlock(): void {
    this.#wider = [];
  }

  /** The filter to read with, in place of the pull's own. */
  widen(filter: MessageFilter | undefined): MessageFilter | undefined {
    // With `filterSupportRetry`, the filter of retries is that of any one member.
    if (isRetryTopic(this.#subscription.topic)) return undefined;
    const filters = this.#wanted.topic(this.#subscription.topic)?.filters ?? [];
    return filters.length > 1 ? unionOf([this.#subscription, ...filters]) : filter;
  }

  /** The member's part of a read. @param onSkipped gets the skipped messages that another member wants */
  select(read: GetResult, onSkipped: (record: MessageRecord) => void): GetResult {
    if (read.status !== "FOUND") return read;
    const { topic } = this.#subscription;
    const records: Uint8Array[] = [];
    let { nextBeginOffset } = read;
    for (
      const bytes of mapRecords(read.records, (block, at) => block.subarray(at, at + block.readInt32BE(at)))
    ) {
      const record = requireRecord(bytes, 0, false);
      const properties = parseProperties(record.properties);
      // Only the client sees the tags inside a batch.
      const isBatch = (record.sysFlag & SysFlag.INNER_BATCH) !== 0;
      const origin = isRetryTopic(topic) ? properties.get(Property.RETRY_TOPIC) ?? topic : topic;
      const wantsMore = (other: SubscriptionSet) =>
        isBatch
          ? !this.#own.coversIn(origin, other)
          : other.selects(origin, properties) && !this.#own.selects(origin, properties);
      this.isBlocked = this.#wider.some(wantsMore);
      if (this.isBlocked) {
        nextBeginOffset = queueOffsetIn(topic, record);
        break;
      }
      if (isBatch || this.#subscription.selects(properties)) records.push(bytes);
      // Clients don't filter retries.
      if (!isBatch && origin === topic && this.#wanted.connectedSets.some(wantsMore)) onSkipped(record);
    }
    return {
      ...read,
      status: records.length === 0 ? "NO_MATCHED_MESSAGE" : "FOUND",
      nextBeginOffset,
      records,
      messageCount: records.length,
      byteCount: records.reduce((sum, { length }) => sum + length, 0),
    };
  }
}
