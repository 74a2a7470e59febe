// SPDX-License-Identifier: Apache-2.0
/** Where the broker sets are, and which of them have a topic. It stays in use while the name servers are down. */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { messageOf } from "../../base/message_of.ts";
import { ROUTE_POLL_MS } from "../../protocol/client_timing.ts";
import { RouteCache, type RouteLimits } from "../../requests/route_cache.ts";
import type { Routes } from "../../requests/routes.ts";
import { DEFAULT_TOPIC } from "../../protocol/bodies/topic_config.ts";
import { MASTER_ID, type TopicRouteData } from "../../protocol/bodies/topic_route.ts";

const logger = getLogger(["rmq", "remoting"]);

const ROUTE_LIMITS: RouteLimits = { freshMs: 3000, staleMs: 60_000, maxCount: 100_000 };
/** However many clients miss a broker, the name servers are asked no more often. */
const MIN_REFRESH_MS = 50;

export interface BrokerSet {
  readonly master: string | undefined;
  /** The one with the lowest id. */
  readonly slave: string | undefined;
  /** Whether that slave stands in for an absent master. */
  readonly enableActingMaster: boolean;
}

export class Directory {
  readonly #clock: Clock;
  readonly #nameServers: Pick<Routes, "ask">;
  readonly #sets = new Map<string, BrokerSet & { readonly listedMs: number }>();
  readonly #routes: RouteCache;
  #refreshing: Promise<void> | undefined;
  #refreshedMs = -Infinity;
  /** The last failure, so that it is logged once. */
  #problem: string | undefined;

  constructor(clock: Clock, nameServers: Pick<Routes, "ask">) {
    this.#clock = clock;
    this.#nameServers = nameServers;
    this.#routes = new RouteCache(clock, (topic) => this.#lookUp(topic), ROUTE_LIMITS);
  }

  /** Sorted. Never rejects. */
  async allNames(): Promise<string[]> {
    if (this.#sets.size === 0) await this.refresh();
    return [...this.#sets.keys()].sort();
  }

  get(brokerName: string): BrokerSet | undefined {
    return this.#sets.get(brokerName);
  }

  /** The route as the name servers have it now, or else the last known one. */
  currentRoute(topic: string): Promise<TopicRouteData | undefined> {
    this.#routes.expire(topic);
    return this.#routes.read(topic);
  }

  /** The sets that have any of the topics, sorted by name. Never rejects. */
  async namesOf(topics: readonly string[]): Promise<string[]> {
    const routes = await Promise.all(topics.map((topic) => this.#routes.read(topic).catch(() => undefined)));
    const names = routes.flatMap((route) => route?.brokerDatas ?? []).map(({ brokerName }) => brokerName);
    return [...new Set(names)].sort();
  }

  /** Where a topic is, or else where a send would create it, or else every set. Never rejects. */
  async candidatesFor(topic: string | undefined): Promise<string[]> {
    for (const candidate of topic === undefined ? [] : [topic, DEFAULT_TOPIC]) {
      const names = await this.namesOf([candidate]);
      if (names.length > 0) return names;
    }
    return await this.allNames();
  }

  /** Never rejects. */
  refresh(): Promise<void> {
    if (this.#clock.monotonicMs() - this.#refreshedMs < MIN_REFRESH_MS) return Promise.resolve();
    this.#refreshing ??= this.#listSets().catch((error) => this.#onFailure(messageOf(error))).finally(() => {
      this.#refreshing = undefined;
      this.#refreshedMs = this.#clock.monotonicMs();
    });
    return this.#refreshing;
  }

  async #lookUp(topic: string): Promise<TopicRouteData | undefined> {
    const route = await this.#nameServers.ask((nameServer) => nameServer.topicRoute(topic));
    // A client uses a new set as soon as it has the route.
    if (route?.brokerDatas.some(({ brokerName }) => !this.#sets.has(brokerName))) {
      this.#refreshedMs = -Infinity;
      await this.refresh();
    }
    return route;
  }

  async #listSets(): Promise<void> {
    const { brokerAddrTable } = await this.#nameServers.ask((nameServer) => nameServer.clusterInfo());
    const listedMs = this.#clock.monotonicMs();
    this.#problem = undefined;
    for (const [name, { brokerAddrs, enableActingMaster }] of brokerAddrTable) {
      const slaveId = Math.min(...brokerAddrs.keys().filter((id) => id !== MASTER_ID));
      const [master, slave] = [brokerAddrs.get(MASTER_ID), brokerAddrs.get(slaveId)];
      this.#sets.set(name, { master, slave, enableActingMaster, listedMs });
    }
    for (const [name, set] of this.#sets) {
      if (listedMs - set.listedMs > ROUTE_POLL_MS) this.#sets.delete(name);
    }
  }

  #onFailure(problem: string): void {
    if (problem !== this.#problem) logger.warn("can't list the brokers, retrying: {problem}", { problem });
    this.#problem = problem;
  }
}
