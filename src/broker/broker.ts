// SPDX-License-Identifier: Apache-2.0
/** Starts and stops a broker: opens its parts, then listens and registers. */
import { getLogger } from "@logtape/logtape";
import { applyBudget } from "../base/memory/apply_budget.ts";
import type { Clock } from "../base/loop/clock.ts";
import { systemClock } from "../base/loop/system_clock.ts";
import { AcceptCounts } from "../base/tls/accept_counts.ts";
import type { BrokerSettings } from "../config/broker_settings.ts";
import { diskFiles } from "../store/files/disk_files.ts";
import type { Files } from "../store/files/files.ts";
import { openContext } from "./context.ts";
import { brokerDispatch } from "./handler_table.ts";
import { healthMetrics } from "./health/metrics.ts";
import { startMetrics } from "./metrics/metrics.ts";
import { type OpenedParts, openParts, type PartsOptions } from "./open_parts.ts";
import { openOperations } from "./operations.ts";
import { runtimeInfoOf } from "./parts.ts";
import { startReopeningSlave } from "./replication/classic/reopening_slave.ts";
import { OtherMembers } from "./repair/members.ts";
import { openRepair } from "./repair/open.ts";
import { tableFileHandlers, TableRepair } from "./repair/table_repair.ts";
import { openServers, type ServerOptions } from "./servers.ts";

const logger = getLogger(["rmq", "broker"]);

export interface BrokerOptions extends ServerOptions, PartsOptions {
  /** The current settings; called again for keys that may change at run time. */
  settings: () => BrokerSettings;
  /** Lets the counts outlive the broker, as a port may. */
  acceptCounts?: AcceptCounts;
  /** The tables that earlier attempts of this start have fetched from another member. */
  repairedTables?: readonly string[];
  files?: Files;
  clock?: Clock;
  /** Set for each opening of a classic slave. */
  reopen?: () => void;
}

export interface RunningBroker {
  readonly name: string;
  /** The `host:port` that clients are given. */
  readonly address: string;
  /** The port that the broker listens on. */
  readonly port: number;
  /** The `host:port` that gRPC clients are given; undefined if gRPC is off. */
  readonly grpcAddress: string | undefined;
  /** The open ports of further protocols, by name in lower case. */
  readonly protocols: ReadonlyMap<string, { readonly address: string }>;
  /** Undefined if metrics are off. */
  readonly metricsPort: number | undefined;
  /**
   * Unregisters, answers the requests in flight and flushes everything, so that the next start is clean.
   * @throws the first error, after all other steps have run
   */
  stop(): Promise<void>;
}

/** Opens and recovers the store, listens and registers. @throws an error with a message for the operator */
export async function startBroker(options: BrokerOptions): Promise<RunningBroker> {
  const { settings, files = diskFiles, clock = systemClock, acceptCounts = new AcceptCounts() } = options;
  applyBudget(settings().memory);
  if (settings().controllerMode && options.join === undefined) {
    const { startMember } = await import("./replication/controlled/start.ts");
    return await startMember<BrokerOptions, RunningBroker>({ ...options, files, clock }, startBroker);
  }
  if (!settings().controllerMode && settings().brokerRole === "SLAVE" && options.reopen === undefined) {
    return await startReopeningSlave(clock, (reopen) => startBroker({ ...options, acceptCounts, reopen }));
  }
  const steps: (() => unknown)[] = [];
  let stopping: Promise<void> | undefined;
  const stop = () => {
    stopping ??= runBackwards(steps);
    return stopping;
  };
  let tables: TableRepair | undefined;
  try {
    const context = await openContext({
      settings,
      files,
      clock,
      acceptCounts,
      reopen: options.reopen,
      onStop: (step) => void steps.push(step),
    });
    const members = new OtherMembers(context);
    tables = new TableRepair(context, members, options.repairedTables);
    const parts = await openParts({ ...context, repair: { members, tables } }, options);
    members.hasSlaves = () => parts.knownSlaves.addresses.length > 0;
    return { ...await serve(parts, options), stop };
  } catch (error) {
    await tables?.onFailure(error);
    await stop().catch(() => {});
    const repaired = tables?.write() ?? [];
    // A member is master in an epoch only once, so it asks the controller before it opens again.
    if (repaired.length === 0 || (settings().controllerMode && settings().brokerRole !== "SLAVE")) {
      throw error;
    }
    return await startBroker({ ...options, repairedTables: [...options.repairedTables ?? [], ...repaired] });
  }
}

/** Listens, registers and starts the background services. */
async function serve(parts: OpenedParts, options: BrokerOptions) {
  const { onStop, replicaSet, acting, delay, timers, transactions, pop, brokerName: name } = parts;
  const repairMetrics = openRepair(parts, parts.store);
  const operations = openOperations(parts);
  const dispatch = brokerDispatch(parts, operations, tableFileHandlers(parts));
  parts.protect(dispatch);
  parts.catalog?.serve(dispatch);
  replicaSet.serve(dispatch);
  const metrics = await startMetrics({
    settings: parts.settings,
    clock: parts.clock,
    store: parts.store,
    topics: parts.topics,
    groups: parts.groups,
    offsets: parts.offsets,
    clients: parts.clients,
    acceptCounts: parts.acceptCounts,
    statistics: parts.statistics,
    timers,
    transactions,
    pop,
    grpc: parts.grpc,
    protocols: parts.protocols,
    address: parts.address,
    dispatch,
    accessMetrics: [...parts.accessMetrics, ...parts.membership?.metrics ?? [], ...parts.dedup.metrics],
    healthMetrics: [...healthMetrics(parts.health, parts), ...parts.mirrors.metrics, ...repairMetrics],
    unreadiness: () => parts.health.obstacle?.text,
    runtimeInfo: () => runtimeInfoOf(parts),
    otherMasterCount: () => replicaSet.otherMasterCount,
    isCopy: () => replicaSet.isCopy,
  });
  onStop(() => parts.membership ? parts.membership.unlessRoleChanges(metrics?.stop()) : metrics?.stop());
  await parts.catalog?.start();
  options.stopping?.throwIfAborted();
  await openServers(parts, dispatch, operations, options);
  // The servers have added the last holders of log files.
  parts.resumeDeletion();
  onStop(() => parts.store.pauseDeletion());
  // Answer the long polls before the ports close.
  onStop(() => parts.catalog?.stop());
  onStop(() => parts.hold.stop());
  onStop(() => pop.stopWaiting());
  onStop(() => parts.lite.hold.stop());
  onStop(() => parts.quotas.stop());
  onStop(() => parts.clients.largeHeartbeats.stop());
  await parts.register();
  replicaSet.start();
  acting?.start();
  onStop(() => acting?.stop());
  const services = [
    delay,
    timers,
    transactions,
    pop,
    parts.leftovers,
    parts.jmsCommits,
    parts.movedMessages,
    parts.mirrors,
  ];
  if (!parts.isSlave) services.forEach((one) => one.start());
  const address = parts.address();
  logger.info("broker {name} serves at {address}", { name, address });
  return {
    name,
    address,
    port: parts.storeHost.port,
    grpcAddress: parts.grpc.address,
    protocols: parts.protocols,
    metricsPort: metrics?.port,
  };
}

/** Runs all steps in reverse order, even if some throw. @throws the first error */
async function runBackwards(steps: (() => unknown)[]): Promise<void> {
  const errors: unknown[] = [];
  for (const step of steps.reverse()) {
    try {
      await step();
    } catch (error) {
      logger.error("a step of the broker's stop failed: {error}", { error });
      errors.push(error);
    }
  }
  if (errors.length > 0) throw errors[0];
}
