// SPDX-License-Identifier: Apache-2.0
/**
 * The cache of routes, for clients and servers alike. Brokers keep working while the name servers are down, so a
 * known route stays in use for as long as its lookups fail.
 */
import type { Clock } from "../base/loop/clock.ts";
import { Refreshed, type RefreshPolicy } from "../base/loop/refreshed.ts";
import type { TopicRouteData } from "../protocol/bodies/topic_route.ts";

export type RouteLimits = Omit<RefreshPolicy, "fallsBack">;

/** Resolves to undefined if the topic has no route. Rejects if that is unknown. */
export type LookUp<Route = TopicRouteData> = (topic: string) => Promise<Route | undefined>;

const BROKER_LIMITS: RouteLimits = { freshMs: 5000, staleMs: 5000, maxCount: 10_000 };

export class RouteCache<Route = TopicRouteData> extends Refreshed<Route> {
  readonly #lookUp: LookUp<Route>;

  constructor(clock: Clock, lookUp: LookUp<Route>, limits = BROKER_LIMITS) {
    super(clock, { ...limits, fallsBack: true });
    this.#lookUp = lookUp;
  }

  override load(topic: string): Promise<void> | undefined {
    return super.load(topic, () => this.#lookUp(topic));
  }

  override read(topic: string): Promise<Route | undefined> {
    return super.read(topic, () => this.#lookUp(topic));
  }
}
