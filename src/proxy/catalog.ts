// SPDX-License-Identifier: Apache-2.0
/** What a proxy knows of the cluster's topics and groups. */
import type { Clock } from "../base/clock.ts";
import { messageOf } from "../base/message_of.ts";
import { successful } from "../client/answer.ts";
import type { Routes } from "../client/routes.ts";
import { decodeGroupConfig, type GroupConfig } from "../protocol/bodies/subscription_group.ts";
import {
  isReadable,
  isWritable,
  Perm,
  type TopicConfig,
  topicConfigFromJson,
} from "../protocol/bodies/topic_config.ts";
import { MASTER_ID, type QueueData, type TopicRouteData } from "../protocol/bodies/topic_route.ts";
import { groupRequest } from "../protocol/headers/admin_group.ts";
import { topicRequest } from "../protocol/headers/admin_topic.ts";
import { parseJsonObject } from "../protocol/java_json.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { refused, ResponseError } from "../protocol/response_error.ts";
import type { RemotingClient } from "../remoting/client.ts";
import type { Command, OutgoingRequest } from "../remoting/command.ts";
import { Refreshed } from "./refreshed.ts";

/** Clients wait 3 s for a response. */
const LOOKUP_TIMEOUT_MS = 2000;

export interface Master extends QueueData {
  readonly address: string;
}

export interface Topic {
  readonly route: TopicRouteData;
  /** Sorted by name. */
  readonly masters: readonly Master[];
  /** Its write queues are those of all `masters`, numbered in their order. */
  readonly config: TopicConfig;
}

export class Catalog {
  readonly #client: RemotingClient;
  readonly #nameServers: Pick<Routes, "ask">;
  readonly #topics: Refreshed<Topic>;
  readonly #groups: Refreshed<GroupConfig>;

  constructor(clock: Clock, client: RemotingClient, nameServers: Pick<Routes, "ask">) {
    this.#client = client;
    this.#nameServers = nameServers;
    this.#topics = new Refreshed(clock);
    this.#groups = new Refreshed(clock);
  }

  topic(name: string): Topic | undefined {
    return this.#topics.get(name);
  }

  group(name: string): GroupConfig | undefined {
    return this.#groups.get(name);
  }

  /** @returns what to wait for, if anything; it rejects with a ResponseError */
  load(topic: string, group?: string): Promise<void> | undefined {
    const loading = this.#topics.load(topic, () => this.#fetchTopic(topic));
    if (group === undefined) return loading;
    const loadGroup = () => this.#groups.load(group, () => this.#fetchGroup(topic, group));
    return loading ? loading.then(loadGroup) : loadGroup();
  }

  /** A master has failed, so the route may have changed. */
  doubt(topic: string): void {
    this.#topics.doubt(topic);
  }

  async #fetchTopic(topic: string): Promise<Topic | undefined> {
    const route = await this.#nameServers.ask((nameServer) => nameServer.topicRoute(topic)).catch((error) => {
      throw refused(`can't get the route of ${topic}: ${messageOf(error)}`);
    });
    if (route === undefined) return undefined;
    const masters = mastersOf(route);
    const request = { code: RequestCode.GET_TOPIC_CONFIG, fields: topicRequest.encode({ topic }) };
    const { body } = await Promise.any(masters.map((master) => this.#ask(master, request).then(successful)))
      .catch(({ errors: [first] }) => {
        throw first instanceof ResponseError ? first : refused(`no master of ${topic} responds`);
      });
    const writeQueueNums = masters.reduce((sum, master) => sum + writableCount(master), 0);
    const perm = (writeQueueNums > 0 ? Perm.WRITE : 0) | (masters.some(canRead) ? Perm.READ : 0);
    const config = { ...topicConfigFromJson(parseJsonObject(body), topic), writeQueueNums, perm };
    return { route, masters, config };
  }

  /** Brokers create an unknown group on this request, if they allow that. */
  async #fetchGroup(topic: string, group: string): Promise<GroupConfig | undefined> {
    const masters = this.topic(topic)?.masters;
    if (masters === undefined) return this.group(group);
    const request = {
      code: RequestCode.GET_SUBSCRIPTIONGROUP_CONFIG,
      fields: groupRequest.encode({ group }),
    };
    const responses = await Promise.allSettled(masters.map((master) => this.#ask(master, request)));
    const received = responses.flatMap((one) => one.status === "fulfilled" ? [one.value] : []);
    const found = received.find(({ code }) => code === ResponseCode.SUCCESS);
    if (found !== undefined) return decodeGroupConfig(found.body);
    if (received.length < masters.length) throw refused(`a master of ${topic} does not respond`);
    return undefined;
  }

  #ask({ address }: Master, request: OutgoingRequest): Promise<Command> {
    return this.#client.request(address, request, LOOKUP_TIMEOUT_MS);
  }
}

export function writableCount({ perm, writeQueueNums }: Master): number {
  return isWritable(perm) ? writeQueueNums : 0;
}

export function canRead({ perm, readQueueNums }: Master): boolean {
  return isReadable(perm) && readQueueNums > 0;
}

function mastersOf({ queueDatas, brokerDatas }: TopicRouteData): Master[] {
  return queueDatas.flatMap((queues) => {
    const address = brokerDatas.find(({ brokerName }) => brokerName === queues.brokerName)?.brokerAddrs.get(
      MASTER_ID,
    );
    return address === undefined ? [] : [{ ...queues, address }];
  }).sort((a, b) => a.brokerName < b.brokerName ? -1 : 1);
}
