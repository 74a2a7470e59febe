// SPDX-License-Identifier: Apache-2.0
import { settledLettersRequest, settleRequest, skipRequest } from "../../protocol/bodies/decisions.ts";
import { groupStatusRequest } from "../../protocol/bodies/group_status.ts";
import { decodePlaceKeys, jmsHoldersRequest } from "../../protocol/bodies/jms_holders.ts";
import {
  deleteOffsetsRequest,
  mirrorOffsetsRequest,
  purgeRequest,
  topicStorageRequest,
} from "../../protocol/bodies/topic_storage.ts";
import { topicExtrasRequest, waitingRequest } from "../../protocol/bodies/whereabouts.ts";
import type { Fields } from "../../protocol/header.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { formatAddress } from "../../remoting/connection.ts";
import type { Request, ReturningHandler } from "../../remoting/request.ts";
import { slicedJsonResponse } from "../state/text_parts.ts";
import { settledLetters, settleLetters } from "./dead_letters.ts";
import { groupStatuses } from "./group_status.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { locateMessages } from "./locate.ts";
import { deleteOffsets, purgeTopic } from "./purge.ts";
import { setMirrorOffsets } from "./service_readers.ts";
import { skipMessage } from "./skip.ts";
import { topicStorage } from "./topic_storage.ts";
import { findTraceEvents } from "./trace_events.ts";
import { listWaiting, topicExtras } from "./waiting_lists.ts";

export function diagnosticsHandlers(diagnostics: Diagnostics): [number, ReturningHandler][] {
  const asJson = (answer: (request: Request) => Promise<object>): ReturningHandler => async (request) => ({
    code: ResponseCode.SUCCESS,
    body: await slicedJsonResponse(diagnostics.clock, await answer(request)),
  });
  const serving = <H>(
    header: { decode(fields: Fields | null): H },
    answer: (diagnostics: Diagnostics, asked: H, peer: string, request: Request) => Promise<object>,
  ) =>
    asJson((request) =>
      answer(diagnostics, header.decode(request.fields), formatAddress(request.connection.remote), request)
    );
  return [
    [
      RequestCode.GET_GROUP_STATUS,
      asJson(({ fields, visibility }) =>
        groupStatuses(diagnostics, groupStatusRequest.decode(fields), visibility)
      ),
    ],
    [RequestCode.SKIP_MESSAGE, serving(skipRequest, skipMessage)],
    [RequestCode.LIST_SETTLED_LETTERS, serving(settledLettersRequest, settledLetters)],
    [RequestCode.SETTLE_DEAD_LETTERS, serving(settleRequest, settleLetters)],
    [
      RequestCode.GET_TOPIC_EXTRAS,
      asJson(({ fields, visibility }) =>
        topicExtras(diagnostics, topicExtrasRequest.decode(fields), visibility)
      ),
    ],
    [RequestCode.GET_TOPIC_STORAGE, serving(topicStorageRequest, topicStorage)],
    [RequestCode.SET_MIRROR_OFFSETS, serving(mirrorOffsetsRequest, setMirrorOffsets)],
    [RequestCode.PURGE_TOPIC, serving(purgeRequest, purgeTopic)],
    [RequestCode.DELETE_CONSUMER_OFFSETS, serving(deleteOffsetsRequest, deleteOffsets)],
    [RequestCode.LIST_WAITING_MESSAGES, serving(waitingRequest, listWaiting)],
    [RequestCode.LOCATE_MESSAGES, asJson((request) => locateMessages(diagnostics, request))],
    [RequestCode.FIND_TRACE_EVENTS, asJson((request) => findTraceEvents(diagnostics, request))],
    [RequestCode.FIND_JMS_HOLDERS, asJson((request) => findJmsHolders(diagnostics, request))],
  ];
}

async function findJmsHolders({ protocols }: Diagnostics, { fields, body }: Request): Promise<object> {
  const { consumerGroup } = jmsHoldersRequest.decode(fields);
  const places = decodePlaceKeys(body);
  return { holders: await protocols.get("amqp")?.holders?.(consumerGroup, places) ?? [] };
}
