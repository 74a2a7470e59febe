// SPDX-License-Identifier: Apache-2.0
/** What the catalog's rows say about topics and groups. */
import type { GroupConfig } from "../../protocol/bodies/subscription_group.ts";
import { type TopicConfig, topicConfig } from "../../protocol/bodies/topic_config.ts";
import { spreadObstacleOf } from "../../protocol/topic_spread.ts";

export type Pairs = readonly (readonly [name: string, value: string])[];

/** The queues with which a set starts a topic. Afterwards they are the set's own business. */
export interface SetQueues
  extends Omit<TopicConfig, "topicName" | "attributes" | "catalogId" | "closedPerm"> {
  readonly set: string;
  /** Since 0.4.0. Lets other sets start these groups while this one is down. */
  readonly popStarts?: readonly GroupSince[] | undefined;
  /** Since 0.4.0. The groups for which the set keeps the topic until it is consumed, and when it first listed each. */
  readonly readers?: readonly GroupSince[] | undefined;
}

export type GroupSince = readonly [group: string, sinceMs: number];

/** Bounds a topic's row. The oldest groups are listed. */
export const MAX_GROUPS_PER_TOPIC = 1000;

export interface TopicRow {
  /** Random, so that a set can tell a recreated topic from the one whose messages it has. */
  readonly id: string;
  readonly attributes: Pairs;
  readonly sets: readonly SetQueues[];
  /** The sets that an MQTT publish has added. The topic's groups start without offsets in their queues. */
  readonly joinedSets?: readonly string[] | undefined;
}

/** Every set has the group, unless it was deleted there. */
export interface GroupRow {
  /** Random, and new with each change of `config`. */
  readonly revision: string;
  /** JSON, as in `subscriptionGroup.json`. */
  readonly config: string;
  readonly leftSets: readonly string[];
}

const TOPIC = "topic ";
const GROUP = "group ";
/** The member of a stored group that names the revision of its row. */
export const REVISION = "catalogRevision";

export const topicKey = (topic: string) => TOPIC + topic;
export const groupKey = (group: string) => GROUP + group;

export function parseKey(key: string): { isTopic: boolean; name: string } {
  const isTopic = key.startsWith(TOPIC);
  return { isTopic, name: key.slice((isTopic ? TOPIC : GROUP).length) };
}

export function parseRow<Row>(text: string | undefined): Row | undefined {
  return text === undefined ? undefined : JSON.parse(text);
}

export function queuesOf(set: string, config: TopicConfig): SetQueues {
  const { readQueueNums, writeQueueNums, perm, topicFilterType, topicSysFlag, order } = config;
  return { set, readQueueNums, writeQueueNums, perm, topicFilterType, topicSysFlag, order };
}

export function maySpread(topic: string, row: TopicRow): boolean {
  const attributes = new Map(row.attributes);
  return spreadObstacleOf(row.sets.map((queues) => topicConfig(topic, { ...queues, attributes }))) ===
    undefined;
}

export function revisionOf(config: GroupConfig | undefined): unknown {
  return config?.unknown[REVISION];
}

/** Leaves out the signed changes that `attributes` already reflects, so that a request can be repeated. */
export function effectiveChanges(attributes: ReadonlyMap<string, string>, changes: Iterable<Pairs[number]>) {
  return new Map([...changes].filter(([signed, value]) => {
    const current = attributes.get(signed.slice(1));
    return signed[0] === "-" ? current !== undefined : signed[0] !== "+" || current !== value;
  }));
}
