// SPDX-License-Identifier: Apache-2.0
/**
 * What the members of a group subscribe to. They differ while an application is deployed, and the rule is that
 * **a group skips a message only if no current member wants it**. `queue_owners.ts`, `pull/mixed_pull.ts` and
 * `pop/mixed_pop.ts` apply it.
 *
 * A member that has lost its connection, or its broker, still counts for `RECONNECT_MS`.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import type { SubscriptionData } from "../../protocol/bodies/subscription_data.ts";
import { MAX_FILTERS, RECONNECT_MS } from "../../protocol/deploy_guard.ts";
import { covers } from "../filter/coverage.ts";
import { Subscription } from "../filter/subscription.ts";
import { SubscriptionSet } from "./subscription_set.ts";

const logger = getLogger(["rmq", "broker"]);

/** The subscriptions of a group whose members differ, as they outlast a restart. */
export interface SavedSubscriptions {
  readonly sets: readonly (readonly SubscriptionData[])[];
  /** See `SubscribedTopic.sinceMs`. */
  readonly sinceMs: ReadonlyMap<string, number>;
}

export interface SubscribedTopic {
  /** Since when some member has subscribed to it. */
  readonly sinceMs: number;
  /** Whether the group had other topics by then. */
  readonly isAdded: boolean;
  /** The different valid filters. */
  filters: readonly Subscription[];
  /** The latest filters that no member has any more. */
  former: readonly { readonly filter: Subscription; readonly untilMs: number }[];
}

interface UsedSet {
  readonly set: SubscriptionSet;
  memberCount: number;
  /** Without members: the last one's id, and until when it is awaited by the monotonic clock. */
  absence?: { readonly clientId: string | undefined; readonly untilMs: number } | undefined;
}

export class GroupSubscriptions {
  /** One subscription of a connected member for each topic, with the highest version that was reported. */
  readonly latest = new Map<string, Subscription>();
  /** The sets of connected and awaited members. The array stays the same until they change. */
  sets: readonly SubscriptionSet[] = [];
  /** Like `sets`, for connected members only. */
  connectedSets: readonly SubscriptionSet[] = [];
  /** Since when members differ, by the monotonic clock; undefined while they agree. */
  mixedSinceMs: number | undefined;
  readonly #group: string;
  readonly #clock: Clock;
  readonly #onMixedChange: () => void;
  /** By the set's key. */
  readonly #used = new Map<string, UsedSet>();
  readonly #byConnection = new Map<number, UsedSet>();
  readonly #topics = new Map<string, SubscribedTopic>();

  /** @param onMixedChange called after a change before or after which members differ */
  constructor(group: string, clock: Clock, onMixedChange: () => void) {
    this.#group = group;
    this.#clock = clock;
    this.#onMixedChange = onMixedChange;
  }

  get isMixed(): boolean {
    return this.mixedSinceMs !== undefined;
  }

  of(connectionId: number): SubscriptionSet | undefined {
    return this.#byConnection.get(connectionId)?.set;
  }

  topic(topic: string): SubscribedTopic | undefined {
    return this.#topics.get(topic);
  }

  /** A member's filter. Undefined if it has not reported one on this connection, and the group has several. */
  filterOf(connectionId: number, topic: string): Subscription | undefined {
    const isAgreed = (this.#topics.get(topic)?.filters.length ?? 0) <= 1;
    return this.of(connectionId)?.of(topic)[0] ?? (isAgreed ? this.latest.get(topic) : undefined);
  }

  /** A connected member's filter that includes those of all the others, if there is one. */
  widestOf(topic: string): Subscription | undefined {
    const filters = this.connectedSets.flatMap((set) => set.of(topic));
    return filters.find((wide) => filters.every((other) => covers(wide, other)));
  }

  /** Whether the filters that the group has had since a message was stored disagree about it. */
  wasDisputed(topic: string, properties: ReadonlyMap<string, string>, storedMs: number): boolean {
    const { filters = [], former = [] } = this.#topics.get(topic) ?? {};
    const since = [
      ...filters,
      ...former.filter(({ untilMs }) => untilMs >= storedMs).map(({ filter }) => filter),
    ];
    return new Set(since.map((filter) => filter.selects(properties))).size > 1;
  }

  /** Two subscriptions as text, if connected members subscribe differently. */
  differing(): readonly [string, string] | undefined {
    const [one, other] = new Set(this.connectedSets.flatMap(({ text }) => text || []));
    if (other !== undefined) return [one, other];
    const ofProxy = this.connectedSets.flatMap((set) => [...set.byTopic.values()]).find(({ length }) =>
      length > 1
    )
      ?.map(({ topic, text }) => `${topic}:${text}`);
    return ofProxy && [ofProxy[0], ofProxy[1]];
  }

  /** Applies a member's heartbeat. @returns whether the group may have to share its queues anew */
  put(connectionId: number, clientId: string, wanted: readonly SubscriptionData[]): boolean {
    const key = SubscriptionSet.keyOf(wanted);
    const before = this.#byConnection.get(connectionId);
    const hasNewTopic = this.#noteVersions(wanted);
    if (before?.set.key === key) return false;
    const { isMixed: wasMixed, latest: { size: topicCount } } = this;
    const used = this.#used.get(key) ?? { set: new SubscriptionSet(wanted), memberCount: 0 };
    used.memberCount++;
    used.absence = undefined;
    this.#used.set(key, used);
    this.#byConnection.set(connectionId, used);
    if (before !== undefined) before.memberCount--;
    const hasDropped = this.#dropUnused(({ clientId: awaited }) => awaited === clientId);
    if (hasDropped || used.memberCount === 1) this.#update();
    return hasNewTopic || this.latest.size < topicCount || wasMixed || this.isMixed;
  }

  /** @param awaitedId the member's client id, if it has not unregistered and may reconnect */
  remove(connectionId: number, awaitedId: string | undefined): void {
    const used = this.#byConnection.get(connectionId);
    this.#byConnection.delete(connectionId);
    if (used === undefined || --used.memberCount > 0) return;
    const isAwaited = awaitedId !== undefined && this.isMixed && this.#used.size <= MAX_FILTERS;
    if (isAwaited) used.absence = this.#absenceOf(awaitedId);
    else this.#used.delete(used.set.key);
    this.#update();
  }

  /** Stops waiting for members that have not reconnected in time. */
  removeExpired(): void {
    if (this.#dropUnused(({ untilMs }) => untilMs <= this.#clock.monotonicMs())) this.#update();
  }

  save(): SavedSubscriptions {
    return {
      sets: this.sets.map(({ byTopic }) => [...byTopic.values()].flat()),
      sinceMs: new Map([...this.#topics].map(([topic, { sinceMs }]) => [topic, sinceMs])),
    };
  }

  /** Awaits the members that the group had at the last master. Call it before the first heartbeat. */
  restore(saved: SavedSubscriptions): void {
    for (const [topic, sinceMs] of saved.sinceMs) {
      this.#topics.set(topic, { sinceMs, isAdded: true, filters: [], former: [] });
    }
    for (const set of saved.sets.map((wanted) => new SubscriptionSet(wanted))) {
      this.#used.set(set.key, { set, memberCount: 0, absence: this.#absenceOf(undefined) });
    }
    this.#update();
  }

  #absenceOf(clientId: string | undefined): UsedSet["absence"] {
    return { clientId, untilMs: this.#clock.monotonicMs() + RECONNECT_MS };
  }

  /** @returns whether a set was dropped */
  #dropUnused(hasEnded: (absence: NonNullable<UsedSet["absence"]>) => boolean): boolean {
    const countBefore = this.#used.size;
    for (const [key, { memberCount, absence }] of this.#used) {
      if (memberCount === 0 && (absence === undefined || hasEnded(absence))) this.#used.delete(key);
    }
    return this.#used.size < countBefore;
  }

  /** @returns whether a topic is new to the group */
  #noteVersions(wanted: readonly SubscriptionData[]): boolean {
    const countBefore = this.latest.size;
    for (const data of wanted) {
      const { topic, subVersion, subString } = data;
      const known = this.latest.get(topic);
      if (known === undefined || subVersion > known.subVersion) {
        this.latest.set(topic, new Subscription(data));
      }
      if (known !== undefined) continue;
      const values = { group: this.#group, topic, expression: subString.slice(0, 256) };
      logger.info("{group} subscribes to {topic}: {expression}", values);
    }
    return this.latest.size > countBefore;
  }

  #update(): void {
    const used = [...this.#used.values()];
    const connected = used.filter(({ memberCount }) => memberCount > 0).map(({ set }) => set);
    this.sets = used.slice(0, MAX_FILTERS).map(({ set }) => set);
    this.connectedSets = this.sets.filter(({ key }) => this.#used.get(key)!.memberCount > 0);
    this.#updateLatest(connected);
    this.#updateTopics(byTopic(this.sets));
    const wasMixed = this.isMixed;
    const isMixed = new Set(this.sets.flatMap(({ text }) => text || [])).size > 1 ||
      this.#topics.values().some(({ filters }) => filters.length > 1);
    this.mixedSinceMs = isMixed ? this.mixedSinceMs ?? this.#clock.monotonicMs() : undefined;
    if (isMixed || wasMixed) this.#onMixedChange();
  }

  #updateLatest(connected: readonly SubscriptionSet[]): void {
    for (const [topic, { text, subVersion }] of this.latest) {
      if (connected.findLast((set) => set.of(topic).some((filter) => filter.text === text))) continue;
      const filter = connected.findLast((set) => set.byTopic.has(topic))?.of(topic)[0];
      if (filter === undefined) {
        this.latest.delete(topic);
        if (connected.length > 0) {
          logger.warn("{group} no longer subscribes to {topic}", { group: this.#group, topic });
        }
      } else {
        this.latest.set(topic, new Subscription({ ...filter, subVersion }));
      }
    }
  }

  #updateTopics(wanted: ReadonlyMap<string, readonly Subscription[]>): void {
    const nowMs = this.#clock.nowMs();
    const isAdded = this.#topics.size > 0;
    for (const topic of this.#topics.keys()) if (!wanted.has(topic)) this.#topics.delete(topic);
    for (const [topic, all] of wanted) {
      const byText = new Map(all.filter(({ isValid }) => isValid).map((filter) => [filter.text, filter]));
      const known = this.#topics.get(topic) ??
        { sinceMs: nowMs, isAdded, filters: [], former: [] };
      const ended = known.filters.filter(({ text }) => !byText.has(text));
      known.former = [...known.former, ...ended.map((filter) => ({ filter, untilMs: nowMs }))].slice(
        -MAX_FILTERS,
      );
      known.filters = [...byText.values()].slice(0, MAX_FILTERS);
      this.#topics.set(topic, known);
    }
  }
}

function byTopic(sets: readonly SubscriptionSet[]): Map<string, Subscription[]> {
  return Map.groupBy(sets.flatMap((set) => [...set.byTopic.values()].flat()), ({ topic }) => topic);
}
