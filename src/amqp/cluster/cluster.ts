// SPDX-License-Identifier: Apache-2.0
/** The worker is a client of the whole cluster: a JMS queue is a topic's queues on all masters. */
import { crc32 } from "node:zlib";
import { atMost } from "../../base/loop/at_most.ts";
import { type Clock, sleep } from "../../base/loop/clock.ts";
import { Refreshed, type RefreshPolicy } from "../../base/loop/refreshed.ts";
import type { AdminPeer } from "../../requests/ask.ts";
import { COUNTED_ELSEWHERE, onBehalfOf } from "../../protocol/bodies/quotas.ts";
import { isDlqTopic } from "../../protocol/message/retry_topic.ts";
import { SystemTopic } from "../../protocol/topic_name.ts";
import { DelegatingClient, type Lender } from "../../access/lending.ts";
import type { Command, OutgoingRequest } from "../../remoting/command.ts";
import { RouteCache, type RouteLimits } from "../../requests/route_cache.ts";
import { type Master, postable, type ServiceCall, type TopicInfo, type WorkerSettings } from "../channel.ts";
import { AmqpError, Condition } from "../wire/errors.ts";
import { splitAddress } from "../wire/terminus.ts";
import { createTopic } from "./create_topic.ts";
import { topicOf } from "./names.ts";

const ROUTE_LIMITS: RouteLimits = { freshMs: 2000, staleMs: 10_000, maxCount: 10_000 };
const PREFIXED_POLICY: RefreshPolicy = {
  freshMs: 60_000,
  staleMs: Infinity,
  fallsBack: true,
  maxCount: 10_000,
};
/** How long a send waits for the replacement of a stale route. */
const STALE_ROUTE_WAIT_MS = 1000;
const REGISTER_POLL_MS = 100;
/** Longer than a master waits for its disk or its slaves. */
export const REQUEST_TIMEOUT_MS = 10_000;

export class AmqpCluster {
  readonly #clock: Clock;
  readonly #ask: ServiceCall;
  readonly #settings: () => WorkerSettings;
  readonly #routes: RouteCache<TopicInfo>;
  /** By an address with a prefix: whether a topic has all of it as its name. */
  readonly #prefixed: Refreshed<boolean>;
  #client: DelegatingClient | undefined;
  /** The broker's thread checks the clients. */
  readonly #lender: Lender = { mayLend: () => this.#settings().mayLend };

  constructor(clock: Clock, ask: ServiceCall, settings: () => WorkerSettings) {
    this.#clock = clock;
    this.#routes = new RouteCache(clock, (name) => this.#fetch(name), ROUTE_LIMITS);
    this.#prefixed = new Refreshed(clock, PREFIXED_POLICY);
    this.#ask = ask;
    this.#settings = settings;
  }

  /** Requests to one broker are stored in the order of the calls. Rejects with RemotingIoError. */
  async request(address: string, request: OutgoingRequest, timeoutMs = REQUEST_TIMEOUT_MS): Promise<Command> {
    const { address: own, innerCredentials: credentials, clientTls: tls, quotaVersion } = this.#settings();
    if (address === own) {
      const { body } = request;
      const isView = body !== undefined && body.length < body.buffer.byteLength;
      return await this.#ask("request", { ...request, body: isView ? postable([body]) : body }) as Command;
    }
    this.#client ??= new DelegatingClient("amqp", () => this.#lender, { credentials, tls });
    const counted = quotaVersion === undefined
      ? request
      : { ...request, fields: onBehalfOf(COUNTED_ELSEWHERE, request.fields ?? {}) };
    return await (await this.#client.connection(address)).request(counted, timeoutMs);
  }

  peer(address: string): AdminPeer {
    const request = (request: OutgoingRequest, timeoutMs: number) =>
      this.request(address, request, timeoutMs);
    return { address, timeoutMs: REQUEST_TIMEOUT_MS, peer: { request } };
  }

  /** Never rejects. A known route is refreshed in the background, so a silent name server delays nothing. */
  topic(name: string): TopicInfo | Promise<TopicInfo> {
    const known = this.#routes.get(name);
    if (known === undefined) return this.lookUp(name);
    void this.#routes.load(name);
    return known;
  }

  /** Like `topic`, but waits for the current route. */
  async lookUp(name: string): Promise<TopicInfo> {
    this.#routes.expire(name);
    const info = (await this.#routes.read(name))!;
    if (info.masters.length === 0) this.forget(name);
    return info;
  }

  /**
   * The name of the destination at an address, without its prefix. Earlier versions took the prefix for a part
   * of the name; a topic that they have created stays in use, since it may hold messages and subscriptions.
   */
  async nameOf(address: string): Promise<string> {
    const { name } = splitAddress(address);
    if (name === address) return name;
    return await this.#prefixed.read(address, () => this.#exists(address)) ? address : name;
  }

  /** @throws AmqpError if that is unknown: a guess could split one queue's messages between two topics */
  async #exists(address: string): Promise<boolean> {
    let topic: string;
    try {
      topic = topicOf(address);
    } catch {
      // No topic can have the name.
      return false;
    }
    const { masters, problem } = await this.topic(topic);
    if (masters.length > 0 || problem === undefined) return masters.length > 0;
    throw new AmqpError(Condition.INTERNAL, `can't get the route of ${topic}: ${problem}`);
  }

  /** Drops the route of a topic that a broker has reported as missing. */
  forget(name: string): void {
    this.#routes.forget(name);
  }

  /** Creates the topic if it is missing and a master allows that. @throws AmqpError, ResponseError */
  async require(name: string): Promise<TopicInfo> {
    const info = await this.#recent(name);
    if (info.isStatic) {
      throw new AmqpError(
        Condition.NOT_IMPLEMENTED,
        `${name} is a static topic, which JMS clients can't use`,
      );
    }
    if (info.masters.length > 0) return info;
    if (info.problem !== undefined) {
      throw new AmqpError(Condition.INTERNAL, `can't get the route of ${name}: ${info.problem}`);
    }
    const master = isDlqTopic(name) ? undefined : await this.#masterForNewTopic();
    const { autoCreatedTopicQueueCount } = this.#settings();
    if (
      master !== undefined && await createTopic(this.peer(master.address), name, autoCreatedTopicQueueCount)
    ) {
      // Another master registers the topic in the background.
      for (let waitedMs = 0; waitedMs < REQUEST_TIMEOUT_MS; waitedMs += REGISTER_POLL_MS) {
        // A lookup in flight may be older than the topic.
        this.forget(name);
        const created = await this.lookUp(name);
        if (created.masters.length > 0) return created;
        await sleep(this.#clock, REGISTER_POLL_MS);
      }
    }
    throw new AmqpError(
      Condition.NOT_FOUND,
      `no master has the topic ${name}; create it with \`rmq topic create\``,
    );
  }

  /**
   * This broker if it is among `masters`. Otherwise all its clients get the same one, which keeps their messages
   * in order, and different brokers choose differently.
   */
  nearest(masters: readonly Master[]): Master | undefined {
    const { address: own } = this.#settings();
    return masters.find(({ address }) => address === own) ?? masters[crc32(own) % masters.length];
  }

  /** Every master has a topic named after its cluster, and this broker one for self-tests. */
  async allMasters(): Promise<Master[]> {
    const infos = await Promise.all(
      [this.#settings().clusterName, SystemTopic.SELF_TEST].map((name) => this.#recent(name)),
    );
    const own = infos[1].masters.filter(({ address }) => address === this.#settings().address);
    return [...new Map([...infos[0].masters, ...own].map((master) => [master.address, master])).values()];
  }

  close(): void {
    this.#client?.close();
  }

  /** Like `topic`, but a producer that was idle does not use a route from before a drain. */
  async #recent(name: string): Promise<TopicInfo> {
    const known = this.#routes.get(name);
    if (known === undefined) return await this.lookUp(name);
    const replacing = this.#routes.load(name);
    if (replacing !== undefined) await atMost(this.#clock, STALE_ROUTE_WAIT_MS, replacing);
    return this.#routes.get(name) ?? known;
  }

  /** A drained master only if there is no other. */
  async #masterForNewTopic(): Promise<Master | undefined> {
    const masters = await this.allMasters();
    return this.nearest(masters.filter(({ writeQueueCount }) => writeQueueCount > 0)) ??
      this.nearest(masters);
  }

  /** Without a name server, the broker answers with only itself, which must not replace a known route. */
  async #fetch(name: string): Promise<TopicInfo> {
    const found = await this.#ask("topic", name);
    const isWhole = found.problem === undefined && found.masters.length > 0;
    return isWhole ? found : this.#routes.get(name) ?? found;
  }
}
