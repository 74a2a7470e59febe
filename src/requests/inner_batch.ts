// SPDX-License-Identifier: Apache-2.0
import { decodeBatch } from "../protocol/batch_body.ts";
import { parseProperties, Property } from "../protocol/message/properties.ts";
import { SysFlag } from "../protocol/message/sys_flag.ts";
import type { ReceivedMessage } from "./received_message.ts";

const INNER_BATCH = SysFlag.INNER_BATCH | SysFlag.NEED_UNWRAP;

/**
 * Expands batches stored as one record (`queue.type=BatchCQ`) into their messages.
 * [RMQ PullAPIWrapper.processPullResult, MessageDecoder.decodeMessage]
 * @param fromOffset earlier messages are dropped, since a pull always returns whole batches
 * @throws MalformedError if a batch is corrupt
 */
export function expandBatches(messages: readonly ReceivedMessage[], fromOffset = 0): ReceivedMessage[] {
  return messages.flatMap((message) => {
    if ((message.sysFlag & INNER_BATCH) !== INNER_BATCH) return message;
    return decodeBatch(message.body).map(({ body, properties: text }, at) => {
      const properties = parseProperties(text);
      return {
        ...message,
        queueOffset: message.queueOffset + at,
        messageId: properties.get(Property.UNIQ_KEY) ?? "",
        tags: properties.get(Property.TAGS),
        properties,
        body,
      };
    }).filter(({ queueOffset }) => queueOffset >= fromOffset);
  });
}
