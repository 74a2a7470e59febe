// SPDX-License-Identifier: Apache-2.0
/** Gives consumer offsets to mirrors, and to MQTT sessions in the topics that are kept until consumed. */
import { eachSliced } from "../../base/loop/slices.ts";
import type { MirrorOffsetsRequest, MirrorOffsetsResult } from "../../protocol/bodies/topic_storage.ts";
import { isMirrorReader, mirrorReaderOf, MQTT_READER } from "../../protocol/keep.ts";
import { refused } from "../../protocol/response_error.ts";
import type { BrokerContext } from "../context.ts";
import type { Diagnostics } from "./diagnostics.ts";

/** Clients choose the names. */
const MAX_MIRRORS_PER_TOPIC = 16;

/** SET_MIRROR_OFFSETS. @throws ResponseError */
export async function setMirrorOffsets(
  { store, topics, offsets }: Diagnostics,
  { target, topic, offsets: text }: MirrorOffsetsRequest,
): Promise<MirrorOffsetsResult> {
  const reader = mirrorReaderOf(target);
  const config = topics.table.get(topic);
  const isKnown = offsets.queuesOf(reader, topic) !== undefined;
  if (text === undefined && isKnown) offsets.removeTopicOf(reader, topic);
  if (text === undefined || config === undefined) return { isKept: false };
  if (!isKnown && offsets.groupsOf(topic).filter(isMirrorReader).length >= MAX_MIRRORS_PER_TOPIC) {
    throw refused(`${topic} is kept for ${MAX_MIRRORS_PER_TOPIC} mirrors, which is the limit`);
  }
  const pairs = text.split(",");
  if (!pairs.every((pair) => /^\d{1,9}:\d{1,15}$/.test(pair))) {
    throw refused("offsets must be pairs of queueId:offset, separated by commas");
  }
  for (const [queueId, offset] of pairs.map((pair) => pair.split(":").map(Number))) {
    const end = store.maxOffset(topic, queueId);
    if (end > 0 || queueId < config.readQueueNums) {
      offsets.commitFloor(reader, topic, queueId, Math.min(offset, end));
    }
  }
  return { isKept: true };
}

/** On a master. Rejects while the sessions are unknown; the offsets then stay where they are. */
export async function commitMqttOffsets(
  { clock, store, offsets, keep, protocols }: Diagnostics,
  mqttMaster: BrokerContext["mqttMaster"],
): Promise<void> {
  // The answer says nothing about messages that arrive meanwhile.
  const knownEnd = store.dispatchedOffset;
  const needed = await protocols.get("mqtt")?.firstNeededOffsets?.() ??
    await mqttMaster.firstNeededOffsets?.();
  if (needed === undefined || store.tiers?.isListed === false) return;
  const kept = needed.keys().filter((topic) => keep.keeps(topic));
  await eachSliced(clock, new Set([...kept, ...offsets.topicsOf(MQTT_READER)]), (topic) => {
    const logOffset = Math.min(knownEnd, needed.get(topic) ?? Infinity);
    for (const queueId of store.queueIdsOf(topic)) {
      const offset = store.queueOffsetFrom(topic, queueId, logOffset);
      if (offset !== offsets.query(MQTT_READER, topic, queueId)) {
        offsets.commitFloor(MQTT_READER, topic, queueId, offset);
      }
    }
  });
}
