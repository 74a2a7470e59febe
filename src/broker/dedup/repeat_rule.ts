// SPDX-License-Identifier: Apache-2.0
/**
 * When a send repeats a stored message. The unique key alone does not tell: producers reuse and forward message
 * objects, and some clients' keys collide. In doubt, a send is no repeat.
 */
import { Buffer } from "node:buffer";
import { DEDUP_KEY } from "../../protocol/dedup.ts";
import { Property } from "../../protocol/message/properties.ts";
import { MqttProperty, TRACE_CONTEXT } from "../../protocol/message/reserved_properties.ts";
import { TRANSACTION_MASK } from "../../protocol/message/sys_flag.ts";
import { isDelayTopic } from "../../protocol/topic_rules.ts";
import { realPlaceOf } from "../../store/record_draft.ts";
import type { MessageDraft } from "../../store/types.ts";
import { delayLevelOf } from "../schedule/delay_levels.ts";
import { TIMER_TOPIC } from "../schedule/timer_request.ts";

/** A draft, or a record with its properties parsed. */
export type ComparedMessage = Pick<
  MessageDraft,
  "topic" | "queueId" | "flag" | "sysFlag" | "body" | "propertyMap"
>;

/** Properties that may differ between two tries of one send. */
const IGNORED: ReadonlySet<string> = new Set([
  // Set by the broker.
  Property.MSG_REGION,
  Property.TRACE_ON,
  Property.CLUSTER,
  Property.CRC32,
  Property.REAL_TOPIC,
  Property.REAL_QUEUE_ID,
  Property.TIMER_OUT_MS,
  Property.EXPIRES_AT_MS,
  Property.INNER_MULTI_QUEUE_OFFSET,
  Property.INNER_NUM,
  Property.INNER_BASE,
  // Tracing hooks start a span for each try: gRPC clients, W3C, Jaeger, Zipkin, SkyWalking.
  TRACE_CONTEXT,
  ..."traceparent tracestate uber-trace-id".split(" "),
  ..."b3 X-B3-TraceId X-B3-SpanId X-B3-ParentSpanId X-B3-Sampled".split(" "),
  ..."sw8 sw8-x sw8-correlation".split(" "),
]);

/**
 * These name the MQTT topic or lite topic within a topic. A `DEDUP_KEY` counts only there: the others have other
 * consumers, and its sender may have no right to them.
 */
export const KEY_SCOPE: readonly string[] = [
  MqttProperty.TOPIC,
  Property.INNER_MQTT_TOPIC,
  Property.INNER_MULTI_DISPATCH,
];

/** The topic and queue that a message is for. */
export function destinationOf(message: ComparedMessage): { topic: string; queueId: number } | undefined {
  return isDelayTopic(message.topic) ? realPlaceOf(message.propertyMap, message.topic) : message;
}

/** For a tombstone, the key of the timed message that it recalls. */
export function recalledKeyOf(
  { topic, propertyMap }: Pick<ComparedMessage, "topic" | "propertyMap">,
): string | undefined {
  return topic === TIMER_TOPIC ? propertyMap.get(Property.TIMER_DEL_UNIQKEY) : undefined;
}

/** Both must be for the same topic. */
export function isRepeat(sent: ComparedMessage, stored: ComparedMessage): boolean {
  if (!isOriginal(sent) || !isOriginal(stored)) return false;
  if (sent.propertyMap.has(DEDUP_KEY)) {
    return [DEDUP_KEY, ...KEY_SCOPE].every((name) =>
      sent.propertyMap.get(name) === stored.propertyMap.get(name)
    );
  }
  return sent.flag === stored.flag && sent.propertyMap.has(Property.UNIQ_KEY) &&
    includes(sent.propertyMap, stored.propertyMap) && includes(stored.propertyMap, sent.propertyMap) &&
    Buffer.compare(sent.body, stored.body) === 0;
}

/** False for recalls, for all parts of a transaction, and for the broker's copies of waiting messages. */
function isOriginal({ topic, sysFlag, propertyMap }: ComparedMessage): boolean {
  if ((sysFlag & TRANSACTION_MASK) !== 0 || propertyMap.has(Property.TIMER_DEL_UNIQKEY)) return false;
  if (propertyMap.get(Property.TRANSACTION_PREPARED)?.toLowerCase() === "true") return false;
  if (propertyMap.has(Property.TIMER_DEQUEUE_MS)) return false;
  return isDelayTopic(topic) || !(propertyMap.has(Property.TIMER_OUT_MS) || delayLevelOf(propertyMap) > 0);
}

/** The order is ignored, because Go writes properties in another order on each try. */
function includes(all: ReadonlyMap<string, string>, some: ReadonlyMap<string, string>): boolean {
  for (const [name, value] of some) if (!IGNORED.has(name) && all.get(name) !== value) return false;
  return true;
}
