// SPDX-License-Identifier: Apache-2.0
import type { Json } from "../java_json.ts";
import { asInteger, asObject } from "./json_fields.ts";

/**
 * Maps each deleted topic to the log's end offset at its deletion. Sent to slaves as `deletedTopics` with the
 * topic table. Apache neither sends nor reads it.
 */
export function deletedTopicsFromJson(value: Json | undefined): Map<string, number> {
  return new Map(Object.entries(asObject(value)).map(([topic, end]) => [topic, asInteger(end, 0)]));
}
