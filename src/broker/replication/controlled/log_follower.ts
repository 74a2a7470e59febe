// SPDX-License-Identifier: Apache-2.0
/** A slave's log in a controlled set: it follows the master that the controller names. */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../../base/loop/clock.ts";
import { MasterApi } from "../../../requests/master_api.ts";
import type { BrokerSettings } from "../../../config/broker_settings.ts";
import { haInfo } from "../../../protocol/headers/register_broker.ts";
import { RequestCode } from "../../../protocol/request_code.ts";
import { successful } from "../../../requests/answer.ts";
import type { RemotingClient } from "../../../remoting/client.ts";
import { type FollowerState, type Network, ReplicationSlave } from "../log_shipping/mod.ts";
import type { EpochStore } from "../log_shipping/controlled/epochs.ts";
import { SetSlaveStream } from "../log_shipping/controlled/slave_stream.ts";
import type { Hello } from "../log_shipping/controlled/wire.ts";
import type { OldLog } from "../../../store/checkpoint/set_aside.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import type { LogCut } from "../../../store/recovery/log_cut.ts";
import { probeOf } from "../classic/slave.ts";

const logger = getLogger(["rmq", "member"]);

const TIMEOUT_MS = 3000;
/** Three of an rmq master's heartbeats. */
const QUIET_MS = 1500;

export type PeerClient = Pick<RemotingClient, "request" | "close">;

export interface FollowedMaster {
  readonly id: number;
  readonly address: string;
  readonly epoch: number;
  /** Closed when another master is followed, so that no request waits for one that is gone. */
  readonly client: PeerClient;
}

export interface FollowingOptions {
  clock: Clock;
  store: MessageStore;
  epochs: EpochStore;
  hello: Hello;
  settings: Pick<BrokerSettings, "flushMode" | "haHeartbeatIntervalMs" | "haHousekeepingIntervalMs">;
  network: Network | undefined;
  newClient: () => PeerClient;
  /** The broker must be reopened with this cut. */
  onDiverged: (cut: LogCut) => void;
  /** The broker must be reopened with an empty log. */
  onExpired: (log: OldLog) => void;
  onCaughtUp: () => void;
  /** Called when `state.phase` changes. */
  onChange: () => void;
}

export class LogFollower {
  readonly #options: FollowingOptions;
  readonly #stream: SetSlaveStream;
  readonly #log: ReplicationSlave;
  #master: FollowedMaster | undefined;
  #haAddress: string | undefined;
  #isClosed = false;

  constructor(options: FollowingOptions) {
    this.#options = options;
    const { clock, store, settings, network } = options;
    this.#stream = new SetSlaveStream({
      store,
      clock,
      epochs: options.epochs,
      hello: options.hello,
      onCaughtUp: options.onCaughtUp,
      masterEpoch: () => this.#master?.epoch ?? -1,
      haAddress: () => this.#askHaAddress(),
      onDiverged: (cut) => {
        this.close();
        options.onDiverged(cut);
      },
    });
    this.#log = new ReplicationSlave({
      store,
      clock,
      network,
      stream: this.#stream,
      flushMode: settings.flushMode,
      heartbeatIntervalMs: settings.haHeartbeatIntervalMs,
      housekeepingIntervalMs: settings.haHousekeepingIntervalMs,
      startAtLastFile: false,
      onExpired: options.onExpired,
    });
    this.#log.onPhase(options.onChange);
  }

  get master(): FollowedMaster | undefined {
    return this.#master;
  }

  get state(): FollowerState {
    return { ...this.#log.state, masterAddress: this.#haAddress };
  }

  get isFollowing(): boolean {
    return this.#log.state.phase === "FOLLOWING";
  }

  /** Whether the master has sent something lately. If not, it may have been replaced. */
  get hearsMaster(): boolean {
    return this.isFollowing && this.#options.clock.nowMs() - this.#log.state.lastReadMs < QUIET_MS;
  }

  /** Whether this log has all that the master had when the connection began. */
  get hasCaughtUp(): boolean {
    return this.isFollowing && this.#stream.hasCaughtUp;
  }

  follow(master: Omit<FollowedMaster, "client"> | undefined): void {
    const isSame = master?.address === this.#master?.address && master?.epoch === this.#master?.epoch;
    if (isSame || this.#isClosed) return;
    this.#log.follow(undefined);
    this.#master?.client.close();
    this.#master = undefined;
    this.#haAddress = undefined;
    if (master === undefined) return;
    logger.info("epoch {epoch}: the master is member {id} at {address}", { ...master });
    this.#master = { ...master, client: this.#options.newClient() };
    const { address, client } = this.#master;
    this.#log.follow({ haAddress: address, probe: probeOf(() => MasterApi.at(client, address)) });
  }

  /** No report is sent after this call. */
  close(): void {
    this.follow(undefined);
    this.#isClosed = true;
    this.#log.close();
  }

  /** The master itself knows it sooner than the name servers do. */
  async #askHaAddress(): Promise<string> {
    const { client, address } = this.#master!;
    const request = { code: RequestCode.EXCHANGE_BROKER_HA_INFO, fields: {} };
    const { masterHaAddress } = haInfo.decode(
      successful(await client.request(address, request, TIMEOUT_MS)).fields,
    );
    if (!masterHaAddress) throw new Error("it does not serve as master yet");
    this.#haAddress = masterHaAddress;
    return masterHaAddress;
  }
}
