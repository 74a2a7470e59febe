// SPDX-License-Identifier: Apache-2.0
/**
 * CHANGE_MESSAGE_INVISIBLETIME (200053): a consumer extends or shortens the invisible time of a popped message.
 * The receipt keeps its pop time, so the returned invisible time counts from the pop.
 * [RMQ ChangeInvisibleTimeProcessor]
 */
import type { HeaderOf } from "../../protocol/header.ts";
import {
  type ChangeInvisibleTimeRequest,
  changeInvisibleTimeRequest,
  changeInvisibleTimeResponse,
  withExtras,
} from "../../protocol/headers/pop.ts";
import {
  type CheckPointName,
  decodeReceipt,
  isOfCursor,
  ORDER_REVIVE_QUEUE,
} from "../../protocol/pop_receipt.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Handler } from "../../remoting/request.ts";
import { type Call, handlerOf, type Operation } from "../call.ts";
import { asResponseError, mapStoreErrors } from "../durability/put_outcome.ts";
import { isHeld, type PopAckOptions, whenLogged } from "./ack_message.ts";
import { leaseMsOf, NO_TOKEN } from "./cursors/lease.ts";
import { requireAckTarget } from "./pop_target.ts";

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
  options: PopAckOptions,
  change: ChangeInvisibleTimeRequest,
  call: Call<InvisibleTimeResult>,
): void {
  const { topic, queueId, offset } = change;
  const { store } = options;
  requireAckTarget(options, topic, queueId);
  const isGone = offset < store.minOffset(topic, queueId) && !isHeld(options, change, offset);
  if (isGone || offset >= store.maxOffset(topic, queueId)) {
    throw new ResponseError(ResponseCode.NO_MESSAGE, `queue ${queueId} of ${topic} has no offset ${offset}`);
  }
  const receipt = decodeReceipt(change.extraInfo);
  if (isOfCursor(receipt.reviveQueueId)) changeLease(options, change, receipt, call);
  else changeCheckPoint(options, change, receipt, call);
}

function changeLease(
  { pop, clock }: PopAckOptions,
  { topic, consumerGroup, queueId, offset, invisibleTime, suspend, renewal, receiver }:
    ChangeInvisibleTimeRequest,
  { popTimeMs, reviveQueueId }: CheckPointName,
  call: Call<InvisibleTimeResult>,
): void {
  const { cursors, members } = pop;
  cursors.requireWritable();
  const group = members.nameFor(consumerGroup, topic, receiver);
  const cursor = cursors.find(topic, group, queueId);
  const lease = cursor?.pending.get(offset);
  const leaseMs = leaseMsOf(invisibleTime);
  const result = {
    popTime: popTimeMs,
    invisibleTime: Math.max(0, clock.nowMs() + leaseMs - popTimeMs),
    reviveQid: reviveQueueId,
  };
  if (cursor === undefined || lease?.token !== popTimeMs || popTimeMs === NO_TOKEN) {
    // The ack of another broker's ordered pop may still count.
    const mayCount = reviveQueueId === ORDER_REVIVE_QUEUE && offset >= cursors.nextOf(topic, group, queueId);
    if (mayCount) return call.answer(result);
    // As at Apache, a response without a pop time says that an ordered message is finished.
    const isFinished = cursor?.isOrdered && lease === undefined && offset < cursor.next;
    if (isFinished) return call.answer({ ...result, popTime: 0, invisibleTime: 0 });
    throw new ResponseError(ResponseCode.NO_MESSAGE, "its message was acknowledged, or its lease has ended");
  }
  // A consumer whose leases are renewed has no other reason to change one. Any other may just want more time.
  const isReport = lease.renewalMs > 0 && !renewal;
  cursors.change(cursor, offset, {
    ...lease,
    dueMs: clock.monotonicMs() + leaseMs,
    isSuspended: suspend ?? false,
    renewalMs: renewal ? leaseMs : 0,
    inherited: undefined,
    awaitsReport: lease.awaitsReport === true && !isReport,
    isLast: lease.isLast === true || (isReport && lease.isAtLimit === true),
  });
  if (isReport) pop.onAnswered(cursor, lease);
  cursors.whenStored(true, (error) => error === undefined ? call.answer(result) : call.fail(error));
}

/** The message gets a checkpoint of its own, and is acknowledged in the old one. */
function changeCheckPoint(
  options: PopAckOptions,
  change: ChangeInvisibleTimeRequest,
  { startOffset, popTimeMs, invisibleMs, reviveQueueId, brokerName }: CheckPointName,
  call: Call<InvisibleTimeResult>,
): void {
  const { topic, consumerGroup: group, queueId, offset, invisibleTime } = change;
  const { pop } = options;
  pop.requireReviveQueue(reviveQueueId);
  const { reviveLog } = pop;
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
  const respond = () => call.answer({ popTime: renewed.popTimeMs, invisibleTime, reviveQid: reviveQueueId });
  const ackOld = () => {
    try {
      whenLogged(
        options,
        reviveLog.appendAck(old, invisibleMs, offset, reviveQueueId).endOffset,
        call,
        respond,
      );
    } catch (error) {
      call.fail(asResponseError(error));
    }
  };
  // The new checkpoint precedes the ack in the log, so that the message always has a checkpoint.
  const { endOffset } = mapStoreErrors(() => reviveLog.appendCheckPoint(renewed, reviveQueueId));
  if (!pop.storesRemotely) return ackOld();
  // Another broker might store the ack but not the checkpoint, so wait for the checkpoint first.
  whenLogged(options, endOffset, call, ackOld);
}

/** A pop time further ahead than this is from before the clock was set back. */
const MAX_AHEAD_MS = 1000;

/** For the first message of a pop, only the pop time tells the old and the new checkpoint apart. */
function renewedPopTimeMs(popTimeMs: number, nowMs: number): number {
  return popTimeMs - nowMs > MAX_AHEAD_MS ? nowMs : Math.max(nowMs, popTimeMs + 1);
}
