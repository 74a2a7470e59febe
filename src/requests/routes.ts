// SPDX-License-Identifier: Apache-2.0
import { splitAddresses } from "../base/net/addresses.ts";
import { type Clock } from "../base/loop/clock.ts";
import { systemClock } from "../base/loop/system_clock.ts";
import { MASTER_ID, mastersOf, type TopicRouteData } from "../protocol/bodies/topic_route.ts";
import { isReadable } from "../protocol/bodies/topic_config.ts";
import { writableQueueCount } from "../protocol/topic_rules.ts";
import type { RemotingClient } from "../remoting/client.ts";
import { RemotingIoError } from "../remoting/errors.ts";
import { NameServerApi } from "./name_server_api.ts";
import { RouteCache, type RouteLimits } from "./route_cache.ts";

/** A queue and its broker's current address. */
export interface RoutedQueue {
  readonly topic: string;
  readonly brokerName: string;
  readonly queueId: number;
  /** `host:port` of the master; for reads, of a slave if the master is offline. */
  readonly address: string;
}

/** The application chooses the topics, so their number needs no limit. */
const LIMITS: RouteLimits = { freshMs: 30_000, staleMs: 60_000, maxCount: Infinity };

/** A cache of topic routes, with failover between name servers. */
export class Routes {
  #client: RemotingClient;
  #nameServers: readonly string[];
  #current = 0;
  #routes: RouteCache;

  /** @param nameServers `host:port` items separated by `;` */
  constructor(client: RemotingClient, nameServers: string, clock: Clock = systemClock) {
    this.#client = client;
    const lookUp = async (topic: string) =>
      await this.ask((nameServer) => nameServer.topicRoute(topic)) ?? this.#routes.get(topic);
    this.#routes = new RouteCache(clock, lookUp, LIMITS);
    this.#nameServers = splitAddresses(nameServers);
    if (this.#nameServers.length === 0) throw new Error("no name server address given");
  }

  /**
   * The route of a topic; undefined if none was ever found. A cached route stays until it is replaced,
   * because a name server that has just restarted may not know it yet.
   * @throws RemotingIoError
   */
  route(topic: string): Promise<TopicRouteData | undefined> {
    return this.#routes.read(topic);
  }

  /** Forces a refresh on the next use. */
  invalidate(topic: string): void {
    this.#routes.expire(topic);
  }

  /** Calls the first reachable name server. @throws RemotingIoError if there is none */
  async ask<T>(call: (nameServer: NameServerApi) => Promise<T>): Promise<T> {
    let failure: unknown;
    for (let tried = 0; tried < this.#nameServers.length; tried++) {
      const at = this.#current;
      try {
        return await call(NameServerApi.at(this.#client, this.#nameServers[at]));
      } catch (error) {
        if (!(error instanceof RemotingIoError)) throw error;
        failure = error;
        // A concurrent call may have moved on already.
        if (this.#current === at) this.#current = (at + 1) % this.#nameServers.length;
      }
    }
    throw failure;
  }

  /** The writable queues of broker groups that have a master. */
  async writableQueues(topic: string): Promise<RoutedQueue[]> {
    const route = await this.route(topic);
    if (route === undefined) return [];
    return mastersOf(route).flatMap((master) =>
      queues(topic, master.brokerName, writableQueueCount(master), master.address)
    );
  }

  async readableQueues(topic: string): Promise<RoutedQueue[]> {
    const route = await this.route(topic);
    if (route === undefined) return [];
    return route.queueDatas.filter(({ perm }) => isReadable(perm)).flatMap(
      ({ brokerName, readQueueNums }) => {
        const address = readerIn(route, brokerName);
        return address === undefined ? [] : queues(topic, brokerName, readQueueNums, address);
      },
    );
  }

  /** The address of a broker set's master, or else of a slave. */
  async readerOf(topic: string, brokerName: string): Promise<string | undefined> {
    const route = await this.route(topic);
    return route && readerIn(route, brokerName);
  }

  /** The addresses of a topic's masters and slaves. Consumers register with all, so any can serve them. */
  async members(topic: string): Promise<string[]> {
    const route = await this.route(topic);
    return route?.brokerDatas.flatMap(({ brokerAddrs }) => [...brokerAddrs.values()]) ?? [];
  }
}

function readerIn(route: TopicRouteData, brokerName: string): string | undefined {
  const known = route.brokerDatas.find((broker) => broker.brokerName === brokerName)?.brokerAddrs;
  return known?.get(MASTER_ID) ?? known?.values().next().value;
}

function queues(topic: string, brokerName: string, count: number, address: string): RoutedQueue[] {
  return Array.from({ length: count }, (_, queueId) => ({ topic, brokerName, queueId, address }));
}
