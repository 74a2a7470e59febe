// SPDX-License-Identifier: Apache-2.0
import type { Report } from "./events.ts";
import type { ReceivedMessage } from "../requests/received_message.ts";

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

/** Divides items into handler calls, in order. A retry comes alone, so that a bad message fails others only once. */
export function batchesOf<T>(items: readonly T[], maxCount: number, isRetry: (item: T) => boolean): T[][] {
  const batches: T[][] = [];
  for (const item of items) {
    const last = batches.at(-1);
    if (last === undefined || last.length >= maxCount || isRetry(item) || isRetry(last[0])) {
      batches.push([item]);
    } else last.push(item);
  }
  return batches;
}
