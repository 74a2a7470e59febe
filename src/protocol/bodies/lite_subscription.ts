// SPDX-License-Identifier: Apache-2.0
/** The body of LITE_SUBSCRIPTION_CTL. [RMQ LiteSubscriptionCtlRequestBody, LiteSubscriptionDTO] */
import { MalformedError } from "../header.ts";
import { encodeJson, type Json, parseJsonObject } from "../java_json.ts";
import { asArray, asInteger, asObject, asText, asTextList, isObject } from "./json_fields.ts";

/** In the order of their numbers, in Java and in gRPC. */
export const LITE_ACTIONS = ["PARTIAL_ADD", "PARTIAL_REMOVE", "COMPLETE_ADD", "COMPLETE_REMOVE"] as const;
const OFFSET_TYPES = ["POLICY", "OFFSET", "TAIL_N", "TIMESTAMP"] as const;
export const OffsetPolicy = { LAST: 0, MIN: 1, MAX: 2 } as const;

/** Where the group continues in a child that a client subscribes to. */
export interface OffsetOption {
  readonly type: typeof OFFSET_TYPES[number];
  readonly value: number;
}

export interface LiteSubscriptionChange {
  /** COMPLETE_ADD replaces the client's whole set. */
  readonly action: typeof LITE_ACTIONS[number];
  readonly clientId: string;
  readonly group: string;
  /** The parent. */
  readonly topic: string;
  readonly liteTopicSet: readonly string[];
  readonly offsetOption: OffsetOption | undefined;
}

export function encodeLiteChanges(changes: readonly LiteSubscriptionChange[]): Uint8Array {
  return encodeJson({ subscriptionSet: changes });
}

/** @throws MalformedError */
export function decodeLiteChanges(body: Uint8Array | null): LiteSubscriptionChange[] {
  if (body === null) return [];
  return asArray(parseJsonObject(body).subscriptionSet).map(asObject).map((item) => ({
    action: oneOf(LITE_ACTIONS, item.action, "action"),
    clientId: asText(item.clientId, ""),
    group: asText(item.group, ""),
    topic: asText(item.topic, ""),
    liteTopicSet: asTextList(item.liteTopicSet),
    offsetOption: !isObject(item.offsetOption) ? undefined : {
      type: oneOf(OFFSET_TYPES, item.offsetOption.type, "offsetOption.type"),
      value: asInteger(item.offsetOption.value, 0),
    },
  }));
}

function oneOf<W extends string>(words: readonly W[], value: Json | undefined, name: string): W {
  const word = words.find((word) => word === value);
  if (word === undefined) throw new MalformedError(`${name} must be one of ${words.join(", ")}`);
  return word;
}
