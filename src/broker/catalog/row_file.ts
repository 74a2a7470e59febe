// SPDX-License-Identifier: Apache-2.0
/** Keeps the catalog's rows in `config/catalog.json`, plus a journal if there are many. */
import { type Row, type RowChanges, type Rows, RowTree } from "../../catalog/rows.ts";
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import { asText, asTextMap, storedTable } from "../../protocol/bodies/json_fields.ts";
import { JournaledFile, type TablePlace } from "../state/journaled_file.ts";
import type { TableFormat } from "../state/table_changes.ts";

export const CATALOG_FORMAT: TableFormat<Row> = {
  name: "catalog",
  rows: "rows",
  fromJson: (object) => ({
    table: new Map(Array.from(asTextMap(storedTable(object, "rows")), ([key, text]) => [key, { key, text }])),
    dataVersion: DataVersion.fromJson(object.dataVersion),
  }),
  nameOf: ({ key }) => key,
  rowToJson: (row) => row,
  rowFromJson: ({ key, text }) => ({ key: asText(key, ""), text: asText(text, "") }),
};

export class RowFile implements Rows {
  readonly tree = new RowTree();
  readonly #place: TablePlace;
  readonly #file: JournaledFile<Row>;
  #dataVersion: DataVersion;

  /** @throws ConfigFileError */
  constructor(place: TablePlace) {
    this.#place = place;
    this.#file = new JournaledFile(place, CATALOG_FORMAT, {
      rowCount: () => this.tree.size,
      dataVersion: () => this.#dataVersion,
      toJson: () => ({
        dataVersion: this.#dataVersion.toJson(),
        rows: [...this.tree.values()].values().map(({ key, text }) => [key, text]),
      }),
    });
    const loaded = this.#file.load();
    for (const row of loaded?.table.values() ?? []) this.tree.set(row);
    this.#dataVersion = loaded?.dataVersion ?? DataVersion.initial(place.clock.nowMs());
  }

  change(changes: RowChanges): void {
    if (changes.size === 0) return;
    const from = this.#dataVersion;
    const before = new Map(Array.from(changes.keys(), (key) => [key, this.tree.get(key)?.text]));
    this.#use(changes);
    this.#dataVersion = from.next(this.#place.clock.nowMs());
    try {
      const keys = [...changes.keys()];
      const changed = keys.flatMap((key) => this.tree.get(key) ?? []);
      this.#file.saveChange({ from, changed, gone: keys.filter((key) => changes.get(key) === undefined) });
    } catch (error) {
      this.#use(before);
      this.#dataVersion = from;
      throw error;
    }
  }

  close(): Promise<void> {
    return this.#file.close();
  }

  #use(changes: RowChanges): void {
    for (const [key, text] of changes) {
      if (text === undefined) this.tree.delete(key);
      else this.tree.set({ key, text });
    }
  }
}
