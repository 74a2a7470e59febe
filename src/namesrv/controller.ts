// SPDX-License-Identifier: Apache-2.0
/** Runs a controller in a name server, on a port of its own: both serve BROKER_HEARTBEAT, with other meanings. */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../base/loop/clock.ts";
import { listenProblem } from "../base/net/listen_problem.ts";
import type { NameServerSettings } from "../config/name_server_settings.ts";
import type { Notifier } from "../controller/announcer.ts";
import { Controller } from "../controller/controller.ts";
import { EtcdCluster } from "../controller/etcd/cluster.ts";
import { EtcdEngine } from "../controller/etcd/engine.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { formatAddress } from "../remoting/connection.ts";
import { Dispatch, type Guard } from "../remoting/dispatch.ts";
import type { HandlerTable } from "../remoting/request.ts";
import { RemotingServer } from "../remoting/server.ts";
import { configHandlers, type LiveConfig } from "./handlers/config.ts";
import type { RouteTable } from "./route_table.ts";

const logger = getLogger(["rmq", "controller"]);

type ControllerSettings = NonNullable<NameServerSettings["controller"]>;

export interface HostParts {
  readonly clock: Clock;
  readonly routes: RouteTable;
  readonly notifier: Notifier;
  readonly guard: Guard | undefined;
  readonly config: LiveConfig | undefined;
}

export interface HostedController {
  readonly port: number;
  stop(): Promise<void>;
}

/** Does not wait for etcd, which routes must not depend on. @throws Error if a port or TLS file is unusable */
export async function startController(
  settings: NameServerSettings,
  own: ControllerSettings,
  { clock, routes, notifier, guard, config }: HostParts,
): Promise<HostedController> {
  const etcd = new EtcdCluster(own.etcd, clock);
  const dispatch = new Dispatch(
    config === undefined ? new Map() : asControllerConfig(configHandlers(config)),
  );
  if (guard !== undefined) dispatch.guard(guard);
  const { bindAddress: host, tls, connectionMaxIdleMs: idleTimeoutMs } = settings;
  const listening = RemotingServer.listen({
    host,
    port: own.listenPort,
    tls,
    clock,
    idleTimeoutMs,
    dispatch,
  });
  const server = await orProblem(listening, `${host}:${own.listenPort}`);
  const address = own.advertisedAddress ??
    formatAddress({ host: own.host, port: server.port });
  const controller = new Controller({
    engine: new EtcdEngine(etcd, own.group),
    engineMembers: etcd,
    clock,
    notifier,
    address,
    isAdvertised: own.advertisedAddress !== undefined,
    group: own.group,
    preferredMasterDelayMs: own.preferredMasterDelayMs,
    registeredMaster(brokerName) {
      const address = routes.members(brokerName).get(0);
      if (address === undefined) return undefined;
      return { address, epoch: routes.dataVersionOf(brokerName, address)?.stateVersion ?? 0 };
    },
  });
  dispatch.override(controller.handlers);
  const stop = async () => {
    await controller.stop();
    etcd.close();
    await server.close();
  };
  const metrics = await listenForMetrics(controller, etcd, host, own).catch(async (error) => {
    await stop();
    throw error;
  });
  logger.info("the controller listens on {address}", { address: formatAddress({ host, port: server.port }) });
  return { port: server.port, stop: () => Promise.all([stop(), metrics?.stop()]).then() };
}

/** The controller shares the name server's configuration. */
function asControllerConfig(handlers: HandlerTable): HandlerTable {
  return new Map([
    [RequestCode.GET_CONTROLLER_CONFIG, handlers.get(RequestCode.GET_NAMESRV_CONFIG)!],
    [RequestCode.UPDATE_CONTROLLER_CONFIG, handlers.get(RequestCode.UPDATE_NAMESRV_CONFIG)!],
  ]);
}

async function listenForMetrics(
  controller: Controller,
  etcd: EtcdCluster,
  host: string,
  { metricsPort, group }: ControllerSettings,
) {
  if (metricsPort === 0) return undefined;
  const { controllerMetrics } = await import("../controller/metrics.ts");
  const { httpApp } = await import("../base/http/app.ts");
  const { listenHttp } = await import("../base/http/listen.ts");
  const metrics = controllerMetrics(() => controller.status, etcd, { controller_group: group });
  const app = httpApp({ metrics, unreadiness: () => controller.status.problem && "etcd can't be used" });
  return await orProblem(listenHttp(app, host, metricsPort), `${host}:${metricsPort}`);
}

function orProblem<T>(listening: Promise<T>, address: string): Promise<T> {
  return listening.catch((cause) => {
    throw new Error(`the controller can't listen on ${address}: ${listenProblem(cause)}`, { cause });
  });
}
