// SPDX-License-Identifier: Apache-2.0
import { closeSync, openSync } from "node:fs";
import { release } from "node:os";
import process from "node:process";
import { loadSyncfs } from "./libc.ts";

/**
 * Syncs the whole file system of `path` with one call instead of one per file. May block for seconds.
 * @returns false if unsupported: only Linux 5.8 and later reports write errors to `syncfs`
 * @throws on a write error
 */
export async function syncFileSystem(path: string): Promise<boolean> {
  if (process.platform !== "linux" || !tellsErrors(release())) return false;
  const syncfs = await loadSyncfs().catch(() => undefined);
  if (syncfs === undefined) return false;
  const descriptor = openSync(path, "r");
  try {
    if (syncfs(descriptor) !== 0) throw new Error(`the file system of ${path} can't be synced`);
  } finally {
    closeSync(descriptor);
  }
  return true;
}

/** [Linux 5.8: vfs: track per-sb writeback errors and report them to syncfs] */
function tellsErrors(release: string): boolean {
  const [major, minor] = release.split(".").map(Number);
  return major > 5 || (major === 5 && minor >= 8);
}
