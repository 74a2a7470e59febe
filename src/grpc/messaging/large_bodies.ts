// SPDX-License-Identifier: Apache-2.0
/** A few stored kilobytes can expand to megabytes, which must neither hold the event loop nor pile up. */
import type { DeliveredMessage } from "./delivered_message.ts";

/** The bytes that one receive decompresses at once: the default `maxMessageSize`. */
const MAX_BYTES_AT_ONCE = 4 << 20;
/** Each holds what it has popped and decompressed. */
const MAX_IN_LINE = 4;

let lastInLine = Promise.resolve();
let inLineCount = 0;

/** Decompresses the bodies while they are small. @returns whether all are done */
export function decompressesAtOnce(messages: readonly DeliveredMessage[]): boolean {
  let roomBytes = MAX_BYTES_AT_ONCE;
  for (const message of messages) {
    if (!message.isCompressed) continue;
    if (!message.decompressUpTo(roomBytes)) return false;
    roomBytes -= message.body.length;
  }
  return true;
}

/**
 * Runs one job at a time in this thread.
 * @param job must not reject
 * @returns false if too many wait
 */
export function joinLine(job: () => Promise<void>): boolean {
  if (inLineCount >= MAX_IN_LINE) return false;
  inLineCount++;
  lastInLine = lastInLine.then(job).then(() => void inLineCount--);
  return true;
}
