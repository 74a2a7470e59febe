// SPDX-License-Identifier: Apache-2.0
/**
 * Counts the unfinished messages that shares and sessions lose with deleted log files. The backlog is deleted with
 * them, so it is read beforehand. A deletion can't wait for long, so a large loss may be counted too low.
 */
import { eachSliced, Slices } from "../base/loop/slices.ts";
import { ALL_MQTT_SESSIONS, mqttGroupOf, type SubscriberLoss } from "../protocol/mqtt_groups.ts";
import type { Feed } from "./delivery/feed.ts";
import type { Filter } from "./delivery/filters.ts";
import { outlastsLog } from "./delivery/old_messages.ts";
import { backlogOffsetsFrom, mayLag } from "./delivery/unread.ts";
import type { State } from "./state.ts";

/** The time that all backlogs share. Each gets at least one read, which finds its oldest messages. */
const READ_MS = 1000;
/** After this long, the remaining backlogs are left out. */
const MAX_READ_MS = 3000;

/** Unfinished messages, by the log file that holds them. */
class Tally {
  readonly #store: State["store"];
  readonly #byFileEnd = new Map<number, number>();
  /** The feed with the oldest message. */
  oldest: { readonly feed: Feed; readonly offset: number } | undefined;

  constructor(store: State["store"]) {
    this.#store = store;
  }

  /** @param count the feeds that have not finished the message, of which `feed` is one */
  add(offset: number, feed: Feed, count: number): void {
    if (offset < this.#store.minPhysicalOffset) return;
    const end = this.#store.nextLogFileOffset(offset);
    this.#byFileEnd.set(end, count + (this.#byFileEnd.get(end) ?? 0));
    if (offset < (this.oldest?.offset ?? Infinity)) this.oldest = { feed, offset };
  }

  get deletedCount(): number {
    const { minPhysicalOffset } = this.#store;
    return [...this.#byFileEnd].reduce(
      (sum, [end, count]) => end <= minPhysicalOffset ? sum + count : sum,
      0,
    );
  }
}

/** A feed that has yet to read its filter's backlog from a log offset on. */
interface Reader {
  readonly feed: Feed;
  readonly from: number;
}

/** Call before log files are deleted. @returns a function that tells afterwards what was lost */
export async function beforeDeletion(state: State): Promise<() => SubscriberLoss[]> {
  const { clock, store, shares, sessions } = state;
  const mayLose = (feed: Feed) =>
    mayLag(feed) && !(feed.isKept && outlastsLog(state, feed.filter.namedTopic));
  const ofShares: Tally[] = [];
  const ofSessions = new Tally(store);
  const backlogs: [Tally, Reader[]][] = [];
  await eachSliced(clock, shares.values(), ({ feed }) => {
    if (!mayLose(feed)) return;
    const tally = new Tally(store);
    ofShares.push(tally);
    const reader = countInMemory(tally, feed);
    if (reader !== undefined) backlogs.push([tally, [reader]]);
  });
  // A fleet often has one filter, whose backlog is then read once.
  const byFilter = new Map<Filter, Reader[]>();
  await eachSliced(clock, sessions.table.values(), ({ subscriptions }) => {
    for (const { feed, share } of subscriptions.values()) {
      const reader = share === undefined && mayLose(feed) ? countInMemory(ofSessions, feed) : undefined;
      if (reader === undefined) continue;
      if (!byFilter.has(feed.filter)) byFilter.set(feed.filter, []);
      byFilter.get(feed.filter)!.push(reader);
    }
  });
  for (const readers of byFilter.values()) readers.sort((a, b) => a.from - b.from);
  for (const readers of [...byFilter.values()].sort(([a], [b]) => a.from - b.from)) {
    backlogs.push([ofSessions, readers]);
  }
  await countListed(state, backlogs);
  return () => [...ofShares.flatMap(lossOfShare), ...lossOfSessions(ofSessions)];
}

/** @returns undefined if memory has all of the feed's unfinished messages */
function countInMemory(tally: Tally, feed: Feed): Reader | undefined {
  for (const offset of feed.offsetsInMemory()) tally.add(offset, feed, 1);
  const from = feed.unread.listedFrom;
  return from === undefined ? undefined : { feed, from };
}

/** The readers of each backlog have the same filter, and are sorted by `from`. */
async function countListed(
  { clock, backlog, store }: State,
  backlogs: readonly [Tally, Reader[]][],
): Promise<void> {
  const slices = new Slices(clock);
  const lastMs = clock.monotonicMs() + MAX_READ_MS;
  for (const [tally, readers] of backlogs) {
    if (clock.monotonicMs() > lastMs) return;
    const endMs = clock.monotonicMs() + READ_MS / backlogs.length;
    const [{ feed, from }] = readers;
    let readerCount = 0;
    for await (
      const offsets of backlogOffsetsFrom(backlog, feed.filter, Math.max(from, store.minPhysicalOffset))
    ) {
      for (const offset of offsets) {
        while (readerCount < readers.length && readers[readerCount].from <= offset) readerCount++;
        tally.add(offset, feed, readerCount);
      }
      if (slices.isOver) await slices.pause();
      if (clock.monotonicMs() > endMs) break;
    }
  }
}

function lossOfShare({ oldest, deletedCount: count }: Tally): SubscriberLoss[] {
  if (oldest === undefined) return [];
  const { reader, filter } = oldest.feed;
  return [{ group: mqttGroupOf(reader.name), topic: filter.namedTopic ?? filter.text, count }];
}

function lossOfSessions({ oldest, deletedCount: count }: Tally): SubscriberLoss[] {
  if (oldest === undefined) return [];
  const { reader, filter } = oldest.feed;
  return [{ group: ALL_MQTT_SESSIONS, topic: "", count, example: `${reader.name} (${filter.text})` }];
}
