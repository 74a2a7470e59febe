// SPDX-License-Identifier: Apache-2.0
/** The masters of the cluster's topics, and each topic's configuration, for a broker and for a proxy. */
import type { Clock } from "../base/loop/clock.ts";
import { messageOf } from "../base/message_of.ts";
import { Perm, type TopicConfig, topicConfigFromJson } from "../protocol/bodies/topic_config.ts";
import {
  mastersOf,
  type QueueData,
  type RouteMaster,
  type TopicRouteData,
} from "../protocol/bodies/topic_route.ts";
import { topicRequest } from "../protocol/headers/admin_topic.ts";
import { parseJsonObject } from "../protocol/java_json.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { refused, ResponseError } from "../protocol/response_error.ts";
import { SystemTopic } from "../protocol/topic_name.ts";
import { readableQueueCount, writableQueueCount } from "../protocol/topic_rules.ts";
import type { Command, OutgoingRequest } from "../remoting/command.ts";
import { type LookUp, RouteCache, type RouteLimits } from "./route_cache.ts";

/** Clients wait 3 s for a response. */
export const LOOKUP_TIMEOUT_MS = 2000;

export interface Master extends RouteMaster {
  readonly hasSlave: boolean;
  /** Set while the name servers don't list it. */
  readonly unlistedSinceMs?: number;
}

export interface RoutePolicy extends RouteLimits {
  /** How long a master that has the topic stays in use after it has left the route. */
  readonly keepsUnlistedMs: number;
  /** Whether a route includes the topic's configuration, and fails if no master gives it. */
  readonly needsConfig: boolean;
}

export interface RoutedTopic {
  /** Sorted by name: the broker of a message group is chosen by its position. */
  readonly masters: readonly Master[];
  /** The topic's write queues are those of all `masters`, numbered in their order. See `RoutePolicy.needsConfig`. */
  readonly config?: TopicConfig;
}

export interface RouteSource {
  readonly clock: Clock;
  readonly route: LookUp;
  askBroker(address: string, request: OutgoingRequest, timeoutMs: number): Promise<Command>;
}

/** Its lookups reject with a ResponseError. */
export class TopicRoutes extends RouteCache<RoutedTopic> {
  readonly #source: RouteSource;
  readonly #policy: RoutePolicy;

  constructor(source: RouteSource, policy: RoutePolicy) {
    super(source.clock, (topic) => this.#fetch(topic), policy);
    this.#policy = policy;
    this.#source = source;
  }

  /** @throws ResponseError unless the broker responds with a success */
  async ask(address: string, request: OutgoingRequest, timeoutMs: number): Promise<Command> {
    const response = await this.#source.askBroker(address, request, timeoutMs).catch((error) => {
      throw refused(messageOf(error));
    });
    if (response.code !== ResponseCode.SUCCESS) throw new ResponseError(response.code, response.remark ?? "");
    return response;
  }

  async #fetch(topic: string): Promise<RoutedTopic | undefined> {
    const route = await this.#source.route(topic).catch((error) => {
      throw refused(`can't get the route of ${topic}: ${messageOf(error)}`);
    });
    const listed = route === undefined ? [] : listedMasters(route);
    const masters = [...listed, ...await this.#unlisted(topic, route, listed)]
      .sort((a, b) => a.brokerName < b.brokerName ? -1 : 1);
    if (route === undefined && masters.length === 0) {
      if (this.#policy.needsConfig && this.get(topic) === undefined) await this.#requireBroker(topic);
      return undefined;
    }
    if (!this.#policy.needsConfig) return { masters };
    const config = await this.askConfig(topic, masters);
    const writeQueueNums = masters.reduce((sum, master) => sum + writableQueueCount(master), 0);
    const canRead = masters.some((master) => readableQueueCount(master) > 0);
    const perm = (writeQueueNums > 0 ? Perm.WRITE : 0) | (canRead ? Perm.READ : 0);
    return { masters, config: { ...config, writeQueueNums, perm } };
  }

  /** Without a registered broker, the name servers can't tell whether a topic exists. @throws ResponseError */
  async #requireBroker(topic: string): Promise<void> {
    // Every broker has this topic.
    if (await this.#source.route(SystemTopic.SELF_TEST).catch(() => undefined)) return;
    throw refused(`can't get the route of ${topic}: the name servers know no broker`);
  }

  /**
   * The masters that stay in use although the route lacks them. A restarted name server knows only the brokers
   * that have registered since. A set that is electing a master keeps its queues, so no message group moves.
   * @throws ResponseError if the topic's only masters are unreachable: it may well exist
   */
  async #unlisted(
    topic: string,
    route: TopicRouteData | undefined,
    listed: readonly Master[],
  ): Promise<Master[]> {
    const { keepsUnlistedMs } = this.#policy;
    if (keepsUnlistedMs === 0) return [];
    const nowMs = this.#source.clock.monotonicMs();
    const isIn = (all: readonly QueueData[], { brokerName }: Master) =>
      all.some((one) => one.brokerName === brokerName);
    const missing = (this.get(topic)?.masters ?? [])
      .filter((master) => !isIn(listed, master))
      .map((master) => ({ unlistedSinceMs: nowMs, ...master }));
    const states = await Promise.all(missing.map(async (master) => {
      const isRecent = nowMs - master.unlistedSinceMs < keepsUnlistedMs;
      if (isIn(route?.queueDatas ?? [], master)) return isRecent ? "kept" : "gone";
      const code = await this.askConfig(topic, [master]).then(
        () => ResponseCode.SUCCESS,
        (error) => error.code,
      );
      if (code === ResponseCode.SUCCESS) return isRecent ? "kept" : "gone";
      if (code === ResponseCode.TOPIC_NOT_EXIST) return "gone";
      // Members leave the route while they reopen in their new roles, so a whole set may be missing from it.
      return master.hasSlave && isRecent ? "kept" : "unreachable";
    }));
    const kept = missing.filter((_, at) => states[at] === "kept");
    if (listed.length + kept.length === 0 && states.includes("unreachable")) {
      throw refused(`no master of the topic ${topic} responds`);
    }
    return kept;
  }

  /** From the first master to respond. @throws ResponseError */
  async askConfig(topic: string, masters: readonly Master[]): Promise<TopicConfig> {
    if (masters.length === 0) throw refused(`the topic ${topic} has no master`);
    const request = { code: RequestCode.GET_TOPIC_CONFIG, fields: topicRequest.encode({ topic }) };
    const { body } = await Promise.any(
      masters.map(({ address }) => this.ask(address, request, LOOKUP_TIMEOUT_MS)),
    ).catch(({ errors: [first] }) => Promise.reject(first));
    return topicConfigFromJson(parseJsonObject(body), topic);
  }
}

function listedMasters(route: TopicRouteData): Master[] {
  const sizes = new Map(
    route.brokerDatas.map(({ brokerName, brokerAddrs }) => [brokerName, brokerAddrs.size]),
  );
  return mastersOf(route).map((master) => ({ ...master, hasSlave: sizes.get(master.brokerName)! > 1 }));
}
