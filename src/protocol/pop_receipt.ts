// SPDX-License-Identifier: Apache-2.0
/**
 * Pop receipts, which a consumer sends back to acknowledge messages. [RMQ ExtraInfoUtil]
 *
 * A receipt (property `POP_CK`, header field `extraInfo`) has eight space-separated fields:
 * `startOffset popTime invisibleTime reviveQueueId retry brokerName queueId queueOffset`.
 * Clients build it from the response header, unless the message already carries one.
 *
 * The header's info strings are lists of items separated by `;`:
 * - `startOffsetInfo`: `retry queueId startOffset`
 * - `msgOffsetInfo`: `retry queueId offset,offset,…`
 * - `orderCountInfo`: `retry queueId count` and `retry qo<queueId>%<offset> count`
 *
 * Clients reject duplicate items, so a pop may read each queue only once.
 */
import { MalformedError } from "./header.ts";
import { isRetryTopic, popRetryTopicV1, popRetryTopicV2 } from "./message/retry_topic.ts";

/** Whether a message came from the requested topic or from a V1 or V2 retry topic. */
export const RetryFlag = { NORMAL: "0", V1: "1", V2: "2" } as const;

/** One of `RetryFlag`. */
export function retryFlagOf(topic: string): string {
  if (!isRetryTopic(topic)) return RetryFlag.NORMAL;
  return topic.includes("+") ? RetryFlag.V2 : RetryFlag.V1;
}

/** The topic that a `RetryFlag` refers to; undefined for an unknown flag. */
export function topicOfFlag(topic: string, group: string, retryFlag: string): string | undefined {
  switch (retryFlag) {
    case RetryFlag.NORMAL:
      return topic;
    case RetryFlag.V1:
      return popRetryTopicV1(topic, group);
    case RetryFlag.V2:
      return popRetryTopicV2(topic, group);
    default:
      return undefined;
  }
}

/** The revive queue id that marks an ordered pop. [RMQ KeyBuilder.POP_ORDER_REVIVE_QUEUE] */
export const ORDER_REVIVE_QUEUE = 999;

/**
 * The revive queue id of every receipt that a cursor issues. No broker has such a queue, so the receipt finishes
 * nothing at Apache. With `ORDER_REVIVE_QUEUE`, Apache would commit the offset and skip earlier messages.
 */
export const CURSOR_REVIVE_QUEUE = 998;

/** Whether a cursor judges the receipt. Other receipts name a checkpoint in the revive topic. */
export function isOfCursor(reviveQueueId: number): boolean {
  return reviveQueueId === CURSOR_REVIVE_QUEUE || reviveQueueId === ORDER_REVIVE_QUEUE;
}

export interface PopReceipt {
  /** The offset at which the read started; part of the checkpoint's key. */
  startOffset: number;
  /** A time of the broker's clock. */
  popTimeMs: number;
  invisibleMs: number;
  /** Queue of the revive topic that has the checkpoint. */
  reviveQueueId: number;
  /** One of `RetryFlag`. */
  retry: string;
  brokerName: string;
  queueId: number;
  queueOffset: number;
}

const SEPARATOR = " ";
const COMMA = 0x2c;

export function encodeReceipt(receipt: PopReceipt): string {
  const { startOffset, popTimeMs, invisibleMs, reviveQueueId, retry, brokerName, queueId, queueOffset } =
    receipt;
  return [startOffset, popTimeMs, invisibleMs, reviveQueueId, retry, brokerName, queueId, queueOffset]
    .join(SEPARATOR);
}

/** The part of a receipt that identifies the checkpoint; clients may omit the rest. */
export type CheckPointName = Omit<PopReceipt, "queueId" | "queueOffset">;

/** @throws MalformedError */
export function decodeReceipt(text: string): CheckPointName {
  const words = text.split(SEPARATOR);
  if (words.length < 6) throw new MalformedError(`the receipt has ${words.length} parts instead of 8`);
  return {
    startOffset: integer(words[0], "startOffset"),
    popTimeMs: integer(words[1], "popTime"),
    invisibleMs: integer(words[2], "invisibleTime"),
    reviveQueueId: integer(words[3], "reviveQid"),
    retry: words[4],
    brokerName: words[5],
  };
}

/** A receipt as a remoting client sends it, or already decoded. */
export type AnyReceipt = string | PopReceipt;

/** @throws MalformedError */
export function checkPointOf(receipt: AnyReceipt): CheckPointName {
  return typeof receipt === "string" ? decodeReceipt(receipt) : receipt;
}

/** What a pop took from one queue. */
export interface PoppedQueue {
  /** One of `RetryFlag`. */
  readonly retry: string;
  readonly queueId: number;
  readonly startOffset: number;
  readonly offsets: readonly number[];
}

interface OffsetInfos {
  startOffsetInfo: string | undefined;
  msgOffsetInfo: string | undefined;
}

export function encodePoppedQueues(queues: readonly PoppedQueue[] | undefined): OffsetInfos {
  const info = (valueOf: (queue: PoppedQueue) => string | number) =>
    queues && joinItems(queues.map((queue) => `${queue.retry} ${queue.queueId} ${valueOf(queue)}`));
  return {
    startOffsetInfo: info(({ startOffset }) => startOffset),
    msgOffsetInfo: info(({ offsets }) => offsets.join(",")),
  };
}

/** @throws MalformedError */
export function decodePoppedQueues({ startOffsetInfo, msgOffsetInfo }: OffsetInfos): PoppedQueue[] {
  const starts = decodeOffsetInfo(startOffsetInfo ?? "");
  return [...decodeOffsetInfo(msgOffsetInfo ?? "")].map(([queue, offsets]) => {
    const [retry, queueId] = queue.split("@");
    const startOffset = starts.get(queue)?.[0];
    if (startOffset === undefined) throw new MalformedError(`the queue ${queue} has no start offset`);
    return { retry, queueId: Number(queueId), startOffset, offsets };
  });
}

/**
 * The `orderCountInfo` of a response: the count of each redelivered message, and the lowest of each queue.
 * @param counts how often each message of `queues` was delivered before
 */
export function encodeOrderCounts(queues: readonly PoppedQueue[], counts: readonly number[]): string {
  const items: string[] = [];
  let index = 0;
  for (const { retry, queueId, offsets } of queues) {
    let lowest = Infinity;
    for (const offset of offsets) {
      const count = counts[index++];
      if (count > 0) items.push(`${retry} qo${queueId}%${offset} ${count}`);
      lowest = Math.min(lowest, count);
    }
    items.push(`${retry} ${queueId} ${lowest}`);
  }
  return joinItems(items);
}

/** Items of an info string. */
function joinItems(items: readonly string[]): string {
  return items.join(";");
}

/** Parses `startOffsetInfo` or `msgOffsetInfo` into offsets by `retry@queueId`. @throws MalformedError */
export function decodeOffsetInfo(text: string): Map<string, number[]> {
  const queues = new Map<string, number[]>();
  for (const item of text.split(";")) {
    if (item === "") continue;
    const words = item.split(SEPARATOR);
    if (words.length !== 3) throw new MalformedError(`invalid offset item: ${item.slice(0, 64)}`);
    queues.set(`${words[0]}@${words[1]}`, offsetsOf(words[2]));
  }
  return queues;
}

/** A list has an offset for each message, so the usual form is read without making strings. */
function offsetsOf(list: string): number[] {
  const offsets: number[] = [];
  for (let at = 0; at <= list.length; at++) {
    const start = at;
    let value = 0;
    for (; at < list.length && list.charCodeAt(at) !== COMMA; at++) {
      const digit = list.charCodeAt(at) - 0x30;
      value = digit >= 0 && digit <= 9 ? value * 10 + digit : NaN;
    }
    offsets.push(
      at > start && at - start <= 15 && value >= 0 ? value : integer(list.slice(start, at), "offset"),
    );
  }
  return offsets;
}

function integer(word: string, name: string): number {
  const value = /^-?[0-9]{1,19}$/.test(word) ? Number(word) : NaN;
  if (!Number.isSafeInteger(value)) {
    throw new MalformedError(`the receipt's ${name} is not a number: ${word.slice(0, 32)}`);
  }
  return value;
}
