// SPDX-License-Identifier: Apache-2.0
import { dirname, join } from "node:path";
import type { Clock, Timer } from "../base/loop/clock.ts";
import { systemClock } from "../base/loop/system_clock.ts";
import type { NameServerSettings } from "../config/name_server_settings.ts";
import { formatAddress } from "../remoting/connection.ts";
import { RemotingClient } from "../remoting/client.ts";
import { Dispatch } from "../remoting/dispatch.ts";
import { RemotingServer } from "../remoting/server.ts";
import { ChangeQueue } from "./change_queue.ts";
import { brokerHandlers } from "./handlers/brokers.ts";
import { clusterHandlers } from "./handlers/cluster.ts";
import { configHandlers, type LiveConfig } from "./handlers/config.ts";
import { kvHandlers } from "./handlers/kv.ts";
import { routeHandlers } from "./handlers/routes.ts";
import { topicHandlers } from "./handlers/topics.ts";
import { KvTable } from "./kv_table.ts";
import { notifyMinBrokerId } from "./min_id_notice.ts";
import { Roster } from "./roster.ts";
import { RouteTable } from "./route_table.ts";

/** A timer up to this late is normal scheduling delay, not a stall. */
const USUAL_DELAY_MS = 1000;

export interface NameServerOptions {
  clock?: Clock;
  /** Without it, requests to read or change the configuration are not supported. */
  config?: LiveConfig | undefined;
}

export interface NameServer {
  /** `host:port` that it listens on. */
  readonly address: string;
  readonly port: number;
  /** Present if it runs a controller. */
  readonly controllerPort?: number | undefined;
  /** Applies the settings of live keys. */
  applySettings(settings: NameServerSettings): void;
  /** Closes the port and all connections. */
  stop(): Promise<void>;
}

/** The state that handlers use. */
export interface NameServerParts {
  routes: RouteTable;
  roster: Roster;
  kv: KvTable;
  clock: Clock;
  settings: () => NameServerSettings;
  config?: LiveConfig | undefined;
}

export function nameServerDispatch(
  { routes, roster, kv, clock, settings, config }: NameServerParts,
): Dispatch {
  const changes = new ChangeQueue();
  return new Dispatch(
    routeHandlers({ routes, roster, kv, clock, settings }),
    brokerHandlers(routes, changes, kv, settings),
    topicHandlers(routes, changes, settings),
    clusterHandlers(routes, roster, settings().catalogSet),
    kvHandlers(kv),
    config === undefined ? new Map() : configHandlers(config),
  );
}

/**
 * Like `clock.every`, but passes on how long the process was stalled. Heartbeats from then are still unread.
 */
function everyWithDelay(clock: Clock, periodMs: number, callback: (lateMs: number) => void): Timer {
  let lastMs = clock.monotonicMs();
  return clock.every(periodMs, () => {
    const nowMs = clock.monotonicMs();
    const lateMs = nowMs - lastMs - periodMs;
    lastMs = nowMs;
    callback(lateMs > USUAL_DELAY_MS ? lateMs : 0);
  });
}

/** @throws Error if the key-value file is unreadable or the port can't be bound */
export async function startNameServer(
  initial: NameServerSettings,
  { clock = systemClock, config }: NameServerOptions = {},
): Promise<NameServer> {
  let settings = initial;
  const client = new RemotingClient({
    clock,
    credentials: settings.innerCredentials,
    tls: settings.tls.client,
  });
  // Name servers on one machine may share the directory. With any free port, the next start is another server.
  const rosterFile = join(dirname(settings.kvTableFile), `brokers-${settings.listenPort}.json`);
  const roster = new Roster(clock, settings.listenPort === 0 ? undefined : rosterFile);
  const routes = new RouteTable({
    clock,
    roster,
    deleteTopicsByRegistration: () => settings.deleteTopicsByRegistration,
    onMinBrokerIdChange: (change) => {
      if (settings.notifyMinBrokerIdChanged) notifyMinBrokerId(client, change);
    },
  });
  const kv = new KvTable(settings.kvTableFile);
  const dispatch = nameServerDispatch({ routes, roster, kv, clock, settings: () => settings, config });
  const access = settings.requiresSignatures
    ? await (await import("./access.ts")).protectNameServer(dispatch, () => settings, clock, routes)
    : undefined;
  const server = await RemotingServer.listen({
    host: settings.bindAddress,
    port: settings.listenPort,
    tls: settings.tls,
    clock,
    idleTimeoutMs: settings.connectionMaxIdleMs,
    dispatch,
  });
  const controller = settings.controller && await (await import("./controller.ts"))
    .startController(settings, settings.controller, {
      clock,
      routes,
      notifier: client,
      guard: access?.guard,
      config,
    })
    .catch(async (error) => {
      await server.close();
      throw error;
    });
  access?.start();
  const scan = everyWithDelay(clock, settings.brokerScanIntervalMs, (lateMs) => routes.expire(lateMs));

  return {
    address: formatAddress({ host: settings.bindAddress, port: server.port }),
    port: server.port,
    controllerPort: controller?.port,
    applySettings(next) {
      settings = next;
    },
    async stop() {
      scan.cancel();
      await controller?.stop();
      routes.clear();
      client.close();
      await server.close();
      access?.stop();
      roster.stop();
    },
  };
}
