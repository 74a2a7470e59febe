// SPDX-License-Identifier: Apache-2.0
/** Requests for a queue's offsets and times. An unknown queue counts as empty. [RMQ AdminBrokerProcessor] */
import {
  offsetResponse,
  queueRequest,
  searchOffsetRequest,
  timestampResponse,
} from "../../protocol/headers/offset.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import type { Handler } from "../../remoting/request.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { keepsInnerBatches, type KnownTopics } from "../topics/queue_kinds.ts";

export function queueOffsetHandlers(
  store:
    & Pick<MessageStore, "minOffset" | "maxOffset" | "offsetByTime" | "earliestTimestampOf">
    & Partial<Pick<MessageStore, "offsetInTiers">>,
  topics: Pick<KnownTopics, "get">,
): [number, Handler][] {
  return [
    [RequestCode.SEARCH_OFFSET_BY_TIMESTAMP, ({ fields }) => {
      const { topic, queueId, timestamp, boundaryType } = searchOffsetRequest.decode(fields);
      const boundary = boundaryType?.toUpperCase() === "UPPER" ? "UPPER" : "LOWER";
      return store.offsetInTiers?.(topic, queueId, timestamp, boundary)?.then(offsetOf) ??
        offsetOf(store.offsetByTime(topic, queueId, timestamp, boundary));
    }],
    [RequestCode.GET_MAX_OFFSET, ({ fields }) => {
      const { topic, queueId } = queueRequest.decode(fields);
      return offsetOf(store.maxOffset(topic, queueId));
    }],
    [RequestCode.GET_MIN_OFFSET, ({ fields }) => {
      const { topic, queueId } = queueRequest.decode(fields);
      const config = topics.get(topic);
      // A queue of inner batches has no minimum before its first message. [RMQ BatchConsumeQueue]
      const hasNone = config !== undefined && keepsInnerBatches(config) &&
        store.maxOffset(topic, queueId) === 0;
      return offsetOf(hasNone ? -1 : store.minOffset(topic, queueId));
    }],
    [RequestCode.GET_EARLIEST_MSG_STORETIME, ({ fields }) => {
      const { topic, queueId } = queueRequest.decode(fields);
      const timestamp = store.earliestTimestampOf(topic, queueId);
      return { code: ResponseCode.SUCCESS, fields: timestampResponse.encode({ timestamp }) };
    }],
  ];
}

function offsetOf(offset: number): Response {
  return { code: ResponseCode.SUCCESS, fields: offsetResponse.encode({ offset }) };
}
