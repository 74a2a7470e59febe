// SPDX-License-Identifier: Apache-2.0
/**
 * Swaps in the index built by `rmq store verify --repair`. If the process dies between the two renames, the
 * next start finishes the swap; otherwise it would begin with an empty index. (For queues, see
 * `RebuildNote`.)
 */
import { Buffer } from "node:buffer";
import { dirname, join } from "node:path";
import { writeLong } from "../../protocol/message/record.ts";
import { CHECKPOINT_AT, CHECKPOINT_FILE_BYTES } from "../files/checkpoint_format.ts";
import type { Files, StoreFile } from "../files/files.ts";
import { allLogDirectories, type LogPlaces } from "../files/log_directories.ts";
import { makeDurableDirectory } from "../files/make_directory.ts";
import { decodeHeader, HEADER_BYTES } from "./index_format.ts";

/** Holds a repair's rebuilt (`new`) and replaced (`old`) files. Apache ignores it. */
export const REPAIR_DIRECTORY = "rmq-repair";

export interface IndexPlaces extends LogPlaces {
  readonly files: Files;
  readonly storeDirectory: string;
}

/**
 * Installs the index from `new`, which must be complete and durable. Durable on return. @throws I/O errors
 */
export function exchangeIndex(places: IndexPlaces): void {
  const { files, storeDirectory } = places;
  const index = join(storeDirectory, "index");
  if (files.stat(index) !== undefined) {
    move(files, index, join(storeDirectory, REPAIR_DIRECTORY, "old", "index"));
  }
  placeIndex(places);
}

/** Finishes an interrupted exchange. Durable on return. @throws I/O errors */
export function finishExchange(places: IndexPlaces): void {
  const { files, storeDirectory } = places;
  const isThere = (...path: string[]) => files.stat(join(storeDirectory, ...path)) !== undefined;
  if (isThere("index")) return;
  // The new index is known to be complete only if the old one was moved away.
  if (isThere(REPAIR_DIRECTORY, "old", "index") && isThere(REPAIR_DIRECTORY, "new", "index")) {
    placeIndex(places);
  }
}

function placeIndex(places: IndexPlaces): void {
  const { files, storeDirectory } = places;
  const built = join(storeDirectory, REPAIR_DIRECTORY, "new", "index");
  // A log without keys produces no index.
  if (files.stat(built) === undefined) return;
  const last = files.list(built).sort().at(-1);
  if (last !== undefined) {
    // Crash recovery removes index files that are newer than the checkpoint.
    for (
      const path of allLogDirectories(places).flatMap((log) => files.list(log).map((name) => join(log, name)))
    ) {
      if (files.stat(path)?.kind === "file") withFile(files, path, (file) => file.syncNow());
    }
    const header = Buffer.alloc(HEADER_BYTES);
    withFile(files, join(built, last), (file) => file.readAt(header, 0));
    writeIndexTimestamp(files, storeDirectory, decodeHeader(header).endTimestampMs);
  }
  move(files, built, join(storeDirectory, "index"));
}

/** Says that the index is durable up to a store time. Durable on return. */
function writeIndexTimestamp(files: Files, directory: string, timestampMs: number): void {
  const path = join(directory, "checkpoint");
  if (files.stat(path) === undefined) files.create(path, CHECKPOINT_FILE_BYTES).close();
  const bytes = Buffer.alloc(8);
  writeLong(bytes, timestampMs, 0);
  withFile(files, path, (file) => {
    file.writeAt(bytes, CHECKPOINT_AT.indexMsgTimestampMs);
    file.syncNow();
  });
  files.syncDirectory(directory);
}

function withFile(files: Files, path: string, work: (file: StoreFile) => void): void {
  const file = files.open(path);
  try {
    work(file);
  } finally {
    file.close();
  }
}

/** Durable on return. */
export function move(files: Files, from: string, to: string): void {
  makeDurableDirectory(files, dirname(to));
  files.rename(from, to);
  files.syncDirectory(dirname(to));
  files.syncDirectory(dirname(from));
}
