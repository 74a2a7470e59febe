// SPDX-License-Identifier: Apache-2.0
/**
 * A master's in-sync set during one epoch: it advances *confirmed*, and asks the controller to add the slaves
 * that have caught up and to remove those that lag.
 *
 * A slave joins in two steps. Under load it never reaches the end of a log that is confirmed without it. So the
 * master first waits for it on trial, and names it to the controller once it has everything confirmed.
 * A copy of the tables can take longer than a trial may hold up sends. Then only the tables go on waiting, as they
 * would for a member: a slave could never catch up with tables that change during each of its copies.
 *
 * A set below `minInSyncReplicas` accepts no sends, so the slaves that have just left it stay *eligible*. Acks,
 * due timers and changes of tables still arrive. Before the master confirms one, the controller must agree that no
 * member is eligible any more.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../../base/loop/clock.ts";
import { messageOf } from "../../../base/message_of.ts";
import type { BrokerSettings } from "../../../config/broker_settings.ts";
import type { SyncStateSet } from "../../../protocol/bodies/sync_state.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import type { Epoch } from "../log_shipping/controlled/epochs.ts";
import { SetMasterStream } from "../log_shipping/controlled/master_stream.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import { Confirmation, type ConfirmationSettings } from "./confirmation.ts";
import { KnownSet } from "./known_set.ts";
import { LagWatch, type Progress, TICK_MS } from "./lag_watch.ts";

const logger = getLogger(["rmq", "member"]);

/** How long a trial may hold up sends, and the pause before the next one. */
const TRIAL_TICKS = 4;
/** After the tables have waited for a slave in vain, they don't wait for it for this many times as long. */
const TABLE_PAUSE_FACTOR = 4;
/** Leaves the controller this long to remove a stuck slave before sends time out. */
const REMOVAL_MS = 1000;

export type InSyncSettings =
  & ConfirmationSettings
  & Pick<BrokerSettings, "flushMode" | "haMaxGapBytes" | "haMaxBehindMs">;

/** Whether a master with these settings keeps members eligible. */
export function keepsEligible({ waitsForWholeSet, minInSyncReplicas }: ConfirmationSettings): boolean {
  return waitsForWholeSet && minInSyncReplicas > 1;
}

export interface InSyncSetOptions {
  clock: Clock;
  store: Pick<
    MessageStore,
    "writtenOffset" | "flushedOffset" | "onWatermark" | "confirm" | "fence" | "unfence"
  >;
  settings: InSyncSettings;
  ownId: number;
  epoch: number;
  epochs: readonly Epoch[];
  elected: SyncStateSet;
  /** With `fence`, an unchanged set asks for a new set epoch. */
  alter: (wanted: SyncStateSet, fence: boolean, confirmedOffset: number) => Promise<SyncStateSet>;
  /** Whether the controller answered lately. An addition without an answer could hold up all sends. */
  mayAdd: () => boolean;
  /** See `IsolationWatch.review`. */
  awaitsHandover: (isIsolated: boolean) => boolean;
}

interface Trial {
  readonly id: number;
  readonly endTick: number;
  /** False while only the tables wait for the slave. */
  readonly holdsLog: boolean;
}

export class InSyncSet {
  readonly stream: SetMasterStream;
  readonly confirmation: Confirmation;
  readonly known: KnownSet;
  /** Only a new epoch can settle a request that was never answered. */
  needsNewEpoch = false;
  readonly #options: InSyncSetOptions;
  readonly #watches = new Map<number, LagWatch>();
  #trial: Trial | undefined;
  /** By slave: the table version at which the tables last waited for it in vain, and when they may wait again. */
  readonly #failedTableWaits = new Map<
    number,
    { readonly tableVersion: number; readonly nextTick: number }
  >();
  /** The tick from which a slave whose trial failed may try again. */
  readonly #nextTrials = new Map<number, number>();
  #tableVersion = 0;
  #owed: Progress;
  #announcedOffset = -1;
  #tickCount = 0;
  #tickedMs = -Infinity;
  readonly #timer: Timer;
  #isAsking = false;
  /** After a failed request, the next one waits for the next tick. */
  #askFromTick = 0;
  /** Apache refuses a set with any member that it does not hear, and doesn't say which. */
  #mustShrinkToOne = false;
  #problem: string | undefined;
  #isFenced = false;
  #isFrozen = false;

  constructor(options: InSyncSetOptions) {
    this.#options = options;
    const { store, clock, settings, elected } = options;
    this.known = new KnownSet(elected);
    this.#owed = { offset: store.writtenOffset, tableVersion: 0 };
    this.stream = new SetMasterStream({
      clock,
      store,
      ownId: options.ownId,
      epochs: options.epochs,
      onChange: () => this.#onChange(),
    });
    this.confirmation = new Confirmation(
      settings,
      store.writtenOffset,
      () => this.#slaves.map((id) => this.#reportOf(id)),
    );
    store.confirm(store.writtenOffset);
    store.onWatermark(() => this.#advance());
    this.#advance(true);
    this.#timer = clock.every(TICK_MS, this.#tick);
  }

  /** Why the set can't be changed as needed; undefined if nothing is wrong. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** False while a lost slave or a failed request suggests that another master may have been elected. */
  get isSettled(): boolean {
    return this.#problem === undefined && !this.#isAsking;
  }

  /** The last monotonic time at which every member that could be elected still followed this master. */
  get followedMs(): number {
    if (this.confirmation.isOver || this.hasEligible) return -Infinity;
    return Math.min(this.#options.clock.monotonicMs(), ...this.#slaves.map((id) => this.#watch(id).heardMs));
  }

  get hasEligible(): boolean {
    return this.known.eligible.length > 0;
  }

  get tableVersion(): number {
    return this.#tableVersion;
  }

  /** Call after a change to topics, groups or users. @returns the version that includes it */
  changeTables(): number {
    this.#tableVersion++;
    this.#advance();
    return this.#tableVersion;
  }

  onTablesCopied(id: number, version: number): void {
    if (!this.stream.followers.get(id)?.copiesTables) return;
    this.#watch(id).tableVersion = Math.min(version, this.#tableVersion);
    this.#onChange();
  }

  /** Takes what the controller states for this epoch. */
  learn(stated: SyncStateSet): void {
    // A controller of 0.3.0 hides the eligible members that a later one has stored.
    this.#learn({ ...stated, eligible: stated.eligible ?? this.#eligibleBeside(stated.syncStateSet) });
  }

  #learn(stated: SyncStateSet): void {
    if (!this.known.learn(stated)) return;
    const facts = { epoch: this.#options.epoch, members: stated.syncStateSet.join(", ") };
    logger.info("epoch {epoch}: the in-sync set is {members}", facts);
    this.#problem = undefined;
    this.#mustShrinkToOne = false;
    this.needsNewEpoch = false;
    this.#onChange(true);
    this.#fenceIfStalled();
  }

  /** Stops changing the set: slaves that this master's own stop disconnects must stay electable. */
  freeze(): void {
    this.#isFrozen = true;
    this.#trial = undefined;
    this.#onChange();
  }

  /** Accepts and confirms nothing more. */
  end(reason: string): void {
    this.#isFrozen = true;
    this.#timer.cancel();
    this.stream.stop();
    this.#options.store.fence(reason);
    this.confirmation.end(reason);
  }

  get #slaves(): number[] {
    return this.known.electable.filter((id) => id !== this.#options.ownId);
  }

  get #hasUnconfirmed(): boolean {
    const { log, tables } = this.confirmation;
    return log.value < this.#options.store.writtenOffset || tables.value < this.#tableVersion;
  }

  /** The members that stay eligible if the set becomes `wanted`. */
  #eligibleBeside(wanted: readonly number[]): number[] {
    const { settings, elected } = this.#options;
    const isKept = keepsEligible(settings) && elected.eligible !== undefined &&
      wanted.length < settings.minInSyncReplicas;
    return isKept ? [...this.known.members, ...this.known.eligible].filter((id) => !wanted.includes(id)) : [];
  }

  #isAlive(id: number): boolean {
    return this.stream.followers.has(id) && !this.#watch(id).isStuck;
  }

  #reportOf(id: number): number {
    return this.stream.followers.get(id)?.reportedOffset ?? -1;
  }

  #watch(id: number): LagWatch {
    let watch = this.#watches.get(id);
    if (watch === undefined) {
      const { slaveTimeoutMs, haMaxBehindMs: behindMs, haMaxGapBytes: maxGapBytes } = this.#options.settings;
      const stuckMs = Math.max(REMOVAL_MS, slaveTimeoutMs - REMOVAL_MS);
      watch = new LagWatch({ stuckMs, behindMs, maxGapBytes });
      this.#watches.set(id, watch);
    }
    const copiesTables = this.stream.followers.get(id)?.copiesTables;
    if (copiesTables === false) watch.tableVersion = Infinity;
    else if (copiesTables && watch.tableVersion === Infinity) watch.tableVersion = -1;
    return watch;
  }

  #lagOf(id: number): string | undefined {
    const { store, ownId } = this.#options;
    if (id === ownId) return undefined;
    return this.#watch(id).problem(
      this.stream.followers.get(id),
      this.confirmation.log.value,
      store.writtenOffset,
    );
  }

  #onChange(isSetChanged = false): void {
    this.#advance(isSetChanged || !this.#options.settings.waitsForWholeSet);
    const { members, electable } = this.known;
    // In a complete set, lag is left to the next tick: reports come by the thousand.
    const isSteady = this.stream.followers.size === members.length - 1 && electable.length === members.length;
    if (!isSteady || isSetChanged || this.#isFrozen) this.#review();
  }

  /** Consumers see a message before its sender is answered. */
  #advance(mustNotify = false): void {
    const { store, settings, ownId } = this.#options;
    const { log, tables, isOver } = this.confirmation;
    if (isOver) return;
    const { electable, eligible } = this.known;
    let offset = this.#trial?.holdsLog ? this.#reportOf(this.#trial.id) : store.writtenOffset;
    for (const id of electable) if (id !== ownId) offset = Math.min(offset, this.#reportOf(id));
    const isHeld = this.hasEligible;
    if (!isHeld && tables.value < this.#tableVersion) {
      const waited = this.#trial === undefined ? this.#slaves : [...this.#slaves, this.#trial.id];
      tables.raise(Math.min(this.#tableVersion, ...waited.map((id) => this.#watch(id).tableVersion)));
    }
    const hasGrown = !isHeld && offset > log.value;
    if (hasGrown) {
      log.raise(offset);
      store.confirm(offset);
    }
    if (hasGrown || mustNotify) this.confirmation.notify(electable.length, eligible.length);
    // After a power failure this master could be elected again, without what it has not flushed.
    const safeOffset = settings.flushMode === "SYNC" ? Math.min(log.value, store.flushedOffset) : log.value;
    if (safeOffset > this.#announcedOffset) {
      this.#announcedOffset = safeOffset;
      this.stream.announce(safeOffset);
    }
  }

  readonly #tick = (): void => {
    const { clock, store } = this.#options;
    this.#tickCount++;
    const { followers } = this.stream;
    const watched = new Set([...followers.keys(), ...this.#slaves]);
    for (const id of watched) this.#watch(id).tick(followers.get(id), this.#owed, this.#tickedMs);
    this.#tickedMs = clock.monotonicMs();
    for (const id of this.#watches.keys()) if (!watched.has(id)) this.#watches.delete(id);
    for (const [id, tick] of this.#nextTrials) if (tick <= this.#tickCount) this.#nextTrials.delete(id);
    this.#owed = { offset: store.writtenOffset, tableVersion: this.#tableVersion };
    this.#review();
    this.#fenceIfStalled();
  };

  #review(): void {
    const { members, electable, eligible } = this.known;
    const lagging = electable.find((id) => this.#lagOf(id) !== undefined);
    const isHeldUp = this.hasEligible && this.#hasUnconfirmed;
    if (this.#isFrozen) {
      return lagging === undefined && !isHeldUp ? undefined : this.end("this master is stopping");
    }
    this.#runTrial();
    const awaitsHandover = this.#options.awaitsHandover(
      this.hasEligible && ![...this.stream.followers.keys()].some((id) => this.#isAlive(id)),
    );
    if (this.#isAsking || this.#tickCount < this.#askFromTick) return;
    if (lagging !== undefined) {
      const { ownId } = this.#options;
      const wanted = members.filter((id) => this.#mustShrinkToOne ? id === ownId : !this.#lagOf(id));
      return void this.#ask(wanted, `member ${lagging} leaves the in-sync set: ${this.#lagOf(lagging)}`);
    }
    const joining = electable.find((id) => !members.includes(id)) ?? this.#passedTrial();
    if (joining !== undefined) void this.#ask([...members, joining], `member ${joining} has caught up`);
    else if (isHeldUp && !awaitsHandover) {
      void this.#ask(
        members,
        `eligibility ends for member ${eligible.join(", ")}: this master has more to confirm`,
        [],
      );
    }
  }

  #runTrial(): void {
    const { followers } = this.stream;
    const { electable } = this.known;
    const trial = this.#trial;
    if (trial?.holdsLog === false && this.#isAlive(trial.id) && this.#hasTables(trial.id)) {
      this.#beginTrial(trial.id);
    } else if (trial !== undefined && (this.#tickCount >= trial.endTick || !this.#isAlive(trial.id))) {
      this.#trial = this.#isAlive(trial.id) ? this.#tableWaitAfter(trial) : undefined;
      if (this.#trial === undefined) this.#nextTrials.set(trial.id, this.#tickCount + TRIAL_TICKS);
      this.#advance();
    }
    const isComplete = followers.size < electable.length;
    if (isComplete || this.#trial !== undefined || this.#isAsking || !this.#options.mayAdd()) return;
    for (const { memberId: id, reportedOffset, isLearner } of followers.values()) {
      if (isLearner || electable.includes(id) || this.#nextTrials.has(id) || !this.#isAlive(id)) continue;
      if (reportedOffset < this.#owed.offset || this.#watch(id).tableVersion < 0) continue;
      return this.#beginTrial(id);
    }
  }

  #beginTrial(id: number): void {
    this.#watch(id).restart(this.#owed);
    this.#trial = { id, endTick: this.#tickCount + TRIAL_TICKS, holdsLog: true };
  }

  /** A slave whose copies fail, or are too slow for a member, must not keep holding up changes and locks. */
  #tableWaitAfter({ id, holdsLog }: Trial): Trial | undefined {
    const { tableVersion } = this.#watch(id);
    const waitTicks = Math.ceil(this.#options.settings.haMaxBehindMs / TICK_MS);
    if (!holdsLog) {
      const nextTick = this.#tickCount + TABLE_PAUSE_FACTOR * waitTicks;
      this.#failedTableWaits.set(id, { tableVersion, nextTick });
      return undefined;
    }
    const failed = this.#failedTableWaits.get(id);
    const isPaused = failed !== undefined &&
      (failed.tableVersion === tableVersion || this.#tickCount < failed.nextTick);
    if (isPaused || this.#hasTables(id)) return undefined;
    return { id, endTick: this.#tickCount + waitTicks, holdsLog: false };
  }

  #hasTables(id: number): boolean {
    return this.#watch(id).tableVersion >= this.confirmation.tables.value;
  }

  #passedTrial(): number | undefined {
    if (!this.#trial?.holdsLog) return undefined;
    const { id } = this.#trial;
    return this.#lagOf(id) === undefined && this.#hasTables(id) ? id : undefined;
  }

  async #ask(
    wanted: readonly number[],
    reason: string,
    eligible = this.#eligibleBeside(wanted),
  ): Promise<void> {
    const { members, setEpoch } = this.known;
    const added = wanted.find((id) => !members.includes(id));
    const isFence = added === undefined && wanted.length === members.length;
    if (this.#problem === undefined) {
      logger[added === undefined ? "warn" : "info"]("epoch {epoch}: {reason}", {
        epoch: this.#options.epoch,
        reason,
      });
    }
    this.#isAsking = true;
    this.known.ask(wanted);
    if (added === this.#trial?.id) this.#trial = undefined;
    try {
      const stated = await this.#options.alter(
        { syncStateSet: wanted, syncStateSetEpoch: setEpoch, ...eligible.length > 0 && { eligible } },
        isFence,
        this.#announcedOffset,
      );
      if (stated.syncStateSetEpoch <= setEpoch) throw new Error("the controller stated no new set epoch");
      this.#isAsking = false;
      this.#learn(stated);
    } catch (error) {
      this.#isAsking = false;
      if (this.known.setEpoch === setEpoch) this.#onFailure(error, reason, added, isFence);
    }
  }

  #onFailure(error: unknown, reason: string, added: number | undefined, isFence: boolean): void {
    const code = error instanceof ResponseError ? error.code : undefined;
    if (code !== undefined && isRefusal(code)) this.known.onRefused();
    else this.known.onUnanswered();
    if (added !== undefined) this.#nextTrials.set(added, this.#tickCount + TRIAL_TICKS);
    else if (code === ResponseCode.CONTROLLER_BROKER_NOT_ALIVE) this.#mustShrinkToOne = true;
    if (isFence && code === ResponseCode.CONTROLLER_ALTER_SYNC_STATE_SET_FAILED) this.needsNewEpoch = true;
    this.#askFromTick = this.#tickCount + 1;
    const problem = `${reason}, but the controller has not agreed: ${messageOf(error)}`;
    if (this.#problem === undefined && !this.#isFrozen) {
      logger.warn("epoch {epoch}: {problem}", { epoch: this.#options.epoch, problem });
    }
    this.#problem = problem;
    this.#advance(true);
  }

  /** Sends would only time out, and unconfirmed messages would fill the memory. */
  #fenceIfStalled(): void {
    const { store, settings, epoch } = this.#options;
    const isFarAhead = store.writtenOffset - this.confirmation.log.value >= settings.haMaxGapBytes;
    const blocking =
      this.#slaves.find((id) =>
        this.#lagOf(id) && (isFarAhead || this.#watch(id).stuckMs >= settings.slaveTimeoutMs)
      ) ?? (isFarAhead ? this.known.eligible[0] : undefined);
    if (this.#isFrozen || (blocking !== undefined) === this.#isFenced) return;
    this.#isFenced = blocking !== undefined;
    if (blocking === undefined) {
      logger.info("epoch {epoch}: sends are accepted again", { epoch });
      return store.unfence();
    }
    const reason =
      `member ${blocking} does not confirm messages, and no controller has removed it from the set`;
    logger.error("epoch {epoch}: sends are rejected: {reason}", { epoch, reason });
    store.fence(reason);
  }
}

/** After any other code, such as an internal error, the request may have taken effect. */
function isRefusal(code: number): boolean {
  // A leader can lose its office while it stores the change.
  if (code === ResponseCode.CONTROLLER_NOT_LEADER) return false;
  return code === ResponseCode.NO_PERMISSION ||
    (code >= ResponseCode.CONTROLLER_FENCED_MASTER_EPOCH &&
      code <= ResponseCode.CONTROLLER_BROKER_ID_INVALID);
}
