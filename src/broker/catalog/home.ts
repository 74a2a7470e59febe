// SPDX-License-Identifier: Apache-2.0
/**
 * The master of the home set: the one server that changes the catalog. The set's own replication confirms a change.
 * Until then no follower hears of it, and it has no effect on this set's topics either.
 */
import { getLogger } from "@logtape/logtape";
import { NO_CHANGE, type Users } from "../../access/users/users.ts";
import { atMost } from "../../base/loop/at_most.ts";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { alignedDelayMs } from "../../base/loop/periodic_tasks.ts";
import {
  advanced,
  type History,
  includes,
  isSameStamp,
  stampOf,
  supersedes,
  withNewTerm,
} from "../../catalog/history.ts";
import { unavailable } from "../../catalog/home_link.ts";
import {
  type ChangeAnswer,
  type ConfirmedPart,
  HOLD_MS,
  partsAt,
  type SetLookupAnswer,
  type StateAnswer,
  type Watch,
  type WatchAnswer,
} from "../../catalog/questions.ts";
import type { PartAnswer, Replica } from "../../catalog/replica.ts";
import type { RowChanges, Rows } from "../../catalog/rows.ts";
import type { Ask } from "../../catalog/sealed.ts";
import type { Adoption } from "../../protocol/bodies/catalog.ts";
import { refused } from "../../protocol/response_error.ts";
import type { Request } from "../../remoting/request.ts";
import { type DefinitionChange, namesSet, prepare, type Sets } from "./decisions.ts";
import { Followers } from "./followers.ts";
import type { SetTables } from "./set_tables.ts";

const logger = getLogger(["rmq", "catalog"]);

const RETRY_MS = 1000;

export interface HomeOptions {
  readonly clock: Clock;
  readonly replica: Replica;
  readonly users: Users;
  readonly rows: Rows;
  readonly tables: SetTables;
  readonly sets: Sets;
  /** How long a change waits for followers. */
  readonly waitMs: number;
  /** Why this broker admits no clients, if so. */
  obstacle(): string | undefined;
  /** Resolves once the in-sync slaves have the current tables. Rejects if this master is deposed. */
  confirmTables(): Promise<void>;
  /** Resolves once name servers have the current topics. */
  published(): Promise<void>;
  onFrozen(): void;
}

export class Home {
  readonly #options: HomeOptions;
  readonly #followers: Followers;
  /** The last history that the slaves have confirmed. */
  #announced: History | undefined;
  /** The rows that take effect on this set once their counter is confirmed, oldest first. */
  #pending: { readonly counter: number; readonly changes: RowChanges }[] = [];
  /** Each ends the hold of a watch. */
  readonly #held = new Set<() => void>();
  /** The set to which the catalog has been handed over. */
  #successor: string | undefined;
  #retrying: Timer | undefined;
  #isStopped = false;

  /** A set without definitions founds the catalog. @throws ResponseError if a write fails */
  constructor(options: HomeOptions) {
    this.#options = options;
    this.#followers = new Followers(options.clock);
    const { replica, tables } = options;
    const { history, frozen, isMember } = replica.state;
    if (frozen !== undefined) return;
    if (replica.hasOwnTables) replica.stayApart();
    else if (history?.formerHome === tables.set && replica.isCurrent) this.#resumeHandOver(history);
    else if (isMember && history?.home !== tables.set) this.#freeze(`${tables.set} has only a copy of it`);
    else this.#beginTerm(withNewTerm(history, tables.set));
  }

  start(): void {
    if (this.#pending.length > 0) this.#announceInBackground();
  }

  stop(): void {
    this.#isStopped = true;
    this.#retrying?.cancel();
    this.#endHolds();
  }

  async watch({ follower, stamp, lineage, isFirst }: Watch, request: Request): Promise<WatchAnswer> {
    const { clock, replica } = this.#options;
    const { history } = replica.state;
    const isSuperseded = supersedes(history, lineage);
    const isAhead = stamp !== undefined && !includes(history, stamp) && !isSuperseded;
    // A successor may have made changes since, so this copy must not end the wait of a server that has just started.
    if (isAhead || (isFirst && follower !== this.#successor)) this.#requireNoSuccessor();
    if (isAhead && replica.state.frozen === undefined) {
      if (this.#isForeign(lineage?.id)) {
        throw refused(
          "this server has the catalog of another cluster, or of a lost home; see rmq catalog adopt",
        );
      }
      this.#freeze(`${follower} has changes that its home has lost`);
    }
    if (replica.isApart) return { hasNoCatalog: true };
    this.#requireServing();
    this.#followers.note(request.connection, follower, isFirst || isSuperseded ? undefined : stamp?.counter);
    request.release();
    // A deposed master gets no confirmation, so it can't end the wait of a server that has just started.
    if (isFirst || this.#announced === undefined) await this.#announce();
    const isKnown = () => !isFirst && isSameStamp(stampOf(this.#announced!), stamp);
    if (isKnown()) {
      const { promise, resolve } = Promise.withResolvers<void>();
      this.#held.add(resolve);
      await atMost(clock, alignedDelayMs(clock, HOLD_MS), promise);
      this.#held.delete(resolve);
    }
    this.#requireServing();
    return this.#announced === undefined || isKnown() ? {} : { history: this.#announced };
  }

  async part({ term, part }: ConfirmedPart, secret: string): Promise<PartAnswer> {
    const { replica } = this.#options;
    this.#requireServing();
    if (replica.stamp!.term !== term) throw unavailable("the home of the catalog has a new master");
    const answer = replica.partOf(part, secret);
    await this.#settle();
    return answer;
  }

  /** @param change changes users, rules or quotas in this turn, or throws */
  changeAccess(change: () => void, asker?: string): Promise<ChangeAnswer> {
    this.#requireChangeable();
    change();
    this.#advance(new Map());
    return this.#spread(asker);
  }

  async changeDefinitions(change: Pick<DefinitionChange, "set" | "decision">): Promise<ChangeAnswer> {
    const { rows, sets, published } = this.#options;
    this.#requireChangeable();
    const decide = await prepare(rows.tree, change, sets);
    this.#requireChangeable();
    const changes = decide();
    rows.change(changes);
    if (changes.size > 0) this.#advance(changes);
    const answer = await this.#spread(change.set);
    await published();
    return answer;
  }

  lookUpSet(set: string): SetLookupAnswer {
    this.#requireServing();
    return { isListed: namesSet(this.#options.rows.tree, set) };
  }

  /** Makes a last change, which lets `successor` begin the next term once it has `catalogSet`. Can be repeated. */
  async handOver(successor: string): Promise<ChangeAnswer> {
    const { replica, tables } = this.#options;
    this.#requireServing();
    if (successor !== this.#successor) {
      this.#requireNoSuccessor();
      replica.set({ history: { ...replica.state.history!, home: successor, formerHome: tables.set } });
      this.#successor = successor;
      this.#advance(new Map());
    }
    return await this.#spread();
  }

  /** Gives these rows their effect again. */
  reapply(changes: RowChanges): void {
    const { replica, tables } = this.#options;
    if (this.#pending.length === 0) tables.apply(changes);
    else this.#pending.push({ counter: replica.stamp!.counter, changes });
  }

  /** Makes this set's tables the catalog, or those of `source`. */
  async adopt(source: Ask | undefined, { stamps, recoveredAtMs }: Adoption): Promise<void> {
    const { replica, users, tables } = this.#options;
    let { history } = replica.state;
    if (source !== undefined) {
      ({ history } = await source<StateAnswer>({ kind: "state" }));
      if (history === undefined) throw refused("the source has no copy of the catalog");
      this.#freeze("it is being recovered");
      await replica.copy(partsAt(source));
    }
    // Followers refuse users that look as if a disk had been lost.
    if (!users.isEdited) users.apply({ ...NO_CHANGE, isEdited: true });
    const adopted = withNewTerm(history, tables.set, stamps);
    // An adoption counts as a change, because it may bring tables that no stamp has described.
    this.#beginTerm({ ...advanced(adopted), recoveredAtMs: recoveredAtMs ?? adopted.recoveredAtMs });
    await this.#spread();
  }

  /** An empty home can't tell another cluster's catalog from the one that it has lost with its disks. */
  #isForeign(catalogId: string | undefined): boolean {
    const { replica: { state: { history } }, users, rows } = this.#options;
    return history !== undefined && history.id !== catalogId && (users.isEdited || rows.tree.size > 0);
  }

  #requireServing(): void {
    const { replica, obstacle } = this.#options;
    const reason = this.#isStopped ? "it is stopping" : replica.isApart ? "it has none yet" : obstacle();
    if (reason !== undefined) throw unavailable(`the home of the catalog does not serve it: ${reason}`);
  }

  #requireChangeable(): void {
    this.#requireServing();
    this.#requireNoSuccessor();
  }

  #requireNoSuccessor(): void {
    if (this.#successor === undefined) return;
    throw unavailable(
      `the catalog is moving to ${this.#successor}; finish that deployment, or undo it and run rmq catalog adopt`,
    );
  }

  /** A new term also makes followers compare their tables, which a crash or a failover may have left ahead of the stamp. */
  #beginTerm(history: History): void {
    const { replica, tables } = this.#options;
    replica.save({ isMember: true, history, frozen: undefined });
    replica.isCurrent = true;
    this.#successor = undefined;
    this.#pending = [{ counter: replica.stamp!.counter, changes: tables.allRows() }];
  }

  /** For a member that is elected during a move. It serves the last copy, as the master before it did. */
  #resumeHandOver(history: History): void {
    this.#successor = history.home;
    this.#pending = [{ counter: stampOf(history).counter, changes: this.#options.tables.allRows() }];
  }

  #freeze(reason: string): void {
    const { replica, onFrozen, confirmTables } = this.#options;
    replica.set({ frozen: reason });
    logger.error("clients are refused and nothing changes: {obstacle}", { obstacle: replica.obstacle });
    this.#announced = undefined;
    this.#pending = [];
    this.#endHolds();
    onFrozen();
    replica.save();
    // Slaves also copy periodically.
    confirmTables().catch(() => {});
  }

  #advance(changes: RowChanges): void {
    const { replica } = this.#options;
    replica.set({ history: advanced(replica.state.history!) });
    this.#pending.push({ counter: replica.stamp!.counter, changes });
  }

  /** Waits for the slaves, and then for the followers, to have all changes so far. */
  async #spread(asker?: string): Promise<ChangeAnswer> {
    const { replica, waitMs, tables } = this.#options;
    const { counter } = replica.stamp!;
    await this.#settle();
    const history = this.#announced!;
    return { history, confirmed: [tables.set, ...await this.#followers.reach(counter, waitMs, asker)] };
  }

  async #settle(): Promise<void> {
    if (this.#pending.length > 0) await this.#announce();
  }

  async #announce(): Promise<void> {
    const { replica, confirmTables, tables } = this.#options;
    const history = replica.state.history!;
    const { counter } = stampOf(history);
    try {
      replica.save();
      await confirmTables();
      if (this.#isStopped || replica.state.frozen !== undefined) this.#requireServing();
      while (this.#pending.length > 0 && this.#pending[0].counter <= counter) {
        tables.apply(this.#pending[0].changes);
        this.#pending.shift();
      }
    } catch (error) {
      this.#retryLater();
      throw error;
    }
    if (this.#announced !== undefined && stampOf(this.#announced).counter >= counter) return;
    this.#announced = history;
    this.#endHolds();
  }

  #announceInBackground(): void {
    const { replica } = this.#options;
    this.#settle().then(() => replica.noteProblem(undefined), (error) => {
      if (!this.#isStopped) replica.noteProblem(error);
    });
  }

  #retryLater(): void {
    if (this.#isStopped) return;
    this.#retrying ??= this.#options.clock.after(RETRY_MS, () => {
      this.#retrying = undefined;
      this.#announceInBackground();
    });
  }

  #endHolds(): void {
    for (const end of this.#held) end();
  }
}
