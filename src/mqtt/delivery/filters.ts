// SPDX-License-Identifier: Apache-2.0
/** The filters that have subscriptions. */
import { SmallMap } from "../../base/collections/small_map.ts";
import { javaHashCode } from "../../protocol/message/java_string.ts";
import type { Message } from "../messages/message.ts";
import { TopicTree } from "../messages/topic_tree.ts";
import type { TopicMapping } from "../messages/topics.ts";
import { clientTextOf } from "./inherited.ts";

/** The sends that wait until all feeds have had a message. Undefined if only one filter matches it. */
export type DeferredSends = (() => void)[] | undefined;

export interface LiveFeed {
  onMessage(message: Message, deferredSends: DeferredSends): void;
}

export class Filter {
  feedCount = 0;
  /** The feeds that need this filter's messages listed in the backlog. */
  listedCount = 0;
  /** The feeds that have caught up. Offline sessions cost nothing per message. */
  live: SmallMap<LiveFeed, LiveFeed> | undefined = undefined;

  /**
   * @param key names it in the tree and the backlog; see `inherited.ts`
   * @param namedTopic the RocketMQ topic that its first level names; undefined for a wildcard
   * @param matchedEnd no routed message that matches ends after this log offset
   */
  constructor(readonly key: string, readonly namedTopic: string | undefined, public matchedEnd: number) {}

  get text(): string {
    return clientTextOf(this.key);
  }

  setLive(feed: LiveFeed, isLive: boolean): void {
    if (isLive) {
      this.live ??= new SmallMap();
      return this.live.set(feed, feed);
    }
    this.live?.delete(feed);
    if (this.live?.size === 0) this.live = undefined;
  }

  /** The tags code of its entries in the backlog. */
  get hash(): number {
    return javaHashCode(this.key);
  }
}

export class Filters {
  readonly tree = new TopicTree<Filter>();

  constructor(readonly mapping: TopicMapping, readonly onAdded?: (filter: Filter) => void) {}

  /** @param logEnd the end of the visible log */
  acquire(key: string, logEnd: number): Filter {
    let filter = this.tree.get(key);
    if (filter === undefined) {
      filter = new Filter(key, this.mapping.namedTopicOfFilter(clientTextOf(key)), logEnd);
      this.tree.set(key, filter);
      this.onAdded?.(filter);
    }
    filter.feedCount++;
    return filter;
  }

  /** The topics that a filter names. Any filter may be meant for the default topic. */
  namedAmong(topics: readonly string[]): string[] {
    return topics.filter((topic) =>
      topic === this.mapping.defaultTopic ? this.tree.size > 0 : this.tree.hasPrefixOf(topic)
    );
  }

  release(filter: Filter): void {
    if (--filter.feedCount === 0) this.tree.delete(filter.key);
  }
}
