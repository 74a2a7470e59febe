// SPDX-License-Identifier: Apache-2.0
/** The parts of a proxy that a broker's own gRPC port uses to reach other masters. They outlive a role change. */
import { LentClient } from "../access/lending.ts";
import { sleep } from "../base/loop/clock.ts";
import type { Operations } from "../broker/operations.ts";
import { type Backend, brokerBackend } from "../grpc/backend.ts";
import type { Forwarding, ServedBackend } from "../grpc/forwarding.ts";
import { mastersOf, type TopicRouteData } from "../protocol/bodies/topic_route.ts";
import { Dispatch } from "../remoting/dispatch.ts";
import { Catalog } from "./catalog.ts";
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
  readonly presence: Presence;
}

export class BrokerGateway {
  readonly #dispatch = new Dispatch();
  readonly #connect: () => LentClient;
  readonly #client: LentClient;
  readonly #polls: Upstream["polls"] = new Set();
  /** Only a member of a controlled set has these views. */
  readonly #views: MemberViews | undefined;
  /** The broker's latest opening, whose name servers and address are those of every other. */
  #operations: Operations;
  /** Set while the broker is open as a master. */
  #master: Backend | undefined;

  constructor(operations: Operations) {
    const { clock } = operations;
    const { innerCredentials: credentials, tls, controllerMode } = operations.settings();
    this.#operations = operations;
    const options = { clock, dispatch: this.#dispatch, tls: tls.client, credentials };
    this.#connect = () => new LentClient("grpc", () => this.#operations.grpcAccess, options);
    this.#client = this.#connect();
    this.#views = controllerMode ? this.#openViews() : undefined;
  }

  /** What the port serves for this opening of the broker. */
  attach(operations: Operations): ServedBackend {
    const own = brokerBackend({ ...operations, access: operations.grpcAccess }, this.#client);
    const { routes } = own;
    const upstream = {
      client: this.#client,
      polls: this.#polls,
      catalog: { topics: routes, load: (topic: string) => routes.load(topic) },
    };
    // After a restart, an ack can come before anything has loaded the route.
    const mayBeMaster = (topic: string, name: string) =>
      routes.get(topic)?.masters.some(({ brokerName }) => brokerName === name) ??
        own.topics.get(topic) !== undefined;
    this.#operations = operations;
    this.#master = operations.settings().brokerRole === "SLAVE" ? undefined : own;
    return {
      ...own,
      // A simple consumer's receive takes messages from any master.
      queuesOf: (topic, name) =>
        own.queuesOf(topic, name) ??
          (mayBeMaster(topic, name) ? remoteQueues(upstream, topic, name) : undefined),
      forwarding: this.#views && forwardingOf(own, this.#views),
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
    this.#views?.presence.stop();
    this.#client.close();
  }

  #openViews(): MemberViews {
    const { clock } = this.#operations;
    const { brokerName, memory } = this.#operations.settings();
    const client = this.#client;
    const ownMaster = (name: string) => name === brokerName ? this.#master : undefined;
    const catalogOf = (route: Operations["route"]) =>
      new Catalog({
        clock,
        askBroker: (address, request, timeoutMs) => client.request(address, request, timeoutMs),
        route,
      });
    const viewOf = (catalog: Catalog) =>
      clusterView(clock, { client, catalog, polls: this.#polls }, memory.bytesFor.forwardedSends, ownMaster);
    const catalog = catalogOf((topic) => this.#operations.route(topic));
    const setCatalog = catalogOf((topic) => this.#awaitSetRoute(topic));
    // This broker knows its clients themselves.
    const registrations = new Registrations(
      this.#connect,
      (address) => address === this.#operations.address(),
    );
    const presence = new Presence(clock, registrations, catalog);
    this.#dispatch.override(presence.handlers());
    return { cluster: viewOf(catalog), set: viewOf(setCatalog), presence };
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

function forwardingOf(own: Backend, { cluster, set, presence }: MemberViews): Forwarding {
  const heartbeat: Backend["heartbeat"] = (identity, heartbeat) => {
    presence.heartbeat(identity, heartbeat);
    return own.heartbeat(identity, heartbeat);
  };
  const { subscription } = own;
  // As master, this member may have brought a simple consumer the messages of other sets.
  const queuesOf: Backend["queuesOf"] = (topic, name) =>
    (name === own.settings().brokerName ? set : cluster).queuesOf(topic, name);
  return {
    cluster: { ...own, ...cluster, subscription, heartbeat },
    set: { ...own, ...set, subscription, queuesOf },
  };
}
