// SPDX-License-Identifier: Apache-2.0
/** The rules of a send. They turn a request into the records to store, and store nothing. */
import type { Clock } from "../../base/loop/clock.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { decodeBatch, MAX_BATCH_MESSAGES } from "../../protocol/batch_body.ts";
import { isClosedByMirror, MIRROR_CLOSED } from "../../protocol/bodies/mirror.ts";
import { Perm } from "../../protocol/bodies/topic_config.ts";
import type { SendRequest } from "../../protocol/headers/send.ts";
import { createUniqueKey } from "../../protocol/message/message_id.ts";
import {
  appendProperty,
  encodeProperties,
  joinProperties,
  parseProperties,
  Property,
  removeProperty,
} from "../../protocol/message/properties.ts";
import { dlqTopicOf, isRetryTopic, normalTopicOf, RETRY_PREFIX } from "../../protocol/message/retry_topic.ts";
import { SysFlag, TRANSACTION_MASK } from "../../protocol/message/sys_flag.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { requireTopicName } from "../../protocol/topic_name.ts";
import { Version } from "../../protocol/version.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { MessageDraft, StoredHost } from "../../store/types.ts";
import type { Groups } from "../groups/groups.ts";
import { withDelay } from "../schedule/delay_levels.ts";
import type { MessageKind } from "../stats/statistics.ts";
import { isHalf, toHalf } from "../transactions/half.ts";
import { illegal, requireCompactable, requirePlain, requireSupportedKind } from "./draft_rules.ts";
import { hasInapplicablePriority } from "./priority.ts";
import { withLiteDispatch } from "./lite_dispatch.ts";
import { fittedDeadLetter } from "./property_room.ts";
import { SendStamp, type StampSettings } from "./send_stamp.ts";
import { SendTarget, type TargetSettings, type TargetTopics } from "./send_target.ts";
import { requireAliveWhenDue, withSentExpiry } from "../retention/expiry.ts";
import { requestedTimeOf } from "../schedule/timer_request.ts";

export interface CheckOptions {
  store: Pick<MessageStore, "lightQueueProblem">;
  topics: TargetTopics;
  groups: Pick<Groups, "find">;
  /** Whether a member of the group holds a queue lock, which marks the group as ordered. */
  hasLocks: (group: string) => boolean;
  statistics: { onDeadLetter(topic: string, group: string): void };
  clock: Clock;
  /** The advertised address, as stored in messages and message ids. */
  storeHost: StoredHost;
  clusterName: string;
  delayLevelCount: number;
  /** Redirects a timed message to the timer topic. @throws ResponseError if its time is not allowed */
  timed: (draft: MessageDraft) => MessageDraft;
  settings: () => SendSettings;
}

export type SendSettings =
  & TargetSettings
  & StampSettings
  & Pick<
    BrokerSettings,
    | "maxMessageBytes"
    | "delayLevelsMs"
    | "rejectTransactions"
    | "multiDispatch"
    | "maxLiteTopicLength"
    | "reportsLightQueueQuota"
  >
  & Partial<Pick<BrokerSettings, "compaction">>;

export interface CheckedSend {
  /** A message that must wait has the topic in which it waits. */
  readonly draft: MessageDraft;
  /** The queue that the message is for. */
  readonly queueId: number;
  readonly isNewTopic: boolean;
  readonly kind: MessageKind;
  /** The topic whose statistics count the message. */
  readonly countedTopic: string;
}

export interface CheckedBatch extends Pick<CheckedSend, "queueId" | "isNewTopic"> {
  readonly drafts: readonly MessageDraft[];
  /** Set if the queue stores this record in place of `drafts`. */
  readonly oneRecord: MessageDraft | undefined;
  /** The properties of the batch itself. */
  readonly outer: ReadonlyMap<string, string>;
}

/** The `maxReconsumeTimes` of a message that an acting master passes on. It has no retry limit, and no sender to refuse. */
export const ALREADY_ACCEPTED = 0x7fffffff;

const MAX_BATCH_TOPIC_LENGTH = 127;
/** The count is stored as a Java short. */
const MAX_INNER_MESSAGES = 0x7fff;

/** Properties that the broker sets, or that belong to an earlier delivery of the message. */
const NOT_FROM_SENDERS = [Property.POP_CK, Property.MSG_REGION, Property.TRACE_ON, Property.CLUSTER];

/** A missing topic is created if the send allows that. Every method throws ResponseError. */
export class SendCheck {
  #options: CheckOptions;
  #target: SendTarget;
  #stamp: SendStamp | undefined;

  constructor(options: CheckOptions) {
    this.#options = options;
    this.#target = new SendTarget(options);
  }

  one(given: SendRequest, body: Uint8Array, bornHost: StoredHost, clientVersion: number): CheckedSend {
    requireBody(body);
    if (given.maxReconsumeTimes !== ALREADY_ACCEPTED) this.#requireOpen(given.topic);
    const propertyMap = parseProperties(given.properties);
    const send = withLiteDispatch(this.#options, given, propertyMap);
    const { queueId, isNewTopic, isCompacted } = this.#target.of(send, propertyMap);
    const { multiDispatch } = this.#options.settings();
    requireSupportedKind(send.sysFlag, send.reconsumeTimes, propertyMap, multiDispatch);
    const lightQueues = propertyMap.get(Property.INNER_MULTI_DISPATCH);
    if (lightQueues !== undefined) {
      this.#requireLightQueues(lightQueues, send.properties.length, propertyMap.has(Property.LITE_TOPIC));
    }
    let draft = this.#draft(bornHost, send, queueId, body, propertyMap);
    if (isCompacted) requireCompactable(draft, this.#options.settings().compaction);
    if (isRetryTopic(send.topic)) draft = this.#checkRetry(draft, send, clientVersion);
    else if (send.maxReconsumeTimes !== ALREADY_ACCEPTED) this.#requireDeliverable(draft);
    const isTransactional = isHalf(send.reconsumeTimes, propertyMap);
    if (isTransactional) draft = this.#half(draft);
    else draft = this.#options.timed(withDelay(draft, this.#options.delayLevelCount));
    if (draft.topic !== send.topic) this.#target.requireMayWait(send.topic);
    const kind = isTransactional ? "transaction" : kindOf(draft.propertyMap);
    return { draft, queueId, isNewTopic, kind, countedTopic: isTransactional ? draft.topic : send.topic };
  }

  batch(send: SendRequest, body: Uint8Array, bornHost: StoredHost): CheckedBatch {
    requireBody(body);
    const { topic } = send;
    this.#requireOpen(topic);
    const { maxMessageBytes } = this.#options.settings();
    if (body.length > maxMessageBytes) {
      throw illegal(`the batch has ${body.length} bytes, at most ${maxMessageBytes} are allowed`);
    }
    if (topic.length > MAX_BATCH_TOPIC_LENGTH) {
      requireTopicName(topic);
      throw illegal(`the topic of a batch is longer than ${MAX_BATCH_TOPIC_LENGTH} characters`);
    }
    if (isRetryTopic(topic)) throw illegal("a batch can't be sent to a retry topic");
    const { queueId, isNewTopic, holdsBatches, isCompacted } = this.#target.of(send);
    const outer = parseProperties(send.properties);
    requireSupportedKind(send.sysFlag, send.reconsumeTimes, outer);
    requirePlain(outer);
    const parts = decodeBatch(body, MAX_BATCH_MESSAGES + 1);
    if (parts.length > MAX_BATCH_MESSAGES) throw illegal(`a batch may have ${MAX_BATCH_MESSAGES} messages`);
    const drafts = parts.map((part) => {
      const propertyMap = parseProperties(part.properties);
      requireSupportedKind(send.sysFlag, send.reconsumeTimes, propertyMap);
      requirePlain(propertyMap);
      const draft = this.#plainDraft(bornHost, send, queueId, part.body, part.properties, propertyMap);
      draft.flag = part.flag;
      if (isCompacted) requireCompactable(draft, this.#options.settings().compaction);
      return draft;
    });
    if (drafts.length === 0) throw illegal("the batch holds no message");
    const batchId = outer.get(Property.UNIQ_KEY);
    const isOneRecord = holdsBatches && batchId !== undefined;
    if (isOneRecord && drafts.length > MAX_INNER_MESSAGES) {
      throw illegal(`the batch holds ${drafts.length} messages, at most ${MAX_INNER_MESSAGES} are allowed`);
    }
    if (
      isOneRecord && drafts.some(({ propertyMap }) => Number(propertyMap.get(Property.EXPIRES_AT_MS)) > 0)
    ) {
      throw illegal("messages of a batch that is stored as one record can't have a time to live");
    }
    const oneRecord = isOneRecord ? this.#innerBatch(bornHost, send, queueId, body, outer) : undefined;
    return { drafts, oneRecord, outer, queueId, isNewTopic };
  }

  /** @throws ResponseError NO_PERMISSION */
  #requireOpen(topic: string): void {
    const config = this.#options.topics.get(topic);
    if (config === undefined || !isClosedByMirror(config)) return;
    throw new ResponseError(
      ResponseCode.NO_PERMISSION,
      `the topic ${topic} is mirrored, and takes sends only on the other cluster (${MIRROR_CLOSED})`,
    );
  }

  /** @throws ResponseError MESSAGE_ILLEGAL */
  #requireDeliverable(draft: MessageDraft): void {
    if ((draft.sysFlag & SysFlag.EXPIRES) === 0) return;
    const nowMs = this.#options.clock.nowMs();
    requireAliveWhenDue(draft, nowMs, requestedTimeOf(draft, nowMs, this.#options.settings().delayLevelsMs));
  }

  /** @throws ResponseError MESSAGE_ILLEGAL, LMQ_QUOTA_EXCEEDED */
  #requireLightQueues(names: string, propertiesLength: number, isLite: boolean): void {
    const problem = this.#options.store.lightQueueProblem(names, propertiesLength);
    if (problem === undefined) return;
    const isQuota = problem.isQuota &&
      (isLite || this.#options.settings().reportsLightQueueQuota);
    throw isQuota ? new ResponseError(ResponseCode.LMQ_QUOTA_EXCEEDED, problem.text) : illegal(problem.text);
  }

  /** @throws ResponseError if transactions are disabled or the message is invalid */
  #half(draft: MessageDraft): MessageDraft {
    if (this.#options.settings().rejectTransactions) {
      throw new ResponseError(
        ResponseCode.NO_PERMISSION,
        "the broker does not accept transactional messages (rejectTransactionMessage)",
      );
    }
    if (!draft.propertyMap.has(Property.PRODUCER_GROUP)) {
      throw illegal("a transactional message needs the property PGROUP, the producer group to check");
    }
    // The delay starts at the commit, but an invalid delivery time is rejected now.
    this.#options.timed(withDelay(draft, this.#options.delayLevelCount));
    return toHalf(draft);
  }

  /** The batch as one record. Its messages stay as they were sent, without added properties. */
  #innerBatch(
    bornHost: StoredHost,
    send: SendRequest,
    queueId: number,
    body: Uint8Array,
    outer: Map<string, string>,
  ): MessageDraft {
    for (const name of NOT_FROM_SENDERS) outer.delete(name);
    outer.delete(Property.INNER_BASE);
    for (const [name, value] of this.#stampNow().properties) outer.set(name, value);
    return this.#plainDraft(bornHost, send, queueId, body, encodeProperties(outer), outer);
  }

  /** Redirects a message for a retry topic to the dead-letter topic once its retries are used up. */
  #checkRetry(draft: MessageDraft, send: SendRequest, version: number): MessageDraft {
    // A dead letter that returns to its pop retry topic, whose name is not that of a group.
    const origin = send.reconsumeTimes === 0 ? draft.propertyMap.get(Property.ORIGIN_GROUP) : undefined;
    if (origin !== undefined && normalTopicOf(send.topic, origin) !== send.topic) return draft;
    const groupName = send.topic.slice(RETRY_PREFIX.length);
    const group = this.#options.groups.find(groupName);
    if (group === undefined) {
      throw new ResponseError(
        ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST,
        `subscription group not exist, ${groupName}`,
      );
    }
    const max = version >= Version.V3_4_9 && send.maxReconsumeTimes !== undefined
      ? send.maxReconsumeTimes
      : group.retryMaxTimes;
    // Consumers state their retry count. A message without one is a dead letter being resent to the group.
    const isRetry = send.reconsumeTimes > 0 || send.maxReconsumeTimes !== undefined;
    if (send.reconsumeTimes <= max && !(isRetry && this.#options.hasLocks(groupName))) return draft;
    const topic = dlqTopicOf(groupName);
    const config = this.#options.topics.createForSendBack(topic, {
      queueCount: 1,
      perm: Perm.READ | Perm.WRITE,
    });
    if (config === undefined) {
      throw new ResponseError(ResponseCode.SYSTEM_ERROR, `cannot create the topic ${topic}`);
    }
    this.#options.statistics.onDeadLetter(send.topic, groupName);
    const propertyMap = new Map(draft.propertyMap);
    propertyMap.delete(Property.DELAY);
    return fittedDeadLetter({
      ...draft,
      topic,
      queueId: 0,
      propertyMap,
      properties: encodeProperties(propertyMap),
    });
  }

  #draft(
    bornHost: StoredHost,
    send: SendRequest,
    queueId: number,
    body: Uint8Array,
    propertyMap: Map<string, string>,
  ): MessageDraft {
    let { properties } = send;
    for (const name of NOT_FROM_SENDERS) {
      if (propertyMap.delete(name)) properties = removeProperty(properties, name);
    }
    if (propertyMap.has(Property.PRIORITY) && hasInapplicablePriority(propertyMap)) {
      propertyMap.delete(Property.PRIORITY);
      properties = removeProperty(properties, Property.PRIORITY);
    }
    const stamp = this.#stampNow();
    for (const [name, value] of stamp.properties) propertyMap.set(name, value);
    properties = joinProperties(properties, stamp.text);
    if (!propertyMap.has(Property.UNIQ_KEY)) {
      const key = createUniqueKey(this.#options.storeHost.ip, this.#options.clock.nowMs());
      propertyMap.set(Property.UNIQ_KEY, key);
      properties = appendProperty(properties, Property.UNIQ_KEY, key);
    }
    return this.#plainDraft(bornHost, send, queueId, body, properties, propertyMap);
  }

  #stampNow(): SendStamp {
    const settings = this.#options.settings();
    if (this.#stamp?.settings !== settings) this.#stamp = new SendStamp(settings, this.#options.clusterName);
    return this.#stamp;
  }

  #plainDraft(
    bornHost: StoredHost,
    send: SendRequest,
    queueId: number,
    body: Uint8Array,
    properties: string,
    propertyMap: ReadonlyMap<string, string>,
  ): MessageDraft {
    const draft = {
      topic: send.topic,
      queueId,
      flag: send.flag,
      sysFlag: send.sysFlag & ~(TRANSACTION_MASK | SysFlag.MULTI_TAGS | SysFlag.EXPIRES),
      bornTimestampMs: send.bornTimestamp,
      bornHost,
      storeHost: this.#options.storeHost,
      reconsumeTimes: send.reconsumeTimes,
      preparedTransactionOffset: 0,
      body,
      properties,
      propertyMap,
    };
    return withSentExpiry(draft, this.#options.clock);
  }
}

/** Apache 5.x rejects an empty body with this code. */
function requireBody(body: Uint8Array): void {
  if (body.length === 0) throw new ResponseError(ResponseCode.SYSTEM_ERROR, "the message has no body");
}

function kindOf(properties: ReadonlyMap<string, string>): MessageKind {
  if (properties.has(Property.SHARDING_KEY)) return "fifo";
  return properties.has(Property.REAL_TOPIC) ? "delay" : "normal";
}
