// SPDX-License-Identifier: Apache-2.0
/**
 * The in-memory table of brokers and their topics, built from registrations. Name servers don't talk to each
 * other; a new one is complete after one registration period. [RMQ RouteInfoManager]
 *
 * Invariants: every group has an address, every cluster a group, and every topic a broker. Any change that
 * can affect a response increases `revision`.
 */
import { getLogger } from "@logtape/logtape";
import { isDeepStrictEqual } from "node:util";
import type { Clock } from "../base/loop/clock.ts";
import type { ClusterInfo } from "../protocol/bodies/cluster_info.ts";
import { DataVersion } from "../protocol/bodies/data_version.ts";
import type { RegisterBrokerBody } from "../protocol/bodies/register_broker.ts";
import { Perm, type TopicConfig } from "../protocol/bodies/topic_config.ts";
import type { TopicQueueMappingInfo } from "../protocol/bodies/topic_queue_mapping.ts";
import {
  type BrokerData,
  MASTER_ID,
  type QueueData,
  type TopicRouteData,
} from "../protocol/bodies/topic_route.ts";
import { SystemTopic } from "../protocol/topic_name.ts";
import type { Connection } from "../remoting/connection.ts";
import { brokerKey, type LiveBroker, LiveBrokers } from "./live_brokers.ts";
import type { Roster } from "./roster.ts";

const logger = getLogger(["rmq", "namesrv"]);

export interface Registration {
  readonly cluster: string;
  readonly brokerName: string;
  readonly brokerId: number;
  readonly address: string;
  readonly haServerAddr?: string | undefined;
  readonly zoneName?: string | undefined;
  /** Defaults to two minutes. */
  readonly heartbeatTimeoutMs?: number | undefined;
  /** Not sent by brokers older than 5.0. */
  readonly enableActingMaster?: boolean | undefined;
  /** The body lists only some of the topics. Apache's brokers don't say so. */
  readonly isPartial?: boolean | undefined;
  readonly body: RegisterBrokerBody;
}

/** The master's addresses, returned to a slave. Empty if the master is offline. */
export interface RegistrationResult {
  readonly masterAddr?: string | undefined;
  readonly haServerAddr?: string | undefined;
}

/** The lowest broker id of a group has changed. */
export interface MinBrokerIdChange {
  readonly brokerName: string;
  readonly minBrokerId: number;
  readonly minBrokerAddr: string;
  /** The member that left, if any. */
  readonly offlineBrokerAddr?: string;
  /** The replication address of the member that joined, if any. */
  readonly haBrokerAddr?: string | undefined;
  /** Addresses to notify. */
  readonly receivers: readonly string[];
}

export interface RouteTableOptions {
  clock: Clock;
  /** `deleteTopicWithBrokerRegistration`, read at each registration. */
  deleteTopicsByRegistration?: () => boolean;
  onMinBrokerIdChange?: (change: MinBrokerIdChange) => void;
  roster?: Pick<Roster, "join" | "leave">;
}

interface Group {
  /** The cluster of the first member. */
  readonly cluster: string;
  readonly brokerName: string;
  readonly brokerAddrs: Map<number, string>;
  /** The topics with queues on this group, so that a change of one group visits no others. */
  readonly topics: Set<string>;
  /** The table's revision at the last change of this group or its queues. */
  revision: number;
  /** Topics made read-only by `wipeWritePerm`, until `addWritePerm` or until the master rejoins. */
  readonly drainedTopics: Set<string>;
  zoneName: string | undefined;
  enableActingMaster: boolean;
  /** Whether its last master stated an epoch, so that a controller replaces it. */
  isControlled?: boolean;
  /** Until when a successor of that master is expected. */
  electionEndMs?: number;
}

/** A topic's queues on one broker. */
interface ListedQueues extends QueueData {
  /** The permission that the broker registered, before any change made here. */
  readonly registeredPerm: number;
  /** The broker's data version when it registered this topic. Parts of a split registration share one. */
  readonly registeredVersion: DataVersion | undefined;
}

const DEFAULT_BROKER_TIMEOUT_MS = 120_000;
/** Clients wait 3 s for a route. */
const ELECTION_MS = 2000;
/** Brokers of every release create these topics at each start. */
const BUILT_IN_TOPICS = [SystemTopic.SELF_TEST, SystemTopic.OFFSET_MOVED_EVENT];

export class RouteTable {
  #revision = 0;
  /** The revision at the last change of a mapping, which any broker may have registered. */
  #mappingsRevision = 0;
  readonly #routeListeners: ((topic: string) => void)[] = [];
  readonly #groups = new Map<string, Group>();
  readonly #brokerNamesByCluster = new Map<string, Set<string>>();
  /** topic → brokerName → queues */
  readonly #topics = new Map<string, Map<string, ListedQueues>>();
  /** topic → brokerName → static topic mapping. Kept as long as the topic, even for offline brokers. */
  readonly #mappings = new Map<string, Map<string, TopicQueueMappingInfo>>();
  /** `brokerKey` → filter servers */
  readonly #filterServers = new Map<string, readonly string[]>();
  readonly #clock: Clock;
  /** The latest `electionEndMs` of all groups. */
  #electionEndMs = -Infinity;
  readonly #live: LiveBrokers;
  readonly #deleteTopicsByRegistration: () => boolean;
  readonly #onMinBrokerIdChange: (change: MinBrokerIdChange) => void;
  readonly #roster: RouteTableOptions["roster"];

  constructor(options: RouteTableOptions) {
    this.#clock = options.clock;
    this.#roster = options.roster;
    this.#live = new LiveBrokers(options.clock, (broker, reason) => this.#onGone(broker, reason));
    this.#deleteTopicsByRegistration = options.deleteTopicsByRegistration ?? (() => false);
    this.#onMinBrokerIdChange = options.onMinBrokerIdChange ?? (() => {});
  }

  /** Increases with every change that can affect a response. */
  get revision(): number {
    return this.#revision;
  }

  /** Changes whenever repeating a registration of this group could have an effect or another result. */
  revisionOf(brokerName: string): number {
    return Math.max(this.#groups.get(brokerName)?.revision ?? this.#revision, this.#mappingsRevision);
  }

  /** Calls `listener` for each topic whose route may change. It must not read the table. */
  onRouteChange(listener: (topic: string) => void): void {
    this.#routeListeners.push(listener);
  }

  /**
   * Adds or updates a broker.
   * @returns undefined if rejected. A new member must list all its topics; a single topic looks like an
   * incremental update that overtook the full registration.
   */
  register(registration: Registration, connection: Connection): RegistrationResult | undefined {
    const { cluster, brokerName, brokerId, address, haServerAddr, body } = registration;
    const known = this.#groups.get(brokerName);
    const holder = known?.brokerAddrs.get(brokerId);
    if (holder === undefined && body.topicConfigTable.size === 1) return undefined;

    const group = known ?? this.#createGroup(cluster, brokerName);
    this.#describeGroup(group, registration);
    const minIdBefore = group.brokerAddrs.size > 0 ? smallestId(group) : MASTER_ID;
    this.#removeAddress(group, address, brokerId);
    if (holder !== undefined && holder !== address && this.#isNewer(brokerName, holder, body.dataVersion)) {
      logger.warn(
        "{brokerName}/{brokerId} at {address} is rejected: {holder} has the same name and id and a newer " +
          "state. To run both, change the brokerName or brokerId of one",
        { brokerName, brokerId, address, holder },
      );
      this.#live.remove(brokerName, address);
      return {};
    }
    if (holder !== address) {
      // An elected master states its epoch.
      const isSuccessor = holder !== undefined &&
        (body.dataVersion?.stateVersion ?? 0) > (this.dataVersionOf(brokerName, holder)?.stateVersion ?? 0);
      if (holder === undefined || isSuccessor) {
        logger.info("{brokerName}/{brokerId} is at {address}", { brokerName, brokerId, address });
      } else {
        logger.warn(
          "{brokerName}/{brokerId} is at {address}, and at {holder}: clients see only one. To run both, " +
            "give one of them another {what}",
          { brokerName, brokerId, address, holder, what: brokerId === MASTER_ID ? "brokerName" : "brokerId" },
        );
      }
      group.brokerAddrs.set(brokerId, address);
      this.#groupChanged(group);
    }
    this.#roster?.join({ cluster, name: brokerName, id: brokerId, address });
    this.#takeTopics(registration, group, holder);
    this.#takeFilterServers(registration, group);
    const { dataVersion } = body;
    if (brokerId === MASTER_ID) group.isControlled = (dataVersion?.stateVersion ?? 0) > 0;
    const before = this.#live.get(brokerName, address);
    // The rest of the version differs between the parts of a split registration, and decides nothing for other members.
    const isSame = before?.haServerAddr === haServerAddr && dataVersion !== undefined &&
      dataVersion.stateVersion === before?.dataVersion?.stateVersion;
    if (!isSame) group.revision = ++this.#revision;
    const timeoutMs = registration.heartbeatTimeoutMs ?? DEFAULT_BROKER_TIMEOUT_MS;
    this.#live.put({ cluster, brokerName, address, dataVersion, haServerAddr, timeoutMs, connection });
    if (brokerId < minIdBefore && group.brokerAddrs.size > 0) {
      this.#reportMinId(group, { haBrokerAddr: haServerAddr });
    }
    return brokerId === MASTER_ID ? {} : this.#masterOf(group, cluster);
  }

  /** Removes a broker. Removing a group's last member also removes its queues. */
  unregister(brokerName: string, address: string): void {
    this.#live.remove(brokerName, address);
    this.#leave(brokerName, address);
  }

  /** Records a heartbeat. */
  touch(brokerName: string, address: string): void {
    this.#live.touch(brokerName, address);
  }

  /** The version of the topics that a broker registered last. */
  dataVersionOf(brokerName: string, address: string): DataVersion | undefined {
    return this.#live.get(brokerName, address)?.dataVersion;
  }

  /** See `LiveBrokers.expire`. */
  expire(stalledMs?: number): void {
    this.#live.expire(stalledMs);
  }

  /** Empties the table, so that connections closed afterwards cause no warnings or notifications. */
  clear(): void {
    for (const topic of this.#topics.keys()) this.#routeChanged(topic);
    this.#live.clear();
    this.#filterServers.clear();
    this.#mappings.clear();
    this.#topics.clear();
    this.#brokerNamesByCluster.clear();
    this.#groups.clear();
    this.#revision++;
  }

  /** Undefined for an unknown topic. The result is valid until the table changes. */
  route(topic: string): TopicRouteData | undefined {
    const queues = this.#topics.get(topic);
    if (queues === undefined) return undefined;
    const brokerDatas: BrokerData[] = [];
    const filterServerTable = new Map<string, readonly string[]>();
    for (const brokerName of queues.keys()) {
      const group = this.#groups.get(brokerName)!;
      brokerDatas.push(group);
      for (const address of group.brokerAddrs.values()) {
        const servers = this.#filterServers.get(brokerKey(brokerName, address));
        if (servers !== undefined) filterServerTable.set(address, servers);
      }
    }
    return {
      queueDatas: [...queues.values()],
      brokerDatas,
      filterServerTable,
      topicQueueMappingByBroker: this.#mappings.get(topic),
    };
  }

  /** Whether a controlled set of this topic has just lost its master, and the next one has not registered yet. */
  awaitsMaster(topic: string): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#electionEndMs) return false;
    return [...this.#topics.get(topic)?.keys() ?? []].some((brokerName) => {
      const { brokerAddrs, electionEndMs = -Infinity } = this.#groups.get(brokerName)!;
      return !brokerAddrs.has(MASTER_ID) && nowMs < electionEndMs;
    });
  }

  /** All brokers and clusters. The result is valid until the table changes. */
  clusterInfo(): ClusterInfo {
    return { brokerAddrTable: this.#groups, clusterAddrTable: this.#brokerNamesByCluster };
  }

  /** The members of a group; none if it is unknown. */
  members(brokerName: string): ReadonlyMap<number, string> {
    return this.#groups.get(brokerName)?.brokerAddrs ?? new Map();
  }

  topics(): string[] {
    return [...this.#topics.keys()];
  }

  topicsOfCluster(cluster: string): string[] {
    const names = this.#brokerNamesByCluster.get(cluster);
    if (names === undefined) return [];
    return this.#topicsWhere((queues) => [...queues.keys()].some((brokerName) => names.has(brokerName)));
  }

  /** Topics whose system flags on their first broker satisfy `predicate`. */
  topicsByFlags(predicate: (topicSysFlag: number) => boolean): string[] {
    return this.#topicsWhere((queues) => {
      const [first] = queues.values();
      return predicate(first.topicSysFlag);
    });
  }

  /** Adds one topic to the given brokers. Returns false and changes nothing if any of them is unknown. */
  addTopic(topic: string, queueDatas: readonly QueueData[]): boolean {
    if (!queueDatas.every(({ brokerName }) => this.#groups.has(brokerName))) return false;
    for (const queueData of queueDatas) this.#setQueues(topic, queueData);
    return true;
  }

  /** Removes a topic from one cluster or from all, until a broker registers it again. */
  removeTopic(topic: string, cluster?: string): void {
    const brokerNames = cluster === undefined
      ? [...this.#topics.get(topic)?.keys() ?? []]
      : this.#brokerNamesByCluster.get(cluster) ?? [];
    for (const brokerName of brokerNames) this.#removeQueues(topic, brokerName);
  }

  /**
   * Makes a group's topics read-only until `addWritePerm` or until the master rejoins. Returns their count.
   */
  wipeWritePerm(brokerName: string): number {
    const drained = this.#groups.get(brokerName)?.drainedTopics;
    return this.#changeQueues(brokerName, ({ perm }, topic) => {
      drained?.add(topic);
      return { perm: withoutWrite(perm) };
    });
  }

  /**
   * Restores the permissions that the broker registered and returns the topic count. Apache instead makes
   * even read-only topics writable, until a restart.
   */
  addWritePerm(brokerName: string): number {
    this.#groups.get(brokerName)?.drainedTopics.clear();
    return this.#changeQueues(
      brokerName,
      ({ registeredPerm }) => ({ perm: registeredPerm & (Perm.READ | Perm.WRITE) }),
    );
  }

  #changeQueues(
    brokerName: string,
    change: (queues: ListedQueues, topic: string) => Partial<ListedQueues>,
  ): number {
    const group = this.#groups.get(brokerName);
    if (group === undefined) return 0;
    for (const topic of group.topics) {
      const queues = this.#topics.get(topic)!;
      const queueData = queues.get(brokerName)!;
      queues.set(brokerName, { ...queueData, ...change(queueData, topic) });
    }
    this.#groupChanged(group);
    return group.topics.size;
  }

  /** Records a change that shows in the routes of all of a group's topics. */
  #groupChanged(group: Group): void {
    group.revision = ++this.#revision;
    for (const topic of group.topics) this.#routeChanged(topic);
  }

  #routeChanged(topic: string): void {
    for (const listener of this.#routeListeners) listener(topic);
  }

  #createGroup(cluster: string, brokerName: string): Group {
    const group: Group = {
      cluster,
      brokerName,
      brokerAddrs: new Map(),
      topics: new Set(),
      revision: ++this.#revision,
      drainedTopics: new Set(),
      zoneName: undefined,
      enableActingMaster: false,
    };
    this.#groups.set(brokerName, group);
    return group;
  }

  #describeGroup(
    group: Group,
    { cluster, brokerName, zoneName, enableActingMaster = false }: Registration,
  ): void {
    let names = this.#brokerNamesByCluster.get(cluster);
    if (names === undefined) {
      names = new Set();
      this.#brokerNamesByCluster.set(cluster, names);
    }
    const isAsBefore = names.has(brokerName) && group.zoneName === zoneName &&
      group.enableActingMaster === enableActingMaster;
    if (isAsBefore) return;
    names.add(brokerName);
    group.zoneName = zoneName;
    group.enableActingMaster = enableActingMaster;
    this.#groupChanged(group);
  }

  /** True if the broker at `address` is alive and has a higher state version. */
  #isNewer(brokerName: string, address: string, than: DataVersion = DataVersion.ZERO): boolean {
    const version = this.dataVersionOf(brokerName, address);
    return version !== undefined && version.stateVersion > than.stateVersion;
  }

  /** Accepts topics only from the master or, in its absence, from the slave with the lowest id. */
  #takeTopics(registration: Registration, group: Group, holder: string | undefined): void {
    const { brokerName, brokerId, address, enableActingMaster, body } = registration;
    const isPrimeSlave = enableActingMaster !== undefined && brokerId !== MASTER_ID &&
      brokerId === smallestId(group);
    if (brokerId !== MASTER_ID && !isPrimeSlave) return;
    if (brokerId === MASTER_ID && holder !== address) {
      // Reset all topics now: only the first part of a split registration looks like a new master.
      group.drainedTopics.clear();
      this.#changeQueues(
        brokerName,
        ({ registeredPerm }) => ({ perm: registeredPerm, registeredVersion: undefined }),
      );
    }
    const mappings = body.topicQueueMappingInfoMap;
    if (this.#deleteTopicsByRegistration() && mappings.size === 0 && listsAllTopics(registration, group)) {
      this.#keepOnly(group, body.topicConfigTable);
    }
    const lacksMaster = isPrimeSlave && group.enableActingMaster;
    for (const config of body.topicConfigTable.values()) {
      const known = this.#topics.get(config.topicName)?.get(brokerName);
      if (holder === address && body.dataVersion?.equals(known?.registeredVersion)) continue;
      this.#setQueues(config.topicName, queueDataOf(brokerName, config), body.dataVersion, lacksMaster);
    }
    for (const [topic, info] of mappings) this.#setMapping(topic, info);
  }

  #takeFilterServers({ brokerName, address, body }: Registration, group: Group): void {
    const servers = body.filterServerList;
    if (servers === undefined) return;
    const key = brokerKey(brokerName, address);
    if (servers.length > 0) this.#filterServers.set(key, servers);
    else if (!this.#filterServers.delete(key)) return;
    this.#groupChanged(group);
  }

  #keepOnly(group: Group, topics: ReadonlyMap<string, TopicConfig>): void {
    for (const topic of group.topics) {
      if (!topics.has(topic)) this.#removeQueues(topic, group.brokerName);
    }
  }

  /** A drained topic stays read-only whatever its broker registers. */
  #setQueues(topic: string, queueData: QueueData, registeredVersion?: DataVersion, isReadOnly = false): void {
    let queues = this.#topics.get(topic);
    if (queues === undefined) {
      queues = new Map();
      this.#topics.set(topic, queues);
    }
    const { brokerName, readQueueNums, writeQueueNums, topicSysFlag, perm: registeredPerm } = queueData;
    const group = this.#groups.get(brokerName)!;
    const blocksWrites = isReadOnly || group.drainedTopics.has(topic);
    const perm = blocksWrites ? withoutWrite(registeredPerm) : registeredPerm;
    queues.set(brokerName, {
      brokerName,
      readQueueNums,
      writeQueueNums,
      perm,
      topicSysFlag,
      registeredPerm,
      registeredVersion,
    });
    group.topics.add(topic);
    group.revision = ++this.#revision;
    this.#routeChanged(topic);
  }

  #setMapping(topic: string, info: TopicQueueMappingInfo): void {
    let mappings = this.#mappings.get(topic);
    if (mappings === undefined) {
      mappings = new Map();
      this.#mappings.set(topic, mappings);
    }
    if (isDeepStrictEqual(mappings.get(info.bname), info)) return;
    mappings.set(info.bname, info);
    this.#mappingsRevision = ++this.#revision;
    this.#routeChanged(topic);
  }

  #removeQueues(topic: string, brokerName: string): void {
    const queues = this.#topics.get(topic);
    if (!queues?.delete(brokerName)) return;
    const group = this.#groups.get(brokerName)!;
    group.topics.delete(topic);
    group.drainedTopics.delete(topic);
    group.revision = ++this.#revision;
    if (queues.size === 0) {
      this.#topics.delete(topic);
      if (this.#mappings.delete(topic)) this.#mappingsRevision = this.#revision;
    }
    this.#routeChanged(topic);
  }

  #onGone({ brokerName, address }: LiveBroker, reason: string): void {
    logger.warn("{brokerName} at {address} was removed: {reason}", { brokerName, address, reason });
    this.#leave(brokerName, address);
  }

  #leave(brokerName: string, address: string): void {
    this.#roster?.leave(brokerName, address);
    this.#filterServers.delete(brokerKey(brokerName, address));
    const group = this.#groups.get(brokerName);
    if (group === undefined) return;
    const minIdBefore = smallestId(group);
    if (!this.#removeAddress(group, address)) return;
    if (group.brokerAddrs.size === 0) {
      this.#removeGroup(group);
      return;
    }
    if (!group.enableActingMaster) return;
    if (!group.brokerAddrs.has(MASTER_ID)) {
      this.#changeQueues(brokerName, ({ perm }) => ({ perm: withoutWrite(perm) }));
    }
    if (!group.brokerAddrs.has(minIdBefore)) this.#reportMinId(group, { offlineBrokerAddr: address });
  }

  /** Removes an address from a group, except under `exceptId`. Returns false if nothing was removed. */
  #removeAddress(group: Group, address: string, exceptId?: number): boolean {
    let isRemoved = false;
    for (const [id, member] of [...group.brokerAddrs]) {
      if (member !== address || id === exceptId) continue;
      logger.info("{brokerName}/{id} at {address} left its group", {
        brokerName: group.brokerName,
        id,
        address,
      });
      isRemoved = group.brokerAddrs.delete(id);
      if (id === MASTER_ID && group.isControlled) {
        this.#electionEndMs = this.#clock.monotonicMs() + ELECTION_MS;
        group.electionEndMs = this.#electionEndMs;
      }
      this.#groupChanged(group);
    }
    return isRemoved;
  }

  #removeGroup({ brokerName, topics }: Group): void {
    for (const topic of topics) this.#removeQueues(topic, brokerName);
    this.#groups.delete(brokerName);
    this.#revision++;
    for (const [cluster, names] of [...this.#brokerNamesByCluster]) {
      if (names.delete(brokerName) && names.size === 0) this.#brokerNamesByCluster.delete(cluster);
    }
  }

  #masterOf(group: Group, cluster: string): RegistrationResult {
    const masterAddr = group.brokerAddrs.get(MASTER_ID);
    const master = masterAddr === undefined ? undefined : this.#live.get(group.brokerName, masterAddr);
    return master?.cluster === cluster ? { masterAddr, haServerAddr: master.haServerAddr } : {};
  }

  /** A join is reported to the existing members, a departure to all remaining ones. */
  #reportMinId(group: Group, cause: { offlineBrokerAddr?: string; haBrokerAddr?: string | undefined }): void {
    const minBrokerId = smallestId(group);
    const notifiesAll = cause.offlineBrokerAddr !== undefined || group.brokerAddrs.size === 1;
    const receivers = [...group.brokerAddrs].filter(([id]) => notifiesAll || id !== minBrokerId);
    this.#onMinBrokerIdChange({
      brokerName: group.brokerName,
      minBrokerId,
      minBrokerAddr: group.brokerAddrs.get(minBrokerId)!,
      ...cause,
      receivers: receivers.map(([, address]) => address),
    });
  }

  #topicsWhere(predicate: (queues: ReadonlyMap<string, QueueData>) => boolean): string[] {
    return [...this.#topics].filter(([, queues]) => predicate(queues)).map(([topic]) => topic);
  }
}

/** Brokers register changed topics with the same request as all topics, but then without the built-in ones. */
function listsAllTopics({ isPartial, body }: Registration, group: Group): boolean {
  if (isPartial) return false;
  return BUILT_IN_TOPICS.every((topic) => body.topicConfigTable.has(topic) || !group.topics.has(topic));
}

function queueDataOf(brokerName: string, config: TopicConfig): QueueData {
  const { readQueueNums, writeQueueNums, perm, topicSysFlag } = config;
  return { brokerName, readQueueNums, writeQueueNums, perm, topicSysFlag };
}

function smallestId(group: Group): number {
  let smallest = Infinity;
  for (const id of group.brokerAddrs.keys()) smallest = Math.min(smallest, id);
  return smallest;
}

function withoutWrite(perm: number): number {
  return perm & ~Perm.WRITE;
}
