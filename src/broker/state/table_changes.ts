// SPDX-License-Identifier: Apache-2.0
/** Encodes and replays the journal entries of a versioned table of named rows: topics or groups. */
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import type { JsonObject } from "../../protocol/bodies/json_fields.ts";
import { parseJsonObject, stringifyJson } from "../../protocol/java_json.ts";

export interface VersionedTable<Row> {
  readonly table: ReadonlyMap<string, Row>;
  readonly dataVersion: DataVersion;
}

export interface TableChange<Row> {
  /** The version before the change. */
  readonly from: DataVersion;
  readonly changed: readonly Row[];
  readonly gone: readonly string[];
}

export interface TableFormat<Row> {
  /** The name in `config/<name>.json` and `rmq/<name>.N.journal`. */
  readonly name: string;
  /** What the rows are called in log lines. */
  readonly rows: string;
  /** Decodes the table's file. @throws MalformedError */
  fromJson(object: JsonObject): VersionedTable<Row>;
  nameOf(row: Row): string;
  rowToJson(row: Row): unknown;
  rowFromJson(object: JsonObject): Row;
}

/** A table after journal replay. */
export interface ReplayedTable<Row> extends VersionedTable<Row> {
  /** Set if the table was changed externally: the rows that were merged into it. */
  readonly added?: readonly string[];
}

/** @param to the version after the change */
export function encodeChange<Row>(
  format: TableFormat<Row>,
  { from, changed, gone }: TableChange<Row>,
  to: DataVersion,
): string {
  return stringifyJson({
    from: from.toJson(),
    to: to.toJson(),
    changed: changed.map((row) => format.rowToJson(row)),
    gone,
  });
}

/**
 * Replays the journal. If the table's version shows an external change, only adds the missing rows.
 * @param loaded the content of the table's file, if any
 * @param entries oldest first; not empty
 */
export function replayChanges<Row>(
  format: TableFormat<Row>,
  loaded: VersionedTable<Row> | undefined,
  entries: readonly string[],
  nowMs: number,
): ReplayedTable<Row> {
  const changes = entries.map((entry) => decodeChange(format, entry));
  const version = loaded?.dataVersion;
  const next = changes.findIndex(({ from, to }) => to.equals(version) || from.equals(version));
  if (loaded !== undefined && next < 0) {
    const missing = [...applied(format, new Map(), changes)].filter(([name]) => !loaded.table.has(name));
    return {
      table: new Map([...loaded.table, ...missing]),
      dataVersion: missing.length === 0 ? loaded.dataVersion : loaded.dataVersion.next(nowMs),
      added: missing.map(([name]) => name),
    };
  }
  const table = applied(format, new Map(loaded?.table), changes.slice(Math.max(0, next)));
  return { table, dataVersion: changes.at(-1)!.to };
}

function applied<Row>(
  format: TableFormat<Row>,
  table: Map<string, Row>,
  changes: readonly TableChange<Row>[],
): Map<string, Row> {
  for (const { changed, gone } of changes) {
    for (const name of gone) table.delete(name);
    for (const row of changed) table.set(format.nameOf(row), row);
  }
  return table;
}

/** Needs no validation: the entry has passed its checksum. */
function decodeChange<Row>(format: TableFormat<Row>, entry: string): TableChange<Row> & { to: DataVersion } {
  const object = parseJsonObject(entry);
  return {
    from: DataVersion.fromJson(object.from),
    to: DataVersion.fromJson(object.to),
    changed: (object.changed as JsonObject[]).map((row) => format.rowFromJson(row)),
    gone: object.gone as string[],
  };
}
