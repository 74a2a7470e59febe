// SPDX-License-Identifier: Apache-2.0
import {
  chmodSync,
  chownSync,
  closeSync,
  copyFileSync,
  fsyncSync,
  mkdirSync,
  openSync,
  renameSync,
  rmSync,
  type Stats,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname } from "node:path";
import { flushDriveCache } from "../runtime/drive_cache.ts";

/**
 * Atomically replaces a small file: writes a temporary file, syncs it, renames it and syncs the directory,
 * which is created if missing. Durable on return. Owner and mode are preserved.
 * @param backup where to keep the old content, if there was any
 * @throws the errors of `node:fs`; the file is then unchanged
 */
export function replaceFile(path: string, content: Uint8Array | string, backup?: string): void {
  replace(path, content, 0o666, backup);
}

/** Like `replaceFile`, but only the owner can read a file that it creates. */
export function replaceSecretFile(path: string, content: Uint8Array | string): void {
  replace(path, content, 0o600);
}

function replace(path: string, content: Uint8Array | string, newMode: number, backup?: string): void {
  const directory = dirname(path);
  mkdirSync(directory, { recursive: true });
  const neighbour = `${path}.tmp`;
  const before = statSync(path, { throwIfNoEntry: false });
  try {
    writeSynced(neighbour, content, before, newMode);
    if (backup !== undefined && before !== undefined && before.size > 0) copyFileSync(path, backup);
    renameSync(neighbour, path);
  } catch (error) {
    rmSync(neighbour, { force: true });
    throw error;
  }
  syncDirectory(directory);
}

function writeSynced(
  path: string,
  content: Uint8Array | string,
  before: Stats | undefined,
  newMode: number,
): void {
  const file = openSync(path, "w", before === undefined ? newMode : 0o600);
  try {
    writeFileSync(file, content);
    if (before !== undefined) keepAccess(path, before);
    fsyncSync(file);
    flushDriveCache(file);
  } finally {
    closeSync(file);
  }
}

function keepAccess(path: string, { uid, gid, mode }: Stats): void {
  for (const keep of [() => chownSync(path, uid, gid), () => chmodSync(path, mode & 0o777)]) {
    try {
      keep();
    } catch {
      // Only root may change the owner, and some file systems support neither call.
    }
  }
}

function syncDirectory(directory: string): void {
  const handle = openSync(directory, "r");
  try {
    fsyncSync(handle);
    flushDriveCache(handle);
  } finally {
    closeSync(handle);
  }
}
