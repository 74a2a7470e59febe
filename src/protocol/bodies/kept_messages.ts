// SPDX-License-Identifier: Apache-2.0
/** Part of GET_BROKER_HEALTH: who holds how much under "keep until consumed". */
import type { Json } from "../java_json.ts";
import { asArray, asBoolean, asInteger, asObject, asText } from "./json_fields.ts";
import type { Amount } from "./topic_storage.ts";

export interface KeptBacklog extends Amount {
  readonly topic: string;
  /** Empty for open dead letters, and in a topic without groups. */
  readonly group: string;
  /** The age of the oldest message. */
  readonly ageMs: number;
  /** Whether its messages would be deleted soon, or gone already, without the setting. */
  readonly isOverdue: boolean;
}

export interface KeptMessages {
  /** The largest first. */
  readonly backlogs: readonly KeptBacklog[];
  /** When sends will be rejected if the backlogs go on growing; 0 if they are, undefined if that is not in sight. */
  readonly fullInMs: number | undefined;
}

export function keptMessagesFromJson(json: Json | undefined): KeptMessages {
  const { backlogs, fullInMs } = asObject(json);
  return {
    backlogs: asArray(backlogs).map(asObject).map((one) => ({
      topic: asText(one.topic, ""),
      group: asText(one.group, ""),
      count: asInteger(one.count, 0),
      bytes: asInteger(one.bytes, 0),
      ageMs: asInteger(one.ageMs, 0),
      isOverdue: asBoolean(one.isOverdue, false),
    })),
    fullInMs: fullInMs === undefined ? undefined : asInteger(fullInMs, 0),
  };
}
