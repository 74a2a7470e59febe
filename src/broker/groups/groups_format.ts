// SPDX-License-Identifier: Apache-2.0
/** The rows of `config/subscriptionGroup.json`, as its journal stores them. */
import { isObject, storedTable } from "../../protocol/bodies/json_fields.ts";
import {
  type GroupConfig,
  groupConfigFromJson,
  groupConfigToJson,
  type GroupTable,
  groupTableFromJson,
} from "../../protocol/bodies/subscription_group.ts";
import type { TableFormat } from "../state/table_changes.ts";

/** Everything stored under a group's name. A topic can be forbidden to a group that does not exist yet. */
export interface GroupRow {
  readonly name: string;
  readonly config: GroupConfig | undefined;
  /** Topic to `FORBIDDEN_…` bits. */
  readonly forbidden: ReadonlyMap<string, number> | undefined;
}

export const GROUPS_FORMAT: TableFormat<GroupRow> = {
  name: "subscriptionGroup",
  rows: "groups",
  fromJson(object) {
    storedTable(object, "subscriptionGroupTable");
    const table = groupTableFromJson(object);
    return { table: rowsOf(table), dataVersion: table.dataVersion };
  },
  nameOf: (row) => row.name,
  rowToJson: ({ name, config, forbidden }) => ({
    name,
    config: config && groupConfigToJson(config),
    forbidden,
  }),
  rowFromJson: ({ name, config, forbidden }) => ({
    name: name as string,
    config: isObject(config) ? groupConfigFromJson(config) : undefined,
    forbidden: isObject(forbidden) ? new Map(Object.entries(forbidden) as [string, number][]) : undefined,
  }),
};

function rowsOf({ groups, forbidden }: GroupTable): Map<string, GroupRow> {
  const rows = new Map<string, GroupRow>();
  for (const name of [...groups.keys(), ...forbidden.keys()]) {
    rows.set(name, { name, config: groups.get(name), forbidden: forbidden.get(name) });
  }
  return rows;
}

export function isEmptyRow({ config, forbidden }: GroupRow): boolean {
  return config === undefined && forbidden === undefined;
}
