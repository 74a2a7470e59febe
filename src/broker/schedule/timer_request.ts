// SPDX-License-Identifier: Apache-2.0
/**
 * Timed messages wait in the topic `rmq_sys_wheel_timer`. Their destination and due time are saved in their
 * properties. [RMQ HookUtils.transformTimerMessage]
 */
import { encodeProperties, Property } from "../../protocol/message/properties.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { MessageDraft } from "../../store/types.ts";
import { delayLevelOf } from "./delay_levels.ts";
import { SystemTopic } from "../../protocol/topic_name.ts";

export const TIMER_TOPIC = SystemTopic.WHEEL_TIMER;

export interface TimerRules {
  readonly timersEnabled: boolean;
  readonly timerPrecisionMs: number;
  readonly timerMaxDelayMs: number;
  /** Flow control starts when a slot holds more messages than this. */
  readonly timerSlotMaxMessages: number;
}

/**
 * Redirects a timed message to the timer topic. A time in the past means immediate delivery.
 * @param countAt the number of messages in a slot
 * @throws ResponseError with Apache's code and remark if the message is rejected
 */
export function withTimer(
  draft: MessageDraft,
  nowMs: number,
  rules: TimerRules,
  countAt: (timeMs: number) => number,
): MessageDraft {
  if (!rules.timersEnabled) {
    throw new ResponseError(
      ResponseCode.SYSTEM_ERROR,
      "accurate timer message is not enabled, timerWheelEnable is false",
    );
  }
  const deliverMs = deliveryTimeOf(draft.propertyMap, nowMs);
  if (Number.isNaN(deliverMs)) throw illegal(rules);
  if (deliverMs <= nowMs) {
    if (draft.propertyMap.has(Property.TIMER_DEL_UNIQKEY)) throw illegal(rules);
    return draft;
  }
  if (deliverMs - nowMs > rules.timerMaxDelayMs) throw illegal(rules);
  const slotTimeMs = slotTimeOf(deliverMs, rules.timerPrecisionMs);
  if (isCongested(countAt(slotTimeMs), rules.timerSlotMaxMessages)) throw congested(rules);
  return timerDraft(draft, slotTimeMs);
}

/** The draft for the timer topic. `slotTimeMs` must be a multiple of the wheel's precision. */
export function timerDraft(draft: MessageDraft, slotTimeMs: number): MessageDraft {
  const propertyMap = new Map(draft.propertyMap);
  propertyMap.set(Property.TIMER_OUT_MS, String(slotTimeMs));
  propertyMap.set(Property.REAL_TOPIC, draft.topic);
  propertyMap.set(Property.REAL_QUEUE_ID, String(draft.queueId));
  return { ...draft, topic: TIMER_TOPIC, queueId: 0, propertyMap, properties: encodeProperties(propertyMap) };
}

/** The last slot that starts before `deliverMs`. A slot is delivered when it ends, so never early. */
export function slotTimeOf(deliverMs: number, precisionMs: number): number {
  const rest = deliverMs % precisionMs;
  return deliverMs - (rest === 0 ? precisionMs : rest);
}

/** Whether a message needs a timer. A delay level takes precedence, and a message is timed only once. */
export function isTimed({ topic, propertyMap }: MessageDraft): boolean {
  const asks = propertyMap.has(Property.TIMER_DELIVER_MS) || propertyMap.has(Property.TIMER_DELAY_MS) ||
    propertyMap.has(Property.TIMER_DELAY_SEC);
  return asks && topic !== TIMER_TOPIC && !propertyMap.has(Property.TIMER_OUT_MS) &&
    !(delayLevelOf(propertyMap) > 0);
}

/** When a message asks to be delivered, by its delay level or its time. NaN if it asks for neither. */
export function requestedTimeOf(
  draft: MessageDraft,
  nowMs: number,
  delayLevelsMs: readonly number[],
): number {
  const level = Math.min(delayLevelOf(draft.propertyMap), delayLevelsMs.length);
  if (level > 0) return nowMs + delayLevelsMs[level - 1];
  return isTimed(draft) ? deliveryTimeOf(draft.propertyMap, nowMs) : NaN;
}

/** NaN if the property is malformed. */
function deliveryTimeOf(properties: ReadonlyMap<string, string>, nowMs: number): number {
  const seconds = properties.get(Property.TIMER_DELAY_SEC);
  if (seconds !== undefined) return nowMs + javaLong(seconds) * 1000;
  const delay = properties.get(Property.TIMER_DELAY_MS);
  if (delay !== undefined) return nowMs + javaLong(delay);
  return javaLong(properties.get(Property.TIMER_DELIVER_MS)!);
}

const LONG_LIMIT = 2n ** 63n;

function javaLong(text: string): number {
  if (!/^[+-]?[0-9]{1,30}$/.test(text)) return NaN;
  const number = Number(text);
  if (Number.isSafeInteger(number)) return number;
  const value = BigInt(text.replace("+", ""));
  return value >= -LONG_LIMIT && value < LONG_LIMIT ? Number(value) : NaN;
}

/**
 * The share of rejections grows from none at the limit to all at twice the limit. In Apache it falls over
 * that range. [RMQ isReject]
 */
function isCongested(count: number, limit: number): boolean {
  if (count <= limit) return false;
  return Math.random() < (count - limit) / limit;
}

function illegal({ timerMaxDelayMs }: TimerRules): ResponseError {
  return new ResponseError(
    ResponseCode.MESSAGE_ILLEGAL,
    `timer message illegal, the delay time should not be bigger than the max delay ${timerMaxDelayMs}ms; ` +
      "or if set del msg, the delay time should be bigger than the current time",
  );
}

function congested({ timerSlotMaxMessages: limit }: TimerRules): ResponseError {
  return new ResponseError(
    ResponseCode.SYSTEM_ERROR,
    `timer message is under flow control, max num limit is ${
      2 * limit
    } or the current value is greater than ` +
      `${limit} and less than ${2 * limit}, trigger random flow control`,
  );
}
