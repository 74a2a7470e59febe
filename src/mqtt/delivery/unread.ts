// SPDX-License-Identifier: Apache-2.0
import type { Slices } from "../../base/loop/slices.ts";
import type { Backlog, RecordPlaces } from "./backlog.ts";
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
  for await (const places of backlogPlacesFrom(backlog, filter, listedFrom)) {
    yield places.filter((_, index) => index % 2 === 0);
  }
}

async function* backlogPlacesFrom(
  backlog: Backlog,
  filter: Filter,
  listedFrom: number,
): AsyncGenerator<RecordPlaces> {
  for (let at: number | undefined = backlog.seek(filter, listedFrom); at !== undefined;) {
    const read: { places: RecordPlaces; nextAt?: number } =
      await (backlog.read(filter, at) ?? { places: backlog.recent(filter) });
    const places: RecordPlaces = [];
    for (let index = 0; index < read.places.length; index += 2) {
      if (read.places[index] < listedFrom) continue;
      listedFrom = read.places[index] + 1;
      places.push(read.places[index], read.places[index + 1]);
    }
    yield places;
    at = read.nextAt;
  }
}

/**
 * The messages of several filters in log order, each once. @throws I/O errors
 * @param starts the log offset at which each filter begins
 */
export async function* mergedBacklogs(
  backlog: Backlog,
  starts: ReadonlyMap<Filter, number>,
  slices: Slices,
): AsyncGenerator<{ offset: number; bytes: number; filters: Filter[] }> {
  const cursors = Array.from(starts, ([filter, start]) => {
    return { filter, reads: backlogPlacesFrom(backlog, filter, start), places: [] as RecordPlaces, at: 0 };
  });
  for (let advanced = cursors;;) {
    for (const cursor of advanced) {
      while (cursor.at === cursor.places.length) {
        cursor.places = (await cursor.reads.next()).value ?? [Infinity, 0];
        cursor.at = 0;
        if (slices.isOver) await slices.pause();
      }
    }
    const offset = cursors.reduce((lowest, { places, at }) => Math.min(lowest, places[at]), Infinity);
    if (offset === Infinity) return;
    advanced = cursors.filter(({ places, at }) => places[at] === offset);
    const [{ places, at }] = advanced;
    yield { offset, bytes: places[at + 1], filters: advanced.map(({ filter }) => filter) };
    for (const cursor of advanced) cursor.at += 2;
    if (slices.isOver) await slices.pause();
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
