// SPDX-License-Identifier: Apache-2.0
/**
 * Finds the sessions and shares whose backlogs matter to the broker's health. A look at all sessions reads only
 * memory; backlogs are read for a few suspects, and for a limited time, so a large one may be counted too low.
 */
import { eachSliced, Slices } from "../base/loop/slices.ts";
import { type BacklogLimits, mqttGroupOf, type SubscriberBacklog } from "../protocol/mqtt_groups.ts";
import { originalOf } from "./cluster/copies.ts";
import type { Feed } from "./delivery/feed.ts";
import { backlogOffsetsFrom, firstInMemory, mayLag } from "./delivery/unread.ts";
import { mayReadNewMessages } from "./permissions.ts";
import type { State } from "./state.ts";

/** The limit for each kind of suspect, which bounds the findings and the series of metrics. */
const MAX_SUSPECTS = 100;
const LOOK_READ_MS = 100;

interface Suspect extends Pick<SubscriberBacklog, "isShared" | "isConnected"> {
  readonly feed: Feed;
}

interface FeedProgress {
  readonly position: number;
  /** When the position last moved, by the monotonic clock. */
  readonly movedMs: number;
  /** The first unfinished message. It is cached, because reading it may need the disk. */
  first?: { readonly offset: number; readonly topic: string; readonly storedMs: number };
  /** The filter's `matchedEnd` when the backlog turned out to be empty. */
  emptyAt?: number;
}

export class BacklogWatch {
  readonly #state: State;
  readonly #seen = new WeakMap<Feed, FeedProgress>();

  constructor(state: State) {
    this.#state = state;
  }

  /** @throws I/O errors */
  async look(limits: BacklogLimits): Promise<SubscriberBacklog[]> {
    const { clock } = this.#state;
    const suspects = await this.#suspects(limits);
    const slices = new Slices(clock);
    const backlogs: SubscriberBacklog[] = [];
    for (const suspect of suspects) {
      const backlog = await this.#measure(suspect, clock.monotonicMs() + LOOK_READ_MS / suspects.length);
      if (backlog !== undefined) backlogs.push(backlog);
      if (slices.isOver) await slices.pause();
    }
    return backlogs;
  }

  async #suspects({ stallMs, oldMs }: BacklogLimits): Promise<Suspect[]> {
    const { clock, shares, sessions, pauses } = this.#state;
    const [shared, connected, offline]: Suspect[][] = [[], [], []];
    await eachSliced(clock, shares.values(), ({ feed, isConnected }) => {
      if (this.#note(feed) && shared.length < MAX_SUSPECTS) {
        shared.push({ feed, isShared: true, isConnected });
      }
    });
    await eachSliced(
      clock,
      sessions.table.values(),
      ({ clientId, subscriptions, client, offlineSinceMs }) => {
        const isConnected = client !== undefined;
        // Devices sleep.
        const isAsleep = !isConnected && clock.nowMs() - (offlineSinceMs ?? Infinity) < oldMs;
        const list = isConnected ? connected : offline;
        for (const { feed, share } of subscriptions.values()) {
          if (share !== undefined) continue;
          if (isAsleep) this.#seen.delete(feed);
          const seen = isAsleep ? undefined : this.#note(feed);
          if (seen === undefined || list.length === MAX_SUSPECTS) continue;
          if (!isConnected || pauses.has(clientId) || clock.monotonicMs() - seen.movedMs >= stallMs) {
            list.push({ feed, isShared: false, isConnected });
          }
        }
      },
    );
    return [...shared, ...connected, ...offline];
  }

  /** @returns undefined if the feed has no backlog, or one that is reported as unreadable */
  #note(feed: Feed): FeedProgress | undefined {
    if (!mayLag(feed) || !mayReadNewMessages(this.#state, feed.filter.namedTopic)) {
      return void this.#seen.delete(feed);
    }
    const { clock, pauses } = this.#state;
    const { position, filter, reader } = feed;
    const last = this.#seen.get(feed);
    if (last?.position === position && last.emptyAt === filter.matchedEnd) return undefined;
    const isSame = last?.position === position && last.emptyAt === undefined;
    const movedMs = isSame && !pauses.has(reader.name) ? last.movedMs : clock.monotonicMs();
    const seen = { ...isSame && last, position, movedMs };
    this.#seen.set(feed, seen);
    return seen;
  }

  async #measure({ feed, ...kind }: Suspect, endMs: number): Promise<SubscriberBacklog | undefined> {
    const { clock, store, backlog } = this.#state;
    const seen = this.#seen.get(feed);
    if (seen === undefined) return undefined;
    const { matchedEnd } = feed.filter;
    let firstOffset = firstInMemory(feed);
    let lag = feed.offsetsInMemory().toArray().length;
    const { listedFrom } = feed.unread;
    // A look at health must not wait for object storage.
    const from = listedFrom === undefined ? undefined : Math.max(listedFrom, store.minPhysicalOffset);
    for await (const offsets of backlogOffsetsFrom(backlog, feed.filter, from)) {
      firstOffset ??= offsets[0];
      lag += offsets.length;
      if (lag > 0 && clock.monotonicMs() > endMs) break;
    }
    if (firstOffset === undefined) {
      seen.emptyAt = matchedEnd;
      return undefined;
    }
    if (seen.first?.offset !== firstOffset) {
      const record = store.readMessage(firstOffset);
      if (record) {
        seen.first = {
          offset: firstOffset,
          topic: originalOf(record).topic,
          storedMs: record.storeTimestampMs,
        };
      }
    }
    // A long job holds nothing up.
    const isBusy = lag === 1 && kind.isConnected && feed.position < feed.unreadFrom;
    return {
      ...kind,
      group: mqttGroupOf(feed.reader.name),
      topic: seen.first?.topic ?? feed.filter.text,
      lag,
      ageMs: Math.max(0, clock.nowMs() - (seen.first?.storedMs ?? Infinity)),
      stillMs: isBusy ? 0 : Math.round(clock.monotonicMs() - seen.movedMs),
    };
  }
}
