// SPDX-License-Identifier: Apache-2.0
/** Reads the next message of a subscriber from the log. */
import { getLogger } from "@logtape/logtape";
import { sleep } from "../../base/loop/clock.ts";
import { PropertyText } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { type Broker, isDeleted } from "../broker_view.ts";
import { originalOf } from "../cluster/copies.ts";
import { Message, topicFor } from "../messages/message.ts";
import type { TopicMapping } from "../messages/topics.ts";
import { RETRY_MS } from "./feed.ts";
import { fetchListed } from "./old_messages.ts";

const logger = getLogger(["rmq", "mqtt"]);

export interface MessageLoaderContext extends Pick<Broker, "store" | "clock" | "deletedTopics"> {
  readonly mapping: TopicMapping;
}

/** Whether a message has expired, or its topic was deleted. @param original see `originalOf` */
export function isGone(context: Pick<Broker, "store" | "deletedTopics">, original: MessageRecord): boolean {
  return isDeleted(context, original.topic, original.physicalOffset) ||
    context.store.retention.hides(original);
}

export class MessageLoader {
  readonly #context: MessageLoaderContext;
  readonly #reader: { wake(): void };
  /** The result of the last read that had to wait; "reading" until the reader is woken. */
  #late: { offset: number; record: MessageRecord | undefined } | "reading" | undefined;

  constructor(context: MessageLoaderContext, reader: { wake(): void }) {
    this.#context = context;
    this.#reader = reader;
  }

  /**
   * "gone" if the record has expired or is damaged, or its topic was deleted. After "reading", the reader is woken
   * to ask again.
   * @param filter selects the topic of a message that has several
   */
  load(offset: number, bytes: number, filter: string): Message | "gone" | "reading" {
    const late = this.#late;
    if (late === "reading") return late;
    this.#late = undefined;
    const fetched = late?.offset === offset ? late.record : this.#fetch(offset, bytes);
    if (fetched instanceof Promise) {
      void this.#await(offset, fetched);
      return "reading";
    }
    const record = fetched && originalOf(fetched);
    if (record === undefined || isGone(this.#context, record)) return "gone";
    const properties = new PropertyText(record.properties);
    return new Message(record, topicFor(filter, this.#context.mapping, record.topic, properties), properties);
  }

  #fetch(offset: number, bytes: number): ReturnType<Broker["store"]["fetchMessage"]> {
    try {
      return fetchListed(this.#context.store, offset, bytes);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  async #await(offset: number, reading: Promise<MessageRecord | undefined>): Promise<void> {
    this.#late = "reading";
    try {
      this.#late = { offset, record: await reading };
    } catch (error) {
      logger.error("can't read the message at offset {offset} for MQTT, will retry: {error}", {
        offset,
        error,
      });
      await sleep(this.#context.clock, RETRY_MS);
      this.#late = undefined;
    }
    this.#reader.wake();
  }
}
