// SPDX-License-Identifier: Apache-2.0
/** One server's copy of the catalog: its tables, their stamp, and whether clients may rely on them. */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import type { CatalogCondition } from "../access/admission.ts";
import { copyUsers, type UserSource } from "../access/users/copy.ts";
import { copyOf } from "../access/users/copy_parts.ts";
import type { UsersFile } from "../access/users/user_log.ts";
import type { Users } from "../access/users/users.ts";
import { messageOf } from "../base/message_of.ts";
import type { CatalogStatus, LostChanges, Stamp } from "../protocol/bodies/catalog.ts";
import { type QuotaTable, quotaTableFromJson } from "../protocol/bodies/quotas.ts";
import type { Fields } from "../protocol/header.ts";
import type { Json } from "../protocol/java_json.ts";
import { orRefuse } from "../protocol/response_error.ts";
import { type History, includesChanges, isSameStamp, stampOf, supersedes } from "./history.ts";
import { lostQuotaChanges, lostRowChanges, lostUserChanges } from "./lost_changes.ts";
import {
  fetchRowChanges,
  partOfRows,
  type RowChanges,
  type Rows,
  type RowsAnswer,
  type RowsPart,
} from "./rows.ts";

const logger = getLogger(["rmq", "catalog"]);

export const STATE_FILE = "catalog_state.json";
/** The state file is rewritten with each change. The log has all lost changes. */
const MAX_LISTED_CHANGES = 200;

/** The content of `STATE_FILE`. */
export interface CatalogState {
  /** Set before the first copy, so that a half-made copy is not taken for tables of the server's own. */
  readonly isMember: boolean;
  /** Saved after the tables that it describes. */
  readonly history?: History | undefined;
  /** Why the home's catalog can't be trusted. */
  readonly frozen?: string | undefined;
  /** The last restore of this store that has been noticed. Members do not copy it. */
  readonly restoredAt?: string | undefined;
  /** The store comes from a backup without a catalog. Its tables count only if the home has none either. */
  readonly predatesCatalog?: boolean | undefined;
  /** What the copy with `stamp` gave up for a recovery that it had missed. Kept until an operator has seen it. */
  readonly lost?: LostChanges & { readonly stamp: Stamp } | undefined;
}

/** The tables that only brokers have. */
export interface BrokerTables {
  readonly rows: Rows;
  readonly quotas: { readonly version: string; readonly table: QuotaTable };
  /** Durable on return. */
  replaceQuotas(table: QuotaTable): void;
  /** Whether somebody has defined a quota, topic or group here. */
  hasDefinitions(): boolean;
}

export interface ReplicaOptions {
  readonly file: Pick<UsersFile, "path" | "read" | "write">;
  /** The password of the server's own user. */
  readonly secret: string;
  readonly users: Users;
  readonly broker?: BrokerTables;
}

/** A piece of the tables. */
export type Part =
  | { readonly table: "users"; readonly fields: Fields }
  | { readonly table: "quotas"; readonly knownVersion: string }
  | { readonly table: "rows" } & RowsPart;

export interface PartAnswer extends RowsAnswer {
  readonly users?: string;
  readonly quotas?: unknown;
}

export type AskPart = (part: Part) => Promise<PartAnswer>;

export class Replica implements CatalogCondition {
  /** Whether the tables have been those of the home at some time since the process started. */
  isCurrent = false;
  /** Why the last attempt to copy has failed. */
  problem: string | undefined;
  readonly #options: ReplicaOptions;
  #state: CatalogState;
  #isSaved = true;
  #isApart: boolean;

  /** @throws Error if the file is unreadable */
  constructor(options: ReplicaOptions) {
    this.#options = options;
    const { file } = options;
    try {
      const content = file.read();
      this.#state = content === undefined ? { isMember: false } : JSON.parse(Buffer.from(content).toString());
    } catch (cause) {
      throw new Error(`${file.path} can't be read: ${messageOf(cause)}`, { cause });
    }
    this.#isApart = this.hasOwnTables;
  }

  get state(): CatalogState {
    return this.#state;
  }

  get stamp(): Stamp | undefined {
    return this.#state.history && stampOf(this.#state.history);
  }

  /** Whether the server has definitions that come from no catalog, and that a copy would overwrite. */
  get hasOwnTables(): boolean {
    const { users, broker } = this.#options;
    return !this.#isBound && (users.isEdited || (broker?.hasDefinitions() ?? false));
  }

  /** Whether the server works as if it had no `catalogSet`. */
  get isApart(): boolean {
    return this.#isApart && !this.#isBound && this.#state.frozen === undefined;
  }

  get #isBound(): boolean {
    return this.#state.isMember || this.#state.predatesCatalog === true;
  }

  /** For a server that has learned that there is no catalog yet, or that it has tables of its own. @throws ResponseError */
  stayApart(): void {
    if (this.#state.predatesCatalog) this.save({ predatesCatalog: undefined });
    this.#isApart = true;
  }

  get obstacle(): string | undefined {
    const { frozen } = this.#state;
    if (frozen !== undefined) return `the catalog is frozen, because ${frozen}; run rmq catalog adopt`;
    if (this.isCurrent || this.isApart) return undefined;
    return "this server has not copied the catalog since it started; see rmq catalog status";
  }

  status(isForSuperUser: boolean): Omit<CatalogStatus, "home" | "follower" | "closedTopics"> {
    const { frozen, history, lost } = this.#state;
    const unfrozen = this.isApart ? "apart" : this.isCurrent ? "current" : "waiting";
    return {
      state: frozen === undefined ? unfrozen : "frozen",
      stamp: this.stamp,
      catalogId: history?.id,
      recoveredAtMs: history?.recoveredAtMs,
      lost: lost && { count: lost.count, changes: isForSuperUser ? lost.changes : [] },
      problem: frozen ?? this.problem,
    };
  }

  /** Takes effect at once, and is durable after `save`. */
  set(change: Partial<CatalogState>): void {
    const state = { ...this.#state, ...change };
    this.#isSaved &&= JSON.stringify(state) === JSON.stringify(this.#state);
    this.#state = state;
  }

  /** @throws ResponseError if the write fails */
  save(change: Partial<CatalogState> = {}): void {
    this.set(change);
    if (this.#isSaved) return;
    orRefuse(() => this.#options.file.write(Buffer.from(JSON.stringify(this.#state))));
    this.#isSaved = true;
  }

  /** Logs a problem once. @param error undefined after a success */
  noteProblem(error: unknown): void {
    const problem = error === undefined ? undefined : messageOf(error);
    if (problem === this.problem) return;
    if (problem === undefined) logger.info("this server follows the catalog");
    else logger.warn("this server does not follow the catalog: {problem}", { problem });
    this.problem = problem;
  }

  /** @param secret the password of the server that asks */
  partOf(part: Part, secret: string): PartAnswer {
    const { users, broker } = this.#options;
    if (part.table === "users") return { users: Buffer.from(copyOf(users, part.fields, secret)).toString() };
    if (part.table === "rows") return partOfRows(broker!.rows.tree, part);
    return part.knownVersion === broker!.quotas.version ? {} : { quotas: broker!.quotas.table };
  }

  /** Makes the tables those of the source. The caller then saves the stamp. @returns the rows that have changed */
  async copy(ask: AskPart): Promise<RowChanges> {
    const { broker } = this.#options;
    // A server that joins has served clients by its tables until now, and goes on.
    this.isCurrent ||= this.isApart && this.hasOwnTables;
    this.save({ isMember: true, predatesCatalog: undefined });
    await this.copyUsers(ask);
    if (broker === undefined) return new Map();
    const quotas = await otherQuotas(broker, ask);
    if (quotas !== undefined) broker.replaceQuotas(quotas);
    const changes = await otherRows(broker, ask);
    broker.rows.change(changes);
    return changes;
  }

  async copyUsers(ask: AskPart): Promise<void> {
    const { users, secret } = this.#options;
    await copyUsers(users, userSourceOf(ask), secret);
  }

  /** Describes what a copy from the source would undo. @param offered the source's history, if it has one */
  async changesLostTo(offered: History | undefined, ask: AskPart): Promise<string[]> {
    const { users, broker, secret } = this.#options;
    const { history } = this.#state;
    if (history === undefined || includesChanges(offered, history)) return [];
    const ofUsers = await lostUserChanges(users, userSourceOf(ask), secret);
    if (broker === undefined) return ofUsers;
    const quotas = await otherQuotas(broker, ask);
    return ofUsers.concat(
      quotas === undefined ? [] : lostQuotaChanges(broker.quotas.table, quotas),
      lostRowChanges(broker.rows.tree, await otherRows(broker, ask)),
    );
  }

  /** Call before a copy. If that comes from a recovery which this server has missed, records what it undoes. */
  async noteLostChanges(offered: History | undefined, ask: AskPart): Promise<void> {
    const { state: { history }, stamp } = this;
    if (stamp === undefined || !supersedes(offered, history)) return;
    const changes = await this.changesLostTo(offered, ask);
    const { lost } = this.#state;
    // The first record is the complete one: an interrupted copy has undone some changes already.
    if (changes.length === 0 || isSameStamp(stamp, lost?.stamp)) return;
    for (const change of changes) {
      logger.warn("a recovery of the catalog has lost a change that this server had: {change}", { change });
    }
    const count = changes.length + (lost?.count ?? 0);
    this.save({ lost: { ...summaryOf(changes.concat(lost?.changes ?? [])), count, stamp } });
  }
}

export function summaryOf(changes: readonly string[]): LostChanges {
  return { count: changes.length, changes: changes.slice(0, MAX_LISTED_CHANGES) };
}

function userSourceOf(ask: AskPart): UserSource {
  return { body: async (_, fields) => Buffer.from((await ask({ table: "users", fields })).users!) };
}

/** The source's quotas, unless they are equal. */
async function otherQuotas({ quotas: own }: BrokerTables, ask: AskPart): Promise<QuotaTable | undefined> {
  const { quotas } = await ask({ table: "quotas", knownVersion: own.version });
  return quotas === undefined ? undefined : quotaTableFromJson(quotas as Json);
}

function otherRows({ rows }: BrokerTables, ask: AskPart): Promise<RowChanges> {
  return fetchRowChanges(rows.tree, (part) => ask({ table: "rows", ...part }));
}
