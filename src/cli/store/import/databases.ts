// SPDX-License-Identifier: Apache-2.0
/** Finds Apache's databases in a store. */
import { join } from "node:path";
import { RocksDb } from "../../../base/rocksdb/mod.ts";
import { unpackLz4Block } from "../../../protocol/lz4_frame.ts";
import { importablePaths } from "../../../store/checkpoint/store_contents.ts";
import type { Files } from "../../../store/files/files.ts";

/** The databases, by path relative to the store. */
export type Databases = ReadonlyMap<string, RocksDb>;

/** Opens the databases that stop a broker from starting. @throws Error if one is damaged */
export function openDatabases(files: Files, directory: string): Databases {
  return new Map(
    importablePaths(files, directory).map((
      path,
    ) => [path, new RocksDb(join(directory, path), unpackLz4Block)]),
  );
}

/** The paths to move away. The database in `consumequeue` shares its directory with the queues' folders. */
export function pathsOf(files: Files, directory: string, databases: Databases): string[] {
  return [...databases.keys()].flatMap((path) =>
    path !== "consumequeue" ? [path] : files.list(join(directory, path)).map((name) => join(path, name))
      .filter((file) => files.stat(join(directory, file))?.kind === "file")
  );
}
