// SPDX-License-Identifier: Apache-2.0
/** The new leader of a logical queue finishes a move that `mqadmin` has left, because consumers wait meanwhile. */
import { getLogger } from "@logtape/logtape";
import type { TopicQueueMapping } from "../../../protocol/bodies/topic_queue_mapping.ts";
import { mastersOf } from "../../../protocol/bodies/topic_route.ts";
import { adminPeer } from "../../../requests/ask.ts";
import { finishMovesAt, isMoving, staticHostsOf } from "../../../requests/static_topics.ts";
import type { StaticTopicsOptions } from "./static_topics.ts";

const logger = getLogger(["rmq", "broker"]);

const TIMEOUT_MS = 3000;

export class InterruptedMoves {
  readonly #options: StaticTopicsOptions;
  /** A mapping that is the same in two checks has no `mqadmin` at work on it. */
  readonly #seen = new WeakSet<TopicQueueMapping>();
  #isChecking = false;

  constructor(options: StaticTopicsOptions) {
    this.#options = options;
  }

  /** Never rejects. */
  async check(): Promise<void> {
    if (this.#isChecking) return;
    this.#isChecking = true;
    for (const [topic, mapping] of this.#options.topics.mappings.all) {
      const led = mapping.hostedQueues.values().filter((history) => history.at(-1)?.bname === mapping.bname);
      if (!led.some(isMoving)) continue;
      if (this.#seen.has(mapping)) await this.#finish(topic);
      this.#seen.add(mapping);
    }
    this.#isChecking = false;
  }

  async #finish(topic: string): Promise<void> {
    try {
      const route = await this.#options.routes.read(topic);
      const masters = (route ? mastersOf(route) : []).map(({ brokerName: name, address }) => (
        { ...adminPeer(this.#options.client, address, TIMEOUT_MS), name }
      ));
      const hosts = await staticHostsOf(masters, topic);
      if (hosts.size === 0) throw new Error("no master is in its route");
      const { length: count } = await finishMovesAt(hosts, topic);
      logger.info("{topic}: finished the interrupted move of {count} logical queues", { topic, count });
    } catch (error) {
      logger.warn("{topic}: can't finish an interrupted move, will retry: {error}", {
        topic,
        error: String(error),
      });
    }
  }
}
