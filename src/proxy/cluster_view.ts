// SPDX-License-Identifier: Apache-2.0
/** A cluster as the backend of a gRPC port: each call goes to the master of its queue. */
import type { Clock } from "../base/loop/clock.ts";
import { Subscription } from "../broker/filter/subscription.ts";
import type { Backend, Queues } from "../grpc/backend.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { refused, ResponseError } from "../protocol/response_error.ts";
import { readableQueueCount } from "../protocol/topic_rules.ts";
import type { ClusterMetadata } from "./cluster_metadata.ts";
import { RefusalReports } from "./refusal_reports.ts";
import { remoteQueues, type Upstream } from "./remote_queues.ts";
import { type OwnMaster, ProxySender } from "./sender.ts";

export type ClusterView = Pick<
  Backend,
  | "local"
  | "topics"
  | "groups"
  | "load"
  | "routes"
  | "forwarder"
  | "subscription"
  | "fastSend"
  | "onSendRefused"
  | "queuesOf"
  | "queuesFor"
>;

/** @param sendsBytes the memory for sends in flight */
export function clusterView(
  clock: Clock,
  upstream: Upstream & { readonly metadata: ClusterMetadata },
  sendsBytes: number,
  ownMaster: OwnMaster = () => undefined,
): ClusterView {
  const { client, metadata } = upstream;
  const reports = new RefusalReports(client, metadata.topics);
  const sender = new ProxySender(clock, client, metadata.topics, ownMaster, sendsBytes, reports.add);
  const group = (name: string) => metadata.group(name);
  const queuesOf = (topic: string, brokerName: string): Queues =>
    ownMaster(brokerName)?.queuesOf(topic, brokerName) ?? remoteQueues(upstream, topic, brokerName);
  return {
    local: undefined,
    topics: { get: (name) => metadata.topics.get(name)?.config },
    groups: { get: group, find: group },
    load: (topic, group) => metadata.load(topic, group),
    routes: metadata.topics,
    forwarder: client,
    subscription: (topic, expression, type) => Subscription.checked(topic, expression, type, clock.nowMs()),
    fastSend: (send, body, _version, call) =>
      void sender.send(send, body, call.connection).then(
        (result) => call.answer(result),
        (error) => call.fail(error),
      ),
    onSendRefused: reports.add,
    queuesOf,
    queuesFor(topic, wanted) {
      const routed = metadata.topics.get(topic);
      if (routed === undefined) {
        throw new ResponseError(ResponseCode.TOPIC_NOT_EXIST, `the topic ${topic} does not exist`);
      }
      const masters = routed.masters.filter((master) => readableQueueCount(master) > 0);
      const master = masters.find(({ brokerName }) => brokerName === wanted) ??
        masters[Math.floor(Math.random() * masters.length)];
      if (master === undefined) throw refused(`the topic ${topic} has no readable queue`);
      return queuesOf(topic, master.brokerName);
    },
  };
}
