// SPDX-License-Identifier: Apache-2.0
/** A broker without a slave leaves its topics' routes while it restarts. This remembers it for that time. */
import type { TopicRouteData } from "../protocol/bodies/topic_route.ts";

type Queues = TopicRouteData["queueDatas"][number];

interface Known {
  readonly queues: Queues;
  /** When it was first missed, by the monotonic clock. */
  missedMs: number | undefined;
}

export class RememberedBrokers {
  readonly #keepMs: number;
  /** The known brokers, by topic and broker name. */
  readonly #topics = new Map<string, Map<string, Known>>();

  constructor(keepMs: number) {
    this.#keepMs = keepMs;
  }

  /** The queues of a topic's route, and those of the brokers that have just left it. */
  queuesOf(topic: string, { queueDatas }: TopicRouteData): Queues[] {
    const known = this.#topics.get(topic) ?? new Map<string, Known>();
    this.#topics.set(topic, known);
    for (const [name, one] of known) {
      if (queueDatas.some(({ brokerName }) => brokerName === name)) continue;
      one.missedMs ??= performance.now();
      if (performance.now() - one.missedMs >= this.#keepMs) known.delete(name);
    }
    for (const queues of queueDatas) known.set(queues.brokerName, { queues, missedMs: undefined });
    return [...known.values()].map(({ queues }) => queues);
  }
}
