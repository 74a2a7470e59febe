// SPDX-License-Identifier: Apache-2.0
/**
 * Decides whether a message goes to the topic that its first level names. Many devices use their id as the first
 * level, and a topic for each would cost files, metrics and routes. So publishes create only a few topics, and the
 * default topic takes the messages of all other first levels that have none.
 */
import { getLogger } from "@logtape/logtape";
import type { Broker } from "../broker_view.ts";
import { refusalToWrite } from "../permissions.ts";
import type { Rights } from "../rights.ts";
import type { Journal } from "../sessions/journal.ts";
import type { Draft } from "./publisher.ts";
import { redirectedProperties } from "./stored_properties.ts";
import type { TopicMapping } from "./topics.ts";

const logger = getLogger(["rmq", "mqtt"]);

/** The default of `mqttMaxCreatedTopics`. */
const MAX_CREATED_TOPICS = 64;

export interface TopicPlacementContext extends Pick<Broker, "settings" | "topics" | "access"> {
  readonly mapping: TopicMapping;
  readonly journal: Pick<Journal, "write">;
}

export class TopicPlacement {
  /** The topics that have got a publish since the start. */
  readonly publishedTopics = new Set<string>();
  readonly #context: TopicPlacementContext;
  /** The topics that publishes have created. Ids have digits, so a fleet leaves room for names such as `sensors`. */
  readonly #withDigit = new Set<string>();
  readonly #withoutDigit = new Set<string>();
  #hasWarned = false;

  constructor(context: TopicPlacementContext, createdTopics: Iterable<string>) {
    this.#context = context;
    for (const topic of createdTopics) this.#createdLike(topic).add(topic);
  }

  get createdTopics(): string[] {
    return [...this.#withDigit, ...this.#withoutDigit];
  }

  /** The draft as it is to be stored now. @throws MqttError if its topic can't take it */
  place(draft: Draft, rights: Rights): Draft {
    const { topics, mapping } = this.#context;
    const named = draft.storedTopic;
    const isMissing = named !== mapping.defaultTopic && topics.get(named) === undefined;
    const placed = isMissing && this.#goesToDefault(named) ? this.#redirected(draft, rights) : draft;
    const refusal = refusalToWrite(this.#context, placed.storedTopic);
    if (refusal !== undefined) throw refusal;
    this.publishedTopics.add(placed.storedTopic);
    return placed;
  }

  #redirected({ topic, storedTopic, topicHash, properties, payload, retain }: Draft, rights: Rights): Draft {
    const { mapping } = this.#context;
    const refusal = rights.refusalToPublish(topic, mapping.defaultTopic);
    if (refusal !== undefined) throw refusal;
    return {
      topic,
      storedTopic: mapping.defaultTopic,
      topicHash,
      properties: redirectedProperties(properties, mapping.tagOf(topic, storedTopic), topic),
      payload,
      retain,
    };
  }

  /** Call it periodically. A topic that was deleted, or that its send failed to create, no longer counts. */
  forgetMissing(): void {
    for (const topic of this.publishedTopics) {
      if (this.#context.topics.get(topic) === undefined) this.publishedTopics.delete(topic);
    }
    for (const topic of this.createdTopics) {
      if (this.#context.topics.get(topic) === undefined) this.#createdLike(topic).delete(topic);
    }
  }

  /** Whether the default topic takes the message. If not, the send creates the missing topic, or is rejected for it. */
  #goesToDefault(missing: string): boolean {
    const { settings, topics, mapping, access, journal } = this.#context;
    const { autoCreateTopic, mqttMaxCreatedTopics } = settings();
    if (!autoCreateTopic) return topics.get(mapping.defaultTopic) !== undefined;
    // The readers of the default topic may have no right to these messages, so the operator must decide.
    if (mqttMaxCreatedTopics === undefined && access.isEnabled) return false;
    const created = this.#createdLike(missing);
    if (created.has(missing)) return false;
    if (created.size < (mqttMaxCreatedTopics ?? MAX_CREATED_TOPICS)) {
      created.add(missing);
      journal.write(["created", missing]);
      return false;
    }
    if (!this.#hasWarned && created.size > 0) {
      this.#hasWarned = true;
      logger.warn(
        "MQTT clients have created {count} topics (mqttMaxCreatedTopics), so {defaultTopic} takes the messages of " +
          "{missing} and of other first levels without a topic; create the topics that consumers need",
        { count: created.size, defaultTopic: mapping.defaultTopic, missing },
      );
    }
    return true;
  }

  #createdLike(topic: string): Set<string> {
    return /\d/.test(topic) ? this.#withDigit : this.#withoutDigit;
  }
}
