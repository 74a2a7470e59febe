// SPDX-License-Identifier: Apache-2.0
/**
 * ACK_MESSAGE (200051) and BATCH_ACK_MESSAGE (200151). An ack finishes only the delivery that its receipt names.
 * A late one, for a message that is being retried, succeeds and changes nothing. [RMQ AckMessageProcessor]
 */
import type { Clock } from "../../base/loop/clock.ts";
import {
  type BatchAck,
  decodeBatchAckRequest,
  encodeLateAcks,
  type LateAck,
} from "../../protocol/bodies/batch_ack.ts";
import type { PoppedBatch } from "../../protocol/bodies/check_point.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import type { HeaderOf } from "../../protocol/header.ts";
import { ackRequest, batchAckExtras, type LeaseExtras, withExtras } from "../../protocol/headers/pop.ts";
import { parseLiteQueue } from "../../protocol/lite.ts";
import {
  type AnyReceipt,
  checkPointOf,
  CURSOR_REVIVE_QUEUE,
  isOfCursor,
  ORDER_REVIVE_QUEUE,
  topicOfFlag,
} from "../../protocol/pop_receipt.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { type Handler, LATER } from "../../remoting/request.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { type Call, encodeSuccess, handlerOf, type Operation, RequestCall } from "../call.ts";
import { asResponseError, mapStoreErrors } from "../durability/put_outcome.ts";
import type { PopConsumption } from "./consumption.ts";
import { NO_KEY, NO_TOKEN } from "./cursors/lease.ts";
import { requireAckTarget } from "./pop_target.ts";

export interface PopAckOptions {
  topics: { get(topic: string): TopicConfig | undefined };
  store: Pick<MessageStore, "minOffset" | "maxOffset" | "storeTimestampOf">;
  clock: Clock;
  pop: PopConsumption;
}

export type AckRequest = Omit<HeaderOf<typeof ackRequest>, "extraInfo"> & LeaseExtras & {
  extraInfo: AnyReceipt;
};
export type BatchAcks =
  & ReturnType<typeof decodeBatchAckRequest>
  & Pick<LeaseExtras, "receiver" | "rejectsLate">;

export function popAckHandlers(
  ack: Operation<AckRequest, void>,
  batchAck: Operation<BatchAcks, readonly LateAck[]>,
): [number, Handler][] {
  return [
    [RequestCode.ACK_MESSAGE, handlerOf(withExtras(ackRequest), ack, encodeSuccess)],
    [RequestCode.BATCH_ACK_MESSAGE, (request) => {
      const batch = request.body && decodeBatchAckRequest(request.body);
      if (batch === null || batch.acks.length === 0) return { code: ResponseCode.NO_MESSAGE };
      batchAck(
        { ...batch, ...batchAckExtras.decode(request.fields) },
        new RequestCall(
          request,
          (late) =>
            late.length === 0 ? encodeSuccess() : { code: ResponseCode.SUCCESS, body: encodeLateAcks(late) },
        ),
      );
      return LATER;
    }],
  ];
}

export function ack(options: PopAckOptions, message: AckRequest, call: Call<void>): void {
  const { consumerGroup, topic, queueId, extraInfo, offset, receiver } = message;
  const { store, pop } = options;
  // As in Apache, a missing topic is reported before a receipt that can't be read.
  if (typeof extraInfo === "string") requireAckTarget(options, topic, queueId);
  const { startOffset, popTimeMs, invisibleMs, reviveQueueId, brokerName } = checkPointOf(extraInfo);
  const group = isOfCursor(reviveQueueId)
    ? pop.members.nameFor(consumerGroup, topic, receiver)
    : consumerGroup;
  const batch = { topic, group, queueId, startOffset, popTimeMs, brokerName };
  // A current receipt needs none of the checks below.
  if (isOfCursor(reviveQueueId) && pop.cursors.isWritable && finishCurrent(pop, batch, offset)) {
    return answerWhenFinal(options, call);
  }
  if (typeof extraInfo !== "string") requireAckTarget(options, topic, queueId);
  const minOffset = store.minOffset(topic, queueId);
  const maxOffset = store.maxOffset(topic, queueId);
  // An ordered message that expires is finished even while a consumer has it, so that its key goes on.
  if (offset < minOffset && isOfCursor(reviveQueueId) && pop.cursors.find(topic, group, queueId)?.isOrdered) {
    return answerWhenFinal(options, call);
  }
  if (offset < minOffset || offset > maxOffset) {
    throw new ResponseError(
      ResponseCode.NO_MESSAGE,
      `offset is illegal, key:${topic}@${queueId}, commit:${offset}, store:${minOffset}~${maxOffset}`,
    );
  }
  if (!isOfCursor(reviveQueueId)) {
    pop.requireReviveQueue(reviveQueueId);
    const { endOffset } = mapStoreErrors(() =>
      pop.reviveLog.appendAck(batch, invisibleMs, offset, reviveQueueId)
    );
    return whenLogged(options, endOffset, call, () => call.answer());
  }
  const isCounted = finish(options, batch, reviveQueueId, offset);
  if (!isCounted && message.rejectsLate) {
    const reason = whyLate(options, batch, { invisibleMs, reviveQueueId }, offset);
    if (reason !== undefined) throw new ResponseError(ResponseCode.NO_MESSAGE, reason);
  }
  answerWhenFinal(options, call);
}

/** Why an ack that has finished nothing came too late; undefined if it only repeats an earlier one. */
function whyLate(
  options: PopAckOptions,
  batch: PoppedBatch,
  { invisibleMs, reviveQueueId }: Pick<BatchAck, "invisibleMs" | "reviveQueueId">,
  offset: number,
): string | undefined {
  if (batch.popTimeMs + invisibleMs <= options.clock.nowMs()) return "it has expired";
  const comesAgain = reviveQueueId === CURSOR_REVIVE_QUEUE && isUnfinished(options, batch, offset);
  return comesAgain ? "its lease is gone, and its message is delivered again" : undefined;
}

export function batchAck(options: PopAckOptions, request: BatchAcks, outer: Call<readonly LateAck[]>): void {
  const late: LateAck[] = [];
  const call = { answer: () => outer.answer(late), fail: (error: unknown) => outer.fail(error) };
  let endOffset = 0;
  let problem: unknown;
  for (const [index, ack] of request.acks.entries()) {
    try {
      endOffset = Math.max(
        endOffset,
        ackBatch(options, ack, request, (offset) => late.push([index, offset])),
      );
    } catch (error) {
      problem ??= error; // The remaining acks are independent of this one.
    }
  }
  if (problem !== undefined) call.fail(problem);
  else if (endOffset === 0) answerWhenFinal(options, call);
  else whenLogged(options, endOffset, call, () => answerWhenFinal(options, call));
}

/** Whether a consumer has the message, which may have expired since it was popped. */
export function isHeld(
  { pop: { cursors, members } }: PopAckOptions,
  { topic, queueId, consumerGroup, receiver }: Pick<
    AckRequest,
    "topic" | "queueId" | "consumerGroup" | "receiver"
  >,
  offset: number,
): boolean {
  return cursors.find(topic, members.nameFor(consumerGroup, topic, receiver), queueId)?.pending.has(offset) ??
    false;
}

/** @returns the end of the record in the revive log, or 0 if none was needed */
function ackBatch(
  options: PopAckOptions,
  ack: BatchAck,
  { brokerName, receiver, rejectsLate }: BatchAcks,
  onLate: (offset: number) => void,
): number {
  const { group, queueId, startOffset, popTimeMs, invisibleMs, reviveQueueId } = ack;
  const topic = topicOfFlag(ack.topic, group, ack.retry);
  if (topic === undefined) {
    throw new ResponseError(ResponseCode.SYSTEM_ERROR, `${ack.retry.slice(0, 32)} is not a valid retry flag`);
  }
  const minOffset = options.store.minOffset(topic, queueId);
  const maxOffset = options.store.maxOffset(topic, queueId);
  const queue = { topic, queueId, consumerGroup: group, receiver };
  const offsets = ack.offsets.filter((at) =>
    (at >= minOffset || isHeld(options, queue, at)) && at <= maxOffset
  );
  if (offsets.length === 0 || options.topics.get(topic) === undefined) return 0;
  const batch = { topic, group, queueId, startOffset, popTimeMs, brokerName };
  if (isOfCursor(reviveQueueId)) {
    const own = { ...batch, group: options.pop.members.nameFor(group, topic, receiver) };
    for (const offset of offsets) {
      const isCounted = finish(options, own, reviveQueueId, offset);
      if (!isCounted && rejectsLate && whyLate(options, own, ack, offset) !== undefined) onLate(offset);
    }
    return 0;
  }
  const { pop } = options;
  pop.requireReviveQueue(reviveQueueId);
  return mapStoreErrors(() => pop.reviveLog.appendBatchAck(batch, invisibleMs, offsets, reviveQueueId))
    .endOffset;
}

/** @returns false if the receipt is not that of a pending message @throws ResponseError */
function finish(options: PopAckOptions, batch: PoppedBatch, reviveQueueId: number, offset: number): boolean {
  const { pop, store } = options;
  const { topic, group, queueId, popTimeMs } = batch;
  const { cursors } = pop;
  cursors.requireWritable();
  if (finishCurrent(pop, batch, offset)) return true;
  const cursor = cursors.find(topic, group, queueId);
  if (cursor?.pending.has(offset)) return false;
  if (
    cursor?.isOrdered && offset >= cursor.next && cursor.pending.get(cursor.floor)?.token === popTimeMs
  ) {
    const remark = `offset is illegal, key:${topic}@${group}@${queueId}: this pop did not deliver ${offset}`;
    throw new ResponseError(ResponseCode.MESSAGE_ILLEGAL, remark);
  }
  // Another broker's ordered pop. The state of earlier messages is unknown, so only an ack at the floor counts.
  if (reviveQueueId !== ORDER_REVIVE_QUEUE || offset !== cursors.floorOf(topic, group, queueId)) return false;
  // If the message was lost or its topic recreated, the one that is now at this offset was never delivered.
  const storedMs = store.storeTimestampOf(topic, queueId, offset);
  if (storedMs < 0 || storedMs > popTimeMs || pop.isReset(batch)) return false;
  cursors.raise(cursor ?? cursors.open(batch, offset), offset + 1);
  return true;
}

/** @returns false, and changes nothing, unless the receipt is that of the message's lease */
function finishCurrent(
  pop: PopConsumption,
  { topic, group, queueId, popTimeMs }: PoppedBatch,
  offset: number,
): boolean {
  const cursor = pop.cursors.find(topic, group, queueId);
  const lease = cursor?.pending.get(offset);
  if (lease?.token !== popTimeMs || popTimeMs === NO_TOKEN) return false;
  const isEarly = cursor!.isOrdered && lease.key === NO_KEY && offset > cursor!.floor;
  if (isEarly && parseLiteQueue(topic) === undefined) cursor!.noteEarlyAck(offset, lease);
  pop.acknowledge(cursor!, offset, lease);
  return true;
}

/** Whether a message without a lease is still to be delivered, as after a reset, or a failover that lost the lease. */
function isUnfinished(
  { pop }: PopAckOptions,
  { topic, group, queueId }: PoppedBatch,
  offset: number,
): boolean {
  const isPending = pop.cursors.find(topic, group, queueId)?.pending.has(offset) ?? false;
  return isPending || offset >= pop.cursors.nextOf(topic, group, queueId);
}

/** An ack that has changed nothing waits too: it may repeat one that is not durable yet. */
function answerWhenFinal({ pop }: PopAckOptions, call: Pick<Call<void>, "answer" | "fail">): void {
  pop.cursors.whenStored(true, (error) => error === undefined ? call.answer() : call.fail(error));
}

/** Calls `next` once a record of the revive log is stored, or else fails the call. */
export function whenLogged(
  { pop }: PopAckOptions,
  endOffset: number,
  call: Pick<Call<never>, "fail">,
  next: () => void,
): void {
  pop.durability.when(endOffset, true, (outcome) => {
    if (outcome instanceof Error) call.fail(asResponseError(outcome));
    else next();
  });
}
