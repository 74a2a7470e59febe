// SPDX-License-Identifier: Apache-2.0
/** Queue offsets in reset requests and consumer status reports. */
import { encodeJson, parseJsonObject } from "../java_json.ts";
import { MAX_CLIENT_BODY_VALUES, requireBoundedJson } from "../json_bounds.ts";
import { asInteger } from "./json_fields.ts";
import { type MessageQueue, messageQueueToJson, queueKeyedEntries, queueKeyedMap } from "./message_queue.ts";

export type QueueOffsets = readonly (readonly [MessageQueue, number])[];

/**
 * The response to INVOKE_BROKER_TO_RESET_OFFSET and the body of RESET_CONSUMER_CLIENT_OFFSET. Keys must be
 * bare objects: the Go client parses valid JSON as a different format. [RMQ ResetOffsetBody]
 */
export function encodeResetOffset(offsets: QueueOffsets): Uint8Array {
  return encodeJson({ offsetTable: queueKeyedMap(offsets) });
}

/** The reset body for C++ clients, which expect a list. [RMQ ResetOffsetBodyForC] */
export function encodeResetOffsetForCpp(offsets: QueueOffsets): Uint8Array {
  return encodeJson({
    offsetTable: offsets.map(([queue, offset]) => ({ ...messageQueueToJson(queue), offset })),
  });
}

/** A client's response to GET_CONSUMER_STATUS_FROM_CLIENT. @throws MalformedError */
export function decodeConsumerStatus(body: Uint8Array | null): QueueOffsets {
  const { messageQueueTable } = parseJsonObject(requireBoundedJson(body, MAX_CLIENT_BODY_VALUES));
  return queueKeyedEntries(messageQueueTable).map(([queue, offset]) => [
    queue,
    asInteger(offset, 0),
  ]);
}

/** The response to INVOKE_BROKER_TO_GET_CONSUMER_STATUS. [RMQ GetConsumerStatusBody] */
export function encodeConsumerStatuses(byClientId: ReadonlyMap<string, QueueOffsets>): Uint8Array {
  const consumerTable = new Map([...byClientId].map(([id, offsets]) => [id, queueKeyedMap(offsets)]));
  return encodeJson({ consumerTable, messageQueueTable: {} });
}

/** The consumer offsets that a broker reports after a reset, if any. @throws MalformedError */
export function decodeResetOffset(body: Uint8Array | null): QueueOffsets {
  if (body === null || body.length === 0) return [];
  return queueKeyedEntries(parseJsonObject(body).offsetTable).map(([queue, offset]) => [
    queue,
    asInteger(offset, 0),
  ]);
}
