// SPDX-License-Identifier: Apache-2.0
/**
 * A member of a controlled broker set: it asks the controller who is master, and opens its broker in that role.
 * No code turns a running slave into a master. The broker is stopped and opened again, while heartbeats go on.
 *
 * A broker is master in an epoch only once. After a restart it does not know which members its last request
 * made electable, nor what it had confirmed, so it asks for a new epoch.
 */
import { join } from "node:path";
import { getLogger } from "@logtape/logtape";
import type { Timer } from "../../base/clock.ts";
import { messageOf } from "../../base/message_of.ts";
import { ControllerApi } from "../../client/controller_api.ts";
import { Controllers } from "../../client/controllers.ts";
import type { SetState } from "../../protocol/bodies/sync_state.ts";
import type { MemberHeartbeat } from "../../protocol/headers/controller.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Network } from "../../replication/mod.ts";
import { epochAt } from "../../replication/set/epochs.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { Candidacy } from "./candidacy.ts";
import type { PeerClient } from "./following.ts";
import { type HeartbeatClient, Heartbeats } from "./heartbeats.ts";
import { Identity } from "./identity.ts";
import { Seat, type Surroundings } from "./seat.ts";

const logger = getLogger(["rmq", "member"]);

/** How often the controller is asked while something is unsettled. */
const URGENT_MS = 250;
/** Short, because the controller may have failed together with the master. */
const READ_TIMEOUT_MS = 1000;
const CHANGE_TIMEOUT_MS = 3000;
/** Longer than Apache's controller needs to notice silence, which each attempt would restart. */
const VANISH_PAUSE_MS = 10_000;
/** The pause after an opening or a cut has failed. */
const REOPEN_PAUSE_MS = 2000;
const REPEAT_PROBLEM_MS = 60_000;

export interface Opening {
  readonly id: number | undefined;
  readonly isMaster: boolean;
  /** The broker must call this once, and `Seat.close` when it stops. */
  takeSeat(store: MessageStore, network: Network | undefined): Seat;
}

export interface OpenedBroker {
  readonly address: string;
  /** @param isRoleChange it will open again at once, so it must not wait for any peer */
  stop(isRoleChange: boolean): Promise<void>;
}

export interface MemberOptions extends Surroundings {
  readonly newClient: () => PeerClient & HeartbeatClient;
  readonly open: (opening: Opening) => Promise<OpenedBroker>;
}

export class Member {
  /** Resolves when the broker has a role, or the first attempt to get one has failed. */
  readonly firstAttempt: Promise<void>;
  roleChangeCount = 0;
  readonly #options: MemberOptions;
  readonly #identity: Identity;
  readonly #client: PeerClient;
  readonly #reading: ControllerApi;
  readonly #changing: ControllerApi;
  readonly #heartbeats: Heartbeats;
  readonly #candidacy: Candidacy;
  readonly #onFirstAttempt: () => void;
  /** The latest seat; its store is closed while `#broker` is undefined. */
  #seat!: Seat;
  #broker: OpenedBroker | undefined;
  #address = "";
  #state: SetState | undefined;
  #isRegistered = false;
  #reachesController = false;
  #cutOffset: number | undefined;
  #lastCutOffset: number | undefined;
  #problem: { readonly text: string; readonly loggedMs: number } | undefined;
  #steppedMs = -Infinity;
  #vanishedMs = -Infinity;
  #reopenFromMs = -Infinity;
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;
  #isDue = false;
  #isStopped = false;

  /** @throws ConfigFileError */
  constructor(options: MemberOptions) {
    const { settings, files, clock, newClient } = this.#options = options;
    const path = settings.identityPath ?? join(settings.storeDirectory, "brokerIdentity");
    this.#identity = new Identity(files, path, settings);
    this.#client = newClient();
    const controllers = new Controllers(this.#client, () => settings.controllerAddresses);
    this.#reading = new ControllerApi(controllers, READ_TIMEOUT_MS);
    this.#changing = new ControllerApi(controllers, CHANGE_TIMEOUT_MS);
    this.#candidacy = new Candidacy(clock);
    this.#heartbeats = new Heartbeats({
      clock,
      addresses: settings.controllerAddresses,
      timeoutMs: settings.memberTimeoutMs,
      newClient,
      heartbeat: () => this.#heartbeat(),
    });
    const { promise, resolve } = Promise.withResolvers<void>();
    this.firstAttempt = promise;
    this.#onFirstAttempt = resolve;
  }

  /** What the controller last stated. */
  get state(): SetState | undefined {
    return this.#state;
  }

  get reachesController(): boolean {
    return this.#reachesController;
  }

  /** Why this member has no role, or can't fill it. */
  get problem(): string | undefined {
    const { inSync, following } = this.#seat;
    return this.#problem?.text ?? inSync?.problem ?? following?.state.problem;
  }

  /** Opens the broker as a slave without a master. Rejects if that fails. */
  async start(): Promise<void> {
    await this.#open(undefined);
    this.#tick();
  }

  /** Asks the controller now. Its notifications are only hints, since they can be late or forged. */
  wake(): void {
    this.#isDue = true;
    if (this.#timer !== undefined && !this.#isStopped) this.#running ??= this.#run();
  }

  /** The controller elects another master at once, while this broker still answers its last requests. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#seat?.inSync?.freeze();
    this.#heartbeats.stop();
    this.#client.close();
    await this.#running;
    this.#seat?.inSync?.freeze();
    await this.#broker?.stop(false);
  }

  #tick(): void {
    const { clock, settings } = this.#options;
    this.#timer = clock.after(URGENT_MS, () => this.#tick());
    const { inSync, following, note } = this.#seat;
    const isSettled = this.#broker !== undefined && this.#problem === undefined && !note.mayLackEnd &&
      (inSync === undefined ? following?.hearsMaster : inSync.isSettled);
    if (!isSettled || clock.monotonicMs() - this.#steppedMs >= settings.memberPollMs) this.wake();
  }

  async #run(): Promise<void> {
    while (this.#isDue && !this.#isStopped) {
      this.#isDue = false;
      this.#steppedMs = this.#options.clock.monotonicMs();
      try {
        await this.#step();
        if (this.#problem !== undefined) logger.info("resolved: {text}", this.#problem);
        this.#problem = undefined;
      } catch (error) {
        this.#complain(messageOf(error));
      }
      this.#onFirstAttempt();
    }
    this.#running = undefined;
  }

  async #step(): Promise<void> {
    if (this.#broker === undefined || this.#cutOffset !== undefined) await this.#reopenAfterTrouble();
    const state = await this.#ask();
    const { note, epochs } = this.#seat;
    const knownEpoch = Math.max(note.masterEpoch, epochs.lastEpoch, this.#state?.masterEpoch ?? 0);
    if (state.masterEpoch < knownEpoch) {
      // An rmq controller learns the true epoch from heartbeats.
      this.#heartbeats.start();
      throw new Error(
        `the controller is at epoch ${state.masterEpoch}, but this broker has seen epoch ${knownEpoch}, so it ` +
          "keeps its role. The controller's data may have been lost or restored from a backup",
      );
    }
    await this.#take(state);
  }

  /** Gets an id and registers, if that is still to do. */
  async #ask(): Promise<SetState> {
    const { settings: { clusterName, brokerName }, clock } = this.#options;
    try {
      const brokerId = this.#identity.id ??
        await this.#identity.obtain(this.#changing, `${this.#address};${clock.nowMs()}`);
      if (!this.#isRegistered) {
        await this.#changing.register({ clusterName, brokerName, brokerId, brokerAddress: this.#address });
        this.#isRegistered = true;
      }
      const state = await this.#reading.state(brokerName);
      this.#reachesController = true;
      return state;
    } catch (error) {
      this.#reachesController = false;
      if (error instanceof ResponseError && this.#identity.id !== undefined && !this.#isStopped) {
        if (error.code === ResponseCode.CONTROLLER_BROKER_METADATA_NOT_EXIST) this.#isRegistered = false;
        // A controller that has lost its record rebuilds it from heartbeats.
        if (this.#state === undefined && !this.#seat.note.mayLackEnd) this.#heartbeats.start();
      }
      throw new Error(`can't ask the controller (controllerAddr) who is master: ${messageOf(error)}`);
    }
  }

  async #take(state: SetState): Promise<void> {
    if (this.#isStopped) return;
    this.#state = state;
    const id = this.#identity.id!;
    const { master, masterEpoch } = state;
    const seat = this.#seat;
    const isNamed = master?.id === id;
    if (isNamed && seat.masterEpoch === masterEpoch) {
      seat.inSync!.learn(state);
      if (!seat.inSync!.needsNewEpoch) {
        return this.#beatIf(this.#candidacy.obstacle(seat, id, state) === undefined);
      }
    }
    const isElected = isNamed && masterEpoch > Math.max(seat.note.masterEpoch, seat.epochs.lastEpoch) &&
      state.syncStateSet.every((member) => member === id);
    if (isElected) {
      this.#heartbeats.start();
      return await this.#reopen(state, `this broker, member ${id}, is master in epoch ${masterEpoch}`);
    }
    const obstacle = this.#candidacy.obstacle(seat, id, state);
    this.#beatIf(obstacle === undefined && !isNamed);
    const elected = obstacle === undefined && (isNamed || master === undefined) && await this.#stand(state);
    if (elected && elected.masterEpoch > masterEpoch) return await this.#take(elected);
    const hasMaster = master !== undefined && !isNamed;
    if (seat.inSync !== undefined || seat.id === undefined) {
      await this.#reopen(undefined, `this broker, member ${id}, is a slave in epoch ${masterEpoch}`);
    }
    if (
      this.#seat.following?.follow(hasMaster ? { address: master.address, epoch: masterEpoch } : undefined)
    ) {
      if (hasMaster) {
        logger.info("epoch {masterEpoch}: the master is member {id} at {address}", {
          masterEpoch,
          ...master,
        });
      }
    }
    if (hasMaster) return;
    const members = state.syncStateSet.join(", ") || "none";
    throw new Error(
      `there is no master; the in-sync members are ${members}${obstacle ? `; ${obstacle}` : ""}`,
    );
  }

  /** Asks to be elected, or for a new epoch if the controller still names this broker. */
  async #stand({ master, masterEpoch }: SetState): Promise<SetState | undefined> {
    const { settings: { clusterName, brokerName, isLearner, memberTimeoutMs }, clock } = this.#options;
    if (isLearner) return undefined;
    const request = { clusterName, brokerName, brokerId: this.#identity.id!, designateElect: false };
    const resignedEpoch = master && masterEpoch;
    const answer = await this.#changing.elect({ ...request, resignedEpoch }).catch((error) => {
      if (!(error instanceof ResponseError)) throw error;
      return undefined;
    });
    const isIgnored = master !== undefined && (answer?.masterEpoch ?? masterEpoch) === masterEpoch;
    if (
      isIgnored && clock.monotonicMs() - this.#vanishedMs >= memberTimeoutMs + VANISH_PAUSE_MS &&
      !this.#isStopped
    ) {
      this.#vanishedMs = clock.monotonicMs();
      this.#heartbeats.vanish();
    }
    return answer;
  }

  #beatIf(mayBeElected: boolean): void {
    if (mayBeElected) this.#heartbeats.start();
    else this.#heartbeats.pause();
  }

  /** A cut that is needed twice in a row has failed, and the store has logged why. */
  async #reopenAfterTrouble(): Promise<void> {
    const { clock } = this.#options;
    const offset = this.#cutOffset;
    const isRetry = offset === undefined || offset === this.#lastCutOffset;
    if (isRetry && clock.monotonicMs() < this.#reopenFromMs) {
      throw new Error(this.#problem?.text ?? `the log could not be cut at offset ${offset}`);
    }
    this.#lastCutOffset = offset;
    const reason = offset === undefined
      ? "opening the broker again"
      : `the master lacks this log from offset ${offset} on, so that part was never confirmed and is put aside`;
    await this.#reopen(undefined, reason);
  }

  async #reopen(election: SetState | undefined, reason: string): Promise<void> {
    if (this.#isStopped) return;
    const broker = this.#broker;
    const isRoleChange = election !== undefined || this.#seat.inSync !== undefined;
    logger[isRoleChange || this.#cutOffset !== undefined ? "warn" : "info"]("{reason}", { reason });
    if (isRoleChange) this.roleChangeCount++;
    this.#broker = this.#cutOffset = undefined;
    this.#seat.leave("this broker is no longer master");
    // The broker has logged the error, and the next opening checks the store.
    await broker?.stop(true).catch(() => {});
    try {
      if (!this.#isStopped) await this.#open(election);
    } catch (cause) {
      this.#heartbeats.pause();
      throw new Error(`the broker can't be opened again: ${messageOf(cause)}`, { cause });
    } finally {
      this.#reopenFromMs = this.#options.clock.monotonicMs() + REOPEN_PAUSE_MS;
    }
  }

  async #open(election: SetState | undefined): Promise<void> {
    const { id } = this.#identity;
    const options = {
      ...{ ...this.#options, id, election },
      api: this.#changing,
      reachesController: () => this.#reachesController,
      onElectable: () => this.#heartbeats.start(),
      onDiverged: ({ offset }: { offset: number }) => {
        this.#cutOffset = offset;
        this.wake();
      },
    };
    this.#broker = await this.#options.open({
      id,
      isMaster: election !== undefined,
      takeSeat: (store, network) => this.#seat = new Seat(options, store, network),
    });
    this.#address = this.#broker.address;
  }

  #heartbeat(): MemberHeartbeat {
    const { clusterName, brokerName, memberTimeoutMs, electionPriority } = this.#options.settings;
    const { store, epochs, inSync } = this.#seat;
    return {
      ...{ clusterName, brokerName, electionPriority },
      brokerAddr: this.#address,
      brokerId: this.#identity.id,
      epoch: epochAt(epochs.entries, store.writtenOffset)?.epoch ?? -1,
      maxOffset: store.writtenOffset,
      confirmOffset: Math.min(store.confirmedOffset, store.writtenOffset),
      heartbeatTimeoutMills: memberTimeoutMs,
      syncStateSetEpoch: inSync?.known.setEpoch ?? this.#state?.syncStateSetEpoch,
    };
  }

  #complain(text: string): void {
    const nowMs = this.#options.clock.monotonicMs();
    const last = this.#problem;
    if (this.#isStopped || (text === last?.text && nowMs - last.loggedMs < REPEAT_PROBLEM_MS)) return;
    this.#problem = { text, loggedMs: nowMs };
    logger[text === last?.text ? "error" : "warn"]("{text}", { text });
  }
}
