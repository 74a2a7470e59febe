// SPDX-License-Identifier: Apache-2.0
import { closeSync, openSync, readSync } from "node:fs";
import { diskFiles } from "../files/disk_files.ts";
import type { Files } from "../files/files.ts";

/** Read-only disk access, safe while a broker runs. */
export interface StoreReader extends Pick<Files, "list" | "stat" | "read"> {
  /** Returns the bytes read before the end of the file or a bad sector. @throws EIO only if there are none */
  readAt(path: string, target: Uint8Array, position: number): number;
  /** Closes open files; the reader remains usable. */
  close(): void;
}

/** Whether a file is missing: a running broker deletes expired files and deleted topics. */
export function isGone(error: unknown): boolean {
  return (error as { code?: unknown }).code === "ENOENT";
}

/** Descriptors kept open: a store may have more queue files than a process may have descriptors. */
const MAX_OPEN = 200;

/** The disk, opened for reading only. */
export function diskReader(): StoreReader {
  /** The open files in order of last use. */
  const open = new Map<string, number>();

  function descriptor(path: string): number {
    const known = open.get(path);
    if (known !== undefined) {
      open.delete(path);
      open.set(path, known);
      return known;
    }
    const opened = openSync(path, "r");
    open.set(path, opened);
    if (open.size > MAX_OPEN) {
      const [[oldest, stale]] = open;
      open.delete(oldest);
      closeSync(stale);
    }
    return opened;
  }

  return {
    list: (directory) => diskFiles.list(directory),
    stat: (path) => diskFiles.stat(path),
    read: (path) => diskFiles.read(path),
    readAt(path, target, position) {
      const from = descriptor(path);
      let done = 0;
      while (done < target.length) {
        const bytes = readSome(from, target, done, position + done);
        if (bytes === 0) break;
        done += bytes;
      }
      return done;
    },
    close() {
      for (const stale of open.values()) closeSync(stale);
      open.clear();
    },
  };
}

function readSome(descriptor: number, target: Uint8Array, done: number, position: number): number {
  try {
    return readSync(descriptor, target, done, target.length - done, position);
  } catch (error) {
    if (done > 0 && (error as { code?: unknown }).code === "EIO") return 0;
    throw error;
  }
}
