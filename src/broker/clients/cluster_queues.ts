// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { Refreshed, strictPolicy } from "../../base/loop/refreshed.ts";
import type { MessageQueue } from "../../protocol/bodies/message_queue.ts";
import { isReadable } from "../../protocol/bodies/topic_config.ts";
import { logicalBrokerName } from "../../protocol/bodies/topic_queue_mapping.ts";
import type { TopicRouteData } from "../../protocol/bodies/topic_route.ts";

const logger = getLogger(["rmq", "broker"]);

/** How long a route is cached. Clients query every 20 s, or every second after a failure. */
const FRESH_MS = 5000;

/** A topic's readable queues on all brokers, in Java's sort order; undefined if unknown. */
export type TopicQueueList = readonly MessageQueue[] | undefined;

/** Caches topic routes from the name servers for a few seconds. */
export class ClusterQueues {
  readonly #route: (topic: string) => Promise<TopicRouteData | undefined>;
  /** Failed lookups are kept too, so that clients don't flood a name server or the log. */
  readonly #cache: Refreshed<{ queues: TopicQueueList }>;

  /** @param route queries a name server; rejects if none responds */
  constructor(clock: Clock, route: (topic: string) => Promise<TopicRouteData | undefined>) {
    this.#cache = new Refreshed(clock, strictPolicy(FRESH_MS));
    this.#route = route;
  }

  /** Never rejects: a failed lookup resolves to undefined. */
  async of(topic: string): Promise<TopicQueueList> {
    const found = await this.#cache.read(topic, async () => ({ queues: await this.#fetch(topic) }));
    return found?.queues;
  }

  async #fetch(topic: string): Promise<TopicQueueList> {
    try {
      const route = await this.#route(topic);
      return route === undefined ? undefined : queuesOf(topic, route);
    } catch (error) {
      logger.warn("can't get the route of {topic}: {error}", { topic: topic.slice(0, 255), error });
      return undefined;
    }
  }
}

function queuesOf(topic: string, route: TopicRouteData): MessageQueue[] {
  const mappings = [...route.topicQueueMappingByBroker?.values() ?? []];
  if (mappings.length > 0) {
    const brokerName = logicalBrokerName(mappings[0].scope);
    const length = Math.max(...mappings.map(({ totalQueues }) => totalQueues));
    return Array.from({ length }, (_, queueId) => ({ brokerName, queueId, topic }));
  }
  return route.queueDatas.filter(({ perm }) => isReadable(perm))
    .sort((a, b) => (a.brokerName < b.brokerName ? -1 : a.brokerName > b.brokerName ? 1 : 0))
    .flatMap(({ brokerName, readQueueNums }) =>
      Array.from({ length: readQueueNums }, (_, queueId) => ({ brokerName, queueId, topic }))
    );
}
