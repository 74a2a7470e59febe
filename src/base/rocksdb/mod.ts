// SPDX-License-Identifier: Apache-2.0
/**
 * Reads a RocksDB database without native code and without changing it. Checksums are verified. Merges, blob
 * files and compression other than LZ4 and ZSTD are refused by name. No process may be writing to the database.
 * Errors name the file that is missing, damaged or not supported.
 */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { messageOf } from "../message_of.ts";
import type { Change, RangeDeletion } from "./encoding.ts";
import { changesInLog } from "./log.ts";
import { familiesOf, type Family } from "./manifest.ts";
import { merge } from "./merge.ts";
import { Table, type UnpackLz4 } from "./table.ts";

export class RocksDb {
  readonly #directory: string;
  readonly #lz4: UnpackLz4 | undefined;
  readonly #families: readonly Family[];

  constructor(directory: string, lz4?: UnpackLz4) {
    this.#directory = directory;
    this.#lz4 = lz4;
    const manifest = this.#read("CURRENT", (path) => manifestName(readFileSync(path)));
    this.#families = this.#read(manifest, (path) => familiesOf(readFileSync(path)));
  }

  /** Sorted by key; empty if the family does not exist. Only the write-ahead logs are held in memory. */
  entries(familyName = "default"): Iterable<[key: Buffer, value: Buffer]> {
    const family = this.#families.find(({ name }) => name === familyName);
    if (family === undefined) return [];
    const deletions: RangeDeletion[] = [];
    const sources: Iterator<Change>[] = [this.#logged(family, deletions).values()];
    for (const number of family.tables) {
      const name = `${String(number).padStart(6, "0")}.sst`;
      const table = this.#read(name, (path) => new Table(path, this.#lz4));
      for (const deletion of table.rangeDeletions) deletions.push(deletion);
      const changes = table.changes();
      sources.push({ next: () => this.#read(name, () => changes.next()) });
    }
    return merge(sources, deletions);
  }

  /** The last change of each key in the write-ahead logs, sorted. Adds range deletions to `deletions`. */
  #logged({ id, firstLog }: Family, deletions: RangeDeletion[]): Change[] {
    const newest = new Map<string, Change>();
    for (const name of readdirSync(this.#directory)) {
      if (!/^\d+\.log$/.test(name) || Number.parseInt(name) < firstLog) continue;
      this.#read(name, (path) => {
        for (const change of changesInLog(readFileSync(path), id)) {
          if ("start" in change) deletions.push(change);
          else {
            const key = change.key.toString("latin1");
            if (change.sequence > (newest.get(key)?.sequence ?? -1n)) newest.set(key, change);
          }
        }
      });
    }
    return [...newest.keys()].sort().map((key) => newest.get(key)!);
  }

  #read<T>(name: string, parse: (path: string) => T): T {
    const path = `${this.#directory}/${name}`;
    try {
      return parse(path);
    } catch (cause) {
      throw new Error(`can't read the RocksDB file ${join(path)}: ${messageOf(cause)}`, { cause });
    }
  }
}

/** The default column family of a small database, with keys as UTF-8. */
export function readRocksDb(directory: string, lz4?: UnpackLz4): Map<string, Buffer> {
  return new Map(Array.from(new RocksDb(directory, lz4).entries(), ([key, value]) => [String(key), value]));
}

function manifestName(current: Buffer): string {
  const name = current.toString().trim();
  if (!/^MANIFEST-\d+$/.test(name)) throw new Error("it names no manifest");
  return name;
}
