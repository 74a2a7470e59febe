// SPDX-License-Identifier: Apache-2.0
/**
 * Reads a small RocksDB database into memory, without native code and without changing it. Checksums are
 * verified. Compression, merges, range deletions and blob files are refused by name.
 */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { messageOf } from "../message_of.ts";
import type { Change } from "./encoding.ts";
import { changesInLog } from "./log.ts";
import { liveFilesOf } from "./manifest.ts";
import { changesInTable } from "./table.ts";

/**
 * The default column family, with keys as UTF-8. No process may be writing to the database.
 * @throws Error that names the file that is missing, damaged or not supported
 */
export function readRocksDb(directory: string): Map<string, Buffer> {
  const newest = new Map<string, Change>();
  const apply = (changes: Iterable<Change>) => {
    for (const change of changes) {
      const key = change.key.toString();
      if (change.sequence > (newest.get(key)?.sequence ?? -1n)) newest.set(key, change);
    }
  };
  const { tables, firstLog } = read(directory, read(directory, "CURRENT", manifestName), liveFilesOf);
  for (const number of tables) {
    read(directory, `${String(number).padStart(6, "0")}.sst`, (file) => apply(changesInTable(file)));
  }
  for (const name of readdirSync(directory)) {
    const isLive = /^\d+\.log$/.test(name) && Number.parseInt(name) >= firstLog;
    if (isLive) read(directory, name, (file) => apply(changesInLog(file)));
  }
  return new Map([...newest].flatMap(([key, { value }]) => value === undefined ? [] : [[key, value]]));
}

function manifestName(current: Buffer): string {
  const name = current.toString().trim();
  if (!/^MANIFEST-\d+$/.test(name)) throw new Error("it names no manifest");
  return name;
}

function read<T>(directory: string, name: string, parse: (file: Buffer) => T): T {
  const path = join(directory, name);
  try {
    return parse(readFileSync(path));
  } catch (cause) {
    throw new Error(`can't read the RocksDB file ${path}: ${messageOf(cause)}`, { cause });
  }
}
