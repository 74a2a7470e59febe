// SPDX-License-Identifier: Apache-2.0
/** Opens and closes a broker; the only file that sees every part. Each folder's `open.ts` does the details. */
import { setTimeout } from "node:timers/promises";
import { getLogger } from "@logtape/logtape";
import { applyBudget } from "../base/memory/apply_budget.ts";
import type { Clock } from "../base/loop/clock.ts";
import { systemClock } from "../base/loop/system_clock.ts";
import { AcceptCounts } from "../base/tls/accept_counts.ts";
import type { BrokerSettings } from "../config/broker_settings.ts";
import { type Network, ProtectedNetwork } from "../log_shipping/mod.ts";
import { diskFiles } from "../store/files/disk_files.ts";
import type { Files } from "../store/files/files.ts";
import { openBrokerAccess } from "./access.ts";
import type { LiveConfig } from "./admin/admin_config.ts";
import { ClusterQueues } from "./clients/cluster_queues.ts";
import { openClients } from "./clients/open.ts";
import { openDedup } from "./dedup/open.ts";
import { openDurability } from "./durability/open.ts";
import { appendTargets, openRole, type Role } from "./replication/acting_master/open.ts";
import { UnreadablePlaces } from "./state/unreadable_places.ts";
import { type BrokerContext, openContext } from "./context.ts";
import { openGroups } from "./groups/open.ts";
import { openReplicaNotes, openReplicaSet, reconcileTables } from "./replication/classic/open.ts";
import { listenForSlaves } from "./replication/classic/replica_set.ts";
import { brokerDispatch } from "./handler_table.ts";
import { Health } from "./health/health.ts";
import { healthMetrics } from "./health/metrics.ts";
import { openDiagnostics } from "./diagnostics/open.ts";
import { JmsCommits } from "./jms/commits.ts";
import { LiteTopics } from "./lite/lite_topics.ts";
import type { MemberBrokerOptions } from "./replication/controlled/start.ts";
import { startMetrics } from "./metrics/metrics.ts";
import { openOffsets } from "./offsets/open.ts";
import { openOperations } from "./operations.ts";
import { runtimeInfoOf } from "./parts.ts";
import { openPop } from "./pop/open.ts";
import { openPull } from "./pull/open.ts";
import { openRegistration } from "./registration/open.ts";
import { TopicRetentions } from "./retention/rules.ts";
import { openSchedule } from "./schedule/open.ts";
import { openServers, type ServerOptions } from "./servers.ts";
import { FastPuts } from "./send/fast/fast_put.ts";
import { fastIntakeOf } from "./send/intake.ts";
import { openStats } from "./stats/open.ts";
import { openStoreAndTopics } from "./topics/open.ts";
import { openStaticTopics } from "./topics/static/open.ts";
import { openTransactions } from "./transactions/open.ts";

const logger = getLogger(["rmq", "broker"]);

export interface BrokerOptions
  extends
    ServerOptions,
    Pick<MemberBrokerOptions, "join" | "currentAsOfMs" | "recentMessages" | "keptUsers" | "startedMs"> {
  /** The current settings; called again for keys that may change at run time. */
  settings: () => BrokerSettings;
  config: LiveConfig;
  /** Keys that no request may change. */
  configBlackList: readonly string[];
  /** Start a master even if a slave has messages beyond its log. Those messages are lost. */
  givesUpSlaveLog?: boolean;
  /** The settings of the gRPC port, if it checks more than the other ports. */
  grpcChecks?: BrokerSettings | undefined;
  /** Cancels the start, which then rejects with the signal's reason. */
  stopping?: AbortSignal;
  /** Lets the counts outlive the broker, as a port may. */
  acceptCounts?: AcceptCounts;
  files?: Files;
  clock?: Clock;
  /** The transport between master and slaves; TCP by default. */
  replicationNetwork?: Network;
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
  const steps: (() => unknown)[] = [];
  let stopping: Promise<void> | undefined;
  const stop = () => {
    stopping ??= runBackwards(steps);
    return stopping;
  };
  try {
    const context = await openContext({
      settings,
      files,
      clock,
      acceptCounts,
      onStop: (step) => void steps.push(step),
    });
    return { ...await serve(await openParts(context, options), options), stop };
  } catch (error) {
    await stop().catch(() => {});
    throw error;
  }
}

/** Opens every folder, each with what was opened before it. They stop in reverse order. */
async function openParts(context: BrokerContext, options: BrokerOptions) {
  const { settings, files, clock, onStop } = context;
  const { givesUpSlaveLog = false, stopping, config, configBlackList } = options;
  const { haProtection } = settings();
  const network = options.replicationNetwork ??
    (haProtection && new ProtectedNetwork(haProtection, clock, context.acceptCounts));
  const { store, topics, markRecovered } = await openStoreAndTopics(context);
  const groups = openGroups(context);
  const retentions = new TopicRetentions(topics, groups);
  store.retention.rules = retentions;
  // Recovery blocks the event loop; give a signal that arrived meanwhile its turn.
  if (stopping !== undefined) await setTimeout(1);
  stopping?.throwIfAborted();
  const notes = openReplicaNotes(context, store);
  const tables = { store, topics, groups, retentions, offsets: openOffsets(context, notes), ...notes };
  const access = await openBrokerAccess(
    context,
    tables,
    options.grpcChecks,
    options.currentAsOfMs,
    options.keptUsers,
  );
  onStop(() => context.client.close());
  await reconcileTables(context, tables, { network, givesUpSlaveLog, stopping, takeUsers: access.takeUsers });
  const clients = openClients(context, store);
  const membership = options.join?.(context, store, network);
  markRecovered();

  const stats = openStats(context, topics, options.startedMs);
  const serving = await listenForSlaves(settings(), store, clock, network, membership?.stream);
  onStop(() => serving.close());
  const acks = openDurability(context, store, serving, membership?.replication);
  const nameServers = openRegistration(context, topics, serving.port, membership?.masterEpoch);
  const unreadable = new UnreadablePlaces({ ...settings(), files, clock, store });
  const core = {
    ...context,
    ...access,
    ...tables,
    ...clients,
    ...stats,
    ...acks,
    ...nameServers,
    unreadable,
  };

  const serviceStore = membership?.serviceStore ?? store;
  const targets = appendTargets(context, serviceStore, acks.durability, nameServers.route);
  const parts = { ...core, ...openSchedule(context, core, targets), brokerName: settings().brokerName };
  const transactions = openTransactions({ ...parts, store: serviceStore });
  onStop(() => transactions.stop());
  const pop = openPop(context, parts, targets.pop);
  const lite = new LiteTopics({ ...parts, pop });
  onStop(() => lite.stop());
  const jmsCommits = new JmsCommits(parts);
  onStop(() => jmsCommits.stop());
  const replicaParts = { ...parts, serving, network, modes: pop.modes };
  const replicaSet = membership?.openRole(replicaParts) ??
    openReplicaSet(context, replicaParts, () => role.acting);
  const role: Role = openRole({ ...parts, pop, replicaSet }, targets);
  const reads = openPull(context, core, replicaSet);
  const pull = { ...reads, staticTopics: openStaticTopics(context, parts, reads.hold) };
  const clusterQueues = new ClusterQueues(clock, nameServers.route);
  const dedup = openDedup(context, tables, options.recentMessages);
  const fastStore = dedup.screen(fastIntakeOf(parts));
  const diagnostics = openDiagnostics({ ...parts, ...pull, transactions, pop, lite });
  const admin = { config, configBlackList, space: (path: string) => files.space(path) };
  return {
    ...parts,
    ...role,
    ...pull,
    ...admin,
    transactions,
    pop,
    lite,
    jmsCommits,
    diagnostics,
    health: new Health({ ...parts, pop, lite, diagnostics, replicaSet, config }),
    replicaSet,
    clusterQueues,
    fastPuts: new FastPuts({ ...parts, clusterName: settings().clusterName, store: fastStore }),
    dedup,
    membership,
  };
}

/** Listens, registers and starts the background services. */
async function serve(parts: Awaited<ReturnType<typeof openParts>>, options: BrokerOptions) {
  const { onStop, replicaSet, acting, delay, timers, transactions, pop, brokerName: name } = parts;
  const operations = openOperations(parts);
  const dispatch = brokerDispatch(parts, operations);
  parts.protect(dispatch);
  replicaSet.serve(dispatch);
  const metrics = await startMetrics({
    ...parts,
    dispatch,
    accessMetrics: [...parts.accessMetrics, ...parts.membership?.metrics ?? [], ...parts.dedup.metrics],
    healthMetrics: healthMetrics(parts.health, parts),
    unreadiness: () => parts.health.obstacle?.text,
    runtimeInfo: () => runtimeInfoOf(parts),
    otherMasterCount: () => replicaSet.otherMasterCount,
    isCopy: () => replicaSet.isCopy,
  });
  onStop(() => parts.membership ? parts.membership.unlessRoleChanges(metrics?.stop()) : metrics?.stop());
  options.stopping?.throwIfAborted();
  await openServers(parts, dispatch, operations, options);
  // Answer the long polls before the ports close.
  onStop(() => parts.hold.stop());
  onStop(() => pop.stopWaiting());
  onStop(() => parts.lite.hold.stop());
  onStop(() => parts.quotas.stop());
  onStop(() => parts.clients.largeHeartbeats.stop());
  await parts.register();
  replicaSet.start();
  acting?.start();
  onStop(() => acting?.stop());
  if (!parts.isSlave) [delay, timers, transactions, pop, parts.jmsCommits].forEach((one) => one.start());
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
