// SPDX-License-Identifier: Apache-2.0
/** LIST_PENDING_MESSAGES, only in rmq: the messages that a group has popped and not acknowledged. */
import { header, int, optional, text } from "../header.ts";
import { parseJsonObject } from "../java_json.ts";
import { asArray, asInteger, asObject, asText } from "./json_fields.ts";

export const MAX_PENDING_LISTED = 1000;

export const pendingMessagesRequest = header({
  consumerGroup: text,
  /** Includes its retry topics and lite topics. Without it, all topics. */
  topic: optional(text),
  maxCount: int,
});

export interface PendingMessage {
  /** The topic that holds it, which may be a retry topic. */
  readonly topic: string;
  readonly queueId: number;
  readonly offset: number;
  /** How often it was delivered. Suspended deliveries don't count. */
  readonly attempts: number;
  /** When its invisible time ends; undefined if it waits for a consumer, or behind its message group. */
  readonly visibleAtMs: number | undefined;
  /** In a broadcasting group, the client id of the member that it is pending for. */
  readonly member?: string | undefined;
}

export interface PendingMessages {
  /** The number of all pending messages, also those that are not listed. */
  readonly count: number;
  readonly messages: readonly PendingMessage[];
}

/** @throws MalformedError if it is not a JSON object */
export function decodePendingMessages(body: Uint8Array | null): PendingMessages {
  const object = parseJsonObject(body);
  const messages = asArray(object.messages).map((item) => {
    const { topic, queueId, offset, attempts, visibleAtMs, member } = asObject(item);
    return {
      topic: asText(topic, ""),
      queueId: asInteger(queueId, 0),
      offset: asInteger(offset, 0),
      attempts: asInteger(attempts, 0),
      visibleAtMs: visibleAtMs === undefined ? undefined : asInteger(visibleAtMs, 0),
      ...member !== undefined && { member: asText(member, "") },
    };
  });
  return { count: asInteger(object.count, 0), messages };
}
