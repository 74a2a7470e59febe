// SPDX-License-Identifier: Apache-2.0
/** Gives drafts their expiry: when a message is sent, when it is copied for a retry, and as a dead letter. */
import { encodeProperties, Property } from "../../protocol/message/properties.ts";
import { expiryOf } from "../../protocol/message/bridged_fields.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { ORIGIN_STORE_TIME } from "../../protocol/message/reserved_properties.ts";
import { isDlqTopic, isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { SysFlag } from "../../protocol/message/sys_flag.ts";
import { EXPIRY_PROPERTIES } from "../../protocol/message/time_to_live.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { MessageDraft, RetentionRules } from "../../store/types.ts";

/** Turns a time to live into a time by the broker's clock. Any other value of `TTL_MS` is the application's own. */
export function withSentExpiry(draft: MessageDraft, clock: { nowMs(): number }): MessageDraft {
  const ttlText = draft.propertyMap.get(Property.TTL_MS);
  if (ttlText !== undefined && POSITIVE_NUMBER.test(ttlText)) {
    const expiresMs = clock.nowMs() + Math.min(Number(ttlText), MAX_MS);
    const propertyMap = new Map(draft.propertyMap).set(Property.EXPIRES_AT_MS, String(expiresMs));
    propertyMap.delete(Property.TTL_MS);
    const sysFlag = draft.sysFlag | SysFlag.EXPIRES;
    return { ...draft, sysFlag, propertyMap, properties: encodeProperties(propertyMap) };
  }
  if (!EXPIRY_PROPERTIES.some((name) => draft.propertyMap.has(name))) return draft;
  return { ...draft, sysFlag: draft.sysFlag | SysFlag.EXPIRES };
}

/** @throws ResponseError MESSAGE_ILLEGAL if the message would expire while it waits for its delivery time */
export function requireAliveWhenDue(draft: MessageDraft, nowMs: number, dueMs: number): void {
  const expiresMs = expiryOf(draft.propertyMap, nowMs);
  if (!(dueMs > nowMs) || expiresMs > dueMs) return;
  throw new ResponseError(
    ResponseCode.MESSAGE_ILLEGAL,
    `the message is illegal: its time to live ends in ${
      Math.max(0, expiresMs - nowMs)
    } ms, before its delay of ` +
      `${dueMs - nowMs} ms; both count from the send`,
  );
}

/** A retry expires with its original, though it is stored later and in another topic. See `retentionEndOf`. */
export function withOriginalsExpiry(
  retry: MessageDraft,
  original: MessageRecord,
  rules: Pick<RetentionRules, "msOf"> | undefined,
): MessageDraft {
  if (isRetryTopic(original.topic)) return retry;
  const isKept = !isDlqTopic(original.topic) && rules?.msOf(original.topic) !== undefined;
  if (!isKept && !retry.propertyMap.has(ORIGIN_STORE_TIME)) return retry;
  // An application may have copied the property from another message.
  const propertyMap = new Map(retry.propertyMap).set(ORIGIN_STORE_TIME, String(original.storeTimestampMs));
  const sysFlag = retry.sysFlag | SysFlag.EXPIRES;
  return { ...retry, sysFlag, propertyMap, properties: encodeProperties(propertyMap) };
}

/** A dead letter is kept as long as its group says, and is delivered if it is resent. */
export function withoutExpiry(draft: MessageDraft): MessageDraft {
  const names = [...EXPIRY_PROPERTIES, ORIGIN_STORE_TIME];
  if (!names.some((name) => draft.propertyMap.has(name))) return draft;
  const propertyMap = new Map(draft.propertyMap);
  for (const name of names) propertyMap.delete(name);
  const sysFlag = draft.sysFlag & ~SysFlag.EXPIRES;
  return { ...draft, sysFlag, propertyMap, properties: encodeProperties(propertyMap) };
}

const POSITIVE_NUMBER = /^0*[1-9][0-9]*$/;
/** With any time of day added, it is still a safe integer. */
const MAX_MS = 2 ** 52;
