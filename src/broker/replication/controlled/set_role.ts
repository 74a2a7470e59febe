// SPDX-License-Identifier: Apache-2.0
/** Connects a `MemberRole` with the other parts of its broker, in place of the classic `ReplicaSet`. */
import { getLogger } from "@logtape/logtape";
import type { Timer } from "../../../base/loop/clock.ts";
import { MasterApi } from "../../../requests/master_api.ts";
import { encodeJson } from "../../../protocol/java_json.ts";
import { RequestCode } from "../../../protocol/request_code.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import { isLightName } from "../../../protocol/topic_name.ts";
import type { Response } from "../../../remoting/command.ts";
import type { Dispatch } from "../../../remoting/dispatch.ts";
import type { ReplicationMaster } from "../log_shipping/mod.ts";
import { MemberPositionWriter } from "../../../store/backup/standing.ts";
import type { QueueLocks } from "../../clients/queue_locks.ts";
import type { BrokerContext } from "../../context.ts";
import { memberAddresses } from "../classic/cluster_members.ts";
import { haStatus } from "../classic/ha_status.ts";
import {
  makeProvisionalTopic,
  type ReplicaRole,
  type ReplicaSetOptions,
  rewindRestartedQueues,
} from "../classic/replica_set.ts";
import type { NameServers } from "../../registration/open.ts";
import type { Schedule } from "../../schedule/open.ts";
import { keepsInnerBatches } from "../../topics/queue_kinds.ts";
import { lacksCompacted } from "../tables/compacted_copy.ts";
import { lacksRetained } from "../tables/retained_copy.ts";
import { copySteps } from "../tables/metadata_copy.ts";
import { inheritLocks } from "./lock_copy.ts";
import type { SetMember } from "./member.ts";
import type { MemberRole } from "./member_role.ts";
import type { SendRelay } from "./send_relay.ts";
import type { SetSettings } from "./set_settings.ts";
import { serveSetSettings } from "./set_settings_requests.ts";
import { markSlaveChanges } from "./slave_changes.ts";
import { TableCopy } from "./table_copy.ts";
import { TableFeed } from "./table_feed.ts";
import { firstNeededOffset } from "./unconsumed.ts";

const logger = getLogger(["rmq", "member"]);

/** Java's Long.MAX_VALUE: the end of the last epoch. */
const OPEN_END = 2n ** 63n - 1n;
/** Apache's name server removes the previous role in the background, possibly after the new one has registered. */
const REGISTER_AGAIN_MS = 1000;

export type SetParts =
  & BrokerContext
  & Schedule
  & Pick<NameServers, "registration" | "nameServers" | "haAddress">
  & Pick<
    ReplicaSetOptions,
    "topics" | "groups" | "offsets" | "resets" | "deletedTopics" | "modes" | "accessCopySteps"
  >
  & { readonly serving: Pick<ReplicationMaster, "slaves">; readonly locks: QueueLocks }
  & { readonly relay: Pick<SendRelay, "steppedDownAgoMs"> };

export class SetRole implements ReplicaRole {
  readonly otherMasterCount = 0;
  readonly replacedMaster = undefined;
  readonly knownSlaves = [];
  readonly hasNoMaster = false;
  readonly lastMaster = { address: undefined, haAddress: undefined };
  readonly #member: SetMember;
  readonly #role: MemberRole;
  readonly #settings: SetSettings;
  readonly #parts: SetParts;
  readonly #feed: TableFeed | undefined;
  readonly #copy: TableCopy | undefined;
  readonly #standing: MemberPositionWriter;
  #registering: Timer | undefined;
  #dispatch: Dispatch | undefined;

  constructor(member: SetMember, role: MemberRole, settings: SetSettings, parts: SetParts) {
    this.#member = member;
    this.#role = role;
    this.#settings = settings;
    this.#parts = parts;
    const { inSync, following, store } = role;
    const { clock, topics, groups, offsets } = parts;
    store.holders.add({
      name: "messages for which another member may have room",
      isPerMember: true,
      firstNeededOffset(isEarly) {
        if (!isEarly || member.disk.hasNoRelief) return Infinity;
        // A master is about to be replaced. A slave with a smaller disk can stay in sync while consumers keep up.
        if (inSync !== undefined) return 0;
        return firstNeededOffset(
          store,
          parts,
          store.tiers?.isLocal === false ? store.tiers.uploadedOffset : 0,
        );
      },
    });
    this.#standing = new MemberPositionWriter(parts.settings().storeDirectory, clock, () => ({
      epoch: role.masterEpoch ?? Math.max(following?.master?.epoch ?? 0, role.epochs.lastEpoch),
      role: inSync !== undefined ? "master" : following?.hearsMaster ? "slave" : "adrift",
      confirmedOffset: Math.max(
        store.minPhysicalOffset,
        Math.min(store.confirmedOffset, store.writtenOffset),
      ),
    }));
    if (inSync !== undefined) {
      this.#makeMissingTopics();
      const { slaveTimeoutMs } = parts.settings();
      const feed = new TableFeed({
        store,
        clock,
        set: inSync,
        locks: parts.locks,
        epoch: role.masterEpoch!,
        slaveTimeoutMs,
        versions: () => [
          topics.dataVersion,
          groups.dataVersion,
          offsets.dataVersion,
          offsets.mark,
          offsets.watchers.changeCount,
          parts.modes.value,
          settings.changeCount,
        ],
      });
      this.#feed = feed;
      topics.onChange(() => feed.changeSoon());
      // The expiry of a lite topic changes no other table.
      parts.deletedTopics.onNoted(() => feed.changeNow());
    }
    if (following === undefined) return;
    // A full master writes little but acks, which need this slave's confirmation.
    store.copyIntoReserveWhile(() => member.disk.isSetFull);
    store.holders.askMaster = () =>
      following.master && MasterApi.at(following.master.client, following.master.address).log();
    rewindRestartedQueues({ offsets, deletedTopics: parts.deletedTopics, store });
    // Progress that refers to an unconfirmed part of the log would outlive a cut.
    const log = {
      get writtenOffset() {
        return Math.min(store.writtenOffset, store.confirmedOffset);
      },
      flush: () => store.flush(),
    };
    this.#copy = new TableCopy({
      clock,
      following,
      memberId: role.id!,
      steps: () => [
        settings.copyStep,
        ...parts.accessCopySteps,
        ...copySteps({
          clock,
          topics,
          groups,
          offsets,
          resets: parts.resets,
          deletedTopics: parts.deletedTopics,
          delay: parts.delay,
          modes: parts.modes,
          timers: parts.timers.copy,
          store,
          log,
          trustsMaster: true,
          restoreQueues: (names) => this.#restoreQueues(names),
        }),
      ],
      accessSteps: parts.accessCopySteps,
      hasOwnCommits: () => offsets.hasOwnCommits,
      lacksKeys: async (master) =>
        await lacksCompacted(master, store, topics) || lacksRetained(master, { store, topics }),
      flush: () => {
        groups.sync();
        return offsets.flush();
      },
    });
  }

  get masterServes(): boolean {
    const { following } = this.#role;
    return following !== undefined && (following.isFollowing || following.state.phase === "REFUSING");
  }

  get showsUnconfirmed(): boolean {
    return this.#role.showsUnconfirmed;
  }

  get isCopy(): boolean {
    return this.#role.following?.master !== undefined;
  }

  get isFollowing(): boolean {
    return this.#role.following?.isFollowing ?? false;
  }

  /** A learner never joins the in-sync set, so following is enough for it. */
  get isOutOfSync(): boolean {
    const { following, id } = this.#role;
    if (this.isActive) return false;
    const isListed = this.#parts.settings().isLearner || this.#member.state?.syncStateSet.includes(id!);
    return !(following?.hasCaughtUp && isListed);
  }

  /** A slave that hears its master fills its role without a controller. */
  get problem(): string | undefined {
    const { following } = this.#role;
    const followsAlone = !this.#member.reachesController && following?.isFollowing && following.hearsMaster;
    return followsAlone ? undefined : this.#member.problem;
  }

  get isActive(): boolean {
    return this.#role.inSync !== undefined;
  }

  status(): Uint8Array {
    const { store, following } = this.#role;
    const state = this.isActive ? undefined : following?.state ?? WITHOUT_ID;
    return haStatus(store.maxPhysicalOffset, state, this.#parts.serving.slaves());
  }

  /** Only the controller says who is master. */
  minBrokerIdChanged(): void {}

  announced(): void {}

  start(): void {
    this.#copy?.start();
    const { clock, registration } = this.#parts;
    this.#registering = clock.after(REGISTER_AGAIN_MS, () => {
      registration.registerAll();
      if (this.isActive) void this.#announce();
    });
  }

  /** Call after access control has added its handlers. */
  serve(dispatch: Dispatch): void {
    this.#dispatch = dispatch;
    this.#feed?.serve(dispatch);
    serveSetSettings(dispatch, this.#settings, this.#feed);
    if (!this.isActive) markSlaveChanges(dispatch);
    dispatch.wrap(
      [RequestCode.EXCHANGE_BROKER_HA_INFO],
      (handler) => (request) => request.fields?.masterHaAddress ? this.#onHint() : handler(request),
    );
    dispatch.override([
      [RequestCode.GET_BROKER_EPOCH_CACHE, () => ({ code: ResponseCode.SUCCESS, body: this.#epochCache() })],
      [RequestCode.NOTIFY_BROKER_ROLE_CHANGED, () => this.#onHint()],
    ]);
  }

  /** Rejects unless the in-sync slaves copy the current tables in time. */
  async confirmTables(): Promise<void> {
    await this.#feed?.whenCopied({ code: ResponseCode.SUCCESS }, false);
  }

  /** Before a planned stop or election, gives the slaves the latest consumer offsets, so that less is delivered twice. */
  async handOver(): Promise<void> {
    await this.#feed?.handOver();
  }

  /** Call before the ports close. */
  stopWaiting(isRoleChange: boolean): void {
    this.#feed?.stop();
    // Unregistering would wait for a name server that may have failed together with the master.
    if (isRoleChange) this.#parts.registration.leave();
  }

  async stop(): Promise<void> {
    this.#registering?.cancel();
    // A server of another protocol may still be closing, and must not reach the tables of the next opening.
    const refusal = {
      code: ResponseCode.SERVICE_NOT_AVAILABLE,
      remark: "this broker is stopping or changing its role",
    };
    this.#dispatch?.wrap(this.#dispatch.codes, () => () => refusal);
    this.#feed?.stop();
    this.#role.following?.close();
    await Promise.all([this.#copy?.stop(), this.#standing.stop()]);
    inheritLocks(this.#parts.locks, this.#copy?.locks);
  }

  #restoreQueues(names: readonly string[]): void {
    this.#role.store.rebuildAtNextOpening(names.flatMap((topic) => {
      const config = this.#parts.topics.table.get(topic)!;
      const length = Math.max(config.readQueueNums, config.writeQueueNums);
      return Array.from(
        { length },
        (_, queueId) => ({ topic, queueId, isBatched: keepsInnerBatches(config) }),
      );
    }));
    this.#member.reopenForRepair(
      `a failover has undone the deletion of ${names.join(", ")}; rebuilding the queues`,
    );
  }

  #onHint(): Response {
    this.#member.wake();
    return { code: ResponseCode.SUCCESS };
  }

  /**
   * An Apache slave learns the replication address only from name servers. If it asked them before this master
   * had registered, it would not ask again for 30 s.
   */
  async #announce(): Promise<void> {
    const { client, nameServers, settings, address, haAddress: masterHaAddress } = this.#parts;
    const { brokerName } = settings();
    const { slaves, masters } = await memberAddresses({ client, nameServers: nameServers(), brokerName });
    const { stream, confirmation } = this.#role.inSync!;
    const isMaster = masters.join() === address() && !confirmation.isOver;
    if (!isMaster || stream.followers.size >= slaves.length) return;
    const announcement = { brokerName, masterHaAddress, masterAddress: address(), masterFlushOffset: 0 };
    await Promise.allSettled(slaves.map((slave) => MasterApi.at(client, slave).announceMaster(announcement)));
  }

  /** The fields from `memberId` on are rmq's. [RMQ EpochEntryCache] */
  #epochCache(): Uint8Array {
    const { clusterName, brokerName, brokerId } = this.#parts.settings();
    const { store, epochs: { entries }, id: memberId } = this.#role;
    return encodeJson({
      brokerId,
      brokerName,
      clusterName,
      epochList: entries.map((entry, index) => ({
        ...entry,
        endOffset: entries[index + 1]?.startOffset ?? OPEN_END,
      })),
      maxOffset: store.maxPhysicalOffset,
      memberId,
      confirmedOffset: Math.min(store.confirmedOffset, store.writtenOffset),
      fitness: this.#member.disk.fitness,
      hasRoom: this.#member.disk.hasRoom,
      problem: this.#member.problem,
      steppedDownAgoMs: this.#parts.relay.steppedDownAgoMs,
    });
  }

  /**
   * A send can create its topic, and the master may fail before a slave has copied it. Queues with no message
   * since the table last changed belong to deleted topics.
   */
  #makeMissingTopics(): void {
    const { store } = this.#role;
    const { topics } = this.#parts;
    const isUsed = (topic: string, queueId: number) =>
      store.storeTimestampOf(topic, queueId, store.maxOffset(topic, queueId) - 1) >=
        topics.dataVersion.timestampMs;
    const missing = store.topics().filter((topic) =>
      !topics.has(topic) && !topics.isSystemTopic(topic) && !isLightName(topic) &&
      store.queueIdsOf(topic).some((queueId) => isUsed(topic, queueId))
    );
    for (const topic of missing) makeProvisionalTopic({ store, topics }, topic);
    if (missing.length > 0) logger.warn("created topics that only the log knew: {missing}", { missing });
  }
}

const WITHOUT_ID = {
  phase: "IDLE",
  masterAddress: undefined,
  problem: undefined,
  lastReadMs: 0,
  lastReportMs: 0,
  receivedBytesPerSecond: 0,
} as const;
