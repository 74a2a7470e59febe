// SPDX-License-Identifier: Apache-2.0
/** A lease is a group's hold on a delivered message. Clients know it by its receipt handle. */
import { broadcasts } from "../../protocol/broadcast.ts";
import { MalformedError } from "../../protocol/header.ts";
import type { LeaseExtras } from "../../protocol/headers/pop.ts";
import { NO_SENT_BACK_MESSAGE } from "../../protocol/headers/send.ts";
import { litePlaceOf, parentOrSelf } from "../../protocol/lite.ts";
import { parseProperties } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { CURSOR_REVIVE_QUEUE, topicOfFlag } from "../../protocol/pop_receipt.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Backend, Queues } from "../backend.ts";
import type { GrpcCall } from "../call.ts";
import { perform } from "./broker_call.ts";
import { clientIdOf } from "./caller.ts";
import { type Handle, Handles, invalidHandle, parseHandle } from "./handles.ts";

/** All that an ack needs of a lease. */
interface Leased {
  readonly topic: string;
  readonly group: string;
  /** What the handle says. */
  readonly receipt: Handle;
}

export interface Lease extends Leased {
  readonly handle: string;
}

/** How soon a message is visible again when its consumer has gone. */
export const RELEASE_MS = 1000;

const PERMANENT_FAILURES: readonly number[] = [
  ResponseCode.NO_MESSAGE,
  ResponseCode.MESSAGE_ILLEGAL,
  ResponseCode.TOPIC_NOT_EXIST,
  ResponseCode.INVALID_PARAMETER,
];

/** @throws StatusError */
export function parseLease(topic: string, group: string, handle: string): Lease {
  return { topic, group, handle, receipt: parseHandle(handle) };
}

/** Whether the invisible time that the handle names is over. The lease may have been extended since. */
function isOverdue(broker: Backend, { receipt }: Leased): boolean {
  return receipt.popTimeMs + receipt.invisibleMs <= broker.clock.nowMs();
}

/** A cursor knows whether its lease has ended; for other handles only the time can tell. @throws StatusError */
export function requireLive<L extends Leased>(broker: Backend, lease: L): L {
  if (lease.receipt.reviveQueueId !== CURSOR_REVIVE_QUEUE && isOverdue(broker, lease)) {
    throw invalidHandle("has expired");
  }
  return lease;
}

/** @throws StatusError */
export function queuesOf(broker: Backend, { topic, receipt }: Leased): Queues {
  const queues = broker.queuesOf(topic, receipt.brokerName);
  if (queues === undefined) throw invalidHandle("belongs to another broker");
  return queues;
}

/** Clients retry forever after any other code, so a handle that can never work must get this one. */
export function asHandleError(error: unknown): unknown {
  const isPermanent = error instanceof MalformedError ||
    (error instanceof ResponseError && PERMANENT_FAILURES.includes(error.code));
  return isPermanent ? invalidHandle(`is not valid: ${error.message}`) : error;
}

/** The message of a lease, as the broker's operations name it. */
export function targetOf(call: GrpcCall, { topic, group, receipt }: Leased) {
  const { retry, queueId, queueOffset, liteTopic } = receipt;
  return {
    consumerGroup: group,
    topic: topicOfFlag(topic, group, retry)!,
    queueId,
    offset: queueOffset,
    extraInfo: receipt,
    liteTopic,
    rejectsLate: true,
    receiver: clientIdOf(call),
  };
}

/** Makes the message visible `invisibleMs` from now. @returns the handle that replaces the lease's */
export async function changeLease(
  broker: Backend,
  call: GrpcCall,
  lease: Lease,
  invisibleMs: number,
  extras: Pick<LeaseExtras, "suspend" | "renewal"> = {},
): Promise<string> {
  const result = await perform(call, queuesOf(broker, lease).changeInvisibleTime, {
    ...targetOf(call, lease),
    extraInfo: lease.handle,
    invisibleTime: invisibleMs,
    ...extras,
  });
  if (result.popTime === 0) throw invalidHandle("belongs to an acknowledged message");
  const { receipt } = lease;
  const changed = {
    ...receipt,
    startOffset: receipt.queueOffset,
    popTimeMs: result.popTime,
    invisibleMs: result.invisibleTime,
  };
  return new Handles(changed, receipt.liteTopic).textOf(receipt.queueOffset, receipt.physicalOffset);
}

/**
 * Whether an ordered message needs no dead letter any more: an operator has skipped it, or an earlier call has stored
 * one. Extends the lease otherwise.
 * @throws if the lease has ended, so that the message is delivered again
 */
export async function isFinished(broker: Backend, call: GrpcCall, lease: Lease): Promise<boolean> {
  const mayHaveEnded = isOverdue(broker, lease);
  if (!mayHaveEnded && lease.receipt.reviveQueueId !== CURSOR_REVIVE_QUEUE) return false;
  const change = {
    ...targetOf(call, lease),
    extraInfo: lease.handle,
    invisibleTime: broker.settings().grpcLeaseMs,
  };
  try {
    return (await perform(call, queuesOf(broker, lease).changeInvisibleTime, change)).popTime === 0;
  } catch (error) {
    if (mayHaveEnded) throw error;
    return false;
  }
}

/**
 * Stores the dead letter first, and only then acknowledges the message.
 * @param messageId lets the broker check that no other message has taken the offset in a failover
 */
export async function deadLetter(
  broker: Backend,
  call: GrpcCall,
  lease: Lease,
  messageId: string,
): Promise<void> {
  const queues = queuesOf(broker, lease);
  const target = targetOf(call, lease);
  // The offset comes from the client, who must not copy a message of another topic.
  const { physicalOffset, queueId, queueOffset, liteTopic } = lease.receipt;
  const record = physicalOffset < 0 ? undefined : await queues.messageAt(physicalOffset);
  // The broker finds a message of a compacted topic by its place, also after it has left the log.
  const isByPlace = record === undefined && target.topic === lease.topic && liteTopic === undefined;
  const mismatch = () => invalidHandle("does not match a stored message");
  if (!isByPlace && (record === undefined || !isAt(record, target.topic, lease.receipt))) throw mismatch();
  await perform(call, queues.sendBack, {
    offset: isByPlace ? -1 : physicalOffset,
    group: lease.group,
    delayLevel: -1,
    originMsgId: messageId,
    originTopic: lease.topic,
    unitMode: false,
    maxReconsumeTimes: 0,
    queueId: isByPlace ? queueId : undefined,
    queueOffset: isByPlace ? queueOffset : undefined,
    cause: broadcasts(broker.groups.get(lease.group))
      ? `the member ${target.receiver} has failed`
      : undefined,
  }).catch((error) => {
    throw error instanceof ResponseError && error.message.includes(NO_SENT_BACK_MESSAGE) ? mismatch() : error;
  });
  await perform(call, queues.ack, target);
}

function isAt(record: MessageRecord, topic: string, { liteTopic, queueId, queueOffset }: Handle): boolean {
  if (liteTopic === undefined) {
    return record.topic === topic && record.queueId === queueId && record.queueOffset === queueOffset;
  }
  const place = litePlaceOf(record, parseProperties(record.properties));
  return parentOrSelf(record.topic) === topic && place?.liteTopic === liteTopic &&
    place.offset === queueOffset;
}
