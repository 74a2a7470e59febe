// SPDX-License-Identifier: Apache-2.0
import { type AdminPeer, answerTo } from "./ask.ts";
import { brokerConfig } from "./brokers.ts";
import { parseSettings } from "./settings_text.ts";
import { putTopic, topicConfigOf } from "./topics.ts";
import { successful } from "./answer.ts";
import { DEFAULT_TOPIC, isInheritable, Perm, topicConfig } from "../protocol/bodies/topic_config.ts";
import { type AutoCreateTopicRequest, autoCreateTopicRequest } from "../protocol/headers/admin_topic.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";

/**
 * Creates a topic if the master would create it for a producer. An existing topic stays as it is.
 * @returns false if the master does not create it @throws ResponseError, RemotingIoError
 */
export async function autoCreateTopic(master: AdminPeer, request: AutoCreateTopicRequest): Promise<boolean> {
  const fields = autoCreateTopicRequest.encode(request);
  const response = await answerTo(master, RequestCode.AUTO_CREATE_TOPIC, fields);
  if (response.code === ResponseCode.TOPIC_NOT_EXIST) return false;
  if (response.code === ResponseCode.REQUEST_CODE_NOT_SUPPORTED) {
    return await createFromTemplate(master, request);
  }
  successful(response);
  return true;
}

/** For Apache and earlier versions of rmq: applies the master's rules here. [RMQ createTopicInSendMessageMethod] */
async function createFromTemplate(
  master: AdminPeer,
  { topic, queueCount: wantedQueueCount, messageType }: AutoCreateTopicRequest,
): Promise<boolean> {
  const isEnabled = parseSettings(await brokerConfig(master)).get("autoCreateTopicEnable") === "true";
  const template = isEnabled ? await topicConfigOf(master, DEFAULT_TOPIC) : undefined;
  if (await topicConfigOf(master, topic) !== undefined) return true;
  if (template === undefined || !isInheritable(template.perm) || template.writeQueueNums <= 0) return false;
  const queueCount = Math.min(wantedQueueCount, template.writeQueueNums);
  await putTopic(
    master,
    topicConfig(topic, {
      readQueueNums: queueCount,
      writeQueueNums: queueCount,
      perm: template.perm & ~Perm.INHERIT,
      topicFilterType: template.topicFilterType,
    }),
    new Map(messageType === undefined ? [] : [["+message.type", messageType]]),
  );
  return true;
}
