// SPDX-License-Identifier: Apache-2.0
/** A group's members: the response to GET_CONSUMER_LIST_BY_GROUP, `{"consumerIdList":["id",…]}`. */
import { encodeJson, parseJsonObject } from "../java_json.ts";
import { asTextList } from "./json_fields.ts";

export function encodeConsumerList(clientIds: readonly string[]): Uint8Array {
  return encodeJson({ consumerIdList: clientIds });
}

/** @throws MalformedError if it is not a JSON object */
export function decodeConsumerList(body: Uint8Array | null): string[] {
  return asTextList(parseJsonObject(body).consumerIdList);
}
