// SPDX-License-Identifier: Apache-2.0
/** A copy of a stored message that is sent anew: its properties, and the error if it is not durable. */
import { DEDUP_KEY } from "../../protocol/dedup.ts";
import { Property } from "../../protocol/message/properties.ts";
import { DEAD_LETTER_CAUSE } from "../../protocol/message/retry_topic.ts";
import { EXPIRY_PROPERTIES } from "../../protocol/message/time_to_live.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";

/** Properties that a send sets again, or that describe the earlier delivery. */
const DROPPED_PROPERTIES: ReadonlySet<string> = new Set([
  Property.UNIQ_KEY,
  DEDUP_KEY,
  Property.WAIT,
  Property.KEYS,
  Property.TAGS,
  Property.CLUSTER,
  Property.MSG_REGION,
  Property.TRACE_ON,
  Property.DELAY,
  Property.REAL_TOPIC,
  Property.REAL_QUEUE_ID,
  Property.POP_CK,
  Property.TRANSACTION_PREPARED,
  Property.TIMER_DELAY_SEC,
  Property.TIMER_DELAY_MS,
  Property.TIMER_DELIVER_MS,
  Property.TIMER_OUT_MS,
  ...EXPIRY_PROPERTIES,
  DEAD_LETTER_CAUSE,
  "RECONSUME_TIME",
  "MAX_RECONSUME_TIMES",
  "1ST_POP_TIME",
  "MIN_OFFSET",
  "MAX_OFFSET",
  "CONSUME_START_TIME",
]);

export function sendableProperties(stored: Iterable<readonly [string, string]>): Record<string, string> {
  return Object.fromEntries([...stored].filter(([name]) => !DROPPED_PROPERTIES.has(name)));
}

/** The user's properties, plus the original topic and message ID. */
export function propertiesOf(message: ReceivedMessage, isToTopic: boolean): Record<string, string> {
  const properties = sendableProperties(message.properties);
  properties[Property.ORIGIN_MESSAGE_ID] ??= message.messageId;
  if (isToTopic) delete properties[Property.RETRY_TOPIC];
  return properties;
}

/** A crash or a failover can still lose such a copy, so its original must not count as resent. */
export class UnconfirmedCopyError extends Error {
  constructor(status: string) {
    super(
      `the copy is stored, but its durability is not confirmed (${status}); ` +
        "resend it when the broker is healthy, which may deliver it twice",
    );
  }
}
