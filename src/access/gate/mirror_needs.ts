// SPDX-License-Identifier: Apache-2.0
/** The rights of a mirror on its target. Each record needs what its send would. */
import { decodeMirrorChange, type MirrorChange } from "../../protocol/bodies/mirror.ts";
import { MalformedError } from "../../protocol/header.ts";
import { Property, PropertyText } from "../../protocol/message/properties.ts";
import { asBuffer } from "../../protocol/message/record.ts";
import { CorruptRecordError, mapRecords, requireRecord } from "../../protocol/message/records.ts";
import { isRetryTopic, normalTopicOf } from "../../protocol/message/retry_topic.ts";
import { isUserTopic, isWaitingTopic } from "../../protocol/topic_rules.ts";
import { type Need, onCluster, onGroup, onTopic } from "../access.ts";
import { type ConsumesTopic, onPoppedFrom, onSending } from "../copies.ts";
import type { NeedsByName } from "./needs.ts";

export function mirrorNeeds(cluster: string, consumes: ConsumesTopic): NeedsByName {
  const update = onCluster(cluster, "Update");
  const writing = (topic: string): Need[] =>
    isWaitingTopic(topic) ? [] : [onTopic(topic, "Pub"), ...onPoppedFrom(topic, ["Pub"], consumes)];
  return {
    GET_MIRRORS: () => [onCluster(cluster, "Get")],
    UPDATE_MIRROR(_, body) {
      const change = changeOf(body);
      if (change === undefined) return [update];
      const topics = new Set("streams" in change ? change.streams.map(({ topic }) => topic) : []);
      const moving = ("groups" in change ? change.groups : []).flatMap(({ group, topic }) => {
        const origin = normalTopicOf(topic, group);
        return [onGroup(group, "Update"), ...isRetryTopic(origin) ? [] : writing(origin)];
      });
      return [update, ...[...topics].flatMap(writing), ...moving];
    },
    APPEND_MIRRORED: (
      { topic = "" },
      body,
    ) => [update, ...writing(topic), ...body && mayNeedMore(topic, body) ? onRecordsIn(body, consumes) : []],
    CUT_OVER_MIRROR: () => [update],
  };
}

/** The handler refuses records of another topic, and a record of an application's topic can only name an MQTT topic. */
function mayNeedMore(topic: string, body: Uint8Array): boolean {
  return !isUserTopic(topic) || asBuffer(body).includes(Property.INNER_MQTT_TOPIC);
}

/** Empty for a corrupt body, which the handler refuses. */
function onRecordsIn(body: Uint8Array, consumes: ConsumesTopic): Need[] {
  try {
    const needs = mapRecords([body], (bytes, at) => {
      const { topic, properties } = requireRecord(bytes, at, false);
      const realTopic = isWaitingTopic(topic) ? new PropertyText(properties).get(Property.REAL_TOPIC) : topic;
      return onSending({ topic: realTopic ?? topic, properties }, consumes);
    }).flat();
    const keyOf = ({ type, name, actions, mqtt }: Need) => `${type} ${actions} ${name} ${mqtt?.topic}`;
    return [...new Map(needs.map((need) => [keyOf(need), need])).values()];
  } catch (error) {
    if (error instanceof CorruptRecordError) return [];
    throw error;
  }
}

/** Undefined for a body that the handler refuses too. */
function changeOf(body: Uint8Array | null): MirrorChange | undefined {
  try {
    return decodeMirrorChange(body);
  } catch (error) {
    if (error instanceof MalformedError) return undefined;
    throw error;
  }
}
