// SPDX-License-Identifier: Apache-2.0
/** GET_BROKER_HEALTH, only in rmq: what a send or a receive would meet at one broker. */
import type { Concern } from "../expectations.ts";
import { header, type HeaderOf, int, optional, text } from "../header.ts";
import { type Json, parseJsonObject } from "../java_json.ts";
import { DELIVERY, deliveryOf } from "../broadcast.ts";
import { asArray, asInteger, asObject, asText, asTextMap } from "./json_fields.ts";
import { type KeptMessages, keptMessagesFromJson } from "./kept_messages.ts";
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
  "catalog",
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
  /** In place of `stalled` and `late`, while a quota delays the group's reads. */
  "throttled",
  /** Messages wait in queues that consumers are not told of. */
  "stranded",
  /** More of its deliveries fail than is normal for it. */
  "failing",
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
  /** Members have skipped messages that others want. `ageMs` is that of the oldest. */
  "skipsWanted",
  /** `count` members stand by, because another has their client id. */
  "sharedClientId",
  /** The group subscribes to a topic that this broker lacks. Other brokers may have it. */
  "unknownTopic",
  "deadLetters",
] as const;

/** A group is late by size and age of its backlog. Judged by growth, the warning would flicker with the load. */
export const LATE_MESSAGES = 1000;

/** Among symptoms whose ages differ by less, the first is named, so that a finding does not change with each check. */
export const SIMILAR_MS = 15_000;

export const MAX_DETAIL_LENGTH = 200;

export type SymptomKind = typeof SYMPTOM_KINDS[number];

/** The concern by which each symptom is silenced. */
export const CONCERN_OF: Readonly<Record<SymptomKind, Concern>> = {
  paused: "backlog",
  unattended: "backlog",
  absent: "backlog",
  stalled: "backlog",
  late: "backlog",
  throttled: "backlog",
  failing: "failures",
  deadLetters: "failures",
  filtersAll: "subscription",
  subscriptionsDiffer: "subscription",
  sharedClientId: "subscription",
  skipsWanted: "losses",
  unknownTopic: "subscription",
  stranded: "losses",
  nearExpiry: "losses",
  sessionsNearExpiry: "losses",
  expired: "losses",
  deletedForSpace: "losses",
  sessionsMissed: "losses",
};

const TOPIC_SYMPTOM_KINDS = [
  "sendsRefused",
  "someSendsRefused",
  "readOnly",
  /** Clients of the namespaces in `detail` use it. */
  "namespacesMixed",
  /** `count` transactions wait for an operator. */
  "abandoned",
  /** Delayed, timed or half messages were deleted while they waited. `count` of them, the latest `ageMs` ago. */
  "waitingDeleted",
  /** Old messages are kept for a retention of `ageMs`, which the topic's settings lack. */
  "retentionLost",
] as const;

/** Something that is wrong with the sends to a topic at one broker. */
export interface TopicSymptom {
  readonly kind: typeof TOPIC_SYMPTOM_KINDS[number];
  readonly topic: string;
  /** The refused sends, and all sends, within `ageMs`. */
  readonly count: number;
  readonly totalCount: number;
  readonly ageMs: number;
  /** The sender and the reason of the latest refusal. */
  readonly user?: string | undefined;
  readonly detail?: string | undefined;
}

/** REPORT_REFUSED_SENDS: how many sends a proxy has refused itself, with the user and the reason of the latest. */
export const refusedSendsRequest = header({ topic: text, count: int, sender: optional(text), reason: text });
export type RefusedSends = HeaderOf<typeof refusedSendsRequest>;

/** A topic or group that has a symptom, which is silenced. */
export interface Silenced {
  readonly type: "topic" | "group";
  readonly name: string;
  readonly untilMs: number;
}

export interface SilentProxy {
  readonly host: string;
  readonly ageMs: number;
}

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
  /** For `failing`: all deliveries that have ended within `ageMs`. */
  readonly totalCount?: number | undefined;
  /** The filter, the subscriptions that differ, the client id, or the quota. */
  readonly detail?: string | undefined;
  /** The retention of the topic whose backlog is about to expire. */
  readonly retentionMs?: number | undefined;
}

export interface BrokerHealth {
  readonly obstacle: Obstacle | undefined;
  /** Why a slave does not follow, or a member can't fill its role. */
  readonly roleProblem: string | undefined;
  readonly asideStores: readonly { path: string; sizeBytes: number; mayBeOnlyCopy: boolean }[];
  /** What keeps a log file that should have been deleted. */
  readonly logHold: { readonly holder: string; readonly reason: string } | undefined;
  /** Places of the store that are not repaired. Readers wait for them, unless they are lost. */
  readonly damage: readonly { place: string; reason: string; isLost: boolean }[];
  /** How many places the broker has repaired since it opened its store. */
  readonly repairCount: number;
  readonly otherMasterCount: number;
  readonly certificateExpiryMs: number | undefined;
  readonly pausedMqttSubscriptions: number;
  /** Undefined if messages are kept forever. */
  readonly retentionMs: number | undefined;
  /** Keys on which all brokers of a cluster must agree, and further ones on which those of a set must. */
  readonly clusterSettings: ReadonlyMap<string, string>;
  readonly setSettings: ReadonlyMap<string, string>;
  readonly symptoms: readonly GroupSymptom[];
  readonly topicSymptoms: readonly TopicSymptom[];
  /** The overdue backlogs, and the largest. */
  readonly kept?: KeptMessages;
  readonly silenced: readonly Silenced[];
  readonly silentProxies: readonly SilentProxy[];
}

/** Leaves out what only later versions know. @throws MalformedError if it is not a JSON object */
export function decodeBrokerHealth(body: Uint8Array | null): BrokerHealth {
  const object = parseJsonObject(body);
  const hold = asObject(object.logHold);
  const obstacle = asObject(object.obstacle);
  const cause = OBSTACLE_CAUSES.find((known) => known === obstacle.cause);
  const symptoms = asArray(object.symptoms).flatMap((item): GroupSymptom[] => {
    const { kind: name, group, topic, count, totalCount, ageMs, detail, retentionMs } = asObject(item);
    const kind = SYMPTOM_KINDS.find((known) => known === name);
    return kind === undefined ? [] : [{
      kind,
      group: asText(group, ""),
      topic: asText(topic, ""),
      count: asInteger(count, 0),
      ageMs: asInteger(ageMs, 0),
      detail: asText(detail),
      ...totalCount !== undefined && { totalCount: asInteger(totalCount, 0) },
      ...retentionMs !== undefined && { retentionMs: asInteger(retentionMs, 0) },
    }];
  });
  return {
    obstacle: cause &&
      { cause, text: asText(obstacle.text, ""), slaveProblem: decodeSlaveProblem(obstacle.slaveProblem) },
    roleProblem: asText(object.roleProblem),
    asideStores: asArray(object.asideStores).map(asObject).map(({ path, sizeBytes, mayBeOnlyCopy }) => ({
      path: asText(path, ""),
      sizeBytes: asInteger(sizeBytes, 0),
      mayBeOnlyCopy: mayBeOnlyCopy === true,
    })),
    damage: asArray(object.damage).map(asObject).map(({ place, reason, isLost }) => (
      { place: asText(place, ""), reason: asText(reason, ""), isLost: isLost === true }
    )),
    repairCount: asInteger(object.repairCount, 0),
    otherMasterCount: asInteger(object.otherMasterCount, 0),
    certificateExpiryMs: asInteger(object.certificateExpiryMs, 0) || undefined,
    logHold: hold.holder === undefined
      ? undefined
      : { holder: asText(hold.holder, ""), reason: asText(hold.reason, "") },
    pausedMqttSubscriptions: asInteger(object.pausedMqttSubscriptions, 0),
    retentionMs: object.retentionMs === undefined ? undefined : asInteger(object.retentionMs, 0),
    clusterSettings: asTextMap(object.clusterSettings),
    setSettings: asTextMap(object.setSettings),
    symptoms,
    topicSymptoms: asArray(object.topicSymptoms).flatMap(topicSymptomFromJson),
    ...object.kept !== undefined && { kept: keptMessagesFromJson(object.kept) },
    silenced: asArray(object.silenced).map((item) => {
      const { type, name, untilMs } = asObject(item);
      return {
        type: type === "topic" ? type : "group",
        name: asText(name, ""),
        untilMs: asInteger(untilMs, 0),
      };
    }),
    silentProxies: asArray(object.silentProxies).map((item) => {
      const { host, ageMs } = asObject(item);
      return { host: asText(host, ""), ageMs: asInteger(ageMs, 0) };
    }),
  };
}

function topicSymptomFromJson(json: Json): TopicSymptom[] {
  const { kind: name, topic, count, totalCount, ageMs, user, detail } = asObject(json);
  const kind = TOPIC_SYMPTOM_KINDS.find((known) => known === name);
  return kind === undefined ? [] : [{
    kind,
    topic: asText(topic, ""),
    count: asInteger(count, 0),
    totalCount: asInteger(totalCount, 0),
    ageMs: asInteger(ageMs, 0),
    user: asText(user),
    detail: asText(detail),
  }];
}

/** What consumers notice of a group's definition, so that all masters must agree on it. */
export function agreedDefinition(config: GroupConfig): ReadonlyMap<string, string> {
  const keys = ["consumeEnable", "consumeMessageOrderly", "consumeBroadcastEnable", "retryMaxTimes"] as const;
  return new Map<string, string>(keys.map((key) => [key, String(config[key])])).set(
    DELIVERY,
    deliveryOf(config),
  );
}
