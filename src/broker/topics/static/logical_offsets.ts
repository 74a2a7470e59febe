// SPDX-License-Identifier: Apache-2.0
/**
 * Offsets of a logical queue. A group's offset is stored, as a physical offset, with the physical queue that it
 * points into. [RMQ ConsumerManageProcessor, AdminBrokerProcessor]
 */
import type { MappingItem } from "../../../protocol/bodies/topic_queue_mapping.ts";
import type { Fields } from "../../../protocol/header.ts";
import { RequestCode } from "../../../protocol/request_code.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import type { Response } from "../../../remoting/command.ts";
import { logicalOffset, type LogicalQueue, physicalOffset } from "./logical_queue.ts";

const { GET_MAX_OFFSET, GET_MIN_OFFSET, QUERY_CONSUMER_OFFSET, UPDATE_CONSUMER_OFFSET } = RequestCode;

export async function maxOffset(queue: LogicalQueue): Promise<number> {
  const item = queue.items.at(-1)!;
  return logicalOffset(item, await queue.offsetOf(item, GET_MAX_OFFSET));
}

/** The first physical queue that has messages, or else the last, and its minimum as a logical offset. */
export async function start(queue: LogicalQueue): Promise<{ item: MappingItem; offset: number }> {
  for (let index = 0;; index++) {
    const item = queue.items[index];
    const min = await queue.offsetOf(item, GET_MIN_OFFSET);
    if (index === queue.items.length - 1 || min < await queue.offsetOf(item, GET_MAX_OFFSET)) {
      return { item, offset: logicalOffset(item, min) };
    }
  }
}

/** The first message at or after a time, or with `isUpper` the last at or before it. */
export async function offsetByTime(
  queue: LogicalQueue,
  timestampMs: number,
  isUpper: boolean,
): Promise<number> {
  const fields = { timestamp: String(isUpper ? timestampMs + 1 : timestampMs), boundaryType: "lower" };
  let before: number | undefined;
  for (let index = 0;; index++) {
    const item = queue.items[index];
    const offset = await queue.offsetOf(item, RequestCode.SEARCH_OFFSET_BY_TIMESTAMP, fields);
    if (isUpper && offset > await queue.offsetOf(item, GET_MIN_OFFSET)) {
      before = logicalOffset(item, offset - 1);
    }
    if (index === queue.items.length - 1 || offset < await queue.offsetOf(item, GET_MAX_OFFSET)) {
      return before ?? logicalOffset(item, offset);
    }
  }
}

/**
 * The offset in the newest physical queue that the group has begun to read. An offset at the very start of a
 * physical queue may come from a rewind into an earlier one, which then counts.
 * @param fields those of the request
 * @throws ResponseError QUERY_NOT_FOUND for a new group
 */
export async function committedOffset(
  queue: LogicalQueue,
  consumerGroup: string,
  fields: Fields,
): Promise<number> {
  const [only] = queue.items;
  if (queue.items.length === 1) {
    return logicalOffset(
      only,
      await queue.offsetOf(only, QUERY_CONSUMER_OFFSET, { ...fields, consumerGroup }),
    );
  }
  let found: number | undefined;
  for (const item of queue.items.toReversed()) {
    const stored = await storedOffset(queue, item, consumerGroup);
    if (stored === undefined) continue;
    const max = item === queue.leader ? Infinity : await queue.offsetOf(item, GET_MAX_OFFSET);
    // Apache stores the offset that comes with a pull without translating it.
    const offset = stored > max ? Math.min(physicalOffset(item, stored), max) : stored;
    if (found === undefined || offset < max) found = logicalOffset(item, offset);
    if (offset > item.startOffset) break;
  }
  if (found !== undefined) return found;
  throw new ResponseError(ResponseCode.QUERY_NOT_FOUND, "no offset is stored: the group may be new");
}

/** Stores the offset, and moves the group's offsets in the other physical queues to their start or end. */
export async function commitLogical(
  queue: LogicalQueue,
  consumerGroup: string,
  offset: number,
): Promise<Response> {
  const commit = (item: MappingItem, commitOffset: number) =>
    queue.call(item, UPDATE_CONSUMER_OFFSET, { consumerGroup, commitOffset: String(commitOffset) });
  const item = queue.itemAt(offset);
  const index = queue.items.indexOf(item);
  const before = index === 0 ? undefined : await storedOffset(queue, item, consumerGroup);
  const response = await commit(item, physicalOffset(item, offset));
  // A rewind: later offsets would hide this one.
  for (const later of queue.items.slice(index + 1)) {
    const stored = await storedOffset(queue, later, consumerGroup);
    if (stored !== undefined && stored > later.startOffset) await commit(later, later.startOffset);
  }
  // The group has just arrived here. An offset left in an earlier queue would look like a rewind, and like lag.
  if ((before ?? 0) > item.startOffset) return response;
  for (const earlier of queue.items.slice(0, index)) {
    if (await storedOffset(queue, earlier, consumerGroup) === undefined) continue;
    await commit(earlier, await queue.offsetOf(earlier, GET_MAX_OFFSET));
  }
  return response;
}

async function storedOffset(
  queue: LogicalQueue,
  item: MappingItem,
  consumerGroup: string,
): Promise<number | undefined> {
  try {
    return await queue.offsetOf(item, QUERY_CONSUMER_OFFSET, { consumerGroup, setZeroIfNotFound: "false" });
  } catch (error) {
    if (error instanceof ResponseError && error.code === ResponseCode.QUERY_NOT_FOUND) return undefined;
    throw error;
  }
}
