// SPDX-License-Identifier: Apache-2.0
/** QUERY_CONSUMER_OFFSET and UPDATE_CONSUMER_OFFSET. [RMQ ConsumerManageProcessor] */
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import {
  handOverOffset,
  IS_RESET_FIELD,
  offsetResponse,
  popStateRequest,
  popStateResponse,
  queryOffsetRequest,
  updateOffsetRequest,
} from "../../protocol/headers/offset.ts";
import { type HeaderOf, MalformedError } from "../../protocol/header.ts";
import { parseJsonObject } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Handler, Request } from "../../remoting/request.ts";
import { groupOfName } from "../../protocol/broadcast.ts";
import type { ConsumerOffsets } from "./consumer_offsets.ts";
import type { FormerOffsets } from "./former_offsets.ts";
import type { Groups } from "../groups/groups.ts";
import type { OffsetResets } from "./offset_resets.ts";
import { isCompacted } from "../topics/compaction.ts";
import type { Topics } from "../topics/topics.ts";

/** A query for a queue in which the group has no offset. */
export interface StartQuery {
  readonly group: string;
  readonly topic: string;
  readonly queueId: number;
  readonly connectionId: number;
}

export interface ConsumerOffsetOptions {
  readonly offsets: Pick<
    ConsumerOffsets,
    "commit" | "advance" | "query" | "queuesOf" | "pendingReset" | "takeReset" | "noteFollowed"
  >;
  readonly resets: Pick<OffsetResets, "isUnknownTo">;
  /** Whether another member with the same client id consumes the queue. */
  readonly standsBy?: (group: string, connectionId: number, topic: string, queueId: number) => boolean;
  readonly former?: FormerOffsets;
  readonly groups: Pick<Groups, "has" | "find">;
  readonly topics: Pick<Topics, "get">;
  /** 0 for an unknown queue. */
  readonly minOffset: (topic: string, queueId: number) => number;
  readonly maxOffset: (topic: string, queueId: number) => number;
  /** Whether the queue's first message exists and is in memory. */
  readonly isOffsetZeroHot: (topic: string, queueId: number) => boolean;
  /** Whether a publish has added this set to the topic, so that a group without an offset may be an old one. */
  readonly hasJoined?: (topic: string) => boolean;
  /** May replace the usual start. Undefined leaves it to the client. */
  readonly starts?: { startOf(query: StartQuery, usual: number | undefined): number | undefined };
  readonly popStateOf: (
    topic: string,
    group: string,
    queueId: number,
    receiver: string | undefined,
  ) => HeaderOf<typeof popStateResponse>;
  readonly settings: () => ConsumerOffsetSettings;
}

export interface ConsumerOffsetSettings {
  /** A reset is pending until the group's next pull; commits before then are stale. */
  readonly serverSideResetOffset: boolean;
}

const OK: Response = { code: ResponseCode.SUCCESS, fields: {} };

export function consumerOffsetHandlers(options: ConsumerOffsetOptions): [number, Handler][] {
  return [
    [RequestCode.QUERY_CONSUMER_OFFSET, (request) => handleQuery(options, request)],
    [RequestCode.UPDATE_CONSUMER_OFFSET, (request) => handleUpdate(options, request)],
  ];
}

/**
 * Clients treat QUERY_NOT_FOUND (in 4.9, any error) as a new group, which by default starts at the end of the
 * queue. If the queue's first message is still in memory, the group gets offset 0 instead, because producers
 * often start just before their consumers. An empty queue is answered with its end: the client would ask for that
 * in a second request, and miss what is sent in between.
 */
function handleQuery(options: ConsumerOffsetOptions, request: Request): Response {
  const { consumerGroup, topic, queueId, setZeroIfNotFound } = queryOffsetRequest.decode(request.fields);
  const offset = options.offsets.pendingReset(consumerGroup, topic, queueId) ??
    options.offsets.query(consumerGroup, topic, queueId);
  const { popState, receiver } = popStateRequest.decode(request.fields);
  if (popState) {
    const state = popStateResponse.encode(options.popStateOf(topic, consumerGroup, queueId, receiver));
    return { code: ResponseCode.SUCCESS, fields: { ...offsetResponse.encode({ offset }), ...state } };
  }
  if (offset >= 0) return found(offset);
  if (setZeroIfNotFound === false) {
    throw new ResponseError(ResponseCode.QUERY_NOT_FOUND, "no offset is stored (setZeroIfNotFound=false)");
  }
  options.former?.onQuery(consumerGroup, topic, queueId);
  const start = startOf(options, {
    group: consumerGroup,
    topic,
    queueId,
    connectionId: request.connection.id,
  });
  if (start !== undefined) return found(start);
  throw new ResponseError(ResponseCode.QUERY_NOT_FOUND, "no offset is stored: the group may be new");
}

function startOf(options: ConsumerOffsetOptions, query: StartQuery): number | undefined {
  const { topic, queueId } = query;
  const minOffset = options.minOffset(topic, queueId);
  const config = options.topics.get(topic);
  // A compacted topic is a table, which is complete only from its start.
  if ((config !== undefined && isCompacted(config)) || options.hasJoined?.(topic)) return minOffset;
  const maxOffset = options.maxOffset(topic, queueId);
  const ifEmpty = minOffset >= maxOffset && config !== undefined ? maxOffset : undefined;
  const usual = minOffset <= 0 && options.isOffsetZeroHot(topic, queueId) ? 0 : ifEmpty;
  return options.starts === undefined ? usual : options.starts.startOf(query, usual);
}

function found(offset: number): Response {
  return { code: ResponseCode.SUCCESS, fields: offsetResponse.encode({ offset }) };
}

function handleUpdate(options: ConsumerOffsetOptions, request: Request): Response {
  const { consumerGroup, topic, queueId, commitOffset } = updateOffsetRequest.decode(request.fields);
  const { knownVersion } = handOverOffset.decode(request.fields);
  // A handover auto-creates a group that started on the slave, as its own first request would.
  const isThere = (group: string) =>
    knownVersion === undefined
      ? options.groups.has(group)
      : options.groups.find(groupOfName(group)) !== undefined;
  if (consumerGroup === undefined || !isThere(consumerGroup)) {
    throw new ResponseError(
      ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST,
      `Group ${shown(consumerGroup)} not exist!`,
    );
  }
  const config = topic === undefined ? undefined : options.topics.get(topic);
  if (topic === undefined || config === undefined) {
    throw new ResponseError(ResponseCode.TOPIC_NOT_EXIST, `Topic ${shown(topic)} not exist!`);
  }
  if (queueId === undefined) throw invalid(`QueueId is null, topic is ${topic}`);
  if (commitOffset === undefined) throw invalid(`Offset is null, topic is ${topic}`);
  if (
    isQueueOf(config, queueId) && options.standsBy?.(consumerGroup, request.connection.id, topic, queueId)
  ) {
    return { ...OK, remark: "another member with this client id consumes the queue" };
  }
  if (knownVersion === undefined) {
    const isOperators = request.fields?.[IS_RESET_FIELD] !== undefined;
    if (isOperators) options.former?.onSet(consumerGroup, topic, queueId, commitOffset);
    else options.former?.onUse(consumerGroup, topic, queueId, commitOffset);
  }
  const reset = options.offsets.pendingReset(consumerGroup, topic, queueId);
  const isPending = options.settings().serverSideResetOffset && reset !== undefined;
  if (knownVersion !== undefined) {
    const isUnknown = options.resets.isUnknownTo(versionOf(knownVersion), consumerGroup, topic, queueId);
    // The slave passes the reset on to the group, which may not reach this broker. Later commits are valid.
    if (isPending && !isUnknown) options.offsets.takeReset(consumerGroup, topic, queueId);
    if (isPending || isUnknown) {
      throw new ResponseError(ResponseCode.ILLEGAL_OPERATION, "the offset was reset after this commit");
    }
  }
  // A client that has received the reset commits the reset offset.
  if (isPending && commitOffset !== reset) {
    return { ...OK, remark: "the offset was reset, and the group has not pulled since" };
  }
  if (!isQueueOf(config, queueId) && !options.offsets.queuesOf(consumerGroup, topic)?.has(queueId)) {
    throw invalid(`the topic ${topic} has no queue ${queueId}`);
  }
  if (options.former?.isBeyondEnd(topic, queueId, commitOffset)) {
    return { ...OK, remark: "the offset is beyond the end of a topic that was recreated" };
  }
  // The group may have advanced here during the slave's handover.
  if (knownVersion !== undefined) options.offsets.advance(consumerGroup, topic, queueId, commitOffset);
  else options.offsets.commit(consumerGroup, topic, queueId, commitOffset);
  if (commitOffset === reset) options.offsets.noteFollowed(consumerGroup, topic, queueId);
  return OK;
}

function versionOf(text: string): DataVersion {
  try {
    return DataVersion.fromJson(parseJsonObject(text));
  } catch (error) {
    if (error instanceof MalformedError) throw invalid("knownVersion is not a valid data version");
    throw error;
  }
}

function isQueueOf({ readQueueNums, writeQueueNums }: TopicConfig, queueId: number): boolean {
  return queueId >= 0 && queueId < Math.max(readQueueNums, writeQueueNums);
}

function invalid(remark: string): ResponseError {
  return new ResponseError(ResponseCode.INVALID_PARAMETER, remark);
}

function shown(name: string | undefined): string {
  return name === undefined ? "null" : name.slice(0, 255);
}
