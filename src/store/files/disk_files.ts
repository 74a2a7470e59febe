// SPDX-License-Identifier: Apache-2.0
import {
  close,
  closeSync,
  copyFileSync,
  existsSync,
  fdatasync,
  fdatasyncSync,
  fstatSync,
  fsync,
  fsyncSync,
  ftruncate,
  ftruncateSync,
  mkdir,
  mkdirSync,
  open,
  openSync,
  read,
  readdirSync,
  readFileSync,
  readSync,
  renameSync,
  rmdirSync,
  statfsSync,
  statSync,
  unlink,
  unlinkSync,
  utimesSync,
  writeSync,
} from "node:fs";
import { dirname } from "node:path";
import { promisify } from "node:util";
import { type CachedRead, loadCachedRead } from "../../base/runtime/cached_read.ts";
import { flushDriveCache } from "../../base/runtime/drive_cache.ts";
import { syncFileSystem } from "../../base/runtime/sync_file_system.ts";
import type { Files, FileStat, StoreFile } from "./files.ts";

const mkdirAsync = promisify(mkdir);
const openAsync = promisify(open);
const ftruncateAsync = promisify(ftruncate);
const unlinkAsync = promisify(unlink);

/** The disk, through `node:fs`. */
export const diskFiles: Files = {
  isOnDisk: true,

  list(directory) {
    return ifPresent(() => readdirSync(directory), "ENOENT", "ENOTDIR") ?? [];
  },

  stat(path): FileStat | undefined {
    const stat = ifPresent(() => statSync(path), "ENOENT", "ENOTDIR");
    if (stat === undefined) return undefined;
    return {
      kind: stat.isDirectory() ? "directory" : "file",
      sizeBytes: stat.size,
      modifiedMs: stat.mtimeMs,
    };
  },

  makeDirectory(path) {
    mkdirSync(path, { recursive: true });
  },

  async makeDirectoryAsync(path) {
    await mkdirAsync(path, { recursive: true });
  },

  open(path) {
    return new DiskFile(path, openSync(path, "r+"));
  },

  create(path, sizeBytes) {
    const fd = openSync(path, "wx+");
    try {
      ftruncateSync(fd, sizeBytes);
    } catch (error) {
      closeSync(fd);
      unlinkSync(path);
      throw error;
    }
    return new DiskFile(path, fd);
  },

  async createAsync(path, sizeBytes) {
    const fd = await openAsync(path, "wx");
    try {
      await ftruncateAsync(fd, sizeBytes);
    } finally {
      close(fd, () => {});
    }
  },

  read: (path) => readFileSync(path),

  replace(path, content, backup) {
    const temporary = `${path}.tmp`;
    const fd = openSync(temporary, "w");
    try {
      writeAll(fd, content, 0);
      fsyncSync(fd);
      flushDriveCache(fd);
    } finally {
      closeSync(fd);
    }
    this.replaceBy(path, temporary, backup);
  },

  setModified(path, modifiedMs) {
    utimesSync(path, new Date(modifiedMs), new Date(modifiedMs));
  },

  replaceBy(path, file, backup) {
    if (backup !== undefined && existsSync(path)) copyFileSync(path, backup);
    renameSync(file, path);
    this.syncDirectory(dirname(path));
  },

  rename: renameSync,

  remove(path) {
    ifPresent(() => unlinkSync(path), "ENOENT");
  },

  async removeAsync(path) {
    try {
      await unlinkAsync(path);
    } catch (error) {
      if ((error as { code?: string }).code !== "ENOENT") throw error;
    }
  },

  removeDirectory(path) {
    ifPresent(() => rmdirSync(path), "ENOENT", "ENOTEMPTY");
  },

  syncDirectory(directory) {
    const fd = openSync(directory, "r");
    try {
      fsyncSync(fd);
      flushDriveCache(fd);
    } finally {
      closeSync(fd);
    }
  },

  async syncDirectoryAsync(directory) {
    const fd = openSync(directory, "r");
    try {
      await new Promise<void>((resolve, reject) => fsync(fd, (error) => error ? reject(error) : resolve()));
      flushDriveCache(fd);
    } finally {
      closeSync(fd);
    }
  },

  syncFileSystem,

  space(path) {
    const { bsize, blocks, bfree, bavail } = statfsSync(path);
    return { totalBytes: blocks * bsize, freeBytes: bfree * bsize, usableBytes: bavail * bsize };
  },
};

/** Loaded by the first read that could use it. */
let cachedRead: CachedRead | undefined;
let cachedReadLoad: Promise<unknown> | undefined;

/**
 * Descriptors are reused after close, so a late call could hit another file. A closed file therefore rejects
 * calls, and its descriptor is closed only after calls in flight have finished.
 */
class DiskFile implements StoreFile {
  readonly path: string;
  #descriptor: number;
  /** Syncs and reads in flight. */
  #busy = 0;
  #isClosed = false;

  constructor(path: string, fd: number) {
    this.path = path;
    this.#descriptor = fd;
  }

  get #fd(): number {
    if (this.#isClosed) throw new Error(`${this.path} is closed`);
    return this.#descriptor;
  }

  sizeBytes(): number {
    return fstatSync(this.#fd).size;
  }

  readAt(target: Uint8Array, position: number): number {
    let done = 0;
    while (done < target.length) {
      const bytes = readSync(this.#fd, target, done, target.length - done, position + done);
      if (bytes === 0) break;
      done += bytes;
    }
    return done;
  }

  async readAtAsync(target: Uint8Array, position: number): Promise<number> {
    let done = 0;
    while (done < target.length) {
      const bytes = await this.#held<number>((settle) =>
        read(this.#descriptor, target, done, target.length - done, position + done, settle)
      );
      if (bytes === 0) break;
      done += bytes;
    }
    return done;
  }

  readCachedAt(target: Uint8Array, position: number): number {
    cachedReadLoad ??= loadCachedRead().then((read) => {
      cachedRead = read;
    });
    return cachedRead?.(this.#fd, target, position) ?? 0;
  }

  writeAt(source: Uint8Array, position: number): void {
    writeAll(this.#fd, source, position);
  }

  truncate(sizeBytes: number): void {
    ftruncateSync(this.#fd, sizeBytes);
  }

  async sync(): Promise<void> {
    await this.#held<void>((settle) =>
      fdatasync(this.#descriptor, (error) => {
        if (!error) flushDriveCache(this.#descriptor);
        settle(error);
      })
    );
  }

  syncNow(): void {
    fdatasyncSync(this.#fd);
    flushDriveCache(this.#fd);
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    if (this.#busy === 0) closeSync(this.#descriptor);
  }

  /** Keeps the descriptor open during an asynchronous call. */
  async #held<T>(call: (settle: (error: Error | null, value?: T) => void) => void): Promise<T> {
    if (this.#isClosed) throw new Error(`${this.path} is closed`);
    this.#busy++;
    try {
      return await new Promise<T>((resolve, reject) =>
        call((error, value) => error ? reject(error) : resolve(value!))
      );
    } finally {
      this.#busy--;
      if (this.#isClosed && this.#busy === 0) close(this.#descriptor, () => {});
    }
  }
}

function writeAll(fd: number, source: Uint8Array, position: number): void {
  let done = 0;
  while (done < source.length) {
    const bytes = writeSync(fd, source, done, source.length - done, position + done);
    if (bytes === 0) throw new Error("write returned 0 bytes without an error");
    done += bytes;
  }
}

/** Undefined if the call fails with one of `codes`. */
function ifPresent<T>(call: () => T, ...codes: string[]): T | undefined {
  try {
    return call();
  } catch (error) {
    if (codes.includes((error as { code?: string }).code ?? "")) return undefined;
    throw error;
  }
}
