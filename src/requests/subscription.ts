// SPDX-License-Identifier: Apache-2.0
import {
  ALL_TAGS,
  SQL_EXPRESSION,
  type SubscriptionData,
  TAG_EXPRESSION,
} from "../protocol/bodies/subscription_data.ts";
import { javaHashCode } from "../protocol/message/java_string.ts";
import type { ReceivedMessage } from "./received_message.ts";

/** Builds a subscription from a tag or SQL92 expression. */
export function subscriptionOf(
  topic: string,
  wanted: string | { sql: string },
  subVersion: number,
): SubscriptionData {
  const isSql = typeof wanted === "object";
  const tagsSet = isSql || wanted === ALL_TAGS
    ? []
    : wanted.split("||").map((tag) => tag.trim()).filter((tag) => tag);
  return {
    topic,
    subString: isSql ? wanted.sql : wanted,
    tagsSet,
    codeSet: tagsSet.map((tag) => javaHashCode(tag)),
    subVersion,
    expressionType: isSql ? SQL_EXPRESSION : TAG_EXPRESSION,
    classFilterMode: false,
  };
}

/** Checks the tag again: brokers compare only hashes, which can collide. */
export function isWanted(message: ReceivedMessage, { tagsSet }: SubscriptionData): boolean {
  return tagsSet.length === 0 || (message.tags !== undefined && tagsSet.includes(message.tags));
}
