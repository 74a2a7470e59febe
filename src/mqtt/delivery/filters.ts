// SPDX-License-Identifier: Apache-2.0
/** The filters that have subscriptions. */
import { javaHashCode } from "../../protocol/message/java_string.ts";
import type { Message } from "../messages/message.ts";
import { TopicTree } from "../messages/topic_tree.ts";

export interface LiveFeed {
  onMessage(message: Message): void;
}

export class Filter {
  feedCount = 0;
  /** The feeds that need this filter's messages listed in the backlog. */
  listedCount = 0;
  /** The feeds that have caught up. Offline sessions cost nothing per message. */
  live: Set<LiveFeed> | undefined = undefined;

  /** @param matchedEnd no routed message that matches ends after this log offset */
  constructor(readonly text: string, public matchedEnd: number) {}

  /** The tags code of its entries in the backlog. */
  get hash(): number {
    return javaHashCode(this.text);
  }
}

export class Filters {
  readonly tree = new TopicTree<Filter>();

  /** @param logEnd the end of the visible log */
  acquire(text: string, logEnd: number): Filter {
    let filter = this.tree.get(text);
    if (filter === undefined) this.tree.set(text, filter = new Filter(text, logEnd));
    filter.feedCount++;
    return filter;
  }

  release(filter: Filter): void {
    if (--filter.feedCount === 0) this.tree.delete(filter.text);
  }
}
