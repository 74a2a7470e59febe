// SPDX-License-Identifier: Apache-2.0
/**
 * SKIP_MESSAGE: finishes one message for one group. A group that pops can skip any message that it has popped. In a
 * group that pulls, only the first unfinished message of a queue can go, because it has just one offset there. A
 * broadcasting group skips it for every member that has come to it.
 */
import { getLogger } from "@logtape/logtape";
import type { SkipRequest, SkipResult } from "../../protocol/bodies/decisions.ts";
import { encodeResetOffset } from "../../protocol/bodies/reset_offset.ts";
import { resetClientOffsetRequest } from "../../protocol/headers/admin_clients.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { normalTopicOf } from "../../protocol/message/retry_topic.ts";
import { SysFlag } from "../../protocol/message/sys_flag.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { refused } from "../../protocol/response_error.ts";
import { messageAt } from "../queue_records.ts";
import { appendDeadLetter } from "../send/send_back.ts";
import { deliveryAt, isOfMqtt, lockHolderOf } from "./deliveries.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { memberPositions, type Position, positionOf } from "./positions.ts";

const logger = getLogger(["rmq", "broker"]);

const CAUSE = "an operator has skipped it";

/** @throws ResponseError */
export function skipMessage(
  diagnostics: Diagnostics,
  request: SkipRequest,
  peer: string,
): Promise<SkipResult> {
  const { consumerGroup: group, topic, queueId, offset, deadLetter, dryRun } = request;
  const { pop, decisions } = diagnostics;
  return decisions.inTurn(async () => {
    if (isOfMqtt(diagnostics, group)) return await skipForMqtt(diagnostics, request, peer);
    requireSkippable(diagnostics, request);
    const record = deadLetter ? await letterOf(diagnostics, request) : undefined;
    // The group may have moved during the read.
    const positions = requireSkippable(diagnostics, request);
    const [position] = positions;
    const { cursor, next } = position;
    const isRetriedByClient = cursor?.isOrdered && cursor.pending.get(offset)?.holder?.isRenewed;
    const result = {
      repeatedCount: cursor === undefined ? Math.max(0, next - offset - 1) : 0,
      retryingClient: isRetriedByClient ? deliveryAt(diagnostics, position, offset)?.client : undefined,
    };
    if (dryRun) return result;
    const originTopic = normalTopicOf(topic, group);
    if (record !== undefined) appendDeadLetter(diagnostics, { group, cause: CAUSE, originTopic }, record);
    for (const { cursor } of positions) {
      if (cursor === undefined) continue;
      // The cursor has followed a reset already, and the next pop would repeat it.
      diagnostics.offsets.takeReset(cursor.group, topic, queueId);
      const lease = cursor.pending.get(offset);
      if (lease === undefined) pop.cursors.raise(cursor, offset + 1);
      else pop.acknowledge(cursor, offset, lease);
    }
    pop.cursors.append();
    const doubt = await decisions.record({ topic, group, queueId }, "skipped", [offset]);
    // Offsets are saved outside the log, so the dead letter must be durable first.
    for (const position of positions) {
      if (position.cursor === undefined) {
        moveOffset(diagnostics, positionOf(diagnostics, position), offset + 1);
      }
    }
    logSkip(request, peer);
    if (doubt !== undefined) throw doubt;
    return result;
  });
}

/** @throws ResponseError */
async function skipForMqtt(
  diagnostics: Diagnostics,
  request: SkipRequest,
  peer: string,
): Promise<SkipResult> {
  const { consumerGroup: group, topic, queueId, offset, deadLetter, dryRun } = request;
  const { store, pop, protocols, decisions } = diagnostics;
  pop.cursors.requireWritable();
  if (deadLetter) throw refused("MQTT has no dead letters; a skipped message stays in its topic");
  const entry = store.queueEntry(topic, queueId, offset);
  if (entry === undefined) throw refused(`queue ${queueId} of ${topic} has no message at ${offset}`);
  const fields = {
    consumerGroup: group,
    physicalOffset: `${entry.physicalOffset}`,
    bytes: `${entry.size}`,
    dryRun: `${dryRun}`,
  };
  const result = await protocols.get("mqtt")!.administer!(RequestCode.SKIP_MESSAGE, fields) as SkipResult;
  if (dryRun) return result;
  // The subscription's new position precedes the decision in the log.
  const doubt = await decisions.record({ topic, group, queueId }, "skipped", [offset]);
  logSkip(request, peer);
  if (doubt !== undefined) throw doubt;
  return result;
}

function logSkip(
  { consumerGroup: group, topic, queueId, offset, deadLetter }: SkipRequest,
  peer: string,
): void {
  const what = "{group} skips the message at {offset} of {topic}, queue {queueId}, for {peer}";
  logger.info(deadLetter ? `${what}; it is a dead letter` : what, { group, offset, topic, queueId, peer });
}

/** @returns the positions that are to pass the message @throws ResponseError */
function requireSkippable(
  diagnostics: Diagnostics,
  { consumerGroup: group, topic, queueId, offset }: SkipRequest,
) {
  const { pop, offsets, clients } = diagnostics;
  pop.cursors.requireWritable();
  if (clients.consumerGroup(group)?.isBroadcast) {
    throw refused(`${group} broadcasts, so its clients keep their own offsets`);
  }
  if (offsets.query(group, topic, queueId) < 0 && offsets.pulled(group, topic, queueId) < 0) {
    throw refused(`${group} does not consume queue ${queueId} of ${topic}`);
  }
  const members = memberPositions(diagnostics, { topic, group, queueId })
    .filter(({ floor, end, cursor }) => (offset === floor && offset < end) || cursor?.pending.has(offset));
  if (members.length > 0) return members;
  const position = positionOf(diagnostics, { topic, group, queueId });
  if (offset >= position.end) throw refused(`queue ${queueId} of ${topic} has no message at ${offset}`);
  if (deliveryAt(diagnostics, position, offset) === undefined) {
    throw refused(`${group} has finished the message at ${offset}, or has moved it to its retries`);
  }
  if (offset > position.floor && !position.cursor?.pending.has(offset)) {
    throw refused(`${group} is at offset ${position.floor} of this queue, and can skip only from there`);
  }
  return [position];
}

/** @throws ResponseError, and read errors */
async function letterOf(
  { pop }: Diagnostics,
  { topic, queueId, offset }: SkipRequest,
): Promise<MessageRecord> {
  const record = await messageAt(pop.leased, topic, queueId, offset);
  if (record !== undefined && (record.sysFlag & SysFlag.INNER_BATCH) === 0) return record;
  throw refused(`the message at ${offset} is gone or part of a stored batch, and can't become a dead letter`);
}

function moveOffset(diagnostics: Diagnostics, position: Position, offset: number): void {
  const { offsets, hold, pop, clients, settings } = diagnostics;
  const { topic, group, queueId, floor, next, end } = position;
  if (floor >= offset) return;
  offsets.reset(group, topic, queueId, offset);
  hold.wakeTopic(topic);
  pop.hold.wakeTopic(topic);
  if (next === floor || next === end) return;
  // A consumer whose buffer is full has stopped pulling, so no response would tell it.
  const owner = lockHolderOf(diagnostics, position);
  const notice = {
    code: RequestCode.RESET_CONSUMER_CLIENT_OFFSET,
    fields: resetClientOffsetRequest.encode({ topic, group, timestamp: -1, isForce: true }),
    body: encodeResetOffset([[{ topic, brokerName: settings().brokerName, queueId }, offset]]),
  };
  for (const { clientId, connection } of clients.consumerGroup(group)?.members ?? []) {
    if (clientId === (owner ?? clientId)) connection.notify(notice);
  }
}
