// SPDX-License-Identifier: Apache-2.0
/** Resends dead letters to a group that pops. It reads a retry topic for each of its topics, on that topic's masters. */
import { encodeSendV2, plainSendRequest, sendOutcomeOf } from "../../protocol/headers/send.ts";
import { encodeProperties, Property } from "../../protocol/message/properties.ts";
import { popRetryTopicV1, popRetryTopicV2 } from "../../protocol/message/retry_topic.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { refusal } from "../../requests/answer.ts";
import { INNER_PRODUCER } from "../../requests/heartbeats.ts";
import { newUniqueKey } from "../../client/outgoing_message.ts";
import { SEND_STATUS } from "../../client/sender.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import { answerTo } from "../../requests/ask.ts";
import { clientSettings } from "../../requests/brokers.ts";
import type { Broker, Cluster } from "../cluster.ts";
import { groupConfigs } from "../../requests/groups.ts";
import { oneTopic } from "../topics/topic_facts.ts";
import { topicConfigOf } from "../../requests/topics.ts";
import { UnconfirmedCopyError } from "./message_copy.ts";

export interface PopRetryPlace {
  readonly master: Broker;
  readonly group: string;
  readonly retryTopic: string;
}

/** @throws Error if no broker has both the topic and the group, so that nothing would read the copies */
export async function popRetryPlaceOf(
  cluster: Cluster,
  group: string,
  topic: string,
): Promise<PopRetryPlace> {
  for (const [master] of (await oneTopic(cluster, topic, {})).configs) {
    if (!(await groupConfigs(master)).has(group)) continue;
    return { master, group, retryTopic: await readRetryTopicOf(master, group, topic) };
  }
  throw new Error(
    `no broker of ${topic} has the group ${group}. Start its consumer once, or use --to-topic.`,
  );
}

/** The V1 name if the master reads it, because a send can't create a topic with a V2 name. @throws Error */
async function readRetryTopicOf(master: Broker, group: string, topic: string): Promise<string> {
  const settings = await clientSettings(master);
  const isV2Only = settings.get("enableRetryTopicV2") === "true" &&
    settings.get("retrieveMessageFromPopRetryTopicV1") === "false";
  if (!isV2Only) return popRetryTopicV1(topic, group);
  const retryTopic = popRetryTopicV2(topic, group);
  if (await topicConfigOf(master, retryTopic) !== undefined) return retryTopic;
  throw new Error(
    `${master.name} has no topic ${retryTopic}, and reads no other retry topic. ` +
      "Set retrieveMessageFromPopRetryTopicV1=true, or use --to-topic.",
  );
}

/**
 * Goes to the master directly, which creates the retry topic if it is missing.
 * @returns the id of the copy @throws ResponseError, RemotingIoError
 */
export async function resendToPopRetry(
  { master, group, retryTopic }: PopRetryPlace,
  letter: ReceivedMessage,
  body: Uint8Array,
  kept: Record<string, string>,
): Promise<string> {
  const messageId = newUniqueKey();
  const properties = new Map(Object.entries(kept));
  for (const name of [Property.TAGS, Property.KEYS]) {
    const value = letter.properties.get(name);
    if (value !== undefined) properties.set(name, value);
  }
  properties.set(Property.UNIQ_KEY, messageId);
  // Without it, the master takes the whole name after `%RETRY%` for a group's.
  properties.set(Property.ORIGIN_GROUP, group);
  const request = plainSendRequest({
    producerGroup: INNER_PRODUCER,
    topic: retryTopic,
    newTopicQueueCount: 0,
    queueId: 0,
    bornTimestamp: letter.bornTimestampMs,
    properties: encodeProperties(properties),
  });
  const response = await answerTo(master, RequestCode.SEND_MESSAGE_V2, encodeSendV2(request), body);
  const outcome = sendOutcomeOf(response.code);
  if (outcome === undefined) throw refusal(response);
  if (outcome !== "STORED") throw new UnconfirmedCopyError(SEND_STATUS[outcome]);
  return messageId;
}
