// SPDX-License-Identifier: Apache-2.0
/**
 * The quotas of one server, and what is counted against them. Every protocol calls this. A `user` is one whose
 * password was proven; traffic without one has only the quotas of its topic.
 */
import { hash } from "node:crypto";
import type { Clock } from "../../base/loop/clock.ts";
import {
  COUNTED_ELSEWHERE,
  DEFAULT_NAME,
  type Holding,
  HOLDINGS,
  isRate,
  type Limit,
  type QuotaTable,
  type QuotaType,
  type QuotaUse,
  type Rate,
} from "../../protocol/bodies/quotas.ts";
import { parseLiteQueue } from "../../protocol/lite.ts";
import { isCopyTopic } from "../../protocol/message/retry_topic.ts";
import { isInternalTopic } from "../../protocol/topic_rules.ts";
import { Allowance, type QuotaExceeded } from "./allowance.ts";
import { type Account, Meter } from "./meter.ts";
import { RateWaits, type Waiter } from "./waits.ts";

export type Direction = "send" | "consume";

const RATES_OF: Record<Direction, readonly [messages: Rate, bytes: Rate]> = {
  send: ["sendMessages", "sendBytes"],
  consume: ["consumeMessages", "consumeBytes"],
};

type Allowances = Partial<Record<Limit, Allowance>>;

/** A connection of any protocol. */
export interface ClosableConnection {
  onClose(listener: () => void): void;
}

export class Quotas {
  /** False while no quota is set. */
  isActive = false;
  readonly #clock: Clock;
  readonly #isSuper: (user: string) => boolean;
  #table: QuotaTable = { quotas: [], isEdited: false };
  #version = versionOf(this.#table);
  #allowances = noAllowances();
  /** Counted also without a quota, so that a new one applies to what a user already holds. */
  readonly #held = new Map(HOLDINGS.map((holding) => [holding, new Map<string, number>()]));
  readonly #connected = new WeakMap<ClosableConnection, string[]>();
  readonly #waits: RateWaits;
  readonly #listeners: (() => void)[] = [];
  #isStopped = false;

  /** @param isSuper super users have no default quota */
  constructor(clock: Clock, isSuper: (user: string) => boolean = () => false) {
    this.#clock = clock;
    this.#isSuper = isSuper;
    this.#waits = new RateWaits(clock);
  }

  /** Immutable: a change replaces the object. */
  get table(): QuotaTable {
    return this.#table;
  }

  /** Equal for equal tables, on any server. */
  get version(): string {
    return this.#version;
  }

  /** Limits that stay keep their counts. */
  use(table: QuotaTable): void {
    const next = noAllowances();
    for (const { type, name, limits } of table.quotas) {
      const allowances: Allowances = {};
      for (const [limit, amount] of Object.entries(limits) as [Limit, number][]) {
        const known = this.#allowances[type].get(name)?.[limit];
        known?.setAmount(amount);
        allowances[limit] = known ?? new Allowance(type, name, limit, amount);
      }
      next[type].set(name, allowances);
    }
    this.#allowances = next;
    this.#table = table;
    this.#version = versionOf(table);
    this.isActive = table.quotas.length > 0 && !this.#isStopped;
    for (const listener of this.#listeners) listener();
    this.#waits.endAllSoon();
  }

  onChange(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** Ends all waits, and applies no more rates. */
  stop(): void {
    this.#isStopped = true;
    this.isActive = false;
    this.#waits.endAll();
  }

  /** Whether any limit applies to the user. */
  covers(user: string): boolean {
    const { User: users } = this.#allowances;
    return this.isActive && (users.has(user) || (users.has(DEFAULT_NAME) && !this.#isSuper(user)));
  }

  /** Undefined if no rate applies. A lite topic counts as its parent. */
  meter(direction: Direction, user: string | undefined, topic: string): Meter | undefined {
    if (!this.isActive || user === COUNTED_ELSEWHERE) return undefined;
    const accounts: Account[] = [];
    if (user !== undefined) this.#addAccounts(accounts, direction, "User", user);
    if (this.#allowances.Topic.size > 0) {
      this.#addAccounts(accounts, direction, "Topic", parseLiteQueue(topic)?.parent ?? topic);
    }
    return accounts.length === 0 ? undefined : new Meter(this.#clock, accounts);
  }

  /**
   * Calls `resume` after `waitMs`, or as soon as a quota changes or the server stops.
   * @param connection see `RateWaits.add`
   * @returns a function that calls `resume` at once
   */
  delay({ tightest }: Meter, waitMs: number, resume: () => void, connection?: Waiter): () => void {
    tightest.waitingCount++;
    tightest.delayed++;
    return this.#waits.add(waitMs, () => {
      tightest.waitingCount--;
      resume();
    }, connection);
  }

  /** Whether the user has this limit. */
  limits(user: string | undefined, holding: Holding): user is string {
    return this.isActive && !!user && this.#allowanceOf("User", user, holding) !== undefined;
  }

  /** Whether the user may hold `more`. What it has is never taken away. */
  hasRoom(user: string | undefined, holding: Holding, more = 1): boolean {
    if (more <= 0 || !this.limits(user, holding)) return true;
    return (this.#held.get(holding)!.get(user) ?? 0) + more <=
      this.#allowanceOf("User", user, holding)!.amount;
  }

  /** Like `hasRoom`, and counts a rejection. @param code the response code; SYSTEM_BUSY by default */
  refusal(user: string | undefined, holding: Holding, more = 1, code?: number): QuotaExceeded | undefined {
    if (this.hasRoom(user, holding, more)) return undefined;
    return this.#allowanceOf("User", user!, holding)!.reject(user!, code);
  }

  /** Counts what a user takes or, with a negative `change`, gives back. */
  hold(user: string | undefined, holding: Holding, change: number): void {
    if (user && change !== 0) addTo(this.#held.get(holding)!, user, change);
  }

  /** Counts a connection once for each user that it has, until it closes. @returns the refusal instead */
  connect(user: string, connection: ClosableConnection): QuotaExceeded | undefined {
    const users = this.#connected.get(connection);
    if (users?.includes(user)) return undefined;
    const refusal = this.refusal(user, "connections");
    if (refusal !== undefined) return refusal;
    this.#connected.set(connection, [...users ?? [], user]);
    const byUser = this.#held.get("connections")!;
    addTo(byUser, user, 1);
    // A connection can outlive a change of role, and must not keep the former broker in memory.
    connection.onClose(addTo.bind(undefined, byUser, user, -1));
    return undefined;
  }

  *uses(): Generator<QuotaUse> {
    for (const { type, name } of this.#table.quotas) {
      for (const allowance of Object.values(this.#allowances[type].get(name) ?? {})) {
        const { limit: quota, amount: limit, delayed, rejected } = allowance;
        const used = isRate(quota) ? allowance.used : this.#heldBy(name, quota);
        yield { type, name, quota, limit, used, delayed, rejected };
      }
    }
  }

  /** Undefined for a default, whose users can be too many to visit. */
  #heldBy(user: string, holding: Holding): number | undefined {
    return user === DEFAULT_NAME ? undefined : this.#held.get(holding)!.get(user) ?? 0;
  }

  #addAccounts(accounts: Account[], direction: Direction, type: QuotaType, name: string): void {
    const [messageRate, byteRate] = RATES_OF[direction];
    const messages = this.#allowanceOf(type, name, messageRate);
    if (messages !== undefined) accounts.push({ allowance: messages, name, countsBytes: false });
    const bytes = this.#allowanceOf(type, name, byteRate);
    if (bytes !== undefined) accounts.push({ allowance: bytes, name, countsBytes: true });
  }

  #allowanceOf(type: QuotaType, name: string, limit: Limit): Allowance | undefined {
    const byName = this.#allowances[type];
    const own = byName.get(name)?.[limit];
    if (own !== undefined) return own;
    const byDefault = byName.get(DEFAULT_NAME)?.[limit];
    if (byDefault === undefined) return undefined;
    const isExempt = type === "User" ? this.#isSuper(name) : isInternalTopic(name) || isCopyTopic(name);
    return isExempt ? undefined : byDefault;
  }
}

function addTo(byUser: Map<string, number>, user: string, change: number): void {
  const count = (byUser.get(user) ?? 0) + change;
  if (count === 0) byUser.delete(user);
  else byUser.set(user, count);
}

function noAllowances(): Record<QuotaType, Map<string, Allowances>> {
  return { User: new Map(), Topic: new Map() };
}

function versionOf({ quotas, isEdited }: QuotaTable): string {
  const rows = quotas.map(({ type, name, limits }) => JSON.stringify([type, name, limits])).sort();
  return hash("sha256", `${isEdited}${rows}`, "base64");
}
