// SPDX-License-Identifier: Apache-2.0
/** `rmq proxy`: serves gRPC and remoting clients at one address, and forwards their calls to the cluster's brokers. */
import { AccessControl } from "../access/control.ts";
import { DelegatingClient } from "../access/lending.ts";
import { applyBudget } from "../base/memory/apply_budget.ts";
import { systemClock as clock } from "../base/loop/system_clock.ts";
import { AcceptCounts } from "../base/tls/accept_counts.ts";
import type { ShownMetrics } from "../broker/metrics/metrics.ts";
import { Routes } from "../requests/routes.ts";
import type { ProxySettings } from "../config/proxy_settings.ts";
import type { Backend } from "../grpc/backend.ts";
import { listenGrpc } from "../grpc/server.ts";
import { RemotingClient } from "../remoting/client.ts";
import { Dispatch } from "../remoting/dispatch.ts";
import { hostAddress } from "../remoting/host_address.ts";
import { openProxyAccess } from "./access.ts";
import { ClusterMetadata } from "./cluster_metadata.ts";
import { clusterView } from "./cluster_view.ts";
import { connectedHandlers } from "./connected_requests.ts";
import { Presence } from "./presence.ts";
import { Registrations } from "./registrations.ts";
import { endPolls, type Upstream } from "./remote_queues.ts";
import { RemotingPort } from "./remoting/port.ts";

/** The share of the memory budget for gRPC sends. A proxy needs none of a broker's shares for consumers. */
const SENDS_SHARE = 1 / 4;

export interface RunningProxy {
  /** Undefined if gRPC clients are not served. */
  readonly port: number | undefined;
  /** Set while remoting clients are served. */
  readonly remotingPort: number | undefined;
  /** Set if metrics are served for Prometheus. */
  readonly metricsPort: number | undefined;
  /** Ends the long polls and completes the other calls in flight. */
  stop(): Promise<void>;
}

/**
 * Starts even while the cluster is unreachable.
 * @param port for gRPC clients; undefined beside a broker that serves them itself
 * @throws an error with a message for the operator
 */
export async function startProxy(settings: ProxySettings, port: number | undefined): Promise<RunningProxy> {
  applyBudget(settings.memory);
  const dispatch = new Dispatch();
  const asProxy = { dispatch, tls: settings.tls.client, credentials: settings.innerCredentials };
  // The proxy's own requests, for routes and users, are always signed.
  const ownClient = new RemotingClient(asProxy);
  const nameServers = new Routes(ownClient, settings.nameServerAddresses.join(";"));
  const { access, quotas, isReady, stop: stopAccess } = await openProxyAccess(
    settings,
    clock,
    ownClient,
    nameServers,
  );
  const connect = () => new DelegatingClient("grpc", () => access, asProxy);
  const client = connect();
  const metadata = new ClusterMetadata({
    clock,
    route: (topic) => nameServers.ask((nameServer) => nameServer.topicRoute(topic)),
    askBroker: (address, request, timeoutMs) => client.request(address, request, timeoutMs),
  });
  const polls: Upstream["polls"] = new Set();
  const presence = new Presence(clock, new Registrations(connect), metadata);
  dispatch.override(presence.handlers());
  const backend: Backend = {
    ...clusterView(clock, { client, metadata, polls }, settings.memory.totalBytes * SENDS_SHARE),
    settings: () => settings,
    clock,
    access,
    quotas,
    isReady,
    grpc: {},
    storeHost: hostAddress("0.0.0.0", 0),
    acceptCounts: new AcceptCounts(),
    heartbeat(identity, heartbeat) {
      presence.heartbeat(identity, heartbeat);
      return false;
    },
  };
  dispatch.override(connectedHandlers(backend));
  if (access instanceof AccessControl) access.refusals.onSendDenied = backend.onSendRefused;
  // Clients decide how much it reads, which must not delay the copy of the users.
  const lookupClient = new RemotingClient(asProxy);
  const remoting = settings.remotingPort && new RemotingPort({
    ...settings.remotingPort,
    settings,
    clock,
    access,
    quotas,
    lookupClient,
    nameServers,
    acceptCounts: backend.acceptCounts,
    onSendRefused: backend.onSendRefused,
  });
  let metrics: ShownMetrics | undefined;
  const close = async () => {
    stopAccess();
    presence.stop();
    client.close();
    ownClient.close();
    lookupClient.close();
    await metrics?.stop();
  };
  const listen = async () => {
    metrics = settings.metrics &&
      await (await import("./metrics.ts")).startProxyMetrics(settings.metrics, backend, presence, remoting);
    return port === undefined ? undefined : await listenGrpc(backend, port);
  };
  const server = await listen().catch(async (error) => {
    await close();
    throw error;
  });
  // Last, so that it takes no port that the others need.
  await remoting?.open();
  return {
    port: server?.port,
    get remotingPort() {
      return remoting?.port;
    },
    metricsPort: metrics?.port,
    async stop() {
      endPolls(polls);
      await Promise.all([server?.close(), remoting?.close()]).finally(close);
    },
  };
}
