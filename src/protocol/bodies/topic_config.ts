// SPDX-License-Identifier: Apache-2.0
import type { Json } from "../java_json.ts";
import { asArray, asBoolean, asInteger, asObject, asText, asTextMap } from "./json_fields.ts";

/** A topic's configuration, as in `topics.json`, registrations and admin requests. [RMQ TopicConfig] */
export interface TopicConfig {
  readonly topicName: string;
  readonly readQueueNums: number;
  readonly writeQueueNums: number;
  /** Bits of `Perm`. */
  readonly perm: number;
  readonly topicFilterType: TopicFilterType;
  /** Bits of `TopicSysFlag`. */
  readonly topicSysFlag: number;
  readonly order: boolean;
  /** Such as `message.type` to `FIFO`, without the `+` or `-` prefix used in requests. */
  readonly attributes: ReadonlyMap<string, string>;
  /** Only in rmq: the id of the catalog's row that the topic comes from. */
  readonly catalogId?: string;
  /** Only in rmq: set while the topic is closed, to the permission that it had. `perm` is then 0. */
  readonly closedPerm?: number;
  /** Only in rmq: set while `readQueueNums` is higher than was asked for, because of unconsumed messages. */
  readonly wantedReadQueueNums?: number;
  /** Only in rmq: the set has purged the messages that it stored before this time. */
  readonly purgedBeforeMs?: number;
  /** Only in rmq: the readers on other sets whose offsets were deleted on this one. */
  readonly releasedReaders?: readonly string[];
  /** Only in rmq: the latest times at which a topic of ordered messages has gained write queues. */
  readonly growths?: readonly Growth[];
}

export interface Growth {
  readonly timeMs: number;
  readonly fromCount: number;
  readonly toCount: number;
}

/** Whether producers keep each message group or key of the topic in one queue. */
export function hasOrderedMessages({ order, attributes }: TopicConfig): boolean {
  return order || attributes.get("message.type") === "FIFO" || attributes.get("message.type") === "MIXED";
}

/** The template for automatically created topics. [RMQ TopicValidator.AUTO_CREATE_TOPIC_KEY_TOPIC] */
export const DEFAULT_TOPIC = "TBW102";

export type TopicFilterType = "SINGLE_TAG" | "MULTI_TAG";

/** Permissions of a topic or a broker. `PRIORITY` and beyond are never configured. [RMQ PermName] */
export const Perm = {
  /** The topic can be a template for new topics. */
  INHERIT: 1,
  WRITE: 2,
  READ: 4,
  PRIORITY: 8,
} as const;

export function isReadable(perm: number): boolean {
  return (perm & Perm.READ) !== 0;
}

export function isWritable(perm: number): boolean {
  return (perm & Perm.WRITE) !== 0;
}

export function isInheritable(perm: number): boolean {
  return (perm & Perm.INHERIT) !== 0;
}

export function isValidPerm(perm: number): boolean {
  return Number.isInteger(perm) && perm >= 0 && perm < Perm.PRIORITY;
}

/** `RWX`, with `-` for what is not allowed. */
export function permText(perm: number): string {
  return `${isReadable(perm) ? "R" : "-"}${isWritable(perm) ? "W" : "-"}${isInheritable(perm) ? "X" : "-"}`;
}

/** Whether a topic or one of its subscriptions is split over units (data centres). [RMQ TopicSysFlag] */
export const TopicSysFlag = { UNIT: 1, UNIT_SUB: 2 } as const;

export function hasUnit(topicSysFlag: number): boolean {
  return (topicSysFlag & TopicSysFlag.UNIT) !== 0;
}

export function hasUnitSub(topicSysFlag: number): boolean {
  return (topicSysFlag & TopicSysFlag.UNIT_SUB) !== 0;
}

/** Fills in Apache's defaults: 16 read and write queues, readable and writable. */
export function topicConfig(
  topicName: string,
  given: { [K in Exclude<keyof TopicConfig, "topicName">]?: TopicConfig[K] | undefined } = {},
): TopicConfig {
  return {
    topicName,
    readQueueNums: given.readQueueNums ?? 16,
    writeQueueNums: given.writeQueueNums ?? 16,
    perm: given.perm ?? Perm.READ | Perm.WRITE,
    topicFilterType: given.topicFilterType ?? "SINGLE_TAG",
    topicSysFlag: given.topicSysFlag ?? 0,
    order: given.order ?? false,
    attributes: given.attributes ?? new Map(),
  };
}

/** The value for `stringifyJson`. */
export function topicConfigToJson(config: TopicConfig): Record<string, unknown> {
  return {
    attributes: config.attributes,
    ...brokerMembersOf(config),
    ...config.growths && { growths: config.growths },
    order: config.order,
    perm: config.perm,
    readQueueNums: config.readQueueNums,
    topicFilterType: config.topicFilterType,
    topicName: config.topicName,
    topicSysFlag: config.topicSysFlag,
    writeQueueNums: config.writeQueueNums,
  };
}

/** Absent members get their defaults; `topicName` falls back to the key under which the value was found. */
export function topicConfigFromJson(value: Json | undefined, topicName = ""): TopicConfig {
  const object = asObject(value);
  const config = topicConfig(asText(object.topicName, topicName), {
    readQueueNums: asInteger(object.readQueueNums, 16),
    writeQueueNums: asInteger(object.writeQueueNums, 16),
    perm: asInteger(object.perm, Perm.READ | Perm.WRITE),
    topicFilterType: object.topicFilterType === "MULTI_TAG" ? "MULTI_TAG" : "SINGLE_TAG",
    topicSysFlag: asInteger(object.topicSysFlag, 0),
    order: asBoolean(object.order, false),
    attributes: asTextMap(object.attributes),
  });
  const growths = asArray(object.growths).map(asObject).map(({ timeMs, fromCount, toCount }) => (
    { timeMs: asInteger(timeMs, 0), fromCount: asInteger(fromCount, 0), toCount: asInteger(toCount, 0) }
  ));
  return { ...config, ...brokerMembersOf(object), ...growths.length > 0 && { growths } };
}

type BrokerMember = "catalogId" | "closedPerm" | "purgedBeforeMs" | "releasedReaders" | "wantedReadQueueNums";

/** The members that the broker sets, and that no update of the topic may name. */
export function brokerMembersOf(
  { catalogId, closedPerm, purgedBeforeMs, releasedReaders, wantedReadQueueNums }: Partial<
    Record<BrokerMember, unknown>
  > = {},
): Pick<TopicConfig, BrokerMember> {
  return {
    ...typeof catalogId === "string" && { catalogId, ...typeof closedPerm === "number" && { closedPerm } },
    ...typeof purgedBeforeMs === "number" && { purgedBeforeMs },
    ...Array.isArray(releasedReaders) &&
      { releasedReaders: releasedReaders.filter((one) => typeof one === "string") },
    ...typeof wantedReadQueueNums === "number" && { wantedReadQueueNums },
  };
}

/** The `topicConfigTable` of several bodies and of `topics.json`. Can be stringified only once. */
export function topicConfigTableToJson(
  table: Iterable<readonly [string, TopicConfig]>,
): Iterable<[string, unknown]> {
  return [...table].values().map(([topic, config]) => [topic, topicConfigToJson(config)]);
}

/** Entries that are null are left out. */
export function topicConfigTableFromJson(value: Json | undefined): Map<string, TopicConfig> {
  const table = new Map<string, TopicConfig>();
  for (const [topic, config] of Object.entries(asObject(value))) {
    if (config !== null) table.set(topic, topicConfigFromJson(config, topic));
  }
  return table;
}
