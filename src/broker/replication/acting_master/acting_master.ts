// SPDX-License-Identifier: Apache-2.0
/**
 * Decides when a slave acts as master: while no reachable name server lists the master and the master does
 * not respond. A master that is merely unlisted (after a name server restart or a partition) keeps its role.
 * Of several slaves, the one with the smallest id acts. Services stop completely before they start again.
 * [RMQ BrokerController.changeSpecialServiceStatus]
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../../base/loop/clock.ts";

const logger = getLogger(["rmq", "broker"]);

/** A service that an acting master runs. It can be restarted after each stop. */
export interface ActingService {
  start(): void;
  /** Finishes the work in flight and saves its progress. */
  stop(): Promise<void>;
}

export interface ActingMasterOptions {
  clock: Clock;
  brokerId: number;
  /**
   * The polling interval (`syncBrokerMemberGroupPeriod`), and also how long the master must be absent: it may
   * not have registered yet with a name server that has just started.
   */
  lookIntervalMs: number;
  /** Whether no master is known and the log has not diverged. */
  isFree: () => boolean;
  /** The registered broker ids; undefined if no name server responds. */
  memberIds: () => Promise<ReadonlySet<number> | undefined>;
  /** Whether the master is active at its last known address. Must time out by itself. */
  isMasterThere: () => Promise<boolean>;
  services: readonly ActingService[];
}

/** A pause in acting, for a master that has announced its return. */
export interface Pause {
  /** Resolves when all services have stopped. */
  readonly ready: Promise<void>;
  /** Ends the pause early, because the master is not returning. */
  end(): void;
}

/** The pause budget: the total wait for masters that announce themselves but don't return. */
const PAUSE_BUDGET_MS = 60_000;
/** The budget refills by this fraction of the time since the last pause. */
const REFILL_RATE = 1 / 4;
/** A shorter pause is not worth restarting the services. */
const SHORTEST_PAUSE_MS = 5000;

export class ActingMaster {
  readonly #options: ActingMasterOptions;
  #timer: Timer | undefined;
  #checking: Promise<void> | undefined;
  /** Serializes starts and stops. */
  #work: Promise<void> = Promise.resolve();
  #isWanted = false;
  #isActing = false;
  #isEnding = false;
  #isStopped = false;
  #freeSinceMs: number | undefined;
  #isHidden = false;
  #pause: { readonly sinceMs: number; readonly untilMs: number } | undefined;
  /** The remaining pause budget, and when it began to refill. */
  #leftMs = PAUSE_BUDGET_MS;
  #leftSinceMs = -Infinity;

  constructor(options: ActingMasterOptions) {
    this.#options = options;
  }

  get isActing(): boolean {
    return this.#isActing && this.#isWanted;
  }

  /** Like `isActing`, but also true while services start or stop. */
  get isBusy(): boolean {
    return this.#isActing || this.#isWanted || this.#isEnding;
  }

  start(): void {
    const { clock, lookIntervalMs } = this.#options;
    this.#timer = clock.every(lookIntervalMs, () => this.look());
  }

  /** Call when the master may have gone offline or returned. */
  look(): void {
    if (this.#isStopped) return;
    // Stop at once, without waiting for a check in flight.
    if (!this.#mayAct()) void this.#want(false);
    this.#checking ??= this.#check().finally(() => {
      this.#checking = undefined;
    });
  }

  /**
   * Pauses for up to a minute, because the master is about to return.
   * @returns undefined, without pausing, if false announcements have used up the budget
   */
  yield(): Pause | undefined {
    this.#endLapsedPause();
    const window = this.#pause ?? this.#nextPause();
    if (window === undefined) return undefined;
    // Copy the window, so that each announcement can end only its own pause.
    const pause = { ...window };
    this.#pause = pause;
    const end = () => {
      if (this.#pause === pause) this.#endPause();
    };
    return { ready: this.#want(false), end };
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    await this.#checking;
    await this.#want(false);
  }

  async #check(): Promise<void> {
    const { isFree, clock, lookIntervalMs } = this.#options;
    this.#endLapsedPause();
    if (!isFree()) {
      // The announced master has returned, and may fail again.
      this.#pause = undefined;
      this.#leftMs = PAUSE_BUDGET_MS;
    }
    const isAlone = this.#mayAct() && await this.#isFirst() && !await this.#isMasterHidden();
    // Check again: the master may have returned in the meantime.
    if (!isAlone || !this.#mayAct()) {
      this.#freeSinceMs = undefined;
      return await this.#want(false);
    }
    const nowMs = clock.monotonicMs();
    this.#freeSinceMs ??= nowMs;
    if (nowMs - this.#freeSinceMs >= lookIntervalMs) await this.#want(true);
  }

  #mayAct(): boolean {
    const { isFree, clock } = this.#options;
    return !this.#isStopped && isFree() && clock.monotonicMs() >= (this.#pause?.untilMs ?? -Infinity);
  }

  #nextPause(): { sinceMs: number; untilMs: number } | undefined {
    const nowMs = this.#options.clock.monotonicMs();
    const regainedMs = (nowMs - this.#leftSinceMs) * REFILL_RATE;
    this.#leftMs = Math.min(PAUSE_BUDGET_MS, this.#leftMs + regainedMs);
    this.#leftSinceMs = nowMs;
    return this.#leftMs < SHORTEST_PAUSE_MS ? undefined : { sinceMs: nowMs, untilMs: nowMs + this.#leftMs };
  }

  #endLapsedPause(): void {
    if (this.#pause !== undefined && this.#options.clock.monotonicMs() >= this.#pause.untilMs) {
      this.#endPause();
    }
  }

  #endPause(): void {
    if (this.#pause === undefined) return;
    const { sinceMs, untilMs } = this.#pause;
    this.#pause = undefined;
    const nowMs = this.#options.clock.monotonicMs();
    this.#leftMs -= Math.min(nowMs, untilMs) - sinceMs;
    this.#leftSinceMs = nowMs;
  }

  async #isFirst(): Promise<boolean> {
    const ids = await this.#options.memberIds();
    // Without name servers, keep the current state.
    if (ids === undefined) return this.#isWanted;
    return !ids.has(0) && [...ids].every((id) => id >= this.#options.brokerId);
  }

  async #isMasterHidden(): Promise<boolean> {
    const isHidden = await this.#options.isMasterThere();
    if (isHidden && !this.#isHidden) logger.warn("the master is unregistered but responds: not taking over");
    this.#isHidden = isHidden;
    return isHidden;
  }

  #want(isWanted: boolean): Promise<void> {
    if (isWanted !== this.#isWanted) {
      this.#isWanted = isWanted;
      this.#work = this.#work.then(() => this.#isWanted ? this.#begin() : this.#end());
    }
    return this.#work;
  }

  #begin(): void {
    if (this.#isActing) return;
    logger.info("the master is offline: acting as master and forwarding writes to other brokers");
    this.#isActing = true;
    for (const service of this.#options.services) {
      try {
        service.start();
      } catch (error) {
        logger.error("can't start an acting-master service: {error}", { error });
      }
    }
  }

  async #end(): Promise<void> {
    if (!this.#isActing) return;
    this.#isActing = false;
    this.#isEnding = true;
    // Stop in parallel, because the master is waiting.
    const ends = await Promise.allSettled(this.#options.services.map((service) => service.stop()));
    for (const end of ends) {
      if (end.status === "fulfilled") continue;
      logger.error("can't stop an acting-master service: {error}", { error: end.reason });
    }
    this.#isEnding = false;
    logger.info("stopped acting as master");
  }
}
