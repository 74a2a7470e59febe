// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import type { ReceivedMessage } from "./received_message.ts";

const logger = getLogger(["rmq", "client"]);

/**
 * Calls a consumer's handler with a copy of the list, which it may modify.
 * @returns false if the handler threw; the error is logged
 */
export async function runListener(
  messages: readonly ReceivedMessage[],
  onMessages: (messages: ReceivedMessage[]) => void | Promise<void>,
): Promise<boolean> {
  try {
    await onMessages([...messages]);
    return true;
  } catch (error) {
    const { topic, messageId } = messages[0];
    logger.warn(
      "the handler failed on a batch of {topic} starting at {messageId}, which will be retried: {error}",
      { topic, messageId, error },
    );
    return false;
  }
}
