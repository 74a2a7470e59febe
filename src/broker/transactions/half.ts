// SPDX-License-Identifier: Apache-2.0
/**
 * The forms of a transactional message. A half message waits in `RMQ_SYS_TRANS_HALF_TOPIC`, hidden from
 * consumers. A commit copies it to its real topic. Each transaction check stores it again, so that its old
 * log file can expire. After too many checks it moves to `TRANS_CHECK_MAX_TIME_TOPIC`.
 * [RMQ TransactionalMessageBridge]
 */
import { Buffer } from "node:buffer";
import {
  appendProperty,
  encodeProperties,
  parseProperties,
  Property,
} from "../../protocol/message/properties.ts";
import { measureRecord, type MessageRecord, writeRecord } from "../../protocol/message/record.ts";
import { SysFlag, TRANSACTION_MASK } from "../../protocol/message/sys_flag.ts";
import type { MessageDraft } from "../../store/types.ts";
import { delayLevelOf } from "../schedule/delay_levels.ts";
import { draftOfRecord, realPlaceOf } from "../../store/record_draft.ts";
import { SystemTopic } from "../../protocol/topic_name.ts";

export const HALF_TOPIC = SystemTopic.TRANS_HALF;
export const GIVEN_UP_TOPIC = SystemTopic.TRANS_CHECK_MAX_TIME;
/** The half topic and the op topic each have a single queue. */
export const HALF_QUEUE_ID = 0;
/** The group whose consumer offsets record how far transactions are settled. */
export const TRANSACTION_GROUP = "CID_RMQ_SYS_TRANS";

/**
 * Whether a sent message is a half message. A consumer's retry also carries TRAN_MSG, but has a delay level
 * and a reconsume count. [RMQ SendMessageProcessor.sendMessage]
 */
export function isHalf(reconsumeTimes: number, properties: ReadonlyMap<string, string>): boolean {
  const prepared = properties.get(Property.TRANSACTION_PREPARED);
  if (prepared === undefined || prepared.toLowerCase() !== "true") return false;
  return !(reconsumeTimes > 0 && delayLevelOf(properties) > 0);
}

/** Converts a draft into a half message, saving its destination in the properties. */
export function toHalf(draft: MessageDraft): MessageDraft {
  const propertyMap = new Map(draft.propertyMap);
  // With this property, a sender could pass its message off as the copy of another topic's transaction.
  propertyMap.delete(Property.TRANSACTION_PREPARED_QUEUE_OFFSET);
  const uniqueKey = propertyMap.get(Property.UNIQ_KEY);
  if (uniqueKey !== undefined) propertyMap.set(Property.TRANSACTION_ID, uniqueKey);
  propertyMap.set(Property.REAL_TOPIC, draft.topic);
  propertyMap.set(Property.REAL_QUEUE_ID, String(draft.queueId));
  return {
    ...draft,
    topic: HALF_TOPIC,
    queueId: HALF_QUEUE_ID,
    sysFlag: draft.sysFlag & ~TRANSACTION_MASK,
    propertyMap,
    properties: encodeProperties(propertyMap),
  };
}

/** A half message read back. */
export interface Half {
  readonly record: MessageRecord;
  readonly properties: ReadonlyMap<string, string>;
  readonly realTopic: string;
  readonly realQueueId: number;
  readonly producerGroup: string;
}

/** Undefined if the record has no valid destination or no producer group. */
export function halfOf(record: MessageRecord): Half | undefined {
  const properties = parseProperties(record.properties);
  const place = realPlaceOf(properties, HALF_TOPIC);
  const producerGroup = properties.get(Property.PRODUCER_GROUP);
  if (place === undefined || producerGroup === undefined) return undefined;
  return { record, properties, realTopic: place.topic, realQueueId: place.queueId, producerGroup };
}

/**
 * The committed message. It keeps all properties except the destination, because consumers derive the
 * transaction id from TRAN_MSG and UNIQ_KEY. [RMQ 5.4 EndTransactionProcessor.endMessageTransaction]
 */
export function toCommitted(half: Half): MessageDraft {
  const { record } = half;
  const propertyMap = new Map(half.properties);
  propertyMap.delete(Property.REAL_TOPIC);
  propertyMap.delete(Property.REAL_QUEUE_ID);
  return {
    ...draftOf(half),
    propertyMap,
    properties: encodeProperties(propertyMap),
    topic: half.realTopic,
    queueId: half.realQueueId,
    sysFlag: (record.sysFlag & ~TRANSACTION_MASK) | SysFlag.TRANSACTION_COMMIT,
    preparedTransactionOffset: record.physicalOffset,
  };
}

/**
 * A copy with the given check count. Even a count of 0 is stored: it marks a copy, whose store time is not
 * the transaction's start.
 */
export function toRenewed(half: Half, checkTimes: number): MessageDraft {
  const before = half.properties.get(Property.TRANSACTION_CHECK_TIMES);
  if (before === String(checkTimes)) return draftOf(half);
  const propertyMap = new Map(half.properties).set(Property.TRANSACTION_CHECK_TIMES, String(checkTimes));
  const properties = before === undefined
    ? appendProperty(half.record.properties, Property.TRANSACTION_CHECK_TIMES, String(checkTimes))
    : encodeProperties(propertyMap);
  return { ...draftOf(half), propertyMap, properties };
}

/** A copy for the topic where operators find transactions that were never decided. */
export function toGivenUp(half: Half): MessageDraft {
  return { ...draftOf(half), topic: GIVEN_UP_TOPIC, queueId: 0 };
}

export function checkTimesOf(half: Half): number {
  const text = half.properties.get(Property.TRANSACTION_CHECK_TIMES);
  if (text === undefined) return 0;
  return /^-?[0-9]{1,9}$/.test(text) ? Math.max(0, Number(text)) : 0;
}

/** The body of a transaction check: the record with its real topic and queue. */
export function recordForProducer(
  half: Half,
  draft: MessageDraft,
  place: { queueOffset: number; physicalOffset: number; storeTimestampMs: number },
): Buffer {
  const fields = { ...draft, topic: half.realTopic, queueId: half.realQueueId };
  const lengths = measureRecord(fields);
  const bytes = Buffer.alloc(lengths.totalBytes);
  writeRecord(bytes, 0, fields, lengths, place);
  return bytes;
}

/** An unchanged copy. */
export function draftOf({ record, properties }: Half): MessageDraft {
  return draftOfRecord(record, { topic: HALF_TOPIC, queueId: HALF_QUEUE_ID }, properties, record.properties);
}
