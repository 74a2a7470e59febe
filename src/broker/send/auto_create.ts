// SPDX-License-Identifier: Apache-2.0
/** AUTO_CREATE_TOPIC: creates a topic for JMS and gRPC, under the rules for a remoting producer's first send. */
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { DEFAULT_TOPIC, type TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { type AutoCreateTopicRequest, autoCreateTopicRequest } from "../../protocol/headers/admin_topic.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { refused, ResponseError } from "../../protocol/response_error.ts";
import { requireTopicName } from "../../protocol/topic_name.ts";
import { isInternalTopic } from "../../protocol/topic_rules.ts";
import type { Handler } from "../../remoting/request.ts";
import type { Topics } from "../topics/topics.ts";
import { requireWritableBroker } from "./send_target.ts";

export interface AutoCreateOptions {
  readonly topics: Pick<Topics, "has" | "createForSend" | "proposeForSend">;
  readonly catalog?: {
    readonly shared: {
      decidesTopic(topic: string): boolean;
      createTopic(config: TopicConfig, queueCount: number): Promise<void>;
    };
  } | undefined;
  readonly published: () => Promise<void>;
  readonly settings: () => Pick<BrokerSettings, "brokerPermission" | "brokerRole">;
}

const MESSAGE_TYPES = ["NORMAL", "FIFO", "DELAY", "TRANSACTION", "PRIORITY", "LITE"];

/** @returns false if the rules forbid it @throws ResponseError */
export async function autoCreateTopic(
  { topics, catalog, published, settings }: AutoCreateOptions,
  { topic, queueCount, messageType }: AutoCreateTopicRequest,
): Promise<boolean> {
  if (settings().brokerRole === "SLAVE") {
    const remark = "this broker is a slave: only its master creates topics";
    throw new ResponseError(ResponseCode.SERVICE_NOT_AVAILABLE, remark);
  }
  requireWritableBroker(settings().brokerPermission);
  requireTopicName(topic);
  if (messageType !== undefined && !MESSAGE_TYPES.includes(messageType)) {
    throw refused("unknown message type");
  }
  const attributes = new Map(messageType === undefined ? [] : [["message.type", messageType]]);
  if (catalog?.shared.decidesTopic(topic) && !topics.has(topic)) {
    const config = topics.proposeForSend(topic, DEFAULT_TOPIC, queueCount, 0, attributes);
    if (config !== undefined) await catalog.shared.createTopic(config, queueCount);
  }
  if (isInternalTopic(topic) || !topics.createForSend(topic, DEFAULT_TOPIC, queueCount, 0, attributes)) {
    return false;
  }
  // A gRPC server goes on by the topic's route.
  if (messageType !== undefined) await published();
  return true;
}

export function autoCreateHandlers(options: AutoCreateOptions): [number, Handler][] {
  return [[RequestCode.AUTO_CREATE_TOPIC, async ({ fields }) => {
    const request = autoCreateTopicRequest.decode(fields);
    if (await autoCreateTopic(options, request)) return { code: ResponseCode.SUCCESS };
    const remark = `the broker does not create the topic ${request.topic} by itself`;
    return { code: ResponseCode.TOPIC_NOT_EXIST, remark };
  }]];
}
