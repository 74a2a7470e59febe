// SPDX-License-Identifier: Apache-2.0
/**
 * CONSUMER_SEND_MSG_BACK (36): schedules a retry of a message that a consumer failed to process, or makes it a
 * dead letter after too many retries. [RMQ AbstractSendMessageProcessor.consumerSendMsgBack]
 */
import { getLogger } from "@logtape/logtape";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import type { GroupConfig } from "../../protocol/bodies/subscription_group.ts";
import { isWritable, Perm, type TopicConfig, TopicSysFlag } from "../../protocol/bodies/topic_config.ts";
import { NO_SENT_BACK_MESSAGE, type SendBackRequest, sendBackRequest } from "../../protocol/headers/send.ts";
import { parentOrSelf } from "../../protocol/lite.ts";
import { wasDeleted } from "../../protocol/message/copies.ts";
import { isIdOf, offsetMessageId } from "../../protocol/message/message_id.ts";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import {
  DEAD_LETTER_CAUSE,
  dlqTopicOf,
  isCopyTopic,
  normalTopicOf,
  retryTopicOf,
} from "../../protocol/message/retry_topic.ts";
import { SysFlag } from "../../protocol/message/sys_flag.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { Version } from "../../protocol/version.ts";
import { type Handler, LATER } from "../../remoting/request.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { draftOfRecord } from "../../store/record_draft.ts";
import type { MessageDraft, RetentionRules, StoredHost } from "../../store/types.ts";
import { type Call, encodeSuccess, type Operation, operationOf, RequestCall } from "../call.ts";
import type { Outcome } from "../durability/durability.ts";
import { mapStoreErrors, statusName } from "../durability/put_outcome.ts";
import type { Groups } from "../groups/groups.ts";
import { messageAt } from "../queue_records.ts";
import { withDelay } from "../schedule/delay_levels.ts";
import type { Statistics } from "../stats/statistics.ts";
import type { DeletedTopics } from "../topics/deleted_topics.ts";
import type { Topics } from "../topics/topics.ts";
import { fittedDeadLetter, fittedRetry } from "./property_room.ts";
import { withOriginalsExpiry } from "../retention/expiry.ts";

const logger = getLogger(["rmq", "broker"]);

export interface SendBackOptions {
  store: Pick<MessageStore, "append" | "readMessage" | "getMessages" | "compacted">;
  durability: { when(endOffset: number, mayWait: boolean, settle: (outcome: Outcome) => void): void };
  topics: Pick<Topics, "createForSendBack">;
  groups: Pick<Groups, "find">;
  statistics: Pick<Statistics, "onStored" | "onSentBack" | "onDeadLetter">;
  retentions?: Pick<RetentionRules, "msOf">;
  deletedTopics?: Pick<DeletedTopics, "ends">;
  storeHost: StoredHost;
  delayLevelCount: number;
  settings: () => Pick<BrokerSettings, "brokerPermission">;
}

/** The first retry waits at this level, each further one at the next. */
const FIRST_RETRY_LEVEL = 3;
const MAX_CAUSE_LENGTH = 1024;

export function sendBackOperation(options: SendBackOptions): Operation<SendBackRequest, void> {
  return operationOf(options, sendBack);
}

export function sendBackHandlers(operation: Operation<SendBackRequest, void>): [number, Handler][] {
  return [[RequestCode.CONSUMER_SEND_MSG_BACK, (request) => {
    const back = sendBackRequest.decode(request.fields);
    if (request.command.version < Version.V3_4_9) back.maxReconsumeTimes = undefined;
    operation(back, new RequestCall(request, encodeSuccess));
    return LATER;
  }]];
}

function sendBack(options: SendBackOptions, back: SendBackRequest, call: Call<void>): void {
  if (back.queueOffset === undefined) {
    return storeCopy(options, back, options.store.readMessage(back.offset), call);
  }
  compactedMessageOf(options, back).then((message) => storeCopy(options, back, message, call))
    .catch((error) => call.fail(error));
}

async function compactedMessageOf(
  { store }: SendBackOptions,
  { originTopic = "", queueId = 0, queueOffset = 0 }: SendBackRequest,
): Promise<MessageRecord | undefined> {
  return store.compacted.has(originTopic)
    ? await messageAt(store, originTopic, queueId, queueOffset)
    : undefined;
}

function storeCopy(
  options: SendBackOptions,
  back: SendBackRequest,
  message: MessageRecord | undefined,
  call: Call<void>,
): void {
  const group = options.groups.find(back.group);
  if (group === undefined) {
    throw new ResponseError(
      ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST,
      `subscription group not exist, ${back.group}`,
    );
  }
  if (!isWritable(options.settings().brokerPermission)) {
    throw new ResponseError(
      ResponseCode.NO_PERMISSION,
      "the broker is not writable (brokerPermission)",
    );
  }
  if (message === undefined || isOther(message, back)) {
    throw new ResponseError(ResponseCode.SYSTEM_ERROR, `${NO_SENT_BACK_MESSAGE}, ${back.offset}`);
  }
  if ((message.sysFlag & SysFlag.INNER_BATCH) !== 0) {
    // On this error the client resends the one failed message itself.
    throw new ResponseError(
      ResponseCode.SYSTEM_ERROR,
      `the message is one of a batch that is stored as one record, ${back.offset}`,
    );
  }
  const max = back.maxReconsumeTimes ?? group.retryMaxTimes;
  // Without retry queues, Apache reports success and drops the message.
  const mayRetry = message.reconsumeTimes < max && back.delayLevel >= 0 && group.retryQueueNums > 0;
  // The consumer had the message in hand when its topic was deleted.
  if (mayRetry && options.deletedTopics && wasDeleted(message, options.deletedTopics.ends)) {
    return call.answer();
  }
  const retried = mayRetry ? fittedRetry(retry(options, back, message, group)) : undefined;
  const isDead = retried === undefined;
  if (mayRetry && isDead) {
    logger.warn(
      "the message at {offset} becomes a dead letter of {group}: its properties leave no room for a retry",
      { offset: back.offset, group: back.group },
    );
  }
  const draft = retried ?? fittedDeadLetter(deadLetter(options, back, message));
  const appended = mapStoreErrors(() => options.store.append(draft, "copy"));
  options.statistics.onStored(draft.topic, 1, appended.endOffset - appended.physicalOffset);
  if (isDead) options.statistics.onDeadLetter(back.originTopic ?? message.topic, back.group);
  else options.statistics.onSentBack(back.originTopic ?? message.topic, back.group);
  options.durability.when(appended.endOffset, true, (outcome) => {
    if (outcome === "STORED") return call.answer();
    // The client then resends the message itself: a duplicate is better than a loss.
    call.fail(new ResponseError(ResponseCode.SYSTEM_ERROR, statusName(outcome)));
  });
}

/** What a dead letter needs of a broker. */
export type DeadLetterOptions = Pick<SendBackOptions, "topics" | "statistics" | "storeHost"> & {
  store: Pick<MessageStore, "append">;
};

/** Stores a dead letter of a message whose consumer has not asked for that. @throws ResponseError */
export function appendDeadLetter(
  options: DeadLetterOptions,
  { group, cause, originTopic }: { group: string; cause: string; originTopic: string },
  message: MessageRecord,
): void {
  const draft = fittedDeadLetter(deadLetter(options, { group, cause }, message));
  const appended = mapStoreErrors(() => options.store.append(draft, "copy"));
  options.statistics.onStored(draft.topic, 1, appended.endOffset - appended.physicalOffset);
  options.statistics.onDeadLetter(originTopic, group);
}

/**
 * Whether the offset holds a different message than the consumer's: a power cut or a failover may have lost
 * the end of the log. Every protocol names the message, and relies on this check. A pull consumer then resends
 * its copy itself.
 */
function isOther({ properties }: MessageRecord, { originMsgId, offset }: SendBackRequest): boolean {
  const uniqueKey = parseProperties(properties).get(Property.UNIQ_KEY);
  return !!originMsgId && !isIdOf(originMsgId, uniqueKey, offset);
}

function retry(
  options: SendBackOptions,
  back: SendBackRequest,
  message: MessageRecord,
  group: GroupConfig,
): MessageDraft {
  const topic = retryTopicOf(back.group);
  const config = ensureTopic(options, topic, group.retryQueueNums, back.unitMode);
  const level = back.delayLevel === 0 ? FIRST_RETRY_LEVEL + message.reconsumeTimes : back.delayLevel;
  const propertyMap = propertiesOf(options, message);
  propertyMap.set(Property.DELAY, String(level));
  // The group's retry queue count may have grown since the topic was created; consumers go by the topic's.
  const queueCount = Math.max(1, Math.min(group.retryQueueNums, config.readQueueNums));
  const queueId = Math.floor(Math.random() * queueCount);
  const copy = copyOf(options, message, topic, queueId, propertyMap);
  return withDelay(withOriginalsExpiry(copy, message, options.retentions), options.delayLevelCount);
}

function deadLetter(
  options: DeadLetterOptions,
  back: Pick<SendBackRequest, "group" | "cause">,
  message: MessageRecord,
): MessageDraft {
  const topic = dlqTopicOf(back.group);
  ensureTopic(options, topic, 1, false);
  const propertyMap = propertiesOf(options, message);
  propertyMap.delete(Property.DELAY);
  propertyMap.delete(Property.UNANSWERED);
  // Control characters separate properties.
  if (back.cause) {
    propertyMap.set(DEAD_LETTER_CAUSE, back.cause.slice(0, MAX_CAUSE_LENGTH).replace(/\p{Cc}/gu, " "));
  }
  return copyOf(options, message, topic, 0, propertyMap);
}

/** @throws ResponseError */
export function ensureTopic(
  options: Pick<SendBackOptions, "topics">,
  topic: string,
  queueCount: number,
  unitMode: boolean,
): TopicConfig {
  const topicSysFlag = unitMode ? TopicSysFlag.UNIT_SUB : 0;
  const config = options.topics.createForSendBack(topic, {
    queueCount,
    perm: Perm.READ | Perm.WRITE,
    topicSysFlag,
  });
  if (config === undefined) throw new ResponseError(ResponseCode.SYSTEM_ERROR, `topic[${topic}] not exist`);
  if (!isWritable(config.perm)) {
    throw new ResponseError(ResponseCode.NO_PERMISSION, `the topic[${topic}] sending message is forbidden`);
  }
  return config;
}

/** The message's properties, plus its original topic and id. */
function propertiesOf(options: DeadLetterOptions, message: MessageRecord): Map<string, string> {
  const propertyMap = parseProperties(message.properties);
  // These two decide who may read the copy, how long it lasts and where it is resent. An application that forwards
  // a message may have copied them from another.
  if (!isCopyTopic(message.topic)) propertyMap.delete(Property.ORIGIN_GROUP);
  const popGroup = propertyMap.get(Property.ORIGIN_GROUP);
  const received = popGroup === undefined ? message.topic : normalTopicOf(message.topic, popGroup);
  if (!isCopyTopic(received) || !propertyMap.has(Property.RETRY_TOPIC)) {
    propertyMap.set(Property.RETRY_TOPIC, parentOrSelf(message.topic));
  }
  if (!propertyMap.has(Property.ORIGIN_MESSAGE_ID)) {
    propertyMap.set(Property.ORIGIN_MESSAGE_ID, offsetMessageId(options.storeHost, message.physicalOffset));
  }
  return propertyMap;
}

function copyOf(
  options: DeadLetterOptions,
  message: MessageRecord,
  topic: string,
  queueId: number,
  propertyMap: Map<string, string>,
): MessageDraft {
  const draft = draftOfRecord(message, { topic, queueId }, propertyMap);
  return { ...draft, storeHost: options.storeHost, reconsumeTimes: message.reconsumeTimes + 1 };
}
