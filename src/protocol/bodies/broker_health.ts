// SPDX-License-Identifier: Apache-2.0
/** GET_BROKER_HEALTH, only in rmq: what a send or a receive would meet at one broker. */
import { parseJsonObject } from "../java_json.ts";
import { DELIVERY, deliveryOf } from "../broadcast.ts";
import { asArray, asInteger, asObject, asText, asTextMap } from "./json_fields.ts";
import { decodeSlaveProblem, type SlaveProblem } from "./slave_problem.ts";
import type { GroupConfig } from "./subscription_group.ts";

const OBSTACLE_CAUSES = [
  "diskFull",
  /** A write or a sync has failed. */
  "diskFailed",
  "diskHangs",
  /** Another broker has become master. */
  "replaced",
  "tooFewSlaves",
  "accessLease",
  /** A slave of a controlled set could not take over. */
  "notInSync",
] as const;

/** Why a broker is not ready. */
export interface Obstacle {
  readonly cause: typeof OBSTACLE_CAUSES[number];
  readonly text: string;
  /** For `tooFewSlaves`, so that tools can tell it in their own language. */
  readonly slaveProblem?: SlaveProblem | undefined;
}

const SYMPTOM_KINDS = [
  /** Messages wait, and consumption is disabled. */
  "paused",
  /** Messages wait and no consumer is connected, for less than `groupStallTime`. */
  "unattended",
  /** Like `unattended`, for longer. */
  "absent",
  /** Consumers are connected, but a queue has not moved for `groupStallTime`. */
  "stalled",
  /** The group moves, but its backlog is large and old. */
  "late",
  "nearExpiry",
  /** Offline MQTT sessions. The symptom names the one with the oldest message, and counts the sessions. */
  "sessionsNearExpiry",
  "expired",
  "deletedForSpace",
  /** Like `expired` and `deletedForSpace`, for all MQTT sessions together. */
  "sessionsMissed",
  /** The filter has matched none of many messages. */
  "filtersAll",
  "subscriptionsDiffer",
  /** The group subscribes to a topic that this broker lacks. Other brokers may have it. */
  "unknownTopic",
  "deadLetters",
] as const;

/** A group is late by size and age of its backlog. Judged by growth, the warning would flicker with the load. */
export const LATE_MESSAGES = 1000;

/** Among symptoms whose ages differ by less, the first is named, so that a finding does not change with each check. */
export const SIMILAR_MS = 15_000;

export type SymptomKind = typeof SYMPTOM_KINDS[number];

/** Something that is wrong with a consumer group at one broker. */
export interface GroupSymptom {
  readonly kind: SymptomKind;
  readonly group: string;
  /** Empty if it concerns the whole group. */
  readonly topic: string;
  /** The messages concerned. */
  readonly count: number;
  /** How long it has lasted; for a backlog, the age of its oldest message; for a loss, the time since. */
  readonly ageMs: number;
  /** The filter, or the subscriptions that differ. */
  readonly detail?: string | undefined;
  /** The retention of the topic whose backlog is about to expire. */
  readonly retentionMs?: number | undefined;
}

export interface BrokerHealth {
  readonly obstacle: Obstacle | undefined;
  /** Why a slave does not follow, or a member can't fill its role. */
  readonly roleProblem: string | undefined;
  readonly otherMasterCount: number;
  readonly certificateExpiryMs: number | undefined;
  readonly pausedMqttSubscriptions: number;
  /** Undefined if messages are kept forever. */
  readonly retentionMs: number | undefined;
  /** Keys on which all brokers of a cluster must agree, and further ones on which those of a set must. */
  readonly clusterSettings: ReadonlyMap<string, string>;
  readonly setSettings: ReadonlyMap<string, string>;
  readonly symptoms: readonly GroupSymptom[];
}

/** Leaves out what only later versions know. @throws MalformedError if it is not a JSON object */
export function decodeBrokerHealth(body: Uint8Array | null): BrokerHealth {
  const object = parseJsonObject(body);
  const obstacle = asObject(object.obstacle);
  const cause = OBSTACLE_CAUSES.find((known) => known === obstacle.cause);
  const symptoms = asArray(object.symptoms).flatMap((item): GroupSymptom[] => {
    const { kind: name, group, topic, count, ageMs, detail, retentionMs } = asObject(item);
    const kind = SYMPTOM_KINDS.find((known) => known === name);
    return kind === undefined ? [] : [{
      kind,
      group: asText(group, ""),
      topic: asText(topic, ""),
      count: asInteger(count, 0),
      ageMs: asInteger(ageMs, 0),
      detail: asText(detail),
      ...retentionMs !== undefined && { retentionMs: asInteger(retentionMs, 0) },
    }];
  });
  return {
    obstacle: cause &&
      { cause, text: asText(obstacle.text, ""), slaveProblem: decodeSlaveProblem(obstacle.slaveProblem) },
    roleProblem: asText(object.roleProblem),
    otherMasterCount: asInteger(object.otherMasterCount, 0),
    certificateExpiryMs: asInteger(object.certificateExpiryMs, 0) || undefined,
    pausedMqttSubscriptions: asInteger(object.pausedMqttSubscriptions, 0),
    retentionMs: object.retentionMs === undefined ? undefined : asInteger(object.retentionMs, 0),
    clusterSettings: asTextMap(object.clusterSettings),
    setSettings: asTextMap(object.setSettings),
    symptoms,
  };
}

/** What consumers notice of a group's definition, so that all masters must agree on it. */
export function agreedDefinition(config: GroupConfig): ReadonlyMap<string, string> {
  const keys = ["consumeEnable", "consumeMessageOrderly", "consumeBroadcastEnable", "retryMaxTimes"] as const;
  return new Map<string, string>(keys.map((key) => [key, String(config[key])])).set(
    DELIVERY,
    deliveryOf(config),
  );
}
