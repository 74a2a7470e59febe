// SPDX-License-Identifier: Apache-2.0
/**
 * Copies the master's topics and groups. After one whole copy, an rmq master sends only the rows that have changed
 * since, there or on this slave. Other masters send the whole table whenever its version differs.
 */
import type { DataVersion } from "../../../protocol/bodies/data_version.ts";
import type { GroupTable } from "../../../protocol/bodies/subscription_group.ts";
import type { Changes, MasterApi, TopicTable, Tracking } from "../../../requests/master_api.ts";
import { Groups } from "../../groups/groups.ts";
import type { ConsumerOffsets } from "../../offsets/consumer_offsets.ts";
import type { RecentChanges } from "../../state/recent_changes.ts";
import type { DeletedTopics } from "../../topics/deleted_topics.ts";
import type { Topics } from "../../topics/topics.ts";
import { EmptyMasterError } from "./peer_error.ts";

/** Their names must fit in a request's header. */
const MAX_OWN_CHANGES = 100;

export interface DefinitionTables {
  topics: Topics;
  groups: Groups;
  offsets: Pick<ConsumerOffsets, "removeTopic">;
  deletedTopics: Pick<DeletedTopics, "adopt" | "forgetMessages" | "ends" | "flush">;
  /** An elected master has not lost its tables; what only this slave has was never confirmed. */
  trustsMaster?: boolean;
  /** This member has deleted the queues of these topics, but an election has undone the deletion. */
  restoreQueues?: (topics: readonly string[]) => void;
}

/** What the copy of a table must know of this slave's, and how it reads the master's. */
interface CopiedTable<Table> {
  readonly what: string;
  readonly own: { readonly recentChanges: RecentChanges; readonly dataVersion: DataVersion };
  /** The slave's rows that somebody has defined. */
  definedNames(): string[];
  rowsOf(table: Table): ReadonlyMap<string, unknown>;
  /** Reads the changes, or without them the version. */
  readSome(master: MasterApi, changes: Changes | undefined): Promise<Table>;
  readAll(master: MasterApi): Promise<Table>;
  /** Whether the answer of `readSome` calls for the whole table, whatever its version. */
  needsAll?(some: Table): boolean;
  adopt(table: Table, changedNames: readonly string[] | undefined): void;
}

/** Copies one table, and remembers how far it has come. */
class TableCopy<Table extends Tracking & { readonly dataVersion: DataVersion }> {
  readonly #table: CopiedTable<Table>;
  readonly #trustsMaster: boolean;
  #cursor: string | undefined;
  /** The count of the slave's own changes at the last copy. */
  #ownCount = 0;

  constructor(table: CopiedTable<Table>, trustsMaster = false) {
    this.#table = table;
    this.#trustsMaster = trustsMaster;
  }

  /** @returns the answer of `readSome`, and that of `readAll` if it was needed */
  async run(master: MasterApi): Promise<{ some: Table; all: Table | undefined }> {
    const { own, readSome, readAll, needsAll, adopt } = this.#table;
    const ownCount = own.recentChanges.count;
    const some = await readSome(master, this.#changes());
    const { changedNames, changeCursor, dataVersion } = some;
    const isOutdated = changedNames === undefined && !dataVersion.equals(own.dataVersion);
    const all = isOutdated || needsAll?.(some) ? await readAll(master) : undefined;
    if (all !== undefined) {
      if (!this.#trustsMaster) this.#requireDeletions(all);
      adopt(all, undefined);
    } else if (changedNames !== undefined) adopt(some, changedNames);
    else return { some, all };
    // A whole table is read later, so the next copy may repeat some of its changes.
    this.#cursor = changeCursor;
    this.#ownCount = ownCount;
    return { some, all };
  }

  /** Undefined if the table must be compared as a whole. */
  #changes(): Changes | undefined {
    const ownChanges = this.#table.own.recentChanges.since(this.#ownCount);
    if (this.#cursor === undefined || ownChanges === undefined || ownChanges.length > MAX_OWN_CHANGES) {
      return undefined;
    }
    return { cursor: this.#cursor, ownChanges };
  }

  /**
   * If the master has none of the slave's rows, its version must account for their deletion: each deletion
   * increments it, whereas a lost table restarts at 0.
   * @throws EmptyMasterError
   */
  #requireDeletions(all: Table): void {
    const { what, own, definedNames, rowsOf } = this.#table;
    const names = definedNames();
    if (names.length === 0 || names.some((name) => rowsOf(all).has(name))) return;
    if (all.dataVersion.counter < own.dataVersion.counter + names.length) throw new EmptyMasterError(what);
  }
}

export function topicCopier(tables: DefinitionTables): (master: MasterApi) => Promise<void> {
  const { topics, offsets, deletedTopics, trustsMaster, restoreQueues } = tables;
  let deletionCursor: string | undefined;
  const copy = new TableCopy<TopicTable>({
    what: "topics",
    own: topics,
    definedNames: () => [...topics.table.keys()].filter((topic) => !topics.isSystemTopic(topic)),
    rowsOf: (table) => table.topics,
    readSome: (master, changes) => master.someTopics(changes, deletionCursor),
    readAll: (master) => master.topics(),
    needsAll: ({ staticTopics }) => staticTopics?.dataVersion.equals(topics.mappings.dataVersion) === false,
    adopt(table, changedNames) {
      if (changedNames === undefined) topics.mappings.adopt(table.staticTopics);
      for (const gone of topics.adopt(table.topics, table.dataVersion, changedNames)) {
        offsets.removeTopic(gone);
      }
    },
  }, trustsMaster);
  return async (master) => {
    const { some, all } = await copy.run(master);
    const latest = all ?? some;
    if (latest.deletionCursor === undefined || latest.deletionCursor !== deletionCursor) {
      const undone = restoreQueues && await undoneDeletions(tables, latest, master);
      if (undone?.length) restoreQueues!(undone);
      deletedTopics.adopt(latest.deleted);
      deletionCursor = some.deletionCursor;
    }
    // After a crash, only the saved deletion shows that queues may have to be restored.
    if (restoreQueues !== undefined) await deletedTopics.flush();
    await deletedTopics.forgetMessages();
  };
}

/** The master's topics whose last deletion here it does not know. It forgets those before the start of its log. */
async function undoneDeletions(
  { topics, deletedTopics }: DefinitionTables,
  { deleted }: TopicTable,
  master: MasterApi,
): Promise<string[]> {
  if (deleted === undefined) return [];
  const unknown = [...deletedTopics.ends].filter(([topic, end]) =>
    topics.table.has(topic) && (deleted.get(topic) ?? 0) < end
  );
  if (unknown.length === 0) return [];
  const { minOffset } = await master.log();
  return unknown.filter(([, end]) => end > minOffset).map(([topic]) => topic);
}

export function groupCopier(
  { groups, trustsMaster }: DefinitionTables,
): (master: MasterApi) => Promise<void> {
  const copy = new TableCopy<GroupTable & Tracking>({
    what: "groups",
    own: groups,
    definedNames: () => [...groups.table.groups.keys()].filter((group) => !Groups.isBuiltIn(group)),
    rowsOf: (table) => table.groups,
    readSome: (master, changes) => master.someGroups(changes),
    readAll: (master) => master.groups(),
    adopt: (table, changedNames) => groups.adopt(table, changedNames),
  }, trustsMaster);
  return async (master) => void await copy.run(master);
}
