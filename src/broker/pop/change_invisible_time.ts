// SPDX-License-Identifier: Apache-2.0
/**
 * CHANGE_MESSAGE_INVISIBLETIME (200053): a consumer extends or shortens the invisible time of a popped message.
 * The message gets a checkpoint of its own and is acknowledged in the old one. [RMQ ChangeInvisibleTimeProcessor]
 */
import type { Clock } from "../../base/clock.ts";
import type { HeaderOf } from "../../protocol/header.ts";
import {
  type ChangeInvisibleTimeRequest,
  changeInvisibleTimeRequest,
  changeInvisibleTimeResponse,
  withExtras,
} from "../../protocol/headers/pop.ts";
import { decodeReceipt, ORDER_REVIVE_QUEUE } from "../../protocol/pop_receipt.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Handler } from "../../remoting/request.ts";
import { type Call, handlerOf, type Operation } from "../call.ts";
import type { Outcome } from "../durability/durability.ts";
import { asResponseError, mapStoreErrors } from "../durability/put_outcome.ts";
import type { PopAckOptions } from "./ack_message.ts";
import { requireAckTarget } from "./pop_target.ts";

interface InvisibleTimeOptions extends PopAckOptions {
  clock: Clock;
}

/** The parts of the new receipt that differ from the old one. */
export type InvisibleTimeResult = HeaderOf<typeof changeInvisibleTimeResponse>;

export function popInvisibleTimeHandlers(
  change: Operation<ChangeInvisibleTimeRequest, InvisibleTimeResult>,
): [number, Handler][] {
  const encode = (result: InvisibleTimeResult) => ({
    code: ResponseCode.SUCCESS,
    fields: changeInvisibleTimeResponse.encode(result),
  });
  return [[
    RequestCode.CHANGE_MESSAGE_INVISIBLETIME,
    handlerOf(withExtras(changeInvisibleTimeRequest), change, encode),
  ]];
}

export function changeInvisibleTime(
  options: InvisibleTimeOptions,
  change: ChangeInvisibleTimeRequest,
  call: Call<InvisibleTimeResult>,
): void {
  const { topic, consumerGroup: group, queueId, offset, invisibleTime } = change;
  const { store, pop } = options;
  requireAckTarget(options, topic, queueId);
  if (offset < store.minOffset(topic, queueId) || offset >= store.maxOffset(topic, queueId)) {
    throw new ResponseError(ResponseCode.NO_MESSAGE, `queue ${queueId} of ${topic} has no offset ${offset}`);
  }
  const { startOffset, popTimeMs, invisibleMs, reviveQueueId, brokerName } = decodeReceipt(change.extraInfo);
  if (reviveQueueId === ORDER_REVIVE_QUEUE) return call.answer(changeInOrder(options, change, popTimeMs));
  pop.requireReviveQueue(reviveQueueId);
  const { durability, reviveLog } = pop;
  const old = { topic, group, queueId, startOffset, popTimeMs, brokerName };
  const renewed = {
    ...old,
    startOffset: offset,
    popTimeMs: renewedPopTimeMs(popTimeMs, options.clock.nowMs()),
    invisibleMs: invisibleTime,
    offsets: [offset],
    acked: 0,
    rePutTimes: 0,
    ...change.suspend && { isSuspended: true },
  };
  const respond = (outcome: Outcome) => {
    if (outcome instanceof Error) call.fail(asResponseError(outcome));
    else call.answer({ popTime: renewed.popTimeMs, invisibleTime, reviveQid: reviveQueueId });
  };
  const ackOld = () => {
    try {
      durability.when(reviveLog.appendAck(old, invisibleMs, offset, reviveQueueId).endOffset, true, respond);
    } catch (error) {
      call.fail(asResponseError(error));
    }
  };
  // The new checkpoint precedes the ack in the log, so that the message always has a checkpoint.
  const { endOffset } = mapStoreErrors(() => reviveLog.appendCheckPoint(renewed, reviveQueueId));
  if (pop.buffer.ack(old, [offset], endOffset)) return durability.when(endOffset, true, respond);
  if (!pop.storesRemotely) return ackOld();
  // Another broker might store the ack but not the checkpoint, so wait for the checkpoint first.
  durability.when(endOffset, true, (outcome) => outcome instanceof Error ? respond(outcome) : ackOld());
}

/** A pop time further ahead than this is from before the clock was set back. */
const MAX_AHEAD_MS = 1000;

/** For the first message of a pop, only the pop time tells the old and the new checkpoint apart. */
function renewedPopTimeMs(popTimeMs: number, nowMs: number): number {
  return popTimeMs - nowMs > MAX_AHEAD_MS ? nowMs : Math.max(nowMs, popTimeMs + 1);
}

/** An ordered pop keeps its receipt, so the returned invisible time counts from the pop. */
function changeInOrder(
  { offsets, clock, pop }: InvisibleTimeOptions,
  { topic, consumerGroup: group, queueId, offset, invisibleTime, suspend }: ChangeInvisibleTimeRequest,
  popTimeMs: number,
): InvisibleTimeResult {
  if (offset < offsets.query(group, topic, queueId)) return { popTime: 0, invisibleTime: 0, reviveQid: 0 };
  const visibleAtMs = clock.nowMs() + invisibleTime;
  pop.order.setVisibleAt(topic, group, queueId, offset, popTimeMs, visibleAtMs, suspend);
  return { popTime: popTimeMs, invisibleTime: visibleAtMs - popTimeMs, reviveQid: ORDER_REVIVE_QUEUE };
}
