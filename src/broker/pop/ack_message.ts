// SPDX-License-Identifier: Apache-2.0
/**
 * ACK_MESSAGE (200051) and BATCH_ACK_MESSAGE (200151). A late ack, for a message that was already redelivered,
 * succeeds and changes nothing. [RMQ AckMessageProcessor]
 */
import { type BatchAck, decodeBatchAckRequest } from "../../protocol/bodies/batch_ack.ts";
import type { PoppedBatch } from "../../protocol/bodies/check_point.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import type { HeaderOf } from "../../protocol/header.ts";
import { ackRequest, type LeaseExtras, withExtras } from "../../protocol/headers/pop.ts";
import {
  type AnyReceipt,
  checkPointOf,
  ORDER_REVIVE_QUEUE,
  topicOfFlag,
} from "../../protocol/pop_receipt.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { type Handler, LATER } from "../../remoting/request.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { type Call, encodeSuccess, handlerOf, type Operation, operationOf, RequestCall } from "../call.ts";
import { asResponseError, mapStoreErrors } from "../durability/put_outcome.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import { type AckCall, type Acks, type AckSink, mergingAcks } from "./ack_merger.ts";
import type { PopConsumption } from "./consumption.ts";
import { requireAckTarget } from "./pop_target.ts";

export interface PopAckOptions {
  topics: { get(topic: string): TopicConfig | undefined };
  store: Pick<MessageStore, "minOffset" | "maxOffset" | "storeTimestampOf">;
  offsets: Pick<ConsumerOffsets, "query" | "commit" | "pendingReset">;
  pop: PopConsumption;
}

export type AckRequest = Omit<HeaderOf<typeof ackRequest>, "extraInfo"> & LeaseExtras & {
  extraInfo: AnyReceipt;
};
export type BatchAcks = ReturnType<typeof decodeBatchAckRequest>;

export function popAckHandlers(
  ack: Operation<AckRequest, void>,
  batchAck: Operation<BatchAcks, void>,
): [number, Handler][] {
  return [
    [RequestCode.ACK_MESSAGE, handlerOf(withExtras(ackRequest), ack, encodeSuccess)],
    [RequestCode.BATCH_ACK_MESSAGE, (request) => {
      const batch = request.body && decodeBatchAckRequest(request.body);
      if (batch === null || batch.acks.length === 0) return { code: ResponseCode.NO_MESSAGE };
      batchAck(batch, new RequestCall(request, encodeSuccess));
      return LATER;
    }],
  ];
}

export function ack(options: PopAckOptions, message: AckRequest, call: Call<void>, sink?: AckSink): void {
  const { consumerGroup: group, topic, queueId, extraInfo, offset } = message;
  requireAckTarget(options, topic, queueId);
  const minOffset = options.store.minOffset(topic, queueId);
  const maxOffset = options.store.maxOffset(topic, queueId);
  if (offset < minOffset || offset > maxOffset) {
    throw new ResponseError(
      ResponseCode.NO_MESSAGE,
      `offset is illegal, key:${topic}@${queueId}, commit:${offset}, store:${minOffset}~${maxOffset}`,
    );
  }
  const { startOffset, popTimeMs, invisibleMs, reviveQueueId, brokerName } = checkPointOf(extraInfo);
  const batch = { topic, group, queueId, startOffset, popTimeMs, brokerName };
  if (reviveQueueId === ORDER_REVIVE_QUEUE) {
    ackInOrder(options, batch, offset);
    return call.answer();
  }
  options.pop.requireReviveQueue(reviveQueueId);
  const acks = { batch, invisibleMs, reviveQueueId, offsets: [offset] };
  if (sink === undefined) storeAcks(options, acks, call);
  else sink(acks, call);
}

/** Like `ack`, but acks of one checkpoint that arrive together share a record. */
export function mergedAckOperation(options: PopAckOptions): Operation<AckRequest, void> {
  const sink = mergingAcks((acks, call) => storeAcks(options, acks, call));
  return operationOf(options, (_, message, call) => ack(options, message, call, sink));
}

function storeAcks(options: PopAckOptions, acks: Acks, call: AckCall): void {
  const { pop } = options;
  const { batch, invisibleMs, reviveQueueId, offsets } = acks;
  const append = () =>
    offsets.length === 1
      ? pop.reviveLog.appendAck(batch, invisibleMs, offsets[0], reviveQueueId)
      : pop.reviveLog.appendBatchAck(batch, invisibleMs, offsets, reviveQueueId);
  const endOffset = pop.buffer.ack(batch, offsets) ? 0 : mapStoreErrors(append).endOffset;
  pop.inFlight.subtract(batch.topic, batch.group, batch.queueId, batch.popTimeMs, offsets.length);
  answerWhenStored(options, call, endOffset);
}

export function batchAck(options: PopAckOptions, { brokerName, acks }: BatchAcks, call: Call<void>): void {
  let endOffset = 0;
  let problem: unknown;
  for (const ack of acks) {
    try {
      endOffset = Math.max(endOffset, ackBatch(options, ack, brokerName));
    } catch (error) {
      problem ??= error; // The remaining checkpoints are independent of this one.
    }
  }
  if (problem !== undefined) call.fail(problem);
  else answerWhenStored(options, call, endOffset);
}

/** @returns the end offset of the ack record, or 0 if none was needed */
function ackBatch(options: PopAckOptions, ack: BatchAck, brokerName: string): number {
  const { group, queueId, startOffset, popTimeMs, invisibleMs, reviveQueueId } = ack;
  const topic = topicOfFlag(ack.topic, group, ack.retry);
  if (topic === undefined) {
    throw new ResponseError(ResponseCode.SYSTEM_ERROR, `${ack.retry.slice(0, 32)} is not a valid retry flag`);
  }
  const minOffset = options.store.minOffset(topic, queueId);
  const maxOffset = options.store.maxOffset(topic, queueId);
  const offsets = ack.offsets.filter((offset) => offset >= minOffset && offset <= maxOffset);
  if (offsets.length === 0 || options.topics.get(topic) === undefined) return 0;
  const batch = { topic, group, queueId, startOffset, popTimeMs, brokerName };
  if (reviveQueueId === ORDER_REVIVE_QUEUE) {
    for (const offset of offsets) ackInOrder(options, batch, offset);
    return 0;
  }
  const { pop } = options;
  pop.requireReviveQueue(reviveQueueId);
  const endOffset = pop.buffer.ack(batch, offsets)
    ? 0
    : mapStoreErrors(() => pop.reviveLog.appendBatchAck(batch, invisibleMs, offsets, reviveQueueId))
      .endOffset;
  pop.inFlight.subtract(topic, group, queueId, popTimeMs, offsets.length);
  return endOffset;
}

/** @throws ResponseError MESSAGE_ILLEGAL if the message is not in the queue's last popped batch */
function ackInOrder({ offsets, store, pop }: PopAckOptions, batch: PoppedBatch, offset: number): void {
  const { topic, group, queueId, popTimeMs } = batch;
  const { order } = pop;
  const committed = offsets.query(group, topic, queueId);
  if (offset < committed) return;
  let next = order.ack(topic, group, queueId, offset, popTimeMs);
  if (next === "FORGOTTEN") {
    // The state of earlier messages is unknown, so only an ack at the consumer offset advances it.
    if (offset !== committed || offset >= store.maxOffset(topic, queueId)) return;
    // The popped message was lost or its topic recreated: the message now at this offset was never delivered.
    if (store.storeTimestampOf(topic, queueId, offset) > popTimeMs) return;
    next = offset + 1;
  }
  if (next === "STALE") return;
  if (next === "UNKNOWN") {
    throw new ResponseError(
      ResponseCode.MESSAGE_ILLEGAL,
      `offset is illegal, key:${topic}@${group}@${queueId}, old:${committed}, commit:${offset}, next:-1`,
    );
  }
  if (offsets.pendingReset(group, topic, queueId) === undefined) offsets.commit(group, topic, queueId, next);
  pop.inFlight.subtract(topic, group, queueId, popTimeMs, 1);
  if (!order.isBlocked(topic, group, queueId, undefined)) pop.wakeAt(topic, group, queueId);
}

/** @param endOffset 0 if nothing was written */
function answerWhenStored({ pop }: PopAckOptions, call: AckCall, endOffset: number): void {
  if (endOffset === 0) return call.answer();
  pop.durability.when(endOffset, true, (outcome) => {
    if (outcome instanceof Error) call.fail(asResponseError(outcome));
    else call.answer();
  });
}
