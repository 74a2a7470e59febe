// SPDX-License-Identifier: Apache-2.0
/** Routes delayed, timed and transactional messages to their destination queue. */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { MOVED_TOPIC, RECORD_MARKS } from "../../protocol/message/private_topics.ts";
import { encodeProperties, Property } from "../../protocol/message/properties.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { type Appended, type AppendKind, type MessageDraft, QueueRefusedError } from "../../store/types.ts";
import { slotTimeOf, TIMER_TOPIC, timerDraft } from "./timer_request.ts";

const logger = getLogger(["rmq", "broker"]);

export interface DueTopics {
  get(topic: string): TopicConfig | undefined;
  isSystemTopic(topic: string): boolean;
  readonly mappings?: { leadingQueueIds(topic: string): ReadonlySet<number> | undefined };
}

/**
 * Redirects a message to a readable queue if its topic has shrunk since it was sent. Apache delivers to the
 * original queue, where no consumer sees it.
 */
export function toReadQueue(topics: DueTopics, draft: MessageDraft): MessageDraft {
  const { topic, queueId } = draft;
  const led = topics.mappings?.leadingQueueIds(topic);
  if (led !== undefined) return toLedQueue(led, draft);
  const queueCount = topics.get(topic)?.readQueueNums ?? 0;
  if (queueCount === 0 || queueId < queueCount || topics.isSystemTopic(topic)) return draft;
  return { ...draft, queueId: queueId % queueCount };
}

/** Static topics reject messages that wait, but a store from Apache may have some. */
function toLedQueue(led: ReadonlySet<number>, draft: MessageDraft): MessageDraft {
  const { queueId } = draft;
  return led.has(queueId) || led.size === 0 ? draft : { ...draft, queueId: [...led][queueId % led.size] };
}

/** Has `MovedMessages` send the message on if this broker leads no queue of its static topic. */
export function unlessMoved(topics: DueTopics, draft: MessageDraft): MessageDraft {
  return topics.mappings?.leadingQueueIds(draft.topic)?.size === 0 ? toMoved(draft) : draft;
}

export function toMoved(draft: MessageDraft): MessageDraft {
  const propertyMap = new Map(draft.propertyMap).set(Property.REAL_TOPIC, draft.topic).set(
    Property.REAL_QUEUE_ID,
    String(draft.queueId),
  );
  return {
    ...draft,
    topic: MOVED_TOPIC,
    queueId: 0,
    propertyMap,
    properties: encodeProperties(propertyMap),
    preparedTransactionOffset: RECORD_MARKS.get(MOVED_TOPIC)!,
  };
}

export interface DueMessagesOptions {
  topics: DueTopics;
  /** A slave's store forwards every message to another master anyway. */
  isSlave?: boolean;
  clock: Clock;
  settings: () => Pick<BrokerSettings, "timersEnabled" | "timerPrecisionMs">;
}

/** How long a queue that can't be opened blocks delivery. The cause, such as EMFILE, may be transient. */
const MAX_BLOCK_MS = 10_000;
/** Interval between attempts to open a failing queue: each attempt may be slow. */
const TRY_INTERVAL_MS = 10_000;
/**
 * Messages are deferred for as long as their queue has been failing, within these bounds. The backoff matters
 * because each retry stores the whole growing backlog again.
 */
const MIN_DEFER_MS = 60_000;
const MAX_DEFER_MS = 3_600_000;
const MAX_FAILING = 1000;

interface FailingQueue {
  readonly sinceMs: number;
  triedMs: number;
  reason: QueueRefusedError;
  /** The queue's messages are being deferred, so it does not block other queues. */
  isDeferred: boolean;
  /** Whether the blockage has been logged. */
  isLogged: boolean;
}

/**
 * Stores delayed and timed messages when they are due. A queue that can't be opened (a bad sector, or no
 * space for its first file) must not block other queues, so its messages are deferred as timed messages.
 */
export class DueMessages {
  readonly #options: DueMessagesOptions;
  readonly #failing = new Map<string, FailingQueue>();
  /** When `#failing` last became non-empty. */
  #failingSinceMs = 0;

  constructor(options: DueMessagesOptions) {
    this.#options = options;
  }

  /**
   * A due message was acknowledged, so it is stored although sends have stopped.
   * @throws StoreRefusedError, MessageIllegalError
   */
  append(store: Pick<MessageStore, "append">, given: MessageDraft, kind: AppendKind = "copy"): Appended {
    const { topics, clock, settings } = this.#options;
    const draft = toReadQueue(topics, given);
    const queue = this.#failing.size === 0 ? undefined : queueOf(draft);
    const failing = queue === undefined ? undefined : this.#failing.get(queue);
    if (failing?.isDeferred && clock.monotonicMs() - failing.triedMs < TRY_INTERVAL_MS) {
      return this.#defer(store, draft, failing);
    }
    try {
      const appended = store.append(this.#options.isSlave ? draft : unlessMoved(topics, draft), kind);
      if (failing !== undefined) this.#failing.delete(queue!);
      return appended;
    } catch (error) {
      if (!(error instanceof QueueRefusedError)) throw error;
      const noted = this.#recordFailure(draft, error);
      if (clock.monotonicMs() - this.#failingSinceMs < MAX_BLOCK_MS) throw error;
      const mayWait = draft.topic !== TIMER_TOPIC && settings().timersEnabled;
      return mayWait ? this.#defer(store, draft, noted) : blockDelivery(draft, noted);
    }
  }

  #recordFailure(draft: MessageDraft, reason: QueueRefusedError): FailingQueue {
    const queue = queueOf(draft);
    const nowMs = this.#options.clock.monotonicMs();
    let failing = this.#failing.get(queue);
    if (failing === undefined) {
      if (this.#failing.size === 0) this.#failingSinceMs = nowMs;
      failing = { sinceMs: nowMs, triedMs: nowMs, reason, isDeferred: false, isLogged: false };
      this.#failing.set(queue, failing);
      if (this.#failing.size > MAX_FAILING) this.#failing.delete(this.#failing.keys().next().value!);
    }
    failing.triedMs = nowMs;
    failing.reason = reason;
    return failing;
  }

  /** @throws QueueRefusedError if the timer topic rejects the message too */
  #defer(
    store: Pick<MessageStore, "append">,
    draft: MessageDraft,
    failing: FailingQueue,
  ): Appended {
    const { clock, settings } = this.#options;
    const { sinceMs, reason } = failing;
    const delayMs = Math.min(Math.max(MIN_DEFER_MS, clock.monotonicMs() - sinceMs), MAX_DEFER_MS);
    const slotTimeMs = slotTimeOf(clock.nowMs() + delayMs, settings().timerPrecisionMs);
    let appended: Appended;
    try {
      appended = store.append(timerDraft(draft, slotTimeMs));
    } catch {
      return blockDelivery(draft, failing);
    }
    if (failing.isDeferred) return appended;
    failing.isDeferred = true;
    const { topic, queueId } = draft;
    logger.error(
      "{topic}, queue {queueId}: due messages are retried with a backoff of 1 to 60 minutes: {reason}",
      { topic, queueId, reason },
    );
    return appended;
  }
}

/**
 * Logs the blockage here, because callers leave rejections for the store to log. @throws QueueRefusedError
 */
function blockDelivery({ topic, queueId }: MessageDraft, failing: FailingQueue): never {
  const { reason } = failing;
  if (!failing.isLogged) {
    logger.error(
      "{topic}, queue {queueId}: a due message can't be stored and blocks later ones: {reason}",
      { topic, queueId, reason },
    );
  }
  failing.isLogged = true;
  throw reason;
}

function queueOf({ topic, queueId }: MessageDraft): string {
  return `${queueId}@${topic}`;
}
