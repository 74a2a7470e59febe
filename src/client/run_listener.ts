// SPDX-License-Identifier: Apache-2.0
import type { Report } from "./events.ts";
import { type ReceivedMessage, withPlainBody } from "../requests/received_message.ts";

/** A batch ends with the body that reaches this size. A few stored kilobytes can unpack to megabytes. */
const BATCH_BYTES = 16 << 20;

/**
 * Calls a consumer's handler with a copy of the list, which it may modify.
 * @returns false if the handler threw; the error is reported
 */
export async function runListener(
  messages: readonly ReceivedMessage[],
  onMessages: (messages: ReceivedMessage[]) => void | Promise<void>,
  report: Report,
): Promise<boolean> {
  try {
    await onMessages([...messages]);
    return true;
  } catch (error) {
    const { topic, messageId } = messages[0];
    report(
      `the handler failed on a batch of ${topic} starting at ${messageId}, which will be retried`,
      error,
    );
    return false;
  }
}

export interface Batch<T> {
  readonly items: T[];
  /** The messages of the items, with their bodies unpacked. */
  readonly messages: ReceivedMessage[];
}

export interface BatchRules<T> {
  readonly maxCount: number;
  readonly messageOf: (item: T) => ReceivedMessage;
  /** A retry comes alone, so that a bad message fails others only once. */
  readonly isRetry: (item: T) => boolean;
}

/** Divides items into handler calls, in order. Each batch is unpacked only when it is asked for. */
export function* batchesOf<T>(
  items: readonly T[],
  { maxCount, messageOf, isRetry }: BatchRules<T>,
): Generator<Batch<T>> {
  let batch: Batch<T> = { items: [], messages: [] };
  let byteCount = 0;
  for (const [index, item] of items.entries()) {
    const message = withPlainBody(messageOf(item));
    batch.items.push(item);
    batch.messages.push(message);
    byteCount += message.body.length;
    const isFull = batch.items.length >= maxCount || byteCount >= BATCH_BYTES;
    const isLast = index === items.length - 1;
    if (!isFull && !isLast && !isRetry(item) && !isRetry(items[index + 1])) continue;
    yield batch;
    batch = { items: [], messages: [] };
    byteCount = 0;
  }
}
