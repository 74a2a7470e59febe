// SPDX-License-Identifier: Apache-2.0
/**
 * Wires up a broker's role in replication. A slave follows its master, and a starting master first catches up
 * from its slaves. Both serve their log, because a master that has lost its log restores it from a slave.
 */
import { join } from "node:path";
import { getLogger } from "@logtape/logtape";
import { type Clock, sleep, type Timer } from "../../../base/loop/clock.ts";
import { listenProblem } from "../../../base/net/listen_problem.ts";
import type { BrokerSettings } from "../../../config/broker_settings.ts";
import { forgetBrokerRequest } from "../../../protocol/bodies/absent_brokers.ts";
import { Perm } from "../../../protocol/bodies/topic_config.ts";
import { isPrivateQueueName } from "../../../protocol/message/private_topics.ts";
import { RequestCode } from "../../../protocol/request_code.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import type { RemotingClient } from "../../../remoting/client.ts";
import { formatAddress } from "../../../remoting/connection.ts";
import type { Dispatch } from "../../../remoting/dispatch.ts";
import { type MasterStream, type Network, ReplicationMaster, ReplicationSlave } from "../log_shipping/mod.ts";
import type { OldLog } from "../../../store/checkpoint/set_aside.ts";
import type { Files } from "../../../store/files/files.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import type { CopyStep } from "../../state/copy_step.ts";
import { ChangeNotices } from "./change_notices.ts";
import { absentSlaves, type MemberAddresses, memberAddresses } from "./cluster_members.ts";
import type { ConsumerOffsets } from "../../offsets/consumer_offsets.ts";
import type { DeletedTopics } from "../../topics/deleted_topics.ts";
import type { DelayDelivery } from "../../schedule/delay_delivery.ts";
import type { Groups } from "../../groups/groups.ts";
import { JsonFile } from "../../state/json_file.ts";
import { type KnownSlaves, masterIn, type MissingLogNote, wasSlave } from "./replica_files.ts";
import { type MasterReturnOptions, returnToService } from "./master_return.ts";
import { nameServersAt } from "../../registration/name_server_lookup.ts";
import type { OffsetResets } from "../../offsets/offset_resets.ts";
import { type OtherMaster, OtherMasters } from "./other_masters.ts";
import { fetchLog } from "./fetch_log.ts";
import { haStatus } from "./ha_status.ts";
import type { MasterAnswer } from "./known_master.ts";
import type { MasterNote } from "./master_note.ts";
import { copySteps } from "../tables/metadata_copy.ts";
import { Slave } from "./slave.ts";
import { BATCHED_ATTRIBUTES } from "../../topics/queue_kinds.ts";
import { replicaPolicy } from "../../durability/replica_policy.ts";
import type { RequestModes } from "../../clients/request_modes.ts";
import { CopiedTimers } from "../../schedule/copied_timers.ts";
import { rollWindowSlots, type TimersCopy } from "../../schedule/timers.ts";
import type { Topics } from "../../topics/topics.ts";

const logger = getLogger(["rmq", "broker"]);

interface ReplicaParts {
  settings: BrokerSettings;
  clock: Clock;
  store: MessageStore;
  topics: Topics;
  groups: Groups;
  offsets: ConsumerOffsets;
  resets: OffsetResets;
  deletedTopics: DeletedTopics;
  lacking: MissingLogNote;
  client: RemotingClient;
  /** Defaults to TCP. */
  network: Network | undefined;
}

export interface ReplicaSetOptions extends ReplicaParts {
  delay: DelayDelivery;
  modes: RequestModes;
  accessCopySteps: readonly CopyStep[];
  /** Slave only. */
  timers: TimersCopy;
  /** Master only. */
  knownSlaves: KnownSlaves | undefined;
  /** Slave only. */
  masterNote: MasterNote | undefined;
  serving: Pick<ReplicationMaster, "slaves">;
  ownAddress: () => string;
  nameServers: () => readonly string[];
  /** Registers again; the responses carry the master's address. */
  askNameServers: () => void;
  /** Disconnects without unregistering, because another broker owns the name. */
  leaveNameServers: () => void;
  /** Whether this slave is the acting master. */
  isActing: () => boolean;
  /** Called after each registration response. */
  onMasterKnown: () => void;
  /** See `ReplicationSlaveOptions.onExpired`. */
  onExpired: ((log: OldLog) => void) | undefined;
}

/** How often a master refreshes its slaves' addresses. */
const REMEMBER_MS = 15_000;
/** How often a master with a new disk looks for its slave, and after how many looks it says so again. */
const SLAVE_LOOK_MS = 1000;
const LOOKS_PER_WARNING = 60;

/** What the other parts ask about replication, also in a controlled set. */
export type ReplicaRole = Omit<ReplicaSet, "answered" | "lostNameServer">;

export class ReplicaSet {
  /** A classic slave stays ready without its master, because consumers then need it. */
  readonly isOutOfSync: boolean = false;
  readonly #options: ReplicaSetOptions;
  readonly #slave: Slave | undefined;
  /** Master only. */
  readonly #others: OtherMasters | undefined;
  #timer: Timer | undefined;
  #notices: ChangeNotices | undefined;
  #minBrokerId: number | undefined;

  constructor(options: ReplicaSetOptions) {
    this.#options = options;
    const { settings, store, topics, masterNote, knownSlaves, lacking } = options;
    if (knownSlaves !== undefined) {
      const onReplaced = (other: OtherMaster, reason: string) => this.#stepDown(other, reason);
      const { brokerName, clusterName } = settings;
      this.#others = new OtherMasters({
        clock: options.clock,
        client: options.client,
        ownAddress: options.ownAddress,
        nameServers: options.nameServers,
        store,
        brokerName,
        clusterName,
        knownSlaves,
        onReplaced,
        registerAgain: options.askNameServers,
      });
      return;
    }
    store.becomeCopy();
    const log = new ReplicationSlave({
      ...followingOptions(options),
      hasOtherLog: masterNote?.hasOtherLog,
      onExpired: options.onExpired,
    });
    if (masterNote?.hasOtherLog) {
      logger.error(
        "this log had diverged from the master's at the last comparison: consumers are not served here until " +
          'the logs match, even while the master is offline (docs/on-call/slave.md, "A slave has more than its master")',
      );
    }
    log.onPhase(() => {
      const { phase } = log.state;
      const isEmpty = store.maxPhysicalOffset === store.minPhysicalOffset;
      // Stopping says nothing about divergence.
      if (phase !== "IDLE") masterNote?.keepOtherLog(phase === "REFUSING" && !isEmpty);
      // Otherwise this broker could not be promoted again if the master is lost before its log grows.
      if (phase === "FOLLOWING") lacking.followsNow();
    });
    const slave = new Slave({
      clock: options.clock,
      client: options.client,
      ownAddress: options.ownAddress,
      masterNote,
      topics,
      askNameServers: options.askNameServers,
      isActing: options.isActing,
      brokerId: settings.brokerId,
      haMasterAddress: settings.haMasterAddress,
      log,
      steps: [
        ...options.accessCopySteps,
        ...copySteps({
          clock: options.clock,
          topics,
          groups: options.groups,
          offsets: options.offsets,
          resets: options.resets,
          deletedTopics: options.deletedTopics,
          delay: options.delay,
          timers: options.timers,
          modes: options.modes,
          store,
          log: store,
        }),
      ],
      makeTopic: (topic) => makeProvisionalTopic(options, topic),
    });
    this.#slave = slave;
    store.onArrival((topic) => {
      if (!topics.has(topic) && !isPrivateQueueName(topic)) slave.onUnknownTopic(topic);
    });
    rewindRestartedQueues(options);
  }

  /** Whether consumers of this slave should be served by its master. */
  get masterServes(): boolean {
    return this.#slave?.masterServes ?? false;
  }

  /** Whether this is a slave whose master is online and reports topic and group progress itself. */
  get isCopy(): boolean {
    return this.#slave?.masterAddress !== undefined;
  }

  get isFollowing(): boolean {
    return this.#slave?.state.phase === "FOLLOWING";
  }

  /** Why this broker can't fill its role. */
  get problem(): string | undefined {
    return this.#slave?.state.problem;
  }

  /**
   * Whether clients treat this broker as master: true for a master, or the acting slave with the lowest id.
   */
  get isActive(): boolean {
    const { brokerId, slaveActingMaster } = this.#options.settings;
    if (this.#slave === undefined) return true;
    const isFirst = this.#minBrokerId === undefined || this.#minBrokerId === brokerId;
    return slaveActingMaster && this.#slave.masterAddress === undefined && isFirst;
  }

  /** A name server has seen the master come or go, so a slave asks for its address at once. */
  minBrokerIdChanged(minBrokerId: number | undefined): void {
    this.#minBrokerId = minBrokerId;
    if (this.#slave !== undefined) this.#options.askNameServers();
  }

  /** The GET_BROKER_HA_STATUS body. */
  status(): Uint8Array {
    const { store, serving } = this.#options;
    return haStatus(store.maxPhysicalOffset, this.#slave?.state, serving.slaves());
  }

  get otherMasterCount(): number {
    return this.#others?.count ?? 0;
  }

  /** The request addresses of a master's slaves, also of one that is offline. */
  get knownSlaves(): readonly string[] {
    return this.#options.knownSlaves?.addresses ?? [];
  }

  /** The master that this broker replaced, and when. See `KnownSlaves.formerMaster`. */
  get replacedMaster(): { readonly address: string; readonly promotedMs: number } | undefined {
    const { knownSlaves } = this.#options;
    if (knownSlaves?.formerMaster === undefined) return undefined;
    return { address: knownSlaves.formerMaster, promotedMs: knownSlaves.promotedMs };
  }

  /** Call after access control has added its handlers. */
  serve(dispatch: Dispatch): void {
    const { clock, settings, knownSlaves } = this.#options;
    if (knownSlaves === undefined) return;
    this.#notices = new ChangeNotices({
      clock,
      // By default 2 s, so that a change is answered within the 3 s that clients wait.
      waitMs: settings.slaveTimeoutMs * 2 / 3,
      knownSlaves: () => knownSlaves.addresses,
      onSlaveConnected: () => void this.#rememberSlaves(knownSlaves),
    });
    this.#notices.serve(dispatch);
    dispatch.override([[RequestCode.FORGET_BROKER, ({ fields }) => {
      const { brokerAddr } = forgetBrokerRequest.decode(fields);
      knownSlaves.keep(knownSlaves.addresses.filter((address) => address !== brokerAddr));
      this.#notices!.forget(brokerAddr);
      return { code: ResponseCode.SUCCESS };
    }]]);
  }

  /** For a change that no request has made. Resolves once the slaves have copied it, as far as the set waits for that. */
  async confirmTables(): Promise<void> {
    await this.#notices?.confirmTables();
  }

  /** A slave starts to follow its master; a master starts to track its slaves. */
  start(): void {
    this.#slave?.start();
    this.#others?.start();
    const { clock, knownSlaves } = this.#options;
    if (knownSlaves === undefined) return;
    this.#keep(knownSlaves, knownSlaves.addresses);
    this.#timer = clock.every(REMEMBER_MS, () => void this.#rememberSlaves(knownSlaves));
  }

  /** Handles a name server's registration response. */
  answered(nameServer: string, answer: MasterAnswer): void {
    this.#slave?.answered(nameServer, answer);
    this.#options.onMasterKnown();
  }

  lostNameServer(nameServer: string): void {
    this.#slave?.lostNameServer(nameServer);
  }

  /** Handles the master's announcement that it is about to return. */
  announced(haAddress: string, address: string | undefined): void {
    this.#slave?.announced(haAddress, address);
  }

  /** The last known request and replication addresses of this slave's master. */
  get lastMaster(): { readonly address: string | undefined; readonly haAddress: string | undefined } {
    return { address: this.#slave?.lastMasterAddress, haAddress: this.#slave?.masterHaAddress };
  }

  /** Whether this is a slave with no registered master and a log that has not diverged. */
  get hasNoMaster(): boolean {
    const slave = this.#slave;
    return slave !== undefined && slave.masterAddress === undefined && slave.state.phase !== "REFUSING";
  }

  async stop(): Promise<void> {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#others?.stop();
    await this.#slave?.stop();
  }

  /** Fences a replaced master, whose new messages would go unread, and keeps it from restarting as master. */
  #stepDown({ address, endOffset }: OtherMaster, reason: string): void {
    const { store, lacking, leaveNameServers } = this.#options;
    store.fence(reason);
    leaveNameServers();
    try {
      lacking.note({ slave: address, endOffset, asMasterFrom: store.maxPhysicalOffset });
    } catch (error) {
      logger.error("can't record that {address} is the new master: {error}", { address, error });
    }
  }

  /** Asks the name servers, because replication connections don't reveal the slaves' request addresses. */
  async #rememberSlaves(known: KnownSlaves): Promise<void> {
    const { serving, client, settings, nameServers } = this.#options;
    const { brokerName } = settings;
    if (serving.slaves().length === 0) return;
    const { slaves, masters } = await memberAddresses({ client, nameServers: nameServers(), brokerName });
    // Keep promoted slaves: they show that this master was replaced.
    const promoted = known.addresses.filter((address) => masters.includes(address));
    if (slaves.length > 0 && this.#timer !== undefined) this.#keep(known, [...slaves, ...promoted]);
  }

  #keep(known: KnownSlaves, addresses: readonly string[]): void {
    try {
      known.keep(addresses);
    } catch (error) {
      logger.warn("can't save the slaves' addresses: {error}", { error });
    }
  }
}

/** Creates a topic with the queues found in the log. A master's configuration replaces it. */
export function makeProvisionalTopic(
  { store, topics }: Pick<ReplicaParts, "store" | "topics">,
  topic: string,
): void {
  const queueCount = Math.max(0, ...store.queueIdsOf(topic)) + 1;
  try {
    const attributes = store.holdsBatches(topic) ? BATCHED_ATTRIBUTES : undefined;
    topics.createForSendBack(topic, { queueCount, perm: Perm.READ | Perm.WRITE, soon: true, attributes });
  } catch (error) {
    logger.error("can't create topic {topic} for replicated messages: {error}", { topic, error });
  }
}

/** On a slave, rewinds the groups in a queue whose topic the master has recreated. */
export function rewindRestartedQueues(
  { store, deletedTopics, offsets }: Pick<ReplicaParts, "store" | "deletedTopics" | "offsets">,
): void {
  store.onQueueRestart(({ topic, queueId, lastPhysicalEnd }) => {
    // If the master has reported the deletion, its consumer offsets arrived with it.
    const isReported = (deletedTopics.ends.get(topic) ?? -1) >= lastPhysicalEnd;
    if (!isReported) offsets.rewindQueue(topic, queueId);
  });
}

export interface CatchUpOptions extends ReplicaParts, Pick<MasterReturnOptions, "takeUsers"> {
  files: Files;
  knownSlaves: KnownSlaves;
  /** `--give-up-slave-log`: keep the local log even if slaves have more. */
  givesUpSlaveLog: boolean;
  stopping: AbortSignal | undefined;
}

/** Call on a master before opening any reader of the log. @throws if missing messages can't be fetched */
export async function catchUpWithSlaves(options: CatchUpOptions): Promise<void> {
  const { settings, files, clock, client, store } = options;
  const { brokerName, clusterName, storeDirectory } = settings;
  const { knownSlaves: known, lacking } = options;
  // With a new disk, only name servers know of a slave that was promoted in the meantime.
  const askNameServers = async () =>
    await memberAddresses({ client, nameServers: await nameServersOf(settings), brokerName });
  const own = formatAddress({ host: settings.advertisedHost, port: settings.listenPort });
  const before = lacking.beyond(store.maxPhysicalOffset);
  const hasNewDisk = store.maxPhysicalOffset === store.minPhysicalOffset && known.addresses.length === 0;
  let registered = await askNameServers();
  const mustAwaitSlave = hasNewDisk && before === undefined && !options.givesUpSlaveLog &&
    !wasSlave(files, storeDirectory);
  if (mustAwaitSlave && registered.hasResponse) registered = await awaitAbsentSlave(options, own, registered);
  const addresses = new Set([...known.addresses, ...registered.slaves, ...(before ? [before.slave] : [])]);
  // If no name server responds, a slave that is being promoted checks its old master directly.
  const followed = registered.hasResponse ? undefined : masterIn(files, clock, storeDirectory);
  const masters = [...registered.masters, ...(followed ? [followed] : [])].filter((address) =>
    !addresses.has(address)
  );
  // The writes of a killed process survive in the page cache.
  const mayLackTail = !store.directory.wasLeftCleanly && known.machineWasRestarted;
  // A container may have inherited its slave's address; the slave is still waited for.
  const hasSlavesAddress = mayLackTail && known.addresses.includes(own);
  const slaves = [...addresses, ...masters].filter((address) => address !== own || hasSlavesAddress);
  // A range found missing earlier still counts if this broker has inherited its holder's address.
  if (slaves.length === 0 && before === undefined) return;
  const shown = [...registered.slaves, ...registered.masters];
  const mayLackEnd = mayLackTail || hasNewDisk || store.hasLostEnd;
  const configFile = (name: string) => new JsonFile(files, clock, join(storeDirectory, "config", name));
  const timers = new CopiedTimers(files, storeDirectory, configFile("timermetrics"));
  // `syncFromLastFile` applies to slaves only; a master fetches the whole log.
  const following = { ...followingOptions(options), startAtLastFile: false };
  // If this broker has been a slave again since, the master it once replaced may be legitimate.
  const isSuccessor = !wasSlave(files, storeDirectory);
  try {
    await returnToService({
      client,
      groups: options.groups,
      deletedTopics: options.deletedTopics,
      takeUsers: options.takeUsers,
      givesUpSlaveLog: options.givesUpSlaveLog,
      stopping: options.stopping,
      store,
      topics: options.topics,
      offsets: options.offsets,
      resets: options.resets,
      clock,
      slaves,
      masters,
      brokerName,
      clusterName,
      timers,
      mayLackEnd,
      lacking,
      remembered: slaves.filter((address) => !shown.includes(address)),
      slaveCount: known.addresses.length,
      async findMembers() {
        const members = await askNameServers();
        return [...members.slaves, ...members.masters].filter((address) => address !== own);
      },
      isFormerMaster: (address) => isSuccessor && known.isFormerMaster(address),
      promotedMs: known.promotedMs,
      announcement: settings.slaveActingMaster
        ? {
          masterHaAddress: formatAddress({ host: settings.haAdvertisedHost, port: settings.haListenPort }),
          masterFlushOffset: store.flushedOffset,
          masterAddress: own,
          brokerName,
        }
        : undefined,
      timerRollWindowMs: rollWindowSlots(settings.timerRollWindowSlots) * settings.timerPrecisionMs,
      delayFile: configFile("delayOffset.json"),
      modesFile: configFile("messageRequestMode.json"),
      fetchLog: (source, endOffset) => fetchLog(following, source, endOffset, options.stopping),
    });
  } finally {
    timers.close();
  }
}

/**
 * Keeps a master with a new disk from beginning a second log while the slave with the first one is down.
 * @returns the members that are registered in the end
 */
async function awaitAbsentSlave(
  { settings, clock, client, stopping }: CatchUpOptions,
  own: string,
  registered: MemberAddresses,
): Promise<MemberAddresses> {
  const set = { client, nameServers: await nameServersOf(settings), brokerName: settings.brokerName };
  const isOther = (address: string) => address !== own;
  for (let look = 0; ![...registered.slaves, ...registered.masters].some(isOther); look++) {
    const absent = (await absentSlaves(set, settings.clusterName)).filter(isOther);
    if (absent.length > 0 && look % LOOKS_PER_WARNING === 0) {
      logger.warn(
        "this master's store is empty, so it waits for its slave {absent}. If the slave's messages are lost too, " +
          "run rmq broker forget, or start with --give-up-slave-log",
        { absent: absent.join(" or ") },
      );
    }
    if (absent.length > 0 || look > 0) await sleep(clock, SLAVE_LOOK_MS);
    stopping?.throwIfAborted();
    const wasAnswered = registered.hasResponse;
    registered = await memberAddresses(set);
    if (absent.length === 0 && wasAnswered && registered.hasResponse) break;
  }
  return registered;
}

/** Runs the HTTP lookup early: a master with a new disk finds its slaves only through name servers. */
async function nameServersOf(
  { nameServerAddresses, nameServerLookupUrl: url }: BrokerSettings,
): Promise<readonly string[]> {
  if (url === undefined) return nameServerAddresses;
  try {
    return await nameServersAt(url);
  } catch (error) {
    logger.warn("can't look for slaves: name server lookup at {url} failed: {error}", { url, error });
    return [];
  }
}

function followingOptions({ store, clock, settings, network }: ReplicaParts) {
  return {
    store,
    clock,
    network,
    flushMode: settings.flushMode,
    heartbeatIntervalMs: settings.haHeartbeatIntervalMs,
    housekeepingIntervalMs: settings.haHousekeepingIntervalMs,
    startAtLastFile: settings.syncFromLastFile,
  };
}

/** Opens the replication port, on masters and slaves alike. @throws if the port is unavailable */
export async function listenForSlaves(
  settings: BrokerSettings,
  store: MessageStore,
  clock: Clock,
  network?: Network,
  stream?: MasterStream,
): Promise<ReplicationMaster> {
  const { bindAddress: host, haListenPort: port } = settings;
  // If sends don't wait for slaves, hold back the bytes that the master could lose in a power failure.
  const waitsForSlaves = stream !== undefined || replicaPolicy(settings) !== undefined;
  try {
    return await ReplicationMaster.listen({
      store,
      clock,
      host,
      port,
      network,
      stream,
      sends: settings.flushMode === "SYNC" && !waitsForSlaves ? "FLUSHED" : "WRITTEN",
      batchBytes: settings.haBatchBytes,
      maxBytesPerSecond: settings.haMaxBytesPerSecond,
      heartbeatIntervalMs: settings.haHeartbeatIntervalMs,
      housekeepingIntervalMs: settings.haHousekeepingIntervalMs,
      maxGapBytes: settings.haMaxGapBytes,
      startAtLastFile: settings.syncFromLastFile,
      longestWaitMs: settings.slaveTimeoutMs,
    });
  } catch (error) {
    throw new Error(
      `the broker can't listen for slaves on ${host}:${port} (haListenPort, by default listenPort + 1): ` +
        listenProblem(error),
      { cause: error },
    );
  }
}
