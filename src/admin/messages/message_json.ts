// SPDX-License-Identifier: Apache-2.0
/** A message as commands and the console report it. */
import { offsetMessageId } from "../../protocol/message/message_id.ts";
import { Property } from "../../protocol/message/properties.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import { formatHost, readBody } from "./message_body.ts";

export function messageJson(message: ReceivedMessage, broker: string) {
  return {
    topic: message.topic,
    broker,
    queueId: message.queueId,
    queueOffset: message.queueOffset,
    messageId: message.messageId || offsetIdOf(message),
    offsetMessageId: offsetIdOf(message),
    tags: message.tags ?? null,
    keys: message.properties.get(Property.KEYS) ?? null,
    bornMs: message.bornTimestampMs,
    bornHost: formatHost(message.bornHost),
    storedMs: message.storeTimestampMs,
    storeHost: formatHost(message.storeHost),
    reconsumeTimes: message.reconsumeTimes,
    properties: Object.fromEntries(message.properties),
    ...readBody(message),
  };
}

function offsetIdOf(message: ReceivedMessage): string {
  return offsetMessageId(message.storeHost, message.physicalOffset);
}

/** Properties that have their own line or are only noise. */
export const SHOWN_ELSEWHERE: ReadonlySet<string> = new Set([
  Property.KEYS,
  Property.TAGS,
  Property.UNIQ_KEY,
  Property.WAIT,
  Property.CLUSTER,
  Property.MSG_REGION,
  Property.TRACE_ON,
]);
