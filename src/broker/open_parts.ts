// SPDX-License-Identifier: Apache-2.0
/** Wires a broker together; the only file that sees every part. Each folder's `open.ts` does the details. */
import { setTimeout } from "node:timers/promises";
import type { BrokerSettings } from "../config/broker_settings.ts";
import { type Network, ProtectedNetwork } from "./replication/log_shipping/mod.ts";
import { openBrokerAccess } from "./access.ts";
import type { LiveConfig } from "./admin/admin_config.ts";
import { Catalog } from "./catalog/catalog.ts";
import { ListedReaders } from "./catalog/listed_readers.ts";
import { shareTopicGroups } from "./catalog/topic_groups.ts";
import { noteStartSinceRestore, SetReplica } from "./catalog/set_replica.ts";
import { openClients } from "./clients/open.ts";
import { Leftovers } from "./copies/leftovers.ts";
import { openDedup } from "./dedup/open.ts";
import { openDurability } from "./durability/open.ts";
import { appendTargets, openRole, type Role } from "./replication/acting_master/open.ts";
import { UnreadablePlaces } from "./state/unreadable_places.ts";
import type { BrokerContext } from "./context.ts";
import { openGroups } from "./groups/open.ts";
import { openReplicaNotes, openReplicaSet, reconcileTables } from "./replication/classic/open.ts";
import { listenForSlaves } from "./replication/classic/replica_set.ts";
import type { AskedSlave } from "./replication/classic/slave_progress.ts";
import { Health } from "./health/health.ts";
import { startKeeping } from "./diagnostics/keeping.ts";
import { openDiagnostics } from "./diagnostics/open.ts";
import { JmsCommits } from "./jms/commits.ts";
import { LiteTopics } from "./lite/lite_topics.ts";
import type { MemberBrokerOptions } from "./replication/controlled/start.ts";
import { Mirrors } from "./mirror/mirrors.ts";
import { MovedMessages } from "./moved_messages.ts";
import { openOffsets } from "./offsets/open.ts";
import { keepQueuesReadable } from "./offsets/read_queues.ts";
import { openPop } from "./pop/open.ts";
import { openPull } from "./pull/open.ts";
import { openRegistration } from "./registration/open.ts";
import { Keep } from "./retention/keep.ts";
import { defaultRetentionMs, TopicRetentions } from "./retention/rules.ts";
import { openSchedule } from "./schedule/open.ts";
import { FastPuts } from "./send/fast/fast_put.ts";
import { fastIntakeOf } from "./send/intake.ts";
import { openStats } from "./stats/open.ts";
import { openStoreAndTopics } from "./topics/open.ts";
import { openStaticTopics } from "./topics/static/open.ts";
import { openTransactionsHolder } from "./transactions/holder.ts";
import { openTransactions } from "./transactions/open.ts";

export interface PartsOptions
  extends Pick<MemberBrokerOptions, "join" | "currentAsOfMs" | "recentMessages" | "keptUsers" | "startedMs"> {
  config: LiveConfig;
  /** Keys that no request may change. */
  configBlackList: readonly string[];
  /** Start a master even if a slave has messages beyond its log. Those messages are lost. */
  givesUpSlaveLog?: boolean;
  /** The settings of the gRPC port, if it checks more than the other ports. */
  grpcChecks?: BrokerSettings | undefined;
  /** Cancels the start, which then rejects with the signal's reason. */
  stopping?: AbortSignal;
  /** The transport between master and slaves; TCP by default. */
  replicationNetwork?: Network;
}

export type OpenedParts = Awaited<ReturnType<typeof openParts>>;

/** Opens every folder, each with the earlier parts that it uses. They stop in reverse order. */
export async function openParts(context: BrokerContext, options: PartsOptions) {
  const { settings, files, clock, directory, storeHost, isSlave, onStop } = context;
  const { givesUpSlaveLog = false, stopping, config, configBlackList } = options;
  const { brokerName, clusterName, haProtection, storeDirectory, commitLogDirectory } = settings();
  const network = options.replicationNetwork ??
    (haProtection && new ProtectedNetwork(haProtection, clock, context.acceptCounts));

  // The store and the tables, which must agree with each other before anything else opens.
  const { store, topics, markRecovered } = await openStoreAndTopics(context);
  const resumeDeletion = store.pauseDeletion();
  const groups = openGroups(context);
  const notes = openReplicaNotes(context, store);
  const { resets, deletedTopics } = notes;
  const offsets = openOffsets(context, notes);
  const defaultMs = () => defaultRetentionMs(settings());
  const retentions = new TopicRetentions({ topics, groups, offsets, defaultMs });
  store.retention.rules = retentions;
  const keep = new Keep({ settings, retentions, topics, groups, offsets, deletedTopics });
  store.retention.keep = keep;
  // Recovery blocks the event loop; give a signal that arrived meanwhile its turn.
  if (stopping !== undefined) await setTimeout(1);
  stopping?.throwIfAborted();
  const access = await openBrokerAccess(
    context,
    { store, topics, offsets },
    options.grpcChecks,
    options.currentAsOfMs,
    options.keptUsers,
  );
  const { quotas, mayProduce, isGenuine } = access;
  const catalogCopy = settings().catalogSet === undefined
    ? undefined
    : new SetReplica(context, { ...access, topics, groups }, options.keptUsers);
  keep.others = new ListedReaders(catalogCopy?.tables);
  noteStartSinceRestore(context);
  const accessCopySteps = catalogCopy ? [catalogCopy.copyStep] : access.accessCopySteps;
  const takeUsers = async (slave: AskedSlave) => {
    await catalogCopy?.restore(slave.api, slave.address);
    await access.takeUsers(slave);
  };
  onStop(() =>
    [context.client, context.delegatingClient, context.mqttMaster.client].forEach((one) => one.close())
  );
  const tables = { store, topics, groups, offsets, ...notes };
  await reconcileTables(context, tables, { network, givesUpSlaveLog, stopping, takeUsers });
  const { clients, locks, filters } = openClients(context, store, groups);
  const membership = options.join?.(context, store, network);
  markRecovered();

  // What a write needs: counters, slaves, the policy of acknowledgements, and the name servers.
  const { statistics, rates, putTimes, slow } = openStats(context, topics, options.startedMs);
  access.onSendDenied((topic, user, remark) => statistics.onSendRefused(topic, user, remark));
  const serving = await listenForSlaves(settings(), store, clock, network, membership?.stream);
  onStop(() => serving.close());
  const { durability, requireMembers } = openDurability(context, store, serving, membership?.replication);
  const registering = openRegistration(context, topics, serving.port, membership?.masterEpoch);
  const { registration, nameServers, route, routes, haAddress } = registering;
  const unreadable = new UnreadablePlaces({ storeDirectory, commitLogDirectory, files, clock, store });

  // Services that append messages of their own.
  const serviceStore = membership?.serviceStore ?? store;
  const targets = appendTargets(context, serviceStore, durability, routes);
  const { delay, timers, asStored } = openSchedule(context, {
    store,
    topics,
    deletedTopics,
    unreadable,
    isHandedOver: (waiting): boolean => mirrors.isHandedOver(waiting),
  }, targets);
  const transactionParts = {
    isSlave,
    deletedTopics,
    settings,
    files,
    clock,
    directory,
    storeHost,
    brokerName,
    offsets,
    topics,
    clients,
    durability,
    statistics,
    unreadable,
    mayProduce,
    isGenuine,
    asStored,
  };
  const transactions = openTransactions({ ...transactionParts, store: serviceStore });
  onStop(() => transactions.stop());
  store.holders.add(openTransactionsHolder({ ...transactions, clock, store, offsets, settings }));
  const pop = openPop(context, {
    store,
    topics,
    groups,
    offsets,
    deletedTopics,
    clients,
    timers,
    statistics,
    unreadable,
    retentions,
    nameServers,
    route,
    absentSets: registering.absentSets,
    setsOf: (topic) => catalogCopy?.tables.topicRow(topic)?.sets,
  }, targets.pop);
  const lite = new LiteTopics({
    clock,
    settings,
    store,
    topics,
    groups,
    offsets,
    deletedTopics,
    clients,
    quotas,
    pop,
  });
  onStop(() => lite.stop());
  const copyParts = {
    clock,
    settings,
    storeHost,
    store,
    topics,
    groups,
    offsets,
    clients,
    statistics,
    delay,
    timers,
    deletedTopics,
  };
  const leftovers = new Leftovers({ ...copyParts, pop });
  onStop(() => leftovers.stop());
  const jmsCommits = new JmsCommits({ offsets, durability, store, clock, storeHost });
  onStop(() => jmsCommits.stop());
  const mirrors = new Mirrors({ ...copyParts, pop, durability, requireMembers });
  onStop(() => mirrors.stop());

  // The broker's role in its set.
  const copied = { delay, timers, modes: pop.modes, accessCopySteps, serving };
  const replicaSet = membership?.openRole({
    ...context,
    ...copied,
    topics,
    groups,
    offsets,
    resets,
    deletedTopics,
    locks,
    registration,
    nameServers,
    haAddress,
    asStored,
  }) ??
    openReplicaSet(context, { ...tables, ...copied, ...registering, asStored, network }, () => role.acting);
  const role: Role = openRole({
    ...context,
    ...transactionParts,
    ...registering,
    store,
    delay,
    timers,
    pop,
    replicaSet,
  }, targets);

  const confirmTables = () => replicaSet.confirmTables();
  const catalog = catalogCopy &&
    new Catalog(context, catalogCopy, { ...access, ...registering, confirmTables });
  onStop(() => catalog?.stop());
  if (catalog !== undefined && !context.isSlave) {
    const intervalMs = settings().cleanIntervalMs;
    onStop(
      shareTopicGroups({
        clock,
        intervalMs,
        topics,
        offsets,
        cursors: pop.cursors,
        keep,
        shared: catalog.shared,
      }),
    );
  }

  // Reads, sends, and what operators ask about them.
  const { hold, rules, coldReads } = openPull(
    context,
    { store, clients, groups, topics, offsets },
    replicaSet,
  );
  const staticTopics = openStaticTopics(
    context,
    { topics, routes, filterOf: clients.wanted.ownFilterOf },
    hold,
  );
  keepQueuesReadable(context, { store, topics, offsets });
  const movedMessages = new MovedMessages({
    clock,
    storeHost,
    delegatingClient: context.delegatingClient,
    store,
    topics,
    offsets,
    routes,
  });
  onStop(() => movedMessages.stop());
  const dedup = openDedup(context, { store, topics, deletedTopics }, options.recentMessages);
  const fastStore = dedup.screen(fastIntakeOf({ store, durability, putTimes, clock, requireMembers }));
  const diagnostics = openDiagnostics({
    settings,
    clock,
    storeHost,
    isSlave,
    protocols: context.protocols,
    store,
    durability,
    topics,
    groups,
    offsets,
    clients,
    locks,
    statistics,
    delay,
    timers,
    transactions,
    pop,
    lite,
    hold,
    keep,
    consumes: access.consumes,
    allows: access.allows,
    isHandedOver: mirrors.isHandedOver,
  });
  startKeeping(diagnostics, context);
  const health = new Health({
    ...context,
    config,
    store,
    durability,
    topics,
    groups,
    offsets,
    clients,
    statistics,
    registration,
    replicaSet,
    pop,
    lite,
    diagnostics,
    lacksAccessLease: access.lacksAccessLease,
    catalogObstacle: access.catalogObstacle,
  });
  const fastPuts = new FastPuts({
    settings,
    clock,
    storeHost,
    clusterName,
    store: fastStore,
    durability,
    topics,
    quotas,
    statistics,
    putTimes,
    slow,
  });

  return {
    ...context,
    ...access,
    ...tables,
    ...registering,
    ...role,
    brokerName,
    config,
    resumeDeletion,
    configBlackList,
    space: (path: string) => files.space(path),
    retentions,
    keep,
    clients,
    locks,
    filters,
    membership,
    catalog,
    statistics,
    rates,
    putTimes,
    slow,
    durability,
    requireMembers,
    delay,
    timers,
    transactions,
    pop,
    lite,
    leftovers,
    jmsCommits,
    mirrors,
    replicaSet,
    hold,
    rules,
    coldReads,
    staticTopics,
    movedMessages,
    dedup,
    diagnostics,
    health,
    fastPuts,
  };
}
