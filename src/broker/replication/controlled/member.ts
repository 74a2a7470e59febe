// SPDX-License-Identifier: Apache-2.0
/**
 * A member of a controlled broker set: it asks the controller who is master, and opens its broker in that role.
 * No code turns a running slave into a master. The broker is stopped and opened again, while heartbeats go on.
 *
 * A broker is master in an epoch only once. After a restart it does not know which members its last request
 * made electable, nor what it had confirmed, so it asks for a new epoch.
 */
import { getLogger } from "@logtape/logtape";
import type { Timer } from "../../../base/loop/clock.ts";
import { messageOf } from "../../../base/message_of.ts";
import type { SetState } from "../../../protocol/bodies/sync_state.ts";
import { Fitness, LAST_PRIORITY } from "../../../protocol/headers/controller.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import type { Network } from "../log_shipping/mod.ts";
import { logEndOf } from "../log_shipping/controlled/epochs.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import { Candidacy } from "./candidacy.ts";
import { ControllerLink, type LinkOptions, type LogFacts } from "./controller_link.ts";
import { DiskWatch } from "./disk_watch.ts";
import { keepsEligible } from "./in_sync_set.ts";
import { IsolationWatch } from "./isolation_watch.ts";
import { MemberRole } from "./member_role.ts";

const logger = getLogger(["rmq", "member"]);

/** How often the member checks that its role is settled. */
const TICK_MS = 500;
/** How often the controller is asked while something is unsettled. */
const URGENT_MS = 250;
/** The pause after an opening or a cut has failed. */
const REOPEN_PAUSE_MS = 2000;
const REPEAT_PROBLEM_MS = 60_000;

export interface RoleOpening {
  readonly id: number | undefined;
  readonly isMaster: boolean;
  /** The broker must call this once, and `MemberRole.close` when it stops. */
  takeRole(store: MessageStore, network: Network | undefined): MemberRole;
}

export interface OpenedBroker {
  readonly address: string;
  /** See `SetRole.handOver`. */
  handOver?(): Promise<unknown>;
  /** @param isRoleChange it will open again at once, so it must not wait for any peer */
  stop(isRoleChange: boolean): Promise<void>;
}

export interface MemberOptions extends LinkOptions {
  readonly open: (opening: RoleOpening) => Promise<OpenedBroker>;
}

export class SetMember {
  /** Resolves when the broker has a role, or the first attempt to get one has failed. */
  readonly firstAttempt: Promise<void>;
  readonly disk: DiskWatch;
  roleChangeCount = 0;
  readonly #options: MemberOptions;
  readonly #link: ControllerLink;
  readonly #candidacy: Candidacy;
  readonly #isolation: IsolationWatch;
  readonly #onFirstAttempt: () => void;
  /** The current role; its store is closed while `#broker` is undefined. */
  #role!: MemberRole;
  #broker: OpenedBroker | undefined;
  #state: SetState | undefined;
  #cutOffset: number | undefined;
  #lastCutOffset: number | undefined;
  /** Why the next opening repairs the store. It must not be a master's. */
  #repair: string | undefined;
  #problem: { readonly text: string; readonly loggedMs: number } | undefined;
  #steppedMs = -Infinity;
  #listedMs = -Infinity;
  #reopenFromMs = -Infinity;
  #timer: Timer | undefined;
  #urgentTick: Timer | undefined;
  #running: Promise<void> | undefined;
  #isDue = false;
  #isStopped = false;

  /** @throws ConfigFileError */
  constructor(options: MemberOptions) {
    this.#options = options;
    this.#link = new ControllerLink(options, () => this.#logFacts());
    this.#candidacy = new Candidacy(options.clock, this.#link);
    this.#isolation = new IsolationWatch(options.clock, this.#link);
    this.disk = new DiskWatch(options.clock, this.#link);
    const { promise, resolve } = Promise.withResolvers<void>();
    this.firstAttempt = promise;
    this.#onFirstAttempt = resolve;
  }

  /** What the controller last stated. */
  get state(): SetState | undefined {
    return this.#state;
  }

  /** Undefined if the set has no master, or this member is the one. */
  get otherMasterAddress(): string | undefined {
    const master = this.#state?.master;
    return master?.id === this.#link.id ? undefined : master?.address;
  }

  get reachesController(): boolean {
    return this.#link.isReachable;
  }

  /**
   * The last monotonic time at which no master can have acknowledged a change that this member lacks, as far as
   * the controller or its own slaves show. A slave that follows a master relies on its copies instead.
   */
  get currentAsOfMs(): number {
    return Math.max(this.#listedMs, this.#role?.inSync?.followedMs ?? -Infinity);
  }

  /** Why this member has no role, or can't fill it. */
  get problem(): string | undefined {
    const { inSync, following } = this.#role;
    return this.#problem?.text ?? inSync?.problem ?? this.disk.problem ?? following?.state.problem;
  }

  /** Opens the broker as a slave without a master. Rejects if that fails. */
  async start(): Promise<void> {
    await this.#open(undefined);
    this.#timer = this.#options.clock.every(TICK_MS, () => this.#tick());
    this.#tick();
  }

  /** Asks the controller now. Its notifications are only hints, since they can be late or forged. */
  wake(): void {
    this.#isDue = true;
    if (this.#timer === undefined || this.#isStopped) return;
    this.#tickSoon();
    this.#running ??= this.#run();
  }

  /** For a slave whose next opening repairs its store. It reports nothing to its master until then. */
  reopenForRepair(reason: string): void {
    this.#role.following?.close();
    this.#repair = reason;
    this.wake();
  }

  /**
   * Has the in-sync slave with the best disk elected, if this member is master and has one.
   * @param beforeElection lets the sends in flight complete
   */
  async resign(beforeElection: () => Promise<unknown>): Promise<void> {
    const { inSync, masterEpoch } = this.#role;
    if (inSync === undefined || inSync.known.members.length === 1) return;
    const [best] = (await this.#link.inSyncPeers()).answering.sort((a, b) => a.fitness - b.fitness);
    if (best === undefined) return;
    await beforeElection();
    await this.#link.resignTo(best.id, masterEpoch!);
    this.wake();
    await this.#running;
  }

  /** The controller elects another master at once, while this broker still answers its last requests. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#urgentTick?.cancel();
    this.#role?.inSync?.freeze();
    this.#link.close();
    await this.#running;
    this.#role?.inSync?.freeze();
    await this.#broker?.stop(false);
  }

  /** The slave has caught up, and is ready once it learns that its master has listed it. */
  get #isJoining(): boolean {
    const { following, id } = this.#role;
    return !this.#options.settings.isLearner && following?.hasCaughtUp === true &&
      !this.#state?.syncStateSet.includes(id!);
  }

  #tickSoon(): void {
    if (this.#timer === undefined || this.#isStopped) return;
    this.#urgentTick ??= this.#options.clock.after(URGENT_MS, () => this.#tick());
  }

  #tick(): void {
    this.#urgentTick?.cancel();
    this.#urgentTick = undefined;
    const { clock, settings } = this.#options;
    const broker = this.#broker;
    if (broker !== undefined) void this.disk.look(this.#role, () => broker.handOver?.());
    const { inSync, following, note } = this.#role;
    const isSettled = this.#broker !== undefined && this.#problem === undefined && !note.mayLackEnd &&
      (inSync === undefined ? following?.hearsMaster && !this.#isJoining : inSync.isSettled);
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
    if (this.#repair !== undefined) await this.#reopen(undefined, this.#repair);
    if (this.#broker === undefined || this.#cutOffset !== undefined) await this.#reopenAfterTrouble();
    const state = await this.#link.state().catch(async (error: Error) => {
      const mayBeSilent = this.#state === undefined || this.#role.note.mayLackEnd;
      if (error.cause instanceof ResponseError && mayBeSilent) await this.#beatForRepair();
      throw error;
    });
    const { note, epochs } = this.#role;
    const knownEpoch = Math.max(note.masterEpoch, epochs.lastEpoch, this.#state?.masterEpoch ?? 0);
    if (state.masterEpoch < knownEpoch) {
      await this.#beatForRepair();
      throw new Error(
        `the controller is at epoch ${state.masterEpoch}, but this broker has seen epoch ${knownEpoch}, so it ` +
          "keeps its role. The controller's data may have been lost or restored from a backup",
      );
    }
    await this.#take(state);
  }

  async #take(state: SetState): Promise<void> {
    if (this.#isStopped) return;
    this.#state = state;
    const id = this.#link.id!;
    const { master, masterEpoch } = state;
    const role = this.#role;
    role.remember(state);
    const isNamed = master?.id === id;
    const isListed = state.syncStateSet.includes(id) && !role.note.mayLackEnd;
    if (isListed && (isNamed || !role.following?.isFollowing)) this.#listedMs = this.#steppedMs;
    if (isNamed && role.masterEpoch === masterEpoch) {
      role.inSync!.learn(state);
      if (!role.inSync!.needsNewEpoch) {
        return this.#beatIf(this.#candidacy.obstacle(role, id, state.syncStateSet) === undefined);
      }
    }
    await this.#candidacy.review(role, id, state);
    if (this.#repair !== undefined) return;
    const isElected = isNamed && !role.note.mayLackEnd &&
      masterEpoch > Math.max(role.note.masterEpoch, role.epochs.lastEpoch) &&
      state.syncStateSet.every((member) => member === id);
    if (isElected) return await this.#becomeMaster(state);
    const obstacle = this.#candidacy.obstacle(role, id, state.syncStateSet);
    this.#beatIf(obstacle === undefined && !isNamed);
    const elected = obstacle === undefined && (isNamed || master === undefined) &&
      await this.#link.stand(state);
    if (elected && elected.masterEpoch > masterEpoch) return await this.#take(elected);
    const hasMaster = master !== undefined && !isNamed;
    if (role.inSync !== undefined || role.id === undefined) {
      await this.#reopen(undefined, `this broker, member ${id}, is a slave in epoch ${masterEpoch}`);
    }
    this.#role.following?.follow(hasMaster ? { ...master, epoch: masterEpoch } : undefined);
    if (hasMaster) return;
    const members = state.syncStateSet.join(", ") || "none";
    throw new Error(
      `there is no master; the in-sync members are ${members}${obstacle ? `; ${obstacle}` : ""}`,
    );
  }

  /** A master confirms its whole log as it opens, so no member may be eligible that could lack a part of it. */
  async #becomeMaster(state: SetState): Promise<void> {
    const { store, following } = this.#role;
    this.#link.heartbeats.start();
    following?.follow(undefined);
    const mustEnd = state.eligible === undefined
      ? keepsEligible(this.#options.settings)
      : state.eligible.length > 0 && store.confirmedOffset < store.maxPhysicalOffset;
    const election = mustEnd ? await this.#link.endEligibility(state) : state;
    await this.#reopen(
      election,
      `this broker, member ${this.#link.id}, is master in epoch ${state.masterEpoch}`,
    );
  }

  /** An rmq controller rebuilds a lost or outdated record from heartbeats. */
  async #beatForRepair(): Promise<void> {
    const { id, heartbeats } = this.#link;
    if (id === undefined) return;
    await this.#candidacy.review(this.#role, id, undefined);
    if (this.#candidacy.obstacle(this.#role, id, undefined) === undefined) heartbeats.start();
  }

  #beatIf(mayBeElected: boolean): void {
    if (mayBeElected) this.#link.heartbeats.start();
    else this.#link.heartbeats.pause();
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
      : `the master lacks this log from offset ${offset} on, so that part is put aside`;
    await this.#reopen(undefined, reason);
  }

  async #reopen(election: SetState | undefined, reason: string): Promise<void> {
    if (this.#isStopped) return;
    const broker = this.#broker;
    const isRoleChange = election !== undefined || this.#role.inSync !== undefined;
    logger[isRoleChange || this.#cutOffset !== undefined ? "warn" : "info"]("{reason}", { reason });
    if (isRoleChange) this.roleChangeCount++;
    this.#broker = undefined;
    this.#cutOffset = undefined;
    this.#repair = undefined;
    this.#role.leave("this broker is no longer master");
    // The broker has logged the error, and the next opening checks the store.
    await broker?.stop(true).catch(() => {});
    try {
      if (!this.#isStopped) await this.#open(election);
    } catch (cause) {
      this.#link.heartbeats.pause();
      throw new Error(`the broker can't be opened again: ${messageOf(cause)}`, { cause });
    } finally {
      this.#reopenFromMs = this.#options.clock.monotonicMs() + REOPEN_PAUSE_MS;
    }
  }

  async #open(election: SetState | undefined): Promise<void> {
    const { id } = this.#link;
    const options = {
      ...this.#options,
      id,
      election,
      api: this.#link.changing,
      reachesController: () => this.#link.isReachable,
      // No slave can follow a broker that is still opening.
      awaitsHandover: (isIsolated: boolean) =>
        this.#isolation.review(election!.masterEpoch, isIsolated && this.#broker !== undefined),
      onElectable: () => this.#link.heartbeats.start(),
      onFollowingChange: () => this.#tickSoon(),
      onExpired: () => this.reopenForRepair("opening the broker with an empty log"),
      onDiverged: ({ offset }: { offset: number }) => {
        this.#cutOffset = offset;
        this.wake();
      },
    };
    this.#broker = await this.#options.open({
      id,
      isMaster: election !== undefined,
      takeRole: (store, network) => {
        this.#role = new MemberRole(options, store, network);
        return this.#role;
      },
    });
    this.#link.address = this.#broker.address;
  }

  #logFacts(): LogFacts {
    const { store, epochs, inSync, following, note } = this.#role;
    const isSlave = this.#broker !== undefined && following !== undefined;
    return {
      ...logEndOf({ epochs: epochs.entries, endOffset: store.writtenOffset }),
      confirmOffset: Math.min(store.confirmedOffset, store.writtenOffset),
      syncStateSetEpoch: inSync?.known.setEpoch ?? this.#state?.syncStateSetEpoch,
      fitness: this.disk.fitness,
      isIntact: note.isIntact,
      lacksMaster: isSlave && !following.hearsMaster && this.disk.fitness !== Fitness.CANNOT_WRITE,
      memberIds: isSlave && note.memberIds.length > 0 ? note.memberIds.join(";") : undefined,
      lastMasterEpoch: note.masterEpoch,
      // Its port may still be blocked, so the master must not return to it.
      ...this.#isolation.handedOverEpoch === note.masterEpoch && { electionPriority: LAST_PRIORITY },
    };
  }

  #complain(text: string): void {
    const nowMs = this.#options.clock.monotonicMs();
    const last = this.#problem;
    // The details after the colon vary from one attempt to the next.
    const isSame = last !== undefined && text.split(":")[0] === last.text.split(":")[0];
    const isDue = !isSame || nowMs - last.loggedMs >= REPEAT_PROBLEM_MS;
    this.#problem = { text, loggedMs: isDue ? nowMs : last.loggedMs };
    if (isDue && !this.#isStopped) logger[isSame ? "error" : "warn"]("{text}", { text });
  }
}
