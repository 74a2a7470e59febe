// SPDX-License-Identifier: Apache-2.0
import type { Backlog } from "./backlog.ts";
import type { Feed } from "./feed.ts";
import type { Filter } from "./filters.ts";

/**
 * The log offsets of a feed's messages that are only in the backlog, in order. Yields once for each read, so a batch
 * may be empty. @throws I/O errors
 */
export function backlogOffsets(backlog: Backlog, feed: Feed): AsyncGenerator<number[]> {
  return backlogOffsetsFrom(backlog, feed.filter, feed.unread.listedFrom);
}

/** Like `backlogOffsets`, for a filter's messages from a log offset on. */
export async function* backlogOffsetsFrom(
  backlog: Backlog,
  filter: Filter,
  listedFrom: number | undefined,
): AsyncGenerator<number[]> {
  if (listedFrom === undefined) return;
  for (let at: number | undefined = backlog.seek(filter, listedFrom); at !== undefined;) {
    const read = await backlog.read(filter, at);
    const places = read?.places ?? backlog.recent(filter);
    const offsets = [];
    for (let index = 0; index < places.length; index += 2) {
      if (places[index] < listedFrom) continue;
      listedFrom = places[index] + 1;
      offsets.push(places[index]);
    }
    yield offsets;
    at = read?.nextAt;
  }
}

/** The log offset of the first message that is not acknowledged, if memory has it. */
export function firstInMemory(feed: Feed): number | undefined {
  return feed.unread.count > 0 || feed.position < feed.unreadFrom ? feed.position : undefined;
}

/** The log offset of the first message that is not acknowledged. @throws I/O errors */
export async function firstUnfinished(backlog: Backlog, feed: Feed): Promise<number | undefined> {
  const known = firstInMemory(feed);
  if (known !== undefined) return known;
  for await (const [first] of backlogOffsets(backlog, feed)) if (first !== undefined) return first;
  return undefined;
}

export function mayLag(feed: Feed): boolean {
  return firstInMemory(feed) !== undefined || feed.unread.listedFrom !== undefined;
}
