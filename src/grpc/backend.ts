// SPDX-License-Identifier: Apache-2.0
/** What the gRPC server serves: the broker that it is part of, or a whole cluster behind `rmq proxy`. */
import type { Operations } from "../broker/operations.ts";
import type { MessageRecord } from "../protocol/message/record.ts";
import type { LentRequests } from "../access/lending.ts";
import { type RoutePolicy, TopicRoutes } from "../requests/topic_routes.ts";

const ROUTE_POLICY: RoutePolicy = {
  freshMs: 1000,
  staleMs: 1000,
  maxCount: 10_000,
  keepsUnlistedMs: 0,
  needsConfig: false,
};

/** The operations on the queues of one broker. */
export interface Queues
  extends Pick<Operations, "pop" | "popLite" | "ack" | "changeInvisibleTime" | "sendBack"> {
  readonly brokerName: string;
  messageAt(physicalOffset: number): MessageRecord | undefined | Promise<MessageRecord | undefined>;
}

type Shared = Pick<
  Operations,
  | "settings"
  | "clock"
  | "storeHost"
  | "grpc"
  | "acceptCounts"
  | "access"
  | "quotas"
  | "groups"
  | "isReady"
  | "subscription"
  | "heartbeat"
  | "fastSend"
  | "onSendRefused"
>;

export interface Backend extends Shared {
  readonly topics: Pick<Operations["topics"], "get">;
  /** Undefined in a proxy. */
  readonly local: Operations | undefined;
  readonly routes: TopicRoutes;
  /** Sends the requests to other brokers that are made for a client. */
  readonly forwarder: LentRequests;
  /** Fetches what `topics` and `groups` must know of these names. Undefined if there is nothing to wait for. */
  load(topic: string, group?: string): Promise<void> | undefined;
  /** Where to receive a loaded topic's messages: from the broker that the client names, if possible. */
  queuesFor(topic: string, wantedBrokerName: string): Queues;
  /** Undefined if the named broker is not served here. */
  queuesOf(topic: string, brokerName: string): Queues | undefined;
}

export function brokerBackend(local: Operations, forwarder: Backend["forwarder"]): Backend {
  const { settings, clock, storeHost, grpc, acceptCounts, access, topics, groups, askBroker } = local;
  const { isReady, subscription, heartbeat, fastSend, onSendRefused, quotas } = local;
  const queues = localQueues(local);
  const route = (topic: string) => publishedRoute(local, topic);
  return {
    settings,
    clock,
    storeHost,
    grpc,
    acceptCounts,
    access,
    quotas,
    topics,
    groups,
    isReady,
    subscription,
    heartbeat,
    fastSend,
    onSendRefused,
    local,
    forwarder,
    routes: new TopicRoutes({ clock, route, askBroker }, ROUTE_POLICY),
    load: (topic, group) => group === undefined ? undefined : local.loadGroup(topic, group),
    queuesFor: () => queues,
    queuesOf: (_topic, brokerName) => brokerName === queues.brokerName ? queues : undefined,
  };
}

function localQueues(local: Operations): Queues {
  const { pop, popLite, ack, changeInvisibleTime, sendBack, messageAt } = local;
  const { brokerName } = local.settings();
  return { brokerName, pop, popLite, ack, changeInvisibleTime, sendBack, messageAt };
}

/** The name servers may not have heard yet of a topic that this broker has just created. */
async function publishedRoute({ route, topics, published }: Operations, topic: string) {
  const known = await route(topic);
  if (known !== undefined || topics.get(topic) === undefined) return known;
  await published();
  return await route(topic);
}
