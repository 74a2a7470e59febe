// SPDX-License-Identifier: Apache-2.0
/**
 * A lease is a group's hold on a delivered message. Clients know it by its receipt handle: a pop receipt
 * followed by the message's physical offset, and by `$name` for a lite topic. [RMQ ReceiptHandle]
 */
import { MalformedError } from "../../protocol/header.ts";
import { litePlaceOf } from "../../protocol/lite.ts";
import { parseProperties } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { encodeReceipt, type PopReceipt, topicOfFlag } from "../../protocol/pop_receipt.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Backend, Queues } from "../backend.ts";
import type { GrpcCall } from "../call.ts";
import { Code } from "../generated/definition_pb.ts";
import { perform } from "./broker_call.ts";
import { StatusError } from "./status.ts";

export interface Lease extends Readonly<PopReceipt> {
  readonly topic: string;
  readonly group: string;
  readonly physicalOffset: number;
  readonly liteTopic: string | undefined;
  readonly handle: string;
}

/** How soon a message is visible again when its consumer has gone. */
export const RELEASE_MS = 1000;

/** Apache writes an extra 0 before the physical offset of a changed handle. */
const HANDLE =
  /^(\d{1,15}) (\d{1,15}) (\d{1,15}) (\d{1,4}) ([012]) (\S+) (\d{1,9}) (\d{1,15})(?:(?: 0)? (-1|\d{1,16}))?(?: \$(\S+))?$/;
const PERMANENT_FAILURES: readonly number[] = [
  ResponseCode.NO_MESSAGE,
  ResponseCode.MESSAGE_ILLEGAL,
  ResponseCode.TOPIC_NOT_EXIST,
  ResponseCode.INVALID_PARAMETER,
];

/** Makes the handles of one checkpoint, which differ only in their last two fields. */
export function handlesOf(
  receipt: PopReceipt,
  liteTopic?: string,
): (queueOffset: number, physicalOffset: number) => string {
  const text = encodeReceipt(receipt);
  const prefix = text.slice(0, text.lastIndexOf(" ") + 1);
  const suffix = liteTopic === undefined ? "" : ` $${liteTopic}`;
  return (queueOffset, physicalOffset) => `${prefix}${queueOffset} ${physicalOffset}${suffix}`;
}

/** @throws StatusError */
export function parseLease(topic: string, group: string, handle: string): Lease {
  const words = HANDLE.exec(handle);
  if (words === null) throw invalidHandle("is malformed");
  return {
    topic,
    group,
    handle,
    startOffset: Number(words[1]),
    popTimeMs: Number(words[2]),
    invisibleMs: Number(words[3]),
    reviveQueueId: Number(words[4]),
    retry: words[5],
    brokerName: words[6],
    queueId: Number(words[7]),
    queueOffset: Number(words[8]),
    physicalOffset: Number(words[9] ?? -1),
    liteTopic: words[10],
  };
}

/** @throws StatusError */
export function requireLive(broker: Backend, lease: Lease): Lease {
  if (lease.popTimeMs + lease.invisibleMs <= broker.clock.nowMs()) throw invalidHandle("has expired");
  return lease;
}

/** @throws StatusError */
export function queuesOf(broker: Backend, { topic, brokerName }: Lease): Queues {
  const queues = broker.queuesOf(topic, brokerName);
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
export function targetOf(lease: Lease) {
  const { topic, group, retry, queueId, queueOffset, handle } = lease;
  return {
    consumerGroup: group,
    topic: topicOfFlag(topic, group, retry)!,
    queueId,
    offset: queueOffset,
    extraInfo: handle,
    receipt: lease,
    liteTopic: lease.liteTopic,
  };
}

/** Makes the message visible `invisibleMs` from now. @returns the handle that replaces the lease's */
export async function changeLease(
  broker: Backend,
  call: GrpcCall,
  lease: Lease,
  invisibleMs: number,
  suspend?: boolean,
): Promise<string> {
  const result = await perform(call, queuesOf(broker, lease).changeInvisibleTime, {
    ...targetOf(lease),
    invisibleTime: invisibleMs,
    suspend,
  });
  if (result.popTime === 0) throw invalidHandle("belongs to an acknowledged message");
  const changed = {
    startOffset: lease.queueOffset,
    popTimeMs: result.popTime,
    invisibleMs: result.invisibleTime,
  };
  return handlesOf({ ...lease, ...changed }, lease.liteTopic)(lease.queueOffset, lease.physicalOffset);
}

/** Stores the dead letter first, and only then acknowledges the message. */
export async function deadLetter(broker: Backend, call: GrpcCall, lease: Lease): Promise<void> {
  const queues = queuesOf(broker, lease);
  const target = targetOf(lease);
  // The offset comes from the client, who must not copy a message of another topic.
  const record = await queues.messageAt(lease.physicalOffset);
  if (record?.topic !== target.topic || !isAt(record, lease)) {
    throw invalidHandle("does not match a stored message");
  }
  await perform(call, queues.sendBack, {
    offset: lease.physicalOffset,
    group: lease.group,
    delayLevel: -1,
    originMsgId: undefined,
    originTopic: lease.topic,
    unitMode: false,
    maxReconsumeTimes: 0,
  });
  await perform(call, queues.ack, target);
}

function isAt(record: MessageRecord, { liteTopic, queueId, queueOffset }: Lease): boolean {
  if (liteTopic === undefined) return record.queueId === queueId && record.queueOffset === queueOffset;
  const place = litePlaceOf(parseProperties(record.properties));
  return place?.liteTopic === liteTopic && place.offset === queueOffset;
}

function invalidHandle(problem: string): StatusError {
  return new StatusError(Code.INVALID_RECEIPT_HANDLE, `the receipt handle ${problem}`);
}
