// SPDX-License-Identifier: Apache-2.0
import { EventEmitter } from "node:events";
import { atMost } from "../../base/loop/at_most.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import type { RegisterBrokerResponse } from "../../protocol/headers/register_broker.ts";
import { formatAddress } from "../../remoting/connection.ts";
import { RouteCache } from "../../requests/route_cache.ts";
import type { BrokerContext } from "../context.ts";
import { NameServerLookup } from "./name_server_lookup.ts";
import { type RegisteredTopics, Registration } from "./registration.ts";

/** How long a silent name server may delay the start. Registration is retried afterwards. */
const FIRST_REGISTRATION_MS = 2000;

interface ChangingTopics extends RegisteredTopics {
  onChange(listener: (changed: readonly TopicConfig[]) => void): void;
  markOrdered(names: readonly string[]): void;
  touch(): void;
}

/** The name servers, as the other folders use them. */
export type NameServers = ReturnType<typeof openRegistration>;

/**
 * Prepares the registration. Nothing is sent before `register`.
 * @param masterEpoch set on the master of a controlled set
 */
export function openRegistration(
  context: BrokerContext,
  topics: ChangingTopics,
  haPort: number,
  masterEpoch?: number,
) {
  const { settings, clock, client, onStop } = context;
  const { nameServerLookupUrl: url, haAdvertisedHost } = settings();
  const haAddress = formatAddress({ host: haAdvertisedHost, port: haPort });
  const events = new EventEmitter<{ answer: [string, RegisterBrokerResponse]; lost: [string] }>();
  const registration = new Registration({
    clusterName: settings().clusterName,
    brokerName: settings().brokerName,
    brokerId: settings().brokerId,
    registerIntervalMs: settings().registerIntervalMs,
    registerTimeoutMs: settings().registerTimeoutMs,
    forceRegister: settings().forceRegister,
    heartbeats: settings().heartbeats,
    clock,
    topics,
    masterEpoch,
    brokerAddress: context.address,
    haAddress: () => haAddress,
    nameServers: settings().nameServerAddresses,
    brokerPermission: () => settings().brokerPermission,
    singleTopicRegister: () => settings().singleTopicRegister,
    connect: (nameServer) => client.connection(nameServer),
    onOrderTopics: context.isSlave ? undefined : (names) => topics.markOrdered(names),
    onAnswer: (nameServer, answer) => events.emit("answer", nameServer, answer),
    onLost: (nameServer) => events.emit("lost", nameServer),
  });
  const started = Promise.withResolvers<void>();
  return {
    registration,
    haAddress,
    nameServerEvents: events,
    nameServers: () => registration.nameServers.map(({ address }) => address),
    route: (topic: string) => registration.route(topic),
    routes: new RouteCache(clock, (topic) => registration.route(topic)),
    // The ports open before the first name server is connected.
    clusterInfo: () => started.promise.then(() => registration.clusterInfo()),
    absentBrokers: () => registration.absentBrokers(),
    /** The sets of this cluster whose members have all left. Rejects if no name server responds. */
    async absentSets(): Promise<string[]> {
      const absent = (await registration.absentBrokers()).filter(({ cluster }) =>
        cluster === settings().clusterName
      );
      if (absent.length === 0) return [];
      const { brokerAddrTable } = await registration.clusterInfo();
      return [...new Set(absent.map(({ name }) => name))].filter((name) => !brokerAddrTable.has(name));
    },
    published: () => registration.published(),
    onPermissionChanged() {
      topics.touch();
      registration.registerAll();
    },
    onNameServersChanged() {
      const { nameServerAddresses } = settings();
      // An empty list would hide the broker from all clients. A look-up stays in charge until the next start.
      if (nameServerAddresses.length > 0 && url === undefined) {
        registration.setNameServers(nameServerAddresses);
      }
    },
    async register() {
      topics.onChange((changed) => registration.topicsChanged(changed.map(({ topicName }) => topicName)));
      onStop(() => registration.stop());
      await atMost(clock, FIRST_REGISTRATION_MS, registration.start());
      if (url === undefined) return started.resolve();
      const lookup = new NameServerLookup({
        url,
        clock,
        onFound: (found) => registration.setNameServers(found),
      });
      onStop(() => lookup.stop());
      await lookup.start();
      started.resolve(registration.published());
    },
  };
}
