// SPDX-License-Identifier: Apache-2.0
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { AppendTarget } from "../durability/open.ts";
import type { Clients } from "../clients/clients.ts";
import type { BrokerContext } from "../context.ts";
import type { NameServers } from "../registration/open.ts";
import { reviveTopicOf } from "../schedule/revive_topic.ts";
import type { Timers } from "../schedule/timers.ts";
import { checkPointsHolder } from "./apache/holder.ts";
import { PopConsumption, type PopConsumptionOptions } from "./consumption.ts";
import {
  askOtherDefinitions,
  askOtherStarts,
  askOtherTrials,
  type OtherMastersOptions,
} from "./other_masters.ts";
import { remoteMessages } from "./apache/remote_messages.ts";

type Needed =
  | "topics"
  | "groups"
  | "offsets"
  | "deletedTopics"
  | "statistics"
  | "unreadable"
  | "retentions";

export function openPop(
  context: BrokerContext,
  parts: Pick<PopConsumptionOptions, Needed> & Pick<NameServers, "route" | "nameServers"> & {
    store: MessageStore;
    clients: Clients;
    timers: Timers;
  } & Pick<OtherMastersOptions, "absentSets" | "setsOf">,
  target: AppendTarget,
): PopConsumption {
  const others = {
    client: context.client,
    delegatingClient: context.delegatingClient,
    route: parts.route,
    absentSets: parts.absentSets,
    setsOf: parts.setsOf,
    brokerName: context.settings().brokerName,
  };
  const isAlone = () => parts.nameServers().length === 0;
  const pop: PopConsumption = new PopConsumption({
    files: context.files,
    clock: context.clock,
    directory: context.directory,
    isSlave: context.isSlave,
    storeHost: context.storeHost,
    settings: context.settings,
    topics: parts.topics,
    groups: parts.groups,
    offsets: parts.offsets,
    deletedTopics: parts.deletedTopics,
    statistics: parts.statistics,
    retentions: parts.retentions,
    unreadable: parts.unreadable,
    timers: parts.timers,
    ...target,
    log: parts.store,
    clientsOf: (group) => parts.clients.consumerGroup(group)?.members,
    storesRemotely: target.isRemote ?? false,
    askOthers(topic, group) {
      if (isAlone()) return undefined;
      // While a group waits for a master's start time, that master can still supply the definition.
      const definition = pop.definitions.reload(topic, group);
      return Promise.all([askOtherStarts(others, topic, group), definition]).then(([starts]) => starts);
    },
    addedMsOf(topic, group) {
      const subscribed = parts.clients.wanted.get(group)?.topic(topic);
      return subscribed?.isAdded ? subscribed.sinceMs : undefined;
    },
    otherTrials: {
      hasOthers: () => !isAlone(),
      askOthers(topic, group, clientId) {
        const subscribed = parts.clients.consumerGroup(group)?.subscriptions.keys() ?? [];
        const topics = new Set(
          [topic, ...subscribed].filter((name) => name === topic || !isRetryTopic(name)),
        );
        return askOtherTrials(others, [...topics], group, clientId);
      },
    },
    askDefinitions: (topic, group) => isAlone() ? undefined : askOtherDefinitions(others, topic, group),
    remote: remoteMessages({ client: context.delegatingClient, route: parts.route }),
  });
  context.onStop(() => pop.stop());
  const reviveTopic = reviveTopicOf(context.settings().clusterName);
  parts.store.holders.add(
    checkPointsHolder({ ...parts, clock: context.clock, leased: pop.leased, reviveTopic }),
  );
  const { wanted } = parts.clients;
  if (!context.isSlave) context.onStop(wanted.keepIn(pop.modes));
  // A pop may wait before the message of a member that has left.
  wanted.onChange((group) => {
    for (const topic of wanted.get(group)?.latest.keys() ?? []) pop.hold.wakeGroup(topic, group);
  });
  return pop;
}
