// SPDX-License-Identifier: Apache-2.0
/** Tells "keep until consumed" which topics MQTT reads, and from where kept sessions and shares still need them. */
import { eachSliced, Slices } from "../base/loop/slices.ts";
import { BACKLOG_TOPIC, COPIES_TOPIC } from "./broker_view.ts";
import type { Feed } from "./delivery/feed.ts";
import { outlastsLog } from "./delivery/old_messages.ts";
import { firstUnfinished, mayLag } from "./delivery/unread.ts";
import type { State } from "./state.ts";

/** The time for reading backlogs, per call. */
const READ_MS = 200;
/** The other masters are asked at every so many calls. */
const CALLS_PER_QUESTION = 30;

export class NeededOffsets {
  readonly #state: State;
  /** The position at which a feed is known to have a message. */
  readonly #verified = new WeakMap<Feed, number>();
  #subscribedElsewhere: string[] = [];
  #callCount = 0;

  constructor(state: State) {
    this.#state = state;
  }

  /** By topic, a log offset that may be too low. All sessions must be restored. @throws I/O errors */
  async find(): Promise<Map<string, number>> {
    const { router, store, mapping, placement, filters } = this.#state;
    const routedOffset = router.offset;
    const topics = store.topics().filter((topic) =>
      topic === mapping.defaultTopic || mapping.isFirstLevel(topic)
    );
    if (this.#callCount++ % CALLS_PER_QUESTION === 0) void this.#askOthers(topics);
    const read = [...placement.publishedTopics, ...filters.namedAmong(topics), ...this.#subscribedElsewhere];
    const needed = new Map([...read, BACKLOG_TOPIC, COPIES_TOPIC].map((topic) => [topic, routedOffset]));
    for (const [named, position] of await this.#firstPositions()) {
      // The default topic has the messages from before a topic's creation.
      const sources = named === undefined ? topics : [named, mapping.defaultTopic];
      const own = sources.some((topic) => outlastsLog(this.#state, topic))
        ? [BACKLOG_TOPIC, COPIES_TOPIC]
        : [];
      for (const topic of [...sources, ...own]) {
        needed.set(topic, Math.min(position, needed.get(topic) ?? routedOffset));
      }
    }
    return needed;
  }

  /** The lowest position of the kept feeds, by the topic that they name; undefined for a wildcard. */
  async #firstPositions(): Promise<Map<string | undefined, number>> {
    const { clock, sessions, store, topics, mapping } = this.#state;
    const positions = new Map<string | undefined, number>();
    const unverified: Feed[] = [];
    await eachSliced(clock, sessions.table.values(), ({ subscriptions, inFlight }) => {
      const note = ({ filter: { namedTopic } }: Feed, offset: number) => {
        const topic = namedTopic === undefined || topics.get(namedTopic) ? namedTopic : mapping.defaultTopic;
        positions.set(topic, Math.min(offset, positions.get(topic) ?? Infinity));
      };
      for (const { feed } of subscriptions.values()) {
        if (!feed.isKept) continue;
        const { position } = feed;
        note(feed, position);
        const isOld = position < store.nextLogFileOffset(store.minPhysicalOffset);
        if (isOld && mayLag(feed) && this.#verified.get(feed) !== position) unverified.push(feed);
      }
      for (const { offset, subscriptions: [first], awaits } of inFlight?.values() ?? []) {
        if (awaits === "PUBREC" && offset >= 0 && first !== undefined) note(first.feed, offset);
      }
    });
    await this.#advance(unverified);
    return positions;
  }

  /** After a restart, an offline feed does not know that nothing waits for it, and would hold its topic. */
  async #advance(feeds: readonly Feed[]): Promise<void> {
    const { clock, backlog, router } = this.#state;
    const slices = new Slices(clock);
    const endMs = clock.monotonicMs() + READ_MS;
    for (const feed of feeds) {
      const routedOffset = router.offset;
      feed.passEmptyLog(await firstUnfinished(backlog, feed) ?? routedOffset);
      this.#verified.set(feed, feed.position);
      if (clock.monotonicMs() > endMs) return;
      if (slices.isOver) await slices.pause();
    }
  }

  /** A topic without any reader is kept whole, also if its only subscribers are on other masters. */
  async #askOthers(topics: readonly string[]): Promise<void> {
    const asked = this.#state.peers.all.filter(({ hasPort, isDown }) => hasPort && !isDown);
    const answers = await Promise.all(
      asked.map((peer) => peer.ask("subscribed", { topics }).catch(() => [])),
    );
    this.#subscribedElsewhere = answers.flat();
  }
}
