// SPDX-License-Identifier: Apache-2.0
import { dirname } from "node:path";
import type { Files } from "./files.ts";

interface Names {
  add(name: string): void;
}

/**
 * Creates a directory and its parents.
 * @param changed collects the directories with new entries, outermost first, even on failure. They must be
 * synced too: syncing a file does not make its path durable
 */
export function makeDirectory(files: Files, path: string, changed: Names): void {
  const parent = dirname(path);
  if (files.stat(path) !== undefined || parent === path) return;
  makeDirectory(files, parent, changed);
  changed.add(parent);
  files.makeDirectory(path);
}

/** Adds each parent to `changed` again afterwards, because a concurrent sync may have removed it. */
export async function makeDirectoryAsync(files: Files, path: string, changed: Names): Promise<void> {
  const parent = dirname(path);
  if (files.stat(path) !== undefined || parent === path) return;
  await makeDirectoryAsync(files, parent, changed);
  changed.add(parent);
  await files.makeDirectoryAsync(path);
  changed.add(parent);
}

/** Creates a directory with its parents; durable on return. */
export function makeDurableDirectory(files: Files, path: string): void {
  const changed = new Set<string>();
  try {
    makeDirectory(files, path, changed);
  } finally {
    for (const directory of changed) files.syncDirectory(directory);
  }
}
