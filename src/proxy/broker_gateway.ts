// SPDX-License-Identifier: Apache-2.0
/** The parts of a proxy that a broker's own gRPC port uses to reach other masters. They outlive a role change. */
import { DelegatingClient } from "../access/lending.ts";
import { sleep } from "../base/loop/clock.ts";
import type { Operations } from "../broker/operations.ts";
import { type Backend, brokerBackend } from "../grpc/backend.ts";
import { type Forwarding, hasOneStream, type ServedBackend } from "../grpc/forwarding.ts";
import { mastersOf, type TopicRouteData } from "../protocol/bodies/topic_route.ts";
import { Dispatch } from "../remoting/dispatch.ts";
import { ClusterMetadata } from "./cluster_metadata.ts";
import { type ClusterView, clusterView } from "./cluster_view.ts";
import { Presence } from "./presence.ts";
import { Registrations } from "./registrations.ts";
import { endPolls, remoteQueues, type Upstream } from "./remote_queues.ts";

/** Clients wait 3 s for a response. */
const ROUTE_PATIENCE_MS = 2000;
const ROUTE_RETRY_MS = 100;

interface MemberViews {
  readonly cluster: ClusterView;
  readonly set: ClusterView;
}

export class BrokerGateway {
  readonly #dispatch = new Dispatch();
  readonly #connect: () => DelegatingClient;
  readonly #client: DelegatingClient;
  readonly #polls: Upstream["polls"] = new Set();
  /** Only a member of a controlled set has these views. */
  readonly #views: MemberViews | undefined;
  readonly #metadata: ClusterMetadata;
  /** Made when the first client needs it, because it has a timer. */
  #presence: Presence | undefined;
  /** The broker's latest opening, whose name servers and address are those of every other. */
  #operations: Operations;
  /** Set while the broker is open as a master. */
  #master: Backend | undefined;

  constructor(operations: Operations) {
    const { clock } = operations;
    const { innerCredentials: credentials, tls, controllerMode } = operations.settings();
    this.#operations = operations;
    const options = { clock, dispatch: this.#dispatch, tls: tls.client, credentials };
    this.#connect = () => new DelegatingClient("grpc", () => this.#operations.grpcAccess, options);
    this.#client = this.#connect();
    this.#metadata = this.#catalogOf((topic) => this.#operations.route(topic));
    this.#views = controllerMode ? this.#openViews() : undefined;
  }

  /** What the port serves for this opening of the broker. */
  attach(operations: Operations): ServedBackend {
    const own = brokerBackend({ ...operations, access: operations.grpcAccess }, this.#client);
    const { routes } = own;
    const upstream = {
      client: this.#client,
      polls: this.#polls,
      metadata: { topics: routes, load: (topic: string) => routes.load(topic) },
    };
    // After a restart, an ack can come before anything has loaded the route.
    const mayBeMaster = (topic: string, name: string) =>
      routes.get(topic)?.masters.some(({ brokerName }) => brokerName === name) ??
        own.topics.get(topic) !== undefined;
    this.#operations = operations;
    this.#master = operations.settings().brokerRole === "SLAVE" ? undefined : own;
    const heartbeatEverywhere: Backend["heartbeat"] = (identity, heartbeat) => {
      this.#presence ??= this.#openPresence();
      this.#presence.heartbeat(identity, heartbeat);
      return own.heartbeat(identity, heartbeat);
    };
    return {
      ...own,
      heartbeat(identity, heartbeat) {
        const needsRelay = hasOneStream(identity.language);
        return needsRelay ? heartbeatEverywhere(identity, heartbeat) : own.heartbeat(identity, heartbeat);
      },
      // A simple consumer's receive takes messages from any master.
      queuesOf: (topic, name) =>
        own.queuesOf(topic, name) ??
          (mayBeMaster(topic, name) ? remoteQueues(upstream, topic, name) : undefined),
      forwarding: this.#views && forwardingOf(own, this.#views, heartbeatEverywhere),
    };
  }

  detach(): void {
    this.#master = undefined;
  }

  /** Answers the long polls that other masters hold. */
  stopWaiting(): void {
    endPolls(this.#polls);
  }

  close(): void {
    this.#presence?.stop();
    this.#client.close();
  }

  #openViews(): MemberViews {
    const { clock } = this.#operations;
    const { brokerName, memory } = this.#operations.settings();
    const client = this.#client;
    const ownMaster = (name: string) => name === brokerName ? this.#master : undefined;
    const viewOf = (metadata: ClusterMetadata) =>
      clusterView(clock, { client, metadata, polls: this.#polls }, memory.bytesFor.forwardedSends, ownMaster);
    const setCatalog = this.#catalogOf((topic) => this.#awaitSetRoute(topic));
    return { cluster: viewOf(this.#metadata), set: viewOf(setCatalog) };
  }

  #catalogOf(route: Operations["route"]): ClusterMetadata {
    return new ClusterMetadata({
      clock: this.#operations.clock,
      askBroker: (address, request, timeoutMs) => this.#client.request(address, request, timeoutMs),
      route,
    });
  }

  #openPresence(): Presence {
    // This broker knows its clients themselves.
    const registrations = new Registrations(
      this.#connect,
      (address) => address === this.#operations.address(),
    );
    const presence = new Presence(this.#operations.clock, registrations, this.#metadata);
    this.#dispatch.override(presence.handlers());
    return presence;
  }

  /**
   * A former master first needs this route right after an election, when it has no name server yet, or they know
   * no master. It waits for one, because clients would use up their attempts at once.
   */
  async #awaitSetRoute(topic: string): Promise<TopicRouteData | undefined> {
    const { clock } = this.#operations;
    const endMs = clock.monotonicMs() + ROUTE_PATIENCE_MS;
    while (this.#operations.topics.get(topic) !== undefined && clock.monotonicMs() < endMs) {
      const route = await this.#setRoute(topic).catch(() => undefined);
      if (route !== undefined && mastersOf(route).length > 0) return route;
      await sleep(clock, ROUTE_RETRY_MS);
    }
    return await this.#setRoute(topic);
  }

  /** The route of the queues that this member's set has. */
  async #setRoute(topic: string): Promise<TopicRouteData | undefined> {
    const { brokerName } = this.#operations.settings();
    const route = await this.#operations.route(topic);
    return route && { ...route, queueDatas: route.queueDatas.filter((one) => one.brokerName === brokerName) };
  }
}

function forwardingOf(
  own: Backend,
  { cluster, set }: MemberViews,
  heartbeat: Backend["heartbeat"],
): Forwarding {
  const { subscription } = own;
  // As master, this member may have brought a simple consumer the messages of other sets.
  const queuesOf: Backend["queuesOf"] = (topic, name) =>
    (name === own.settings().brokerName ? set : cluster).queuesOf(topic, name);
  return {
    cluster: { ...own, ...cluster, subscription, heartbeat },
    set: { ...own, ...set, subscription, queuesOf },
  };
}
