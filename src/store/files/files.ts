// SPDX-License-Identifier: Apache-2.0
/**
 * All disk access of the store and the broker's `config` folder, so that tests can inject faults.
 *
 * Errors are those of `node:fs` (`code` ENOENT, ENOSPC, EIO, …). Synchronous calls are meant for the page
 * cache. Nothing is durable unless a method says so.
 */
export interface Files {
  /** Whether paths are real and visible to other processes. */
  readonly isOnDisk: boolean;
  /** Names in a directory (no order); empty if the directory is missing. */
  list(directory: string): string[];
  /** Undefined if the path does not exist. */
  stat(path: string): FileStat | undefined;
  /** Creates a directory with its parents; durable after `syncDirectory` of each parent. */
  makeDirectory(path: string): void;
  makeDirectoryAsync(path: string): Promise<void>;
  /** Opens a file for reading and writing. @throws ENOENT */
  open(path: string): StoreFile;
  /** Creates a sparse file of `sizeBytes` zeros and opens it; its name is durable after `syncDirectory`. @throws EEXIST */
  create(path: string, sizeBytes: number): StoreFile;
  /** Like `create`, but leaves the file closed. A failure may leave a shorter file. @throws EEXIST */
  createAsync(path: string, sizeBytes: number): Promise<void>;
  /** Whole content of a small file. @throws ENOENT */
  read(path: string): Uint8Array;
  /** Replaces a small file atomically; durable on return. Keeps the old content at `backup`, if given. */
  replace(path: string, content: Uint8Array, backup?: string): void;
  /** Like `replace`, by renaming `file`, whose content must be durable. */
  replaceBy(path: string, file: string, backup?: string): void;
  rename(from: string, to: string): void;
  /** Sets the time from which a log file's retention counts. */
  setModified(path: string, modifiedMs: number): void;
  /** Ignores a missing file. */
  remove(path: string): void;
  /** For large files, whose cached pages take long to free. */
  removeAsync(path: string): Promise<void>;
  /** Ignores a missing or non-empty directory. */
  removeDirectory(path: string): void;
  /** Makes the names in a directory durable. */
  syncDirectory(directory: string): void;
  /** Covers the names present at the time of the call. @throws ENOENT */
  syncDirectoryAsync(directory: string): Promise<void>;
  /** Syncs the whole file system of `path`, which may be slow. False if unsupported. @throws I/O errors */
  syncFileSystem(path: string): Promise<boolean>;
  /** Space on the file system of `path`. `usableBytes` excludes reserved blocks. */
  space(path: string): { totalBytes: number; freeBytes: number; usableBytes: number };
}

export interface FileStat {
  kind: "file" | "directory";
  sizeBytes: number;
  modifiedMs: number;
}

/** An open file of fixed or given size. */
export interface StoreFile {
  readonly path: string;
  sizeBytes(): number;
  /** Reads into `target` from `position`; returns how many bytes there were (fewer only at the end of the file). */
  readAt(target: Uint8Array, position: number): number;
  /** Reads data that may not be in the page cache. */
  readAtAsync(target: Uint8Array, position: number): Promise<number>;
  /** Like `readAt`, but stops at the first byte that is not known to be in the page cache, or at an error. */
  readCachedAt?(target: Uint8Array, position: number): number;
  /** Writes all of `source` or throws; on throw any part of it may have been written. */
  writeAt(source: Uint8Array, position: number): void;
  /** Cuts or extends (with zeros) to a size. */
  truncate(sizeBytes: number): void;
  /** Makes earlier writes durable. After a failure their state is unknown, even if a later sync succeeds. */
  sync(): Promise<void>;
  /** Blocking `sync`. */
  syncNow(): void;
  /** Closes; reads and syncs in flight fail or finish. */
  close(): void;
}

/** Whether the disk is full or a quota is exceeded. */
export function isSpaceError(error: unknown): boolean {
  const code = (error as { code?: unknown } | null | undefined)?.code;
  return code === "ENOSPC" || code === "EDQUOT";
}

/** Whether an open failed for lack of descriptors. Nothing was changed, so a retry is safe. */
export function lacksDescriptors(error: unknown): boolean {
  const code = (error as { code?: unknown } | null | undefined)?.code;
  return code === "EMFILE" || code === "ENFILE";
}

/** Error codes for an unreadable sector or a checksum mismatch. */
const MEDIUM_CODES: readonly unknown[] = ["EIO", "EREMOTEIO", "ENODATA", "EBADMSG", "EUCLEAN"];

/** Whether an error concerns one region of a file rather than a transient state of the process. */
export function isMediumError(error: unknown): boolean {
  return MEDIUM_CODES.includes((error as { code?: unknown } | null | undefined)?.code);
}

/** How full the disk of a directory is, rounded up and without reserved blocks; undefined if unknown. */
export function usedPercent(files: Pick<Files, "space">, directory: string): number | undefined {
  try {
    const { totalBytes, usableBytes, freeBytes } = files.space(directory);
    const usedBytes = totalBytes - freeBytes;
    const reachableBytes = usedBytes + usableBytes;
    return reachableBytes > 0 ? Math.ceil(usedBytes * 100 / reachableBytes) : 0;
  } catch {
    return undefined;
  }
}
