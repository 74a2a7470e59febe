// SPDX-License-Identifier: Apache-2.0
/** What a proxy knows of the cluster's topics and groups. */
import { Refreshed } from "../base/loop/refreshed.ts";
import { ROUTE_POLL_MS } from "../protocol/client_timing.ts";
import {
  LOOKUP_TIMEOUT_MS,
  type RoutePolicy,
  type RouteSource,
  TopicRoutes,
} from "../requests/topic_routes.ts";
import {
  decodeGroupConfig,
  type GroupConfig,
  hasOnlyDefaults,
} from "../protocol/bodies/subscription_group.ts";
import { groupRequest, receivedTopicRequest } from "../protocol/headers/admin_group.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { refused } from "../protocol/response_error.ts";

/** Busy topics never wait for a lookup. */
const POLICY: RoutePolicy = {
  freshMs: 3000,
  staleMs: 30_000,
  keepsUnlistedMs: ROUTE_POLL_MS,
  needsConfig: true,
  maxCount: 100_000,
};

export class ClusterMetadata {
  readonly topics: TopicRoutes;
  readonly #askBroker: RouteSource["askBroker"];
  readonly #groups: Refreshed<GroupConfig>;

  constructor(source: RouteSource) {
    this.topics = new TopicRoutes(source, POLICY);
    this.#askBroker = source.askBroker;
    this.#groups = new Refreshed(source.clock, { ...POLICY, fallsBack: true });
  }

  group(name: string): GroupConfig | undefined {
    return this.#groups.get(name);
  }

  /** @returns what to wait for, if anything; it rejects with a ResponseError */
  load(topic: string, group?: string): Promise<void> | undefined {
    const loading = this.topics.load(topic);
    if (group === undefined) return loading;
    const loadGroup = () => this.#groups.load(group, () => this.#fetchGroup(topic, group));
    return loading ? loading.then(loadGroup) : loadGroup();
  }

  /** Brokers create an unknown group on this request, if they allow that. */
  async #fetchGroup(topic: string, group: string): Promise<GroupConfig | undefined> {
    const masters = this.topics.get(topic)?.masters;
    if (masters === undefined) return this.group(group);
    const request = {
      code: RequestCode.GET_SUBSCRIPTIONGROUP_CONFIG,
      fields: { ...groupRequest.encode({ group }), ...receivedTopicRequest.encode({ receivedTopic: topic }) },
    };
    const responses = await Promise.allSettled(
      masters.map(({ address }) => this.#askBroker(address, request, LOOKUP_TIMEOUT_MS)),
    );
    const received = responses.flatMap((one) => one.status === "fulfilled" ? [one.value] : []);
    const configs = received.filter(({ code }) => code === ResponseCode.SUCCESS)
      .map(({ body }) => decodeGroupConfig(body));
    // A master that was added later has only just created the group.
    if (configs.length > 0) return configs.find((config) => !hasOnlyDefaults(config)) ?? configs[0];
    if (received.length < masters.length) throw refused(`a master of ${topic} does not respond`);
    return undefined;
  }
}
