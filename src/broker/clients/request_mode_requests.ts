// SPDX-License-Identifier: Apache-2.0
/**
 * SET_MESSAGE_REQUEST_MODE (401) sets whether a group pops or pulls a topic. Slaves copy the modes with
 * GET_ALL_MESSAGE_REQUEST_MODE (402). [RMQ QueryAssignmentProcessor, AdminBrokerProcessor]
 */
import { decodeRequestMode, type GroupRequestMode } from "../../protocol/bodies/request_mode.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { encodeJson } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Handler, Request } from "../../remoting/request.ts";
import { requirePoppable } from "../topics/queue_kinds.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";

export interface RequestModeOptions {
  modes: { set(mode: GroupRequestMode): void; toJson(): unknown };
  topics: { get(topic: string): TopicConfig | undefined; mappings?: { get(topic: string): unknown } };
  groups: { find(group: string): unknown };
}

export function requestModeHandlers(options: RequestModeOptions): [number, Handler][] {
  return [
    [RequestCode.SET_MESSAGE_REQUEST_MODE, (request) => handleSet(options, request)],
    [RequestCode.GET_ALL_MESSAGE_REQUEST_MODE, () => ({
      code: ResponseCode.SUCCESS,
      body: encodeJson(options.modes.toJson()),
    })],
  ];
}

function handleSet({ modes, topics, groups }: RequestModeOptions, request: Request): Response {
  const mode = decodeRequestMode(request.body);
  if (isRetryTopic(mode.topic)) {
    throw new ResponseError(ResponseCode.NO_PERMISSION, "retry topic is not allowed to set mode");
  }
  const config = topics.get(mode.topic);
  if (config === undefined) {
    throw new ResponseError(ResponseCode.TOPIC_NOT_EXIST, `topic[${mode.topic}] not exist`);
  }
  if (mode.mode === "POP") requirePoppable(config);
  if (mode.mode === "POP" && topics.mappings?.get(mode.topic) !== undefined) {
    throw new ResponseError(
      ResponseCode.NO_PERMISSION,
      `topic[${mode.topic}] is static, and can only be pulled`,
    );
  }
  if (groups.find(mode.consumerGroup) === undefined) {
    throw new ResponseError(ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST, "subscription group does not exist");
  }
  modes.set(mode);
  return { code: ResponseCode.SUCCESS };
}
