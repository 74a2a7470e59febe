// SPDX-License-Identifier: Apache-2.0
/** A member's requests and heartbeats to its controllers, of either maker. */
import { join } from "node:path";
import { messageOf } from "../../../base/message_of.ts";
import { successful } from "../../../requests/answer.ts";
import { ControllerApi } from "../../../requests/controller_api.ts";
import { Controllers } from "../../../requests/controllers.ts";
import { MasterApi } from "../../../requests/master_api.ts";
import { asArray, asInteger, asObject, type JsonObject } from "../../../protocol/bodies/json_fields.ts";
import type { Replica } from "../../../protocol/bodies/replicas_info.ts";
import type { SetState } from "../../../protocol/bodies/sync_state.ts";
import { Fitness, type MemberHeartbeat } from "../../../protocol/headers/controller.ts";
import { parseJsonObject } from "../../../protocol/java_json.ts";
import { RequestCode } from "../../../protocol/request_code.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import { type LogEnd, logEndOf } from "../log_shipping/controlled/epochs.ts";
import type { OtherMembers } from "./candidacy.ts";
import type { InSyncPeers, Peer, Peers } from "./disk_watch.ts";
import type { PeerClient } from "./log_follower.ts";
import { type HeartbeatClient, Heartbeats } from "./heartbeats.ts";
import { Identity } from "./identity.ts";
import { keepsEligible } from "./in_sync_set.ts";
import type { Successors } from "./isolation_watch.ts";
import type { MemberContext } from "./member_role.ts";

/** Short, because the controller may have failed together with the master. */
const READ_TIMEOUT_MS = 1000;
const CHANGE_TIMEOUT_MS = 3000;
/** Longer than Apache's controller needs to notice silence, which each attempt would restart. */
const VANISH_PAUSE_MS = 10_000;

export interface LinkOptions extends MemberContext {
  readonly newClient: () => PeerClient & HeartbeatClient;
}

/** What a heartbeat says about the log, the disk and the set. */
export type LogFacts =
  & Pick<
    MemberHeartbeat,
    | "epoch"
    | "maxOffset"
    | "confirmOffset"
    | "syncStateSetEpoch"
    | "fitness"
    | "isIntact"
    | "lacksMaster"
    | "memberIds"
    | "lastMasterEpoch"
  >
  & { electionPriority?: number };

export class ControllerLink implements OtherMembers, Peers, Successors {
  /** The broker's `host:port`; set before the first request. */
  address = "";
  readonly heartbeats: Heartbeats;
  /** Sends the requests that change the record. */
  readonly changing: ControllerApi;
  readonly #reading: ControllerApi;
  readonly #options: LinkOptions;
  readonly #identity: Identity;
  readonly #client: PeerClient;
  #isRegistered = false;
  #isReachable = false;
  #vanishedMs = -Infinity;

  /** @throws ConfigFileError */
  constructor(options: LinkOptions, logFacts: () => LogFacts) {
    this.#options = options;
    const { settings, files, clock, newClient } = options;
    const { clusterName, brokerName, electionPriority, controllerAddresses: addresses } = settings;
    const path = settings.identityPath ?? join(settings.storeDirectory, "brokerIdentity");
    this.#identity = new Identity(files, path, settings);
    this.#client = newClient();
    const controllers = new Controllers(this.#client, () => addresses);
    this.#reading = new ControllerApi(controllers, READ_TIMEOUT_MS);
    this.changing = new ControllerApi(controllers, CHANGE_TIMEOUT_MS);
    this.heartbeats = new Heartbeats({
      clock,
      addresses,
      newClient,
      timeoutMs: settings.memberTimeoutMs,
      heartbeat: () => ({
        clusterName,
        brokerName,
        electionPriority,
        allAckInSyncStateSet: settings.waitsForWholeSet,
        keepsEligible: keepsEligible(settings) || undefined,
        ...logFacts(),
        brokerAddr: this.address,
        brokerId: this.id,
        heartbeatTimeoutMills: settings.memberTimeoutMs,
      }),
    });
  }

  /** Undefined until a controller has given one. */
  get id(): number | undefined {
    return this.#identity.id;
  }

  /** Whether the last call of `state` succeeded. */
  get isReachable(): boolean {
    return this.#isReachable;
  }

  /** Gets an id and registers first, if that is still to do. A rejection has the controller's error as `cause`. */
  async state(): Promise<SetState> {
    const { settings: { clusterName, brokerName }, clock } = this.#options;
    try {
      const brokerId = this.id ??
        await this.#identity.obtain(this.changing, `${this.address};${clock.nowMs()}`);
      if (!this.#isRegistered) {
        await this.changing.register({ clusterName, brokerName, brokerId, brokerAddress: this.address });
        this.#isRegistered = true;
      }
      const state = await this.#reading.state(brokerName);
      this.#isReachable = true;
      return state;
    } catch (cause) {
      this.#isReachable = false;
      const isUnknown = cause instanceof ResponseError &&
        cause.code === ResponseCode.CONTROLLER_BROKER_METADATA_NOT_EXIST;
      if (isUnknown) this.#isRegistered = false;
      throw new Error(`can't ask the controller (controllerAddr) who is master: ${messageOf(cause)}`, {
        cause,
      });
    }
  }

  /** Asks to be elected, or for a new epoch if the controller still names this broker. Undefined if refused. */
  async stand({ master, masterEpoch }: SetState): Promise<SetState | undefined> {
    const { settings: { clusterName, brokerName, isLearner, memberTimeoutMs }, clock } = this.#options;
    if (isLearner) return undefined;
    const request = { clusterName, brokerName, brokerId: this.id!, designateElect: false };
    const answer = await this.changing.elect({ ...request, resignedEpoch: master && masterEpoch }).catch(
      (error) => {
        if (!(error instanceof ResponseError)) throw error;
        return undefined;
      },
    );
    const isIgnored = master !== undefined && (answer?.masterEpoch ?? masterEpoch) === masterEpoch;
    if (isIgnored && clock.monotonicMs() - this.#vanishedMs >= memberTimeoutMs + VANISH_PAUSE_MS) {
      this.#vanishedMs = clock.monotonicMs();
      this.heartbeats.vanish();
    }
    return answer;
  }

  /** For a master that has yet to open. @returns `elected` without eligible members */
  async endEligibility(elected: SetState): Promise<SetState> {
    const { masterEpoch, syncStateSet, syncStateSetEpoch } = elected;
    const request = {
      brokerName: this.#options.settings.brokerName,
      masterBrokerId: this.id!,
      masterEpoch,
      fence: true,
    };
    try {
      const stated = await this.changing.alterSyncStateSet(request, { syncStateSet, syncStateSetEpoch });
      return { ...elected, eligible: undefined, ...stated };
    } catch (error) {
      // Apache's controller refuses an unchanged set, and keeps no member eligible.
      const isApache = elected.eligible === undefined && error instanceof ResponseError &&
        error.code === ResponseCode.CONTROLLER_ALTER_SYNC_STATE_SET_FAILED;
      if (isApache) return elected;
      throw error;
    }
  }

  async logEnds(): Promise<ReadonlyMap<number, LogEnd | undefined>> {
    const ends = (await this.otherMembers()).map(async (member) =>
      [member.brokerId, await this.#logEndAt(member.brokerAddress).catch(() => undefined)] as const
    );
    return new Map(await Promise.all(ends));
  }

  async inSyncPeers(): Promise<InSyncPeers> {
    const members = (await this.otherMembers()).filter(({ inSync, alive }) => inSync && alive);
    const peers = members.map(({ brokerId: id, brokerAddress }) =>
      this.#diskAt(brokerAddress).then((disk) => [{ id, ...disk }], () => [])
    );
    const answering = (await Promise.all(peers)).flat();
    const ids = members.map(({ brokerId }) => brokerId);
    return { answering, silentIds: ids.filter((id) => !answering.some((peer) => peer.id === id)) };
  }

  handOver(brokerId: number, resignedEpoch: number): Promise<unknown> {
    return this.#designate(brokerId, resignedEpoch, true);
  }

  resignTo(brokerId: number, resignedEpoch: number): Promise<unknown> {
    return this.#designate(brokerId, resignedEpoch, false);
  }

  #designate(brokerId: number, resignedEpoch: number, unclean: boolean): Promise<unknown> {
    const { clusterName, brokerName } = this.#options.settings;
    return this.changing.elect({
      clusterName,
      brokerName,
      brokerId,
      resignedEpoch,
      designateElect: true,
      unclean,
    });
  }

  async otherMembers(): Promise<Replica[]> {
    const { brokerName } = this.#options.settings;
    const set = (await this.#reading.replicas([brokerName])).get(brokerName);
    if (set === undefined) throw new Error(`the controller knows no members of ${brokerName}`);
    return set.replicas.filter(({ brokerId }) => brokerId !== this.id);
  }

  /** Apache's brokers and older versions report only how full their disk is. */
  async #diskAt(address: string): Promise<Omit<Peer, "id">> {
    const said = await this.#epochCacheAt(address);
    if (said.fitness !== undefined) {
      return { fitness: asInteger(said.fitness, Fitness.CANNOT_WRITE), hasRoom: said.hasRoom === true };
    }
    const info = await MasterApi.at(this.#client, address, READ_TIMEOUT_MS).runtimeInfo();
    const hasRoom =
      Number(info.get("commitLogDiskRatio")) * 100 <= this.#options.settings.diskCleanForciblyPercent;
    return { fitness: hasRoom ? Fitness.FIT : Fitness.CANNOT_WRITE, hasRoom };
  }

  /** [RMQ EpochEntryCache] */
  async #epochCacheAt(address: string): Promise<JsonObject> {
    const request = { code: RequestCode.GET_BROKER_EPOCH_CACHE };
    return parseJsonObject(successful(await this.#client.request(address, request, READ_TIMEOUT_MS)).body);
  }

  async #logEndAt(address: string): Promise<LogEnd> {
    const cache = await this.#epochCacheAt(address);
    const epochs = asArray(cache.epochList).map(asObject).map((entry) => ({
      epoch: asInteger(entry.epoch, -1),
      startOffset: asInteger(entry.startOffset, 0),
    }));
    return logEndOf({ epochs, endOffset: asInteger(cache.maxOffset, 0) });
  }

  /** Controllers count this member as dead at once. */
  close(): void {
    this.heartbeats.stop();
    this.#client.close();
  }
}
