// SPDX-License-Identifier: Apache-2.0
/**
 * Follows the log and matches each visible message against the filters, whichever protocol brought it. Senders
 * are not involved, so their path is the same with and without MQTT. After a restart the router continues from
 * its last checkpoint.
 */
import type { Buffer } from "node:buffer";
import { recurringText } from "../../base/text/recurring_text.ts";
import { PropertyText } from "../../protocol/message/properties.ts";
import { emptyFrame, type RecordFrame } from "../../protocol/message/record.ts";
import { requireFrame } from "../../protocol/message/records.ts";
import { type Broker, COPIES_TOPIC, isDeleted } from "../broker_view.ts";
import { INHERITED_QUEUE_ID } from "../cluster/copies.ts";
import { isPlain, Message, type StoredMessage, topicsOf } from "../messages/message.ts";
import type { TopicMapping } from "../messages/topics.ts";
import type { Backlog } from "./backlog.ts";
import type { DeferredSends, Filter, Filters } from "./filters.ts";
import { LogWalker } from "./log_walker.ts";

/** Routing pauses while the store has rejected this many backlog records. */
const MAX_UNWRITTEN = 100_000;

export class Router {
  readonly #broker: Broker;
  readonly #filters: Filters["tree"];
  readonly #backlog: Backlog;
  readonly #mapping: TopicMapping;
  readonly #walker: LogWalker;
  readonly #copied = emptyFrame();
  #isReading = false;

  constructor(broker: Broker, filters: Filters, backlog: Backlog, mapping: TopicMapping) {
    this.#broker = broker;
    this.#filters = filters.tree;
    this.#backlog = backlog;
    this.#mapping = mapping;
    this.#walker = new LogWalker(broker.store);
    this.#walker.isStopped = true;
    broker.store.onWatermark(() => this.advance());
  }

  /** Every message before this log offset is routed. */
  get offset(): number {
    return this.#walker.offset;
  }

  set offset(offset: number) {
    this.#walker.offset = offset;
  }

  start(): void {
    this.#walker.isStopped = false;
    this.advance();
  }

  stop(): void {
    this.#walker.isStopped = true;
  }

  /** Routes the new part of the log. Also call it periodically, to retry after an error. */
  advance(): void {
    const walker = this.#walker;
    if (walker.isStopped || this.#isReading) return;
    const { store } = this.#broker;
    if (this.#filters.size === 0) walker.offset = Math.max(walker.offset, store.dispatchedOffset);
    try {
      while (walker.offset < store.dispatchedOffset && this.#backlog.unwrittenCount < MAX_UNWRITTEN) {
        const reading = walker.step(this.#route);
        if (reading !== undefined) return void this.#advanceAfter(reading);
      }
    } catch (error) {
      walker.complain(error);
    } finally {
      this.#backlog.flushIfMany();
    }
  }

  async #advanceAfter(reading: Promise<void>): Promise<void> {
    this.#isReading = true;
    try {
      await reading;
    } catch (error) {
      return this.#walker.complain(error);
    } finally {
      this.#isReading = false;
    }
    this.advance();
  }

  readonly #route = (bytes: Buffer, frame: RecordFrame): void => {
    const topic = storedTopicOf(bytes, frame);
    if (topic !== COPIES_TOPIC) return this.#match(bytes, frame, topic);
    if (frame.queueId === INHERITED_QUEUE_ID) return;
    const copied = requireFrame(bytes, frame.bodyAt, this.#copied);
    copied.physicalOffset = frame.physicalOffset;
    copied.totalBytes = frame.totalBytes;
    this.#match(bytes, copied, storedTopicOf(bytes, copied));
  };

  #match(bytes: Buffer, frame: RecordFrame, storedTopic: string): void {
    const { sysFlag, propertiesAt, physicalOffset, totalBytes } = frame;
    const mapping = this.#mapping;
    const isWanted = storedTopic === mapping.defaultTopic ||
      (this.#filters.mayMatch(storedTopic) && mapping.isFirstLevel(storedTopic));
    if (!isWanted || !isPlain(sysFlag) || isDeleted(this.#broker, storedTopic, physicalOffset)) return;
    const text = bytes.toString("utf8", propertiesAt, propertiesAt + frame.propertiesBytes);
    const properties = new PropertyText(text);
    const topics = topicsOf(mapping, storedTopic, properties);
    // A filter has each place in the log once.
    const served = topics.length > 1 ? new Set<Filter>() : undefined;
    for (const topic of topics) {
      let filters = this.#filters.filtersOf(topic);
      if (served !== undefined) {
        filters = filters.filter((filter) => !served.has(filter));
        for (const filter of filters) served.add(filter);
      }
      let message: Message | undefined;
      const deferredSends: DeferredSends = filters.length > 1 ? [] : undefined;
      for (const filter of filters) {
        filter.matchedEnd = Math.max(filter.matchedEnd, physicalOffset + totalBytes);
        if (filter.live !== undefined) {
          message ??= new Message(storedMessage(bytes, frame, storedTopic, text), topic, properties);
          for (const feed of filter.live.values()) feed.onMessage(message, deferredSends);
        }
        // The backlog comes last: a feed may just have fallen behind.
        if (filter.listedCount > 0) this.#backlog.add(filter, physicalOffset, totalBytes);
      }
      deferredSends?.forEach((finish) => finish());
    }
  }
}

export function storedTopicOf(bytes: Buffer, { topicAt, topicBytes }: RecordFrame): string {
  return recurringText(bytes, "utf8", topicAt, topicAt + topicBytes);
}

function storedMessage(bytes: Buffer, frame: RecordFrame, topic: string, properties: string): StoredMessage {
  const { sysFlag, bodyAt, bodyBytes, physicalOffset, totalBytes, storeTimestampMs } = frame;
  const body = bytes.subarray(bodyAt, bodyAt + bodyBytes);
  return { topic, properties, body, sysFlag, storeTimestampMs, physicalOffset, totalBytes };
}
