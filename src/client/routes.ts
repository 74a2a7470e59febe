// SPDX-License-Identifier: Apache-2.0
import { splitAddresses } from "../base/addresses.ts";
import { type Clock } from "../base/clock.ts";
import { systemClock } from "../base/system_clock.ts";
import { MASTER_ID, type TopicRouteData } from "../protocol/bodies/topic_route.ts";
import { isReadable, isWritable } from "../protocol/bodies/topic_config.ts";
import type { RemotingClient } from "../remoting/client.ts";
import { RemotingIoError } from "../remoting/errors.ts";
import { NameServerApi } from "./name_server_api.ts";

/** A queue and its broker's current address. */
export interface RoutedQueue {
  readonly topic: string;
  readonly brokerName: string;
  readonly queueId: number;
  /** `host:port` of the master; for reads, of a slave if the master is offline. */
  readonly address: string;
}

/** An older route is refreshed in the background. At twice this age, callers wait for the refresh. */
const ROUTE_AGE_MS = 30_000;

/** A cache of topic routes, with failover between name servers. */
export class Routes {
  #client: RemotingClient;
  #nameServers: readonly string[];
  #current = 0;
  #clock: Clock;
  #routes = new Map<string, { route: TopicRouteData; fetchedMs: number }>();
  /** Lookups in flight, by topic. */
  #lookups = new Map<string, Promise<TopicRouteData | undefined>>();

  /** @param nameServers `host:port` items separated by `;` */
  constructor(client: RemotingClient, nameServers: string, clock: Clock = systemClock) {
    this.#client = client;
    this.#clock = clock;
    this.#nameServers = splitAddresses(nameServers);
    if (this.#nameServers.length === 0) throw new Error("no name server address given");
  }

  /**
   * The route of a topic; undefined if none was ever found. A cached route stays until it is replaced,
   * because brokers keep working while name servers are down or have just restarted.
   * @throws RemotingIoError
   */
  async route(topic: string): Promise<TopicRouteData | undefined> {
    const known = this.#routes.get(topic);
    const ageMs = this.#clock.monotonicMs() - (known?.fetchedMs ?? -Infinity);
    if (known !== undefined && ageMs < ROUTE_AGE_MS) return known.route;
    let lookup = this.#lookups.get(topic);
    if (lookup === undefined) {
      lookup = this.#find(topic, known?.route).finally(() => this.#lookups.delete(topic));
      this.#lookups.set(topic, lookup);
    }
    return known !== undefined && ageMs < 2 * ROUTE_AGE_MS ? known.route : await lookup;
  }

  async #find(topic: string, known: TopicRouteData | undefined): Promise<TopicRouteData | undefined> {
    const found = await this.ask((nameServer) => nameServer.topicRoute(topic)).catch((error) => {
      if (known === undefined) throw error;
    });
    const route = found ?? known;
    if (route !== undefined) this.#routes.set(topic, { route, fetchedMs: this.#clock.monotonicMs() });
    return route;
  }

  /** Forces a refresh on the next use. */
  invalidate(topic: string): void {
    const known = this.#routes.get(topic);
    if (known !== undefined) known.fetchedMs = -Infinity;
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
    return route.queueDatas.filter(({ perm }) => isWritable(perm)).flatMap(
      ({ brokerName, writeQueueNums }) => {
        const address = addresses(route, brokerName)?.get(MASTER_ID);
        return address === undefined ? [] : queues(topic, brokerName, writeQueueNums, address);
      },
    );
  }

  async readableQueues(topic: string): Promise<RoutedQueue[]> {
    const route = await this.route(topic);
    if (route === undefined) return [];
    return route.queueDatas.filter(({ perm }) => isReadable(perm)).flatMap(
      ({ brokerName, readQueueNums }) => {
        const known = addresses(route, brokerName);
        const address = known?.get(MASTER_ID) ?? known?.values().next().value;
        return address === undefined ? [] : queues(topic, brokerName, readQueueNums, address);
      },
    );
  }

  /** The addresses of a topic's masters and slaves. Consumers register with all, so any can serve them. */
  async members(topic: string): Promise<string[]> {
    const route = await this.route(topic);
    return route?.brokerDatas.flatMap(({ brokerAddrs }) => [...brokerAddrs.values()]) ?? [];
  }
}

function addresses(route: TopicRouteData, brokerName: string): ReadonlyMap<number, string> | undefined {
  return route.brokerDatas.find((broker) => broker.brokerName === brokerName)?.brokerAddrs;
}

function queues(topic: string, brokerName: string, count: number, address: string): RoutedQueue[] {
  return Array.from({ length: count }, (_, queueId) => ({ topic, brokerName, queueId, address }));
}
