// SPDX-License-Identifier: Apache-2.0
/**
 * Topics that come into being with their first message. Clients need a route before they can send one, so they get
 * that of the masters that create topics. Looking at it creates nothing.
 */
import { sleep } from "../../base/loop/clock.ts";
import { adminPeer } from "../../requests/ask.ts";
import { autoCreateTopic } from "../../requests/auto_create.ts";
import { DEFAULT_TOPIC } from "../../protocol/bodies/topic_config.ts";
import { earlyConsumerRequest, groupRequest } from "../../protocol/headers/admin_group.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { writableQueueCount } from "../../protocol/topic_rules.ts";
import type { Backend } from "../backend.ts";
import { MessageType } from "../generated/definition_pb.ts";
import { LOOKUP_TIMEOUT_MS, type Master } from "../../requests/topic_routes.ts";

const MAX_REMEMBERED = 100_000;
/** Clients ask for their routes every 30 s. */
const REMEMBER_MS = 600_000;
/** A receive for a topic that is not there yet ends after this time, so that the next one finds it soon. */
const EMPTY_RECEIVE_MS = 1000;

export class NewTopics {
  readonly #broker: Backend;
  /**
   * When each topic that had a route was last asked for, oldest first. If its brokers are down, it must not be
   * created on others, where its message groups would overtake their earlier messages.
   */
  readonly #existedMs = new Map<string, number>();
  readonly #creating = new Map<string, Promise<void>>();

  constructor(broker: Backend) {
    this.#broker = broker;
  }

  #noteExisting(topic: string): void {
    this.#existedMs.delete(topic);
    if (this.#existedMs.size >= MAX_REMEMBERED) this.#existedMs.delete(this.#existedMs.keys().next().value!);
    this.#existedMs.set(topic, this.#broker.clock.monotonicMs());
  }

  /** The masters that would create the topic, with its queues. Empty if it exists, or may not be created. */
  async creatorsOf(topic: string): Promise<Master[]> {
    const { routes, topics, clock, settings } = this.#broker;
    if (topic[0] === "%" || !settings().autoCreateTopic) return [];
    await routes.load(topic);
    const isMissed = clock.monotonicMs() - (this.#existedMs.get(topic) ?? -Infinity) < REMEMBER_MS;
    if (isMissed || routes.get(topic) !== undefined || topics.get(topic) !== undefined) {
      this.#noteExisting(topic);
      return [];
    }
    await routes.load(DEFAULT_TOPIC);
    return (routes.get(DEFAULT_TOPIC)?.masters ?? []).filter((master) => writableQueueCount(master) > 0);
  }

  /** Creates a missing topic on all those masters, and waits until this server knows it. */
  create(topic: string, type: MessageType): Promise<void> {
    const creating = this.#creating.get(topic) ??
      this.#create(topic, MessageType[type]).finally(() => this.#creating.delete(topic));
    this.#creating.set(topic, creating);
    return creating;
  }

  /**
   * What a send or a lookup must wait for, if anything. A send would overtake the first one, and a route that lacks
   * some masters would put message groups into other queues.
   */
  creationOf(topic: string): Promise<void> | undefined {
    return this.#creating.get(topic);
  }

  async #create(topic: string, messageType: string): Promise<void> {
    const { local, forwarder, routes } = this.#broker;
    const masters = await this.creatorsOf(topic);
    const outcomes = await Promise.allSettled(masters.map((master) => {
      const request = { topic, queueCount: master.writeQueueNums, messageType };
      return master.address === local?.address()
        ? local.autoCreateTopic(request)
        : autoCreateTopic(adminPeer(forwarder, master.address, LOOKUP_TIMEOUT_MS), request);
    }));
    if (outcomes[0]?.status === "rejected" && outcomes.every(({ status }) => status === "rejected")) {
      throw outcomes[0].reason;
    }
    // A consumer may have fetched the route halfway.
    if (masters.length > 0) routes.forget(topic);
    await this.#broker.load(topic);
  }

  /**
   * Call before a consumer learns that its group is not orderly. If one of its topics is created as FIFO, the group
   * becomes orderly, and the masters must know that even after a restart. Never rejects.
   * @param pushClientId empty for a simple consumer
   */
  async noteEarlyConsumer(topics: readonly string[], group: string, pushClientId: string): Promise<void> {
    const request = {
      code: RequestCode.GET_SUBSCRIPTIONGROUP_CONFIG,
      fields: {
        ...groupRequest.encode({ group }),
        ...earlyConsumerRequest.encode({ isEarly: true, pushClientId }),
      },
    };
    let masters: Master[] = [];
    // All missing topics are created on the same masters.
    for (const topic of topics) {
      if (masters.length === 0) masters = await this.creatorsOf(topic).catch(() => []);
    }
    await Promise.allSettled(
      masters.map(({ address }) => this.#broker.routes.ask(address, request, LOOKUP_TIMEOUT_MS)),
    );
  }

  /** For a receive: resolves to true after a pause if the topic is still to be created. */
  async isAwaited(topic: string, pollMs: number): Promise<boolean> {
    if ((await this.creatorsOf(topic)).length === 0) return false;
    await sleep(this.#broker.clock, Math.min(pollMs, EMPTY_RECEIVE_MS));
    return true;
  }
}
