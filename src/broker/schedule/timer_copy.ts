// SPDX-License-Identifier: Apache-2.0
/** Builds the copies of timed messages whose slot is due. [RMQ TimerMessageStore.convert] */
import { Buffer } from "node:buffer";
import {
  encodeProperties,
  parseProperties,
  Property,
  PropertyText,
} from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { CRC_ITEM_BYTES } from "../../protocol/message/record_crc.ts";
import { MAX_PROPERTIES_BYTES, type MessageDraft } from "../../store/types.ts";
import { draftOfRecord, realPlaceOf } from "../../store/record_draft.ts";
import { TIMER_TOPIC, timerDraft } from "./timer_request.ts";

/** The enqueue time of a message that bypassed the wheel: Java's Long.MAX_VALUE. */
const NEVER = "9223372036854775807";

/** A message of the timer topic. */
export interface TimedMessage {
  record: MessageRecord;
  properties: ReadonlyMap<string, string>;
  /** Undefined if the message has no valid destination. */
  realTopic: string | undefined;
  /** For a recall, the key of the message it cancels. Recalls are not delivered. */
  deletes: string | undefined;
}

/** Undefined for a record of another topic, which means the timed message at that offset was lost. */
export function timedMessage(record: MessageRecord | undefined): TimedMessage | undefined {
  if (record === undefined || record.topic !== TIMER_TOPIC) return undefined;
  const properties = new PropertyText(record.properties);
  const realTopic = properties.get(Property.REAL_TOPIC);
  return {
    record,
    properties,
    realTopic: realTopic === TIMER_TOPIC ? undefined : realTopic,
    deletes: properties.get(Property.TIMER_DEL_UNIQKEY),
  };
}

/** A message without a valid due time is due immediately. */
export function dueTimeOf({ properties }: TimedMessage): number {
  const text = properties.get(Property.TIMER_OUT_MS) ?? "";
  return /^[0-9]{1,15}$/.test(text) ? Number(text) : 0;
}

/**
 * The copy for the destination, or undefined without one. As in Apache, it keeps the timer properties.
 * @param enqueueMs when it entered the wheel; undefined if it never did
 */
export function deliveredCopy(
  { record }: TimedMessage,
  enqueueMs: number | undefined,
  nowMs: number,
): MessageDraft | undefined {
  const properties = parseProperties(record.properties);
  const place = realPlaceOf(properties, TIMER_TOPIC);
  if (place === undefined) return undefined;
  properties.set(Property.TIMER_ENQUEUE_MS, enqueueMs === undefined ? NEVER : String(enqueueMs));
  properties.set(Property.TIMER_DEQUEUE_MS, String(nowMs));
  return copyOf(record, place, properties);
}

/** The copy that re-enters the timer topic because its due time was beyond the roll window, or to be carried. */
export function rolledCopy(
  { record }: TimedMessage,
  enqueueMs: number,
  nowMs: number,
): MessageDraft {
  const properties = parseProperties(record.properties);
  const rollTimes = Number(properties.get(Property.TIMER_ROLL_TIMES) ?? 0);
  properties.set(Property.TIMER_ENQUEUE_MS, String(enqueueMs));
  properties.set(Property.TIMER_ROLL_TIMES, String(Number.isInteger(rollTimes) ? rollTimes + 1 : 1));
  properties.set(Property.TIMER_DEQUEUE_MS, String(nowMs));
  return copyOf(record, { topic: TIMER_TOPIC, queueId: 0 }, properties);
}

/** Lets a delayed message wait in the timer topic. @param draft the copy for its destination */
export function carriedDelay(draft: MessageDraft, slotTimeMs: number, nowMs: number): MessageDraft {
  const propertyMap = new Map(draft.propertyMap);
  propertyMap.delete(Property.TIMER_DEL_UNIQKEY);
  // This tells deduplication that it is no new send.
  propertyMap.set(Property.TIMER_DEQUEUE_MS, String(nowMs));
  return timerDraft({ ...draft, propertyMap }, slotTimeMs);
}

/** A recall key for exactly one record. Unique keys repeat if a producer reuses a message object. */
export function recordKeyOf({ physicalOffset, storeTimestampMs }: MessageRecord): string {
  return `${physicalOffset}@${storeTimestampMs}`;
}

const TOMBSTONE_BODY = Buffer.from("0");

/** A recall of exactly this message. */
export function tombstoneOf({ record, properties }: TimedMessage): MessageDraft {
  const kept: string[] = [Property.REAL_TOPIC, Property.REAL_QUEUE_ID, Property.TIMER_OUT_MS];
  const propertyMap = new Map([...properties].filter(([name]) => kept.includes(name)));
  propertyMap.set(Property.TIMER_DEL_UNIQKEY, recordKeyOf(record));
  return { ...draftOfRecord(record, record, propertyMap), sysFlag: 0, body: TOMBSTONE_BODY };
}

/** Omits the added properties if they don't fit. */
function copyOf(
  record: MessageRecord,
  place: { topic: string; queueId: number },
  properties: ReadonlyMap<string, string>,
): MessageDraft {
  const text = encodeProperties(properties);
  if (Buffer.byteLength(text) < MAX_PROPERTIES_BYTES - CRC_ITEM_BYTES) {
    return draftOfRecord(record, place, properties, text);
  }
  return draftOfRecord(record, place, parseProperties(record.properties), record.properties);
}
