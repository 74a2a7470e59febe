// SPDX-License-Identifier: Apache-2.0
/** Headers of admin requests about clients, some of which the broker relays. */
import { bool, header, long, optional, text, withDefault } from "../header.ts";

/** GET_CONSUMER_CONNECTION_LIST. */
export const consumerGroupRequest = header({ consumerGroup: withDefault(text, "") });

/** GET_PRODUCER_CONNECTION_LIST. */
export const producerGroupRequest = header({ producerGroup: withDefault(text, "") });

/** GET_CONSUMER_RUNNING_INFO: the fields that the broker needs to relay it. */
export const consumerClientRequest = header({
  consumerGroup: withDefault(text, ""),
  clientId: withDefault(text, ""),
});

/** CONSUME_MESSAGE_DIRECTLY. */
export const consumeDirectlyRequest = header({
  consumerGroup: withDefault(text, ""),
  clientId: withDefault(text, ""),
  /** An offset message id: the message must be stored here. */
  msgId: withDefault(text, ""),
  topic: optional(text),
});

/** INVOKE_BROKER_TO_GET_CONSUMER_STATUS, and to a client GET_CONSUMER_STATUS_FROM_CLIENT. */
export const consumerStatusRequest = header({
  topic: withDefault(text, ""),
  group: withDefault(text, ""),
  /** The id of one client, in spite of its name; absent: all clients of the group. */
  clientAddr: optional(text),
});

/** RESET_CONSUMER_CLIENT_OFFSET, to a client. */
export const resetClientOffsetRequest = header({ topic: text, group: text, timestamp: long, isForce: bool });
