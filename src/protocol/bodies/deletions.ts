// SPDX-License-Identifier: Apache-2.0
/** Bodies of DELETE_TOPIC_IN_BROKER_LIST and DELETE_SUBSCRIPTION_GROUP_LIST, which Apache has since 5.5.1. */
import { type Json, parseJsonObject } from "../java_json.ts";
import { ResponseCode } from "../response_code.ts";
import { ResponseError } from "../response_error.ts";
import { asBoolean, asTextList } from "./json_fields.ts";

/** Per request, because each deletion blocks the broker for a few syncs. */
const MAX_NAMES = 1000;

/** @throws MalformedError, ResponseError */
export function decodeTopicDeletions(body: Uint8Array | null): string[] {
  return namesIn(parseJsonObject(body).topicList, "topicList");
}

/** @throws MalformedError, ResponseError */
export function decodeGroupDeletions(
  body: Uint8Array | null,
): { groupNames: string[]; cleanOffset: boolean } {
  const { groupNameList, cleanOffset } = parseJsonObject(body);
  return { groupNames: namesIn(groupNameList, "groupNameList"), cleanOffset: asBoolean(cleanOffset, false) };
}

function namesIn(list: Json | undefined, member: string): string[] {
  const names = [...new Set(asTextList(list))];
  if (names.length > 0 && names.length <= MAX_NAMES) return names;
  throw new ResponseError(ResponseCode.INVALID_PARAMETER, `${member} must hold 1 to ${MAX_NAMES} names`);
}
