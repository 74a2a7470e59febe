// SPDX-License-Identifier: Apache-2.0
import type { Clock } from "../../base/loop/clock.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { isWritable, Perm, type TopicConfig, TopicSysFlag } from "../../protocol/bodies/topic_config.ts";
import { DEDUP_WINDOW } from "../../protocol/dedup.ts";
import type { SendRequest } from "../../protocol/headers/send.ts";
import { Property } from "../../protocol/message/properties.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { isForbiddenToSend, requireTopicName } from "../../protocol/topic_name.ts";
import { realPlaceOf } from "../../store/record_draft.ts";
import { TIMER_TOPIC } from "../schedule/timer_request.ts";
import { isCompacted } from "../topics/compaction.ts";
import { keepsInnerBatches } from "../topics/queue_kinds.ts";
import { closedError, type Topics } from "../topics/topics.ts";
import { isHalf } from "../transactions/half.ts";
import { illegal } from "./draft_rules.ts";
import { priorityOf } from "./priority.ts";

export type TargetTopics = Pick<Topics, "get" | "createForSend" | "createForSendBack" | "mappings">;

export type TargetSettings = Pick<BrokerSettings, "brokerPermission" | "acceptSendsFromMs">;

export interface TargetQueue {
  readonly queueId: number;
  readonly isNewTopic: boolean;
  /** Whether the queue stores a batch as one record. */
  readonly holdsBatches: boolean;
  readonly isCompacted: boolean;
}

/** @throws ResponseError NO_PERMISSION */
export function requireWritableBroker(brokerPermission: number): void {
  if (!isWritable(brokerPermission)) {
    throw new ResponseError(
      ResponseCode.NO_PERMISSION,
      "the broker is not writable (brokerPermission)",
    );
  }
}

/** Checks the permissions, topic and queue of a send. [RMQ AbstractSendMessageProcessor.msgCheck] */
export class SendTarget {
  #topics: TargetTopics;
  #clock: Clock;
  #settings: () => TargetSettings;

  constructor(options: { topics: TargetTopics; clock: Clock; settings: () => TargetSettings }) {
    this.#topics = options.topics;
    this.#clock = options.clock;
    this.#settings = options.settings;
  }

  /**
   * Selects the queue of a send, creating the topic if that is allowed.
   * @param properties omitted for a batch
   * @throws ResponseError
   */
  of(send: SendRequest, properties?: ReadonlyMap<string, string>): TargetQueue {
    const { topic } = send;
    const { brokerPermission, acceptSendsFromMs } = this.#settings();
    if (acceptSendsFromMs > this.#clock.nowMs()) {
      throw new ResponseError(
        ResponseCode.SYSTEM_ERROR,
        `the broker does not accept messages before ${new Date(acceptSendsFromMs).toISOString()}`,
      );
    }
    requireWritableBroker(brokerPermission);
    let config = this.#topics.get(topic);
    const isNewTopic = config === undefined;
    if (config === undefined || isForbiddenToSend(topic)) {
      requireTopicName(topic);
      if (isForbiddenToSend(topic)) {
        throw new ResponseError(ResponseCode.NO_PERMISSION, `sending to the topic [${topic}] is forbidden`);
      }
      config = this.#createTopic(send);
    }
    if (config.closedPerm !== undefined) throw closedError(topic);
    if (topic === TIMER_TOPIC) this.#requireRolled(properties);
    const queueCount = Math.max(config.readQueueNums, config.writeQueueNums);
    if (send.queueId >= queueCount) {
      throw new ResponseError(
        ResponseCode.INVALID_PARAMETER,
        `request queueId[${send.queueId}] is illegal: the topic ${topic} has ${queueCount} queues`,
      );
    }
    const priority = properties && priorityOf(properties);
    if ((send.queueId < 0 || priority !== undefined) && config.writeQueueNums <= 0) {
      // Apache divides by zero here, which gives the same code. [RMQ SendMessageProcessor.randomQueueId]
      throw new ResponseError(ResponseCode.SYSTEM_ERROR, `the topic ${topic} has no write queues`);
    }
    const kind = { isNewTopic, holdsBatches: keepsInnerBatches(config), isCompacted: isCompacted(config) };
    if (priority !== undefined) {
      return { queueId: this.#led(topic, Math.min(priority, config.writeQueueNums - 1)), ...kind };
    }
    const queueId = send.queueId < 0 ? Math.floor(Math.random() * config.writeQueueNums) : send.queueId;
    return { queueId: this.#led(topic, queueId, send.queueId < 0), ...kind };
  }

  /**
   * Consumers of a static topic never return to a physical queue whose logical queue has moved on.
   * @throws ResponseError NO_PERMISSION, which makes producers try another queue
   */
  #led(topic: string, queueId: number, mayChoose = false): number {
    const led = this.#topics.mappings.leadingQueueIds(topic);
    if (led === undefined || led.has(queueId)) return queueId;
    if (mayChoose && led.size > 0) return [...led][Math.floor(Math.random() * led.size)];
    throw new ResponseError(
      ResponseCode.NO_PERMISSION,
      `queue ${queueId} of the static topic ${topic} has moved`,
    );
  }

  /** A waiting message stays on this broker, even if its queue moves. @throws ResponseError MESSAGE_ILLEGAL */
  requireMayWait(topic: string): void {
    if (this.#topics.mappings.get(topic) === undefined || isRetryTopic(topic)) return;
    throw illegal(
      `the static topic ${topic} takes no delayed, timed or transactional messages, because they could not ` +
        "follow a queue that moves",
    );
  }

  /** For the fast path: whether a plain message may go to this queue of a user topic. */
  isOpen(topic: string, queueId: number): boolean {
    const { brokerPermission, acceptSendsFromMs } = this.#settings();
    if (!isWritable(brokerPermission)) return false;
    if (acceptSendsFromMs > 0 && acceptSendsFromMs > this.#clock.nowMs()) return false;
    const config = this.#topics.get(topic);
    return config !== undefined && config.closedPerm === undefined && storesPlainly(config) &&
      this.#topics.mappings.get(topic) === undefined &&
      (queueId < config.readQueueNums || queueId < config.writeQueueNums);
  }

  /**
   * An Apache acting master forwards rolled messages (due beyond its timer wheel) to the timer topic. Any other
   * send to that topic would bypass the rules of its real topic, or be lost.
   * @throws ResponseError NO_PERMISSION
   */
  #requireRolled(properties: ReadonlyMap<string, string> | undefined): void {
    const place = properties && realPlaceOf(properties, TIMER_TOPIC);
    const config = place && this.#topics.get(place.topic);
    const isRolled = config !== undefined && !isForbiddenToSend(place!.topic) &&
      place!.queueId < Math.max(config.readQueueNums, config.writeQueueNums) &&
      /^[0-9]{1,15}$/.test(properties!.get(Property.TIMER_OUT_MS) ?? "") &&
      !properties!.has(Property.DELAY) && !isHalf(0, properties!);
    if (isRolled) return;
    throw new ResponseError(
      ResponseCode.NO_PERMISSION,
      `sending to the topic [${TIMER_TOPIC}] is forbidden: send a timed message to its own topic`,
    );
  }

  #createTopic(send: SendRequest): TopicConfig {
    const { topic, defaultTopic, defaultTopicQueueNums, unitMode } = send;
    const isRetry = isRetryTopic(topic);
    const topicSysFlag = !unitMode ? 0 : isRetry ? TopicSysFlag.UNIT_SUB : TopicSysFlag.UNIT;
    const perm = Perm.READ | Perm.WRITE;
    const config = this.#topics.createForSend(topic, defaultTopic, defaultTopicQueueNums, topicSysFlag) ??
      (isRetry ? this.#topics.createForSendBack(topic, { queueCount: 1, perm, topicSysFlag }) : undefined);
    if (config !== undefined) return config;
    throw new ResponseError(
      ResponseCode.TOPIC_NOT_EXIST,
      `topic[${topic}] not exist, apply first please! See https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details.`,
    );
  }
}

/**
 * The message type restricts only gRPC producers, and the fast path knows both queue types and the window. Any
 * other attribute may change how a message is stored.
 */
function storesPlainly({ attributes }: TopicConfig): boolean {
  return attributes.size === 0 || attributes.size ===
      Number(attributes.has("message.type")) + Number(attributes.has("queue.type")) +
        Number(attributes.has(DEDUP_WINDOW));
}
