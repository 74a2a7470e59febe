// SPDX-License-Identifier: Apache-2.0
/** The opened parts of a broker, from which its operations and request handlers are built. */
import type { Access } from "../access/access.ts";
import type { Quotas } from "../access/quotas/quotas.ts";
import type { Clock } from "../base/loop/clock.ts";
import {
  GROUPS_AT_PENDING_LIMIT,
  KNOWN_SLAVES,
  REPLACED_MASTER,
  REPLACED_MASTER_TIME,
} from "../requests/master_api.ts";
import type { BrokerSettings } from "../config/broker_settings.ts";
import type { ClusterInfo } from "../protocol/bodies/cluster_info.ts";
import { MIRROR_COUNT } from "../protocol/bodies/mirror.ts";
import type { TopicRouteData } from "../protocol/bodies/topic_route.ts";
import type { EndTransactionRequest } from "../protocol/headers/transaction.ts";
import type { Connection, HostAddress } from "../remoting/connection.ts";
import type { Request } from "../remoting/request.ts";
import type { SlowRequests } from "../remoting/slow_requests.ts";
import type { RouteCache } from "../requests/route_cache.ts";
import type { MessageStore } from "../store/message_store.ts";
import type { LiveConfig } from "./admin/admin_config.ts";
import type { Operation } from "./call.ts";
import type { Catalog } from "./catalog/catalog.ts";
import type { Clients } from "./clients/clients.ts";
import type { QueueLocks } from "./clients/queue_locks.ts";
import type { Leftovers } from "./copies/leftovers.ts";
import type { Dedup } from "./dedup/open.ts";
import type { Durability } from "./durability/durability.ts";
import type { ConsumerFilters } from "./filter/consumer_filters.ts";
import type { BrokerContext } from "./context.ts";
import type { Groups } from "./groups/groups.ts";
import type { Health } from "./health/health.ts";
import type { HaInfoOptions } from "./replication/classic/ha_info.ts";
import type { ReplicaSet } from "./replication/classic/replica_set.ts";
import type { Diagnostics } from "./diagnostics/diagnostics.ts";
import type { JmsCommits } from "./jms/commits.ts";
import type { LiteTopics } from "./lite/lite_topics.ts";
import type { Mirrors } from "./mirror/mirrors.ts";
import type { ConsumerOffsets } from "./offsets/consumer_offsets.ts";
import type { OffsetResets } from "./offsets/offset_resets.ts";
import type { PopConsumption } from "./pop/consumption.ts";
import type { ColdReads } from "./pull/cold_reads.ts";
import type { PullHold } from "./pull/pull_hold.ts";
import type { ReadRules } from "./pull/read_rules.ts";
import type { Keep } from "./retention/keep.ts";
import type { DelayDelivery } from "./schedule/delay_delivery.ts";
import type { Timers } from "./schedule/timers.ts";
import type { PutTimes } from "./stats/put_times.ts";
import type { RateSampler } from "./stats/rates.ts";
import { runtimeInfo } from "./stats/runtime_info.ts";
import type { FastPuts } from "./send/fast/fast_put.ts";
import type { Statistics } from "./stats/statistics.ts";
import type { DeletedTopics } from "./topics/deleted_topics.ts";
import type { StaticTopics } from "./topics/static/static_topics.ts";
import type { Topics } from "./topics/topics.ts";
import type { TransactionService } from "./transactions/open.ts";
import type { RetentionRules } from "../store/types.ts";

/** The key of the runtime table from which other brokers learn this one's gRPC address. */
export const GRPC_ADDRESS = "grpcAddress";

export interface BrokerParts extends
  Pick<
    BrokerContext,
    "client" | "delegatingClient" | "remotingPorts" | "grpc" | "protocols" | "mqttMaster" | "acceptCounts"
  > {
  access: Access;
  grpcAccess: Access;
  quotas: Quotas;
  /** See `Gate.mayProduce`. */
  mayProduce(producer: Connection, topic: string): boolean;
  /** See `Gate.readmit`. */
  readmit(request: Request): void;
  clock: Clock;
  store: MessageStore;
  topics: Topics;
  groups: Groups;
  /** Set with `catalogSet`. */
  catalog?: Pick<Catalog, "shared" | "firstSends"> | undefined;
  retentions: RetentionRules;
  keep: Keep;
  offsets: ConsumerOffsets;
  resets: OffsetResets;
  deletedTopics: DeletedTopics;
  clients: Clients;
  filters: ConsumerFilters;
  locks: QueueLocks;
  durability: Durability;
  hold: PullHold;
  rules: ReadRules;
  coldReads: ColdReads;
  staticTopics: StaticTopics;
  delay: DelayDelivery;
  transactions: TransactionService;
  timers: Timers;
  pop: PopConsumption;
  lite: LiteTopics;
  leftovers: Leftovers;
  jmsCommits: JmsCommits;
  mirrors: Mirrors;
  diagnostics: Diagnostics;
  statistics: Statistics;
  rates: RateSampler;
  putTimes: PutTimes;
  /** Throws while too few replicas are in sync; undefined if none is required. */
  requireMembers: (() => void) | undefined;
  replicaSet: Pick<ReplicaSet, "knownSlaves" | "status" | "minBrokerIdChanged" | "replacedMaster">;
  haInfo: HaInfoOptions;
  /** Whether this broker serves clients as a master or acting master. */
  isActive: () => boolean;
  /** Whether this broker is a slave that acts as master. */
  isActing: () => boolean;
  /** How an acting master ends a transaction. */
  endElsewhere: Operation<EndTransactionRequest, void> | undefined;
  storeHost: HostAddress;
  /** The advertised `host:port`. */
  address: () => string;
  settings: () => BrokerSettings;
  config: LiveConfig;
  configBlackList: readonly string[];
  space: (path: string) => { totalBytes: number; usableBytes: number };
  onPermissionChanged: () => void;
  nameServers: () => readonly string[];
  onNameServersChanged: () => void;
  /** Resolves once the name servers know the current topics. */
  published: () => Promise<void>;
  route: (topic: string) => Promise<TopicRouteData | undefined>;
  clusterInfo: () => Promise<ClusterInfo>;
  routes: RouteCache;
  fastPuts: FastPuts;
  dedup: Dedup;
  slow: SlowRequests;
  health: Pick<Health, "handlers" | "obstacle">;
}

const MAX_GROUPS_NAMED = 20;

/** The table that GET_BROKER_RUNTIME_INFO returns. */
export function runtimeInfoOf(parts: BrokerParts): ReadonlyMap<string, string> {
  const { storeDirectory, commitLogDirectory } = parts.settings();
  const info = runtimeInfo({
    clock: parts.clock,
    statistics: parts.statistics,
    rates: parts.rates,
    putTimes: parts.putTimes,
    store: parts.store,
    space: parts.space,
    storeDirectory,
    commitLogDirectory,
    isActive: parts.isActive(),
    acceptSendsFromMs: () => parts.settings().acceptSendsFromMs,
    delayProgress: () => parts.delay.progress(),
    timerStatus: () => parts.timers.status(),
  });
  if (parts.grpc.address !== undefined) info.set(GRPC_ADDRESS, parts.grpc.address);
  for (const [name, { address }] of parts.protocols) info.set(`${name}Address`, address);
  const { openCount } = parts.transactions.transactions;
  if (openCount > 0) info.set("openTransactionCount", String(openCount));
  const abandonedCount = parts.transactions.abandoned.count;
  if (abandonedCount > 0) info.set("abandonedTransactionCount", String(abandonedCount));
  const heldGroups = parts.pop.groupsAtLimit().slice(0, MAX_GROUPS_NAMED);
  if (heldGroups.length > 0) info.set(GROUPS_AT_PENDING_LIMIT, heldGroups.join(";"));
  if (parts.mirrors.count > 0) info.set(MIRROR_COUNT, String(parts.mirrors.count));
  const { knownSlaves } = parts.replicaSet;
  if (knownSlaves.length > 0) info.set(KNOWN_SLAVES, knownSlaves.join(";"));
  // The replaced master may still be alive; it learns here that it was replaced.
  const { replacedMaster } = parts.replicaSet;
  if (replacedMaster !== undefined) {
    info.set(REPLACED_MASTER, replacedMaster.address);
    info.set(REPLACED_MASTER_TIME, String(replacedMaster.promotedMs));
  }
  return info;
}
