// SPDX-License-Identifier: Apache-2.0
/** Opens a broker's copy of the catalog, and keeps it equal among the members of a set. */
import { Buffer } from "node:buffer";
import { dirname, join } from "node:path";
import { getLogger } from "@logtape/logtape";
import type { Admission } from "../../access/admission.ts";
import type { Quotas } from "../../access/quotas/quotas.ts";
import type { Users } from "../../access/users/users.ts";
import { messageOf } from "../../base/message_of.ts";
import { includes, isSameStamp, stampOf } from "../../catalog/history.ts";
import { partsAt, type StateAnswer } from "../../catalog/questions.ts";
import { Replica, STATE_FILE } from "../../catalog/replica.ts";
import { type Ask, isUnsupported, sealedAsk } from "../../catalog/sealed.ts";
import type { QuotaTable } from "../../protocol/bodies/quotas.ts";
import type { MasterApi } from "../../requests/master_api.ts";
import { OwnFiles, ownPath } from "../../store/files/own_files.ts";
import type { BrokerContext } from "../context.ts";
import type { Groups } from "../groups/groups.ts";
import type { CopyStep } from "../state/copy_step.ts";
import type { Topics } from "../topics/topics.ts";
import { RowFile } from "./row_file.ts";
import { SetTables } from "./set_tables.ts";

const logger = getLogger(["rmq", "catalog"]);

export interface SetCopyParts {
  readonly topics: Topics;
  readonly groups: Groups;
  readonly users: Users;
  readonly quotas: Quotas;
  readonly admission: Admission;
  /** How a slave copies users and quotas without a catalog. */
  readonly accessCopySteps: readonly CopyStep[];
  replaceQuotas(table: QuotaTable): void;
  /** See `AccessLease.renew`. */
  renewLease(askedMs: number): void;
}

export class SetReplica {
  readonly rows: RowFile;
  readonly tables: SetTables;
  readonly replica: Replica;
  /** Takes the place of `accessCopySteps`. */
  readonly copyStep: CopyStep = {
    what: "catalog",
    kind: "table",
    isRequired: true,
    copy: (master) => this.#copyFrom(master),
  };
  readonly #context: BrokerContext;
  readonly #parts: SetCopyParts;
  /** The stamp on disk says nothing about tables that were restored or half copied. */
  #hasCompared = false;

  /** @param kept outlives a change of role @throws Error if a file is unreadable */
  constructor(context: BrokerContext, parts: SetCopyParts, kept?: { isCatalogCurrent?: boolean }) {
    this.#context = context;
    this.#parts = parts;
    const { files, directory, settings, onStop } = context;
    const { topics, groups, users, quotas, replaceQuotas } = parts;
    this.rows = new RowFile(context);
    onStop(() => this.rows.close());
    this.tables = new SetTables(settings().brokerName, topics, groups, this.rows.tree);
    const path = join(directory, STATE_FILE);
    this.replica = new Replica({
      file: {
        path,
        read: () => files.stat(path) && files.read(path),
        write: (bytes) => files.replace(path, bytes),
      },
      secret: this.secret,
      users,
      broker: {
        rows: this.rows,
        quotas,
        replaceQuotas,
        hasDefinitions: () => quotas.table.isEdited || this.tables.hasDefinitions(),
      },
    });
    this.replica.isCurrent = kept?.isCatalogCurrent ?? false;
    onStop(() => {
      if (kept !== undefined) kept.isCatalogCurrent = this.replica.isCurrent;
    });
    this.#noticeRestore();
    parts.admission.catalog = this.replica;
  }

  /** The password of the broker's own user. */
  get secret(): string {
    return this.#context.settings().innerCredentials!.secretKey;
  }

  get state(): StateAnswer {
    const { state: { isMember, history, frozen }, isCurrent, isApart } = this.replica;
    return { isMember, history, frozen, isCurrent, isApart };
  }

  /** Gives a classic master with a new disk the copy of its slave. Never rejects. */
  async restore(slave: MasterApi, address: string): Promise<void> {
    if (this.replica.state.history !== undefined) return;
    try {
      const ask = this.#askerOf(slave);
      const state = await stateAt(ask);
      if (state?.history === undefined) return;
      await this.replica.copy(partsAt(ask));
      this.replica.save({ history: state.history, frozen: state.frozen });
    } catch (error) {
      logger.warn("can't fetch the catalog from slave {address}: {problem}", {
        address,
        problem: messageOf(error),
      });
    }
  }

  /**
   * Lets a slave whose master is down serve consumers, by the home's users.
   * Rejects with ResponseError or RemotingIoError.
   */
  async copyUsersOfHome(home: Ask): Promise<void> {
    const { isMember, isCurrent, frozen, history } = await home<StateAnswer>({ kind: "state" });
    if (!isMember || !isCurrent || frozen !== undefined || this.replica.isCurrent) return;
    await this.replica.noteLostChanges(history, partsAt(home));
    await this.replica.copyUsers(partsAt(home));
    this.#hasCompared = false;
    this.replica.isCurrent = true;
  }

  /** A restored store has users that may have been deleted since. At the home, no follower may be there to tell. */
  #noticeRestore(): void {
    const { files, settings } = this.#context;
    const { storeDirectory, brokerName, catalogSet } = settings();
    const path = ownPath(storeDirectory, OwnFiles.restored);
    const restoredAt = files.stat(path) && Buffer.from(files.read(path)).toString();
    const { state } = this.replica;
    if (restoredAt === undefined || restoredAt === state.restoredAt) return;
    const isHome = brokerName === catalogSet;
    // A set that has run without a catalog since its restore has tables of its own again.
    const isJustRestored = files.stat(justRestoredPath(storeDirectory)) !== undefined;
    this.replica.save({
      restoredAt,
      frozen: isHome && state.isMember ? "its home was restored from a backup" : state.frozen,
      predatesCatalog: isJustRestored && !isHome && !state.isMember || undefined,
    });
  }

  #askerOf(member: MasterApi): Ask {
    return sealedAsk((code, fields, body) => member.body(code, fields, body), this.secret);
  }

  async #copyFrom(master: MasterApi): Promise<void> {
    const { replica } = this;
    const askedMs = this.#context.clock.monotonicMs();
    const ask = this.#askerOf(master);
    const state = await stateAt(ask);
    if (state === undefined || state.isApart) {
      replica.stayApart();
      for (const step of this.#parts.accessCopySteps) await step.copy(master);
      return;
    }
    const { isMember, history, frozen, isCurrent } = state;
    const isKnown = this.#hasCompared && history !== undefined &&
      isSameStamp(stampOf(history), replica.stamp);
    // A master that has just returned, or was restored, may lack changes that this slave has.
    const isBehind = (replica.isCurrent && !isCurrent) ||
      (frozen !== undefined && replica.stamp !== undefined && !includes(history, replica.stamp));
    if (isMember && !isKnown && !isBehind) {
      await replica.noteLostChanges(history, partsAt(ask));
      await replica.copy(partsAt(ask));
      replica.set({ history });
      this.#hasCompared = true;
    }
    replica.save({ frozen });
    replica.isCurrent ||= isCurrent;
    this.#parts.renewLease(askedMs);
  }
}

/** Call at every start, with or without a catalog, once a `SetReplica` has had its chance to notice a restore. */
export function noteStartSinceRestore({ files, settings }: BrokerContext): void {
  const path = justRestoredPath(settings().storeDirectory);
  if (files.stat(path) === undefined) return;
  files.remove(path);
  files.syncDirectory(dirname(path));
}

function justRestoredPath(storeDirectory: string): string {
  return ownPath(storeDirectory, OwnFiles.justRestored);
}

/** Undefined for a member that does not know the request. */
function stateAt(ask: Ask): Promise<StateAnswer | undefined> {
  return ask<StateAnswer>({ kind: "state" }).catch((error) => {
    if (isUnsupported(error)) return undefined;
    throw error;
  });
}
