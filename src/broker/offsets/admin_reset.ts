// SPDX-License-Identifier: Apache-2.0
/**
 * INVOKE_BROKER_TO_RESET_OFFSET: resets a group to a time or an offset.
 * [RMQ AdminBrokerProcessor.resetOffset, Broker2Client.resetOffset]
 *
 * A server-side reset keeps the new offsets for the group's next pulls and needs no online consumer. A
 * client-side reset, as in 4.9, notifies the online consumers, which commit the offsets themselves.
 */
import { getLogger } from "@logtape/logtape";
import type { MessageQueue } from "../../protocol/bodies/message_queue.ts";
import { encodeResetOffset, encodeResetOffsetForCpp } from "../../protocol/bodies/reset_offset.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { resetClientOffsetRequest } from "../../protocol/headers/admin_clients.ts";
import {
  resetExtras,
  type ResetOffsetRequest,
  resetOffsetRequest,
} from "../../protocol/headers/admin_offset.ts";
import { LANGUAGES } from "../../protocol/language.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import { type Connection, formatAddress } from "../../remoting/connection.ts";
import { refused, ResponseError } from "../../protocol/response_error.ts";
import type { Request, ReturningHandler } from "../../remoting/request.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { ConsumerOffsets } from "./consumer_offsets.ts";

const logger = getLogger(["rmq", "broker"]);

export interface AdminResetOptions {
  brokerName: string;
  topics: { get(topic: string): TopicConfig | undefined };
  groups: { has(group: string): boolean };
  offsets: Pick<ConsumerOffsets, "query">;
  /** See `resetExtras` for the last argument. */
  resetQueue(
    queue: { topic: string; group: string; queueId: number },
    offset: number,
    keepsPending: boolean,
  ): void;
  /** Skips the POP retries that a group has of a topic. */
  passRetries(group: string, topic: string): Promise<void>;
  clients: { consumerGroup(group: string): { members: readonly { connection: Connection }[] } | undefined };
  queues:
    & Pick<MessageStore, "minOffset" | "maxOffset" | "offsetByTime">
    & Partial<Pick<MessageStore, "offsetInTiers" | "tiers">>;
  /** The names under which the members of a broadcasting group have offsets in a topic. */
  memberNamesOf?: (group: string, topic: string) => string[];
  serverSide: () => boolean;
  /** Wakes a topic's held pulls, which would otherwise see the reset only when they time out. */
  wakePulls: (topic: string) => void;
}

export function adminResetHandlers(options: AdminResetOptions): [number, ReturningHandler][] {
  return [[
    RequestCode.INVOKE_BROKER_TO_RESET_OFFSET,
    (request) =>
      options.queues.tiers === undefined ? resetOffset(options, request) : resetWithTiers(options, request),
  ]];
}

/** Looks the time up first, so that all queues are reset at once, or none. */
async function resetWithTiers(options: AdminResetOptions, request: Request): Promise<Response> {
  const { topic, queueId, offset, timestamp } = resetOffsetRequest.decode(request.fields);
  const { queues } = options;
  const { readQueueNums = 0, writeQueueNums = 0 } = options.topics.get(topic) ?? {};
  const isSingle = options.serverSide() && queueId >= 0;
  const ids = isSingle ? [queueId] : queuesOf(Math.max(readQueueNums, writeQueueNums));
  const found = new Map<number, number | undefined>();
  if (timestamp >= 0 && !(isSingle && offset !== -1)) {
    await Promise.all(
      ids.map(async (id) => found.set(id, await queues.offsetInTiers!(topic, id, timestamp, "LOWER"))),
    );
  }
  return await resetOffset({
    ...options,
    queues: {
      minOffset: (...queue) => queues.minOffset(...queue),
      maxOffset: (...queue) => queues.maxOffset(...queue),
      offsetByTime: (...search) => found.get(search[1]) ?? queues.offsetByTime(...search),
    },
  }, request);
}

async function resetOffset(options: AdminResetOptions, request: Request): Promise<Response> {
  const header = resetOffsetRequest.decode(request.fields);
  const { topic, group } = header;
  const config = options.topics.get(topic);
  if (config === undefined) {
    throw new ResponseError(ResponseCode.TOPIC_NOT_EXIST, `Topic ${topic} does not exist`);
  }
  const offsets = options.serverSide()
    ? await resetHere(options, header, config, request)
    : resetAtClients(options, header, config, request);
  const positions = offsets.map(([{ queueId }, offset]) => [queueId, offset]);
  const peer = formatAddress(request.connection.remote);
  logger.info("{group} reset in {topic} to {positions} by {peer}", { group, topic, positions, peer });
  return { code: ResponseCode.SUCCESS, body: encodeResetOffset(offsets) };
}

type Positions = [MessageQueue, number][];

async function resetHere(
  options: AdminResetOptions,
  header: ResetOffsetRequest,
  config: TopicConfig,
  request: Request,
): Promise<Positions> {
  const { topic, group, queueId, timestamp, isForce } = header;
  const {
    keepsPending = timestamp >= 0 && (queueId < 0 || header.offset === -1),
    passesRetries = timestamp < 0 && queueId < 0 && isForce,
  } = resetExtras.decode(request.fields);
  if (!options.groups.has(group)) {
    throw new ResponseError(ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST, `Group ${group} does not exist`);
  }
  if (queueId >= config.readQueueNums) {
    throw refused(`The topic ${topic} has no queue ${queueId}: it has ${config.readQueueNums} read queues`);
  }
  const positionsOf = (name: string): Positions =>
    queueId >= 0
      ? [[{ brokerName: options.brokerName, queueId, topic }, targetOf(options, header)]]
      : queuesOf(config.readQueueNums).map((id) => positionByTime(options, { ...header, group: name }, id));
  const names = [group, ...options.memberNamesOf?.(group, topic) ?? []];
  const positions = names.map(positionsOf);
  if (positions[0].length === 0) throw refused("No queues to reset.");
  if (passesRetries) await options.passRetries(group, topic);
  for (const [index, name] of names.entries()) {
    for (const [{ queueId }, offset] of positions[index]) {
      options.resetQueue({ topic, group: name, queueId }, offset, keepsPending);
    }
  }
  options.wakePulls(topic);
  return positions[0];
}

/** The target offset for a reset of a single queue. */
function targetOf(options: AdminResetOptions, header: ResetOffsetRequest): number {
  const { topic, queueId, offset, timestamp } = header;
  if (offset === -1) return offsetAt(options, topic, queueId, timestamp);
  const min = options.queues.minOffset(topic, queueId);
  const max = options.queues.maxOffset(topic, queueId);
  // Apache accepts one past the end, which would make the group skip a message.
  if (offset < min || offset > max) {
    throw refused(`Target offset ${offset} not in consume queue range [${min}-${max}]`);
  }
  return offset;
}

/** Requires an online consumer, and an offset in every queue. */
function resetAtClients(
  options: AdminResetOptions,
  header: ResetOffsetRequest,
  config: TopicConfig,
  request: Request,
): Positions {
  const { topic, group, timestamp, isForce } = header;
  const offsets = queuesOf(config.writeQueueNums).map((queueId) => {
    const isKnown = options.offsets.query(group, topic, queueId) !== -1;
    if (!isKnown) throw refused(`THe consumer group <${group}> not exist`);
    return positionByTime(options, header, queueId);
  });
  const online = options.clients.consumerGroup(group);
  if (online === undefined) {
    throw new ResponseError(
      ResponseCode.CONSUMER_NOT_ONLINE,
      `Consumer not online, so can not reset offset, Group: ${group} Topic: ${topic} Timestamp: ${timestamp}`,
    );
  }
  // The C++ client expects a list. The language of the admin request selects the format.
  const isCpp = LANGUAGES[request.command.language] === "CPP";
  const call = {
    code: RequestCode.RESET_CONSUMER_CLIENT_OFFSET,
    fields: resetClientOffsetRequest.encode({ topic, group, timestamp, isForce }),
    body: isCpp ? encodeResetOffsetForCpp(offsets) : encodeResetOffset(offsets),
  };
  for (const { connection } of online.members) connection.notify(call);
  return offsets;
}

/** Without force, a reset only rewinds. Apache 5 ignores the flag and so skips messages. */
function positionByTime(
  options: AdminResetOptions,
  { topic, group, timestamp, isForce }: ResetOffsetRequest,
  queueId: number,
): [MessageQueue, number] {
  const target = offsetAt(options, topic, queueId, timestamp);
  const current = options.offsets.query(group, topic, queueId);
  const offset = isForce || current === -1 ? target : Math.min(target, current);
  return [{ brokerName: options.brokerName, queueId, topic }, offset];
}

/** A negative time means the end of the queue. */
function offsetAt({ queues }: AdminResetOptions, topic: string, queueId: number, timeMs: number): number {
  if (timeMs < 0) return queues.maxOffset(topic, queueId);
  return Math.max(0, queues.offsetByTime(topic, queueId, timeMs, "LOWER"));
}

function queuesOf(count: number): number[] {
  return Array.from({ length: count }, (_, queueId) => queueId);
}
