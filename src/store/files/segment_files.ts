// SPDX-License-Identifier: Apache-2.0
import { join } from "node:path";
import { getLogger } from "@logtape/logtape";
import { brokenInvariant } from "../../base/invariant.ts";
import { SmallSet } from "../../base/collections/small_set.ts";
import { StoreCorruptError } from "../types.ts";
import { eraseBadPages } from "./bad_pages.ts";
import { type Files, isMediumError, type StoreFile } from "./files.ts";
import { findSegmentFiles, type FoundFile, SEGMENT_NAME } from "./find_segments.ts";
import { makeDirectory, makeDirectoryAsync } from "./make_directory.ts";
import type { OpenFiles } from "./open_files.ts";
import { UnsyncedNames } from "./unsynced_names.ts";

const logger = getLogger(["rmq", "store"]);

export { SEGMENT_NAME };
const REWRITE_BYTES = 4 << 20;

export interface SegmentFilesOptions {
  directory: string;
  fileBytes: number;
  files: Files;
  open: OpenFiles;
  /** After an unclean stop: directories whose names (of these files, or above them) may not be durable yet. */
  unsyncedDirectories?: readonly string[] | undefined;
  /**
   * Keeps files open from a write to the sync after it. Once a file is closed, the system may forget that
   * writing its pages back has failed, and a later sync would not report it.
   */
  keepsUnsyncedOpen?: boolean;
  /** Set for entries of this size that can be rebuilt: a bad sector is erased, and the read or write repeated. */
  erasableEntryBytes?: number | undefined;
  /** Set if the files are in several directories, which must exist. */
  spread?: SegmentSpread | undefined;
}

/**
 * Disks make their changes durable independently. So a file is created or removed only when the previous
 * such change is durable; otherwise a power failure could leave a hole in the sequence.
 */
export interface SegmentSpread {
  readonly directories: readonly string[];
  /** The directory for a new file. */
  choose(fileNumber: number): string;
}

/** Readers of a backlog ask for one path thousands of times. */
let lastPath = { home: "", startOffset: -1, path: "" };

/**
 * A byte sequence kept in files of one size, each named by the offset of its first byte (20 digits), as
 * Apache keeps CommitLog and ConsumeQueue. The files are consecutive: `minOffset` to `endOffset` without a
 * hole. [RMQ MappedFileQueue]
 */
export class SegmentFiles {
  readonly directory: string;
  readonly fileBytes: number;
  /** Hears of each read that fails, and may throw another error instead. */
  onReadError: ((error: unknown, offset: number, bytes: number) => void) | undefined;
  #files: Files;
  #open: OpenFiles;
  readonly #erasableEntryBytes: number | undefined;
  /** Start of the first file; files follow at every `fileBytes`. */
  #startOffset = 0;
  #count = 0;
  /** Undefined while all names are durable, to save memory with many queues. */
  #names: UnsyncedNames | undefined;
  /** How often all files were removed. */
  #generation = 0;
  /** Files pinned until their next sync, by start offset. */
  readonly #kept: Map<number, string> | undefined;
  /** `homes` has the directory of each file, by start offset. */
  readonly #spread: (SegmentSpread & { homes: Map<number, string> }) | undefined;

  private constructor(options: SegmentFilesOptions) {
    this.#spread = options.spread && { ...options.spread, homes: new Map() };
    this.directory = options.directory;
    this.#names = options.unsyncedDirectories &&
      new UnsyncedNames(options.files, options.unsyncedDirectories);
    this.#kept = options.keepsUnsyncedOpen ? new Map() : undefined;
    this.fileBytes = options.fileBytes;
    this.#files = options.files;
    this.#open = options.open;
    this.#erasableEntryBytes = options.erasableEntryBytes;
  }

  /**
   * Loads the file list. After a crash, extends a short last file and removes empty trailing files.
   * @throws StoreCorruptError if a file does not fit the sequence
   */
  static load(options: SegmentFilesOptions): SegmentFiles {
    const segments = new SegmentFiles(options);
    segments.#load();
    return segments;
  }

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  /** Start of the first file; 0 without files. */
  get minOffset(): number {
    return this.#startOffset;
  }

  /** End of the last file; equals `minOffset` without files. */
  get endOffset(): number {
    return this.#startOffset + this.#count * this.fileBytes;
  }

  get isSpread(): boolean {
    return this.#spread !== undefined;
  }

  get fileCount(): number {
    return this.#count;
  }

  startOf(offset: number): number {
    return offset - (offset % this.fileBytes);
  }

  /** From `offset` to the end of the file that holds it, or will hold it. */
  bytesToFileEnd(offset: number): number {
    return this.fileBytes - offset % this.fileBytes;
  }

  path(startOffset: number): string {
    const kept = this.#kept?.get(startOffset);
    if (kept !== undefined) return kept;
    const home = this.#homeOf(startOffset);
    if (lastPath.home !== home || lastPath.startOffset !== startOffset) {
      lastPath = { home, startOffset, path: segmentPath(home, startOffset) };
    }
    return lastPath.path;
  }

  #homeOf(startOffset: number): string {
    return this.#spread?.homes.get(startOffset) ?? this.directory;
  }

  has(offset: number): boolean {
    return offset >= this.#startOffset && offset < this.endOffset;
  }

  /**
   * Creates the file for `offset`, which must be the next one unless there are none. Durable after `sync`.
   */
  add(offset: number): void {
    const start = this.startOf(offset);
    if (this.#count > 0 && start !== this.endOffset) {
      throw new Error(`${this.directory}: the next file starts at ${this.endOffset}, not at ${start}`);
    }
    if (this.#count === 0) makeDirectory(this.#files, this.directory, this.#changed);
    if (this.#spread !== undefined) {
      this.#names?.syncNow();
      this.#spread.homes.set(start, this.#spread.choose(start / this.fileBytes));
    }
    this.#open.create(this.path(start), this.fileBytes);
    this.#take(start);
  }

  /** Asynchronous `add`. Yields to a concurrent `add`, and cleans up if the files are removed meanwhile. */
  async addAhead(offset: number): Promise<void> {
    const start = this.startOf(offset);
    if (!this.#isNext(start) || this.#spread !== undefined) return;
    const generation = this.#generation;
    const isWanted = () => generation === this.#generation && this.#isNext(start);
    try {
      if (this.#count === 0) {
        await makeDirectoryAsync(this.#files, this.directory, this.#changed);
      }
      if (isWanted() && await this.#open.createAhead(this.path(start), this.fileBytes, isWanted)) {
        this.#take(start);
      }
    } finally {
      if (this.#count === 0 && generation !== this.#generation) await this.#removeDirectories();
    }
  }

  /**
   * Removes an unneeded directory. Remaining parents are synced, since later users assume they are durable.
   */
  async #removeDirectories(): Promise<void> {
    this.#files.removeDirectory(this.directory);
    await this.syncNamesAsync();
  }

  #isNext(start: number): boolean {
    return this.#count === 0 || start === this.endOffset;
  }

  /** Adds a created file to the sequence. */
  #take(start: number): void {
    this.#changed.add(this.#homeOf(start));
    if (this.#count === 0) this.#startOffset = start;
    this.#count++;
  }

  /** Removes all files, durably, and creates one that holds `offset`. */
  restartAt(offset: number): void {
    this.#generation++;
    const hadFiles = this.#count > 0;
    while (this.#count > 0) this.#removeLast();
    // Otherwise a power failure could restore the old files, leaving a gap before the new one.
    if (hadFiles) this.#files.syncDirectory(this.directory);
    this.add(offset);
  }

  /** The file that holds `offset`. Valid until another file is opened. */
  file(offset: number): StoreFile {
    return this.#open.get(this.path(this.startOf(offset)));
  }

  /** Writes bytes that lie within one file. */
  write(source: Uint8Array, offset: number): void {
    const start = this.startOf(offset);
    if (offset + source.length > start + this.fileBytes) {
      brokenInvariant(`${source.length} bytes at offset ${offset} cross the end of ${this.path(start)}`);
    }
    if (this.#kept !== undefined && !this.#kept.has(start)) {
      const path = this.path(start);
      this.#kept.set(start, path);
      this.#open.pin(path);
    }
    try {
      this.file(offset).writeAt(source, offset - start);
    } catch (error) {
      if (!this.#erase(error, offset, source.length)) throw error;
      this.file(offset).writeAt(source, offset - start);
    }
  }

  /** @returns whether the call that has failed with `error` may succeed now */
  #erase(error: unknown, offset: number, bytes: number): boolean {
    if (this.#erasableEntryBytes === undefined || !isMediumError(error)) return false;
    // This fails if the device is gone, whose page cache would still take the zeros.
    this.#files.syncDirectory(this.directory);
    return eraseBadPages(this.file(offset), offset % this.fileBytes, bytes, this.#erasableEntryBytes);
  }

  /** Replaces damaged bytes within one file, without postponing the file's expiry. Durable after `sync`. */
  overwrite(source: Uint8Array, offset: number): void {
    const path = this.path(this.startOf(offset));
    const stat = this.has(offset) ? this.#files.stat(path) : undefined;
    if (stat === undefined) throw new Error(`${path} has been deleted`);
    if (stat.sizeBytes < this.fileBytes) this.file(offset).truncate(this.fileBytes);
    this.write(source, offset);
    this.#files.setModified(path, stat.modifiedMs);
  }

  /** Writes across files, creating them as needed. Adds their start offsets to `unsynced`. */
  writeOn(source: Uint8Array, offset: number, unsynced: SmallSet<number>): void {
    for (let from = 0; from < source.length;) {
      const at = offset + from;
      if (!this.has(at)) this.add(at);
      const bytes = Math.min(source.length - from, this.bytesToFileEnd(at));
      this.write(source.subarray(from, from + bytes), at);
      unsynced.add(this.startOf(at));
      from += bytes;
    }
  }

  /** Syncs the files with these start offsets and removes them from the set. Skips deleted files. */
  async syncAll(unsynced: SmallSet<number>): Promise<void> {
    for (const start of [...unsynced]) {
      unsynced.delete(start);
      try {
        if (this.has(start)) await this.sync(start);
      } catch (error) {
        unsynced.add(start);
        throw error;
      }
    }
  }

  /** Reads bytes that lie within one file. @returns how many there were */
  read(target: Uint8Array, offset: number): number {
    if (!this.has(offset)) return 0;
    try {
      return this.file(offset).readAt(target, offset % this.fileBytes);
    } catch (error) {
      if (this.#erase(error, offset, target.length)) {
        return this.file(offset).readAt(target, offset % this.fileBytes);
      }
      this.onReadError?.(error, offset, target.length);
      throw error;
    }
  }

  /** Like `read`, but only as far as the page cache is known to have the bytes. */
  readCached(target: Uint8Array, offset: number): number {
    if (!this.has(offset)) return 0;
    return this.file(offset).readCachedAt?.(target, offset % this.fileBytes) ?? 0;
  }

  async readAsync(target: Uint8Array, offset: number): Promise<number> {
    try {
      return await this.probe(target, offset);
    } catch (error) {
      this.onReadError?.(error, offset, target.length);
      throw error;
    }
  }

  /** Like `readAsync`, without `onReadError`. */
  async probe(target: Uint8Array, offset: number): Promise<number> {
    if (!this.has(offset)) return 0;
    return await this.#open.readAsync(this.path(this.startOf(offset)), target, offset % this.fileBytes);
  }

  /** Makes the data of the file that holds `offset` durable, and its name. */
  async sync(offset: number): Promise<void> {
    const start = this.startOf(offset);
    const path = this.path(start);
    // Later writes need another sync, and pin the file again.
    const wasKept = this.#kept?.delete(start);
    try {
      await this.#open.sync(path);
    } finally {
      if (wasKept) this.#open.unpin(path);
    }
    await this.syncNamesAsync();
  }

  /** Rewrites a range. After a failed sync the kernel marks pages clean; only a new write makes it retry. */
  rewrite(offset: number, endOffset: number): void {
    const block = new Uint8Array(Math.min(REWRITE_BYTES, this.fileBytes));
    for (let at = offset; at < endOffset;) {
      const wanted = Math.min(block.length, endOffset - at, this.bytesToFileEnd(at));
      const bytes = block.subarray(0, this.read(block.subarray(0, wanted), at));
      this.write(bytes, at);
      at += wanted;
    }
  }

  /** Syncs from `offset` on, blocking and in order, so that no file is durable before its predecessor. */
  syncFrom(offset: number): void {
    for (let start = this.startOf(offset); this.has(start); start += this.fileBytes) {
      this.file(start).syncNow();
    }
    this.#names?.syncNow();
    this.#forgetSynced();
  }

  /** Makes file creations and deletions durable. @throws I/O errors */
  async syncNamesAsync(): Promise<void> {
    await this.#names?.sync();
    this.#forgetSynced();
  }

  #forgetSynced(): void {
    if (this.#names?.isEmpty) this.#names = undefined;
  }

  /** Collects changed directories; stays valid if a concurrent sync resets `#names`. */
  get #changed(): { add(directory: string): void } {
    return {
      add: (directory) => {
        this.#names ??= new UnsyncedNames(this.#files);
        this.#names.add(directory);
      },
    };
  }

  /**
   * Truncates at `offset` (at least `minOffset`): removes later files and zeroes the rest of its file, so
   * stale data cannot reappear after a sync. The first file always stays, since its name records the offset.
   */
  cut(offset: number): void {
    const count = this.#count;
    while (this.#count > 1 && this.endOffset - this.fileBytes >= offset) this.#removeLast();
    if (this.#count < count) {
      // Also leave it to the next sync: if this one fails, a retried cut removes nothing and skips it.
      this.#changed.add(this.directory);
      // A power failure must not leave a short file with other files after it.
      this.#files.syncDirectory(this.directory);
    }
    if (!this.has(offset)) return;
    const file = this.file(offset);
    file.truncate(offset % this.fileBytes);
    file.truncate(this.fileBytes);
  }

  /** Removes the first file; durable once the directory is synced. */
  removeFirst(): void {
    if (this.#spread !== undefined) this.#names?.syncNow();
    const path = this.path(this.#startOffset);
    this.#open.close(path);
    this.#files.remove(path);
    this.#changed.add(this.#homeOf(this.#startOffset));
    this.#spread?.homes.delete(this.#startOffset);
    this.#passFirst();
  }

  /** Drops the first file at once and restores it if removal fails. One call at a time. @throws I/O errors */
  async removeFirstAsync(): Promise<void> {
    if (this.#spread !== undefined) await this.syncNamesAsync();
    const start = this.#startOffset;
    const path = this.path(start);
    this.#open.close(path);
    this.#passFirst();
    try {
      await this.#files.removeAsync(path);
    } catch (error) {
      this.#startOffset -= this.fileBytes;
      this.#count++;
      throw error;
    }
    this.#changed.add(this.#homeOf(start));
    this.#spread?.homes.delete(start);
  }

  #passFirst(): void {
    this.#kept?.delete(this.#startOffset);
    this.#startOffset += this.fileBytes;
    this.#count--;
  }

  /** Whether the first file was deleted externally. If the last is missing too, the disk may be unmounted. */
  get lacksFirst(): boolean {
    return this.#count > 1 && this.#files.stat(this.path(this.#startOffset)) === undefined &&
      this.#files.stat(this.#homeOf(this.#startOffset)) !== undefined &&
      this.#files.stat(this.path(this.endOffset - this.fileBytes)) !== undefined;
  }

  /** 0 if the first file was deleted externally; undefined if the disk may be unmounted. */
  firstModifiedMs(): number | undefined {
    return this.#files.stat(this.path(this.#startOffset))?.modifiedMs ?? (this.lacksFirst ? 0 : undefined);
  }

  closeFiles(): void {
    for (let start = this.#startOffset; start < this.endOffset; start += this.fileBytes) {
      this.#open.close(this.path(start));
    }
  }

  /** Removes all files and the directory. */
  removeAll(): void {
    this.#generation++;
    while (this.#count > 0) this.#removeLast();
    this.#startOffset = 0;
    this.#files.removeDirectory(this.directory);
  }

  #removeLast(): void {
    const start = this.endOffset - this.fileBytes;
    this.#open.close(this.path(start));
    this.#files.remove(this.path(start));
    this.#kept?.delete(start);
    this.#count--;
    if (this.#spread === undefined) return;
    this.#changed.add(this.#homeOf(start));
    this.#spread.homes.delete(start);
    this.#names!.syncNow();
  }

  #load(): void {
    const found = findSegmentFiles(this.#files, this.#spread?.directories ?? [this.directory]);
    while (found.at(-1)?.sizeBytes === 0) {
      const { directory, name } = found.pop()!;
      this.#files.remove(join(directory, name));
      // There may be no later sync, and a power failure would restore the file.
      this.#files.syncDirectory(directory);
    }
    for (const [index, file] of found.entries()) this.#adopt(file, index === found.length - 1);
  }

  #adopt({ directory, name, sizeBytes }: FoundFile, isLast: boolean): void {
    const path = join(directory, name);
    const start = Number(name);
    if (!Number.isSafeInteger(start) || start % this.fileBytes !== 0) {
      throw new StoreCorruptError(path, `its name is not a multiple of the file size ${this.fileBytes}`);
    }
    if (this.#count > 0 && start !== this.endOffset) {
      throw new StoreCorruptError(path, `the file before it ends at ${this.endOffset}; one is missing`);
    }
    if (sizeBytes > this.fileBytes || (sizeBytes < this.fileBytes && !isLast)) {
      throw new StoreCorruptError(path, `it has ${sizeBytes} bytes, not the configured ${this.fileBytes}`);
    }
    if (sizeBytes < this.fileBytes) {
      logger.warn("{path} has {sizeBytes} of {fileBytes} bytes; extended", {
        path,
        sizeBytes,
        fileBytes: this.fileBytes,
      });
      this.#open.get(path).truncate(this.fileBytes);
    }
    this.#open.take(path);
    this.#spread?.homes.set(start, directory);
    if (this.#count === 0) this.#startOffset = start;
    this.#count++;
  }
}

export function segmentPath(directory: string, startOffset: number): string {
  return join(directory, String(startOffset).padStart(20, "0"));
}

export function removeSegmentFiles(files: Files, directory: string): void {
  for (const name of files.list(directory).filter((name) => SEGMENT_NAME.test(name))) {
    if (files.stat(join(directory, name))?.kind === "file") files.remove(join(directory, name));
  }
}
