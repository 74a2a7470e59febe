// SPDX-License-Identifier: Apache-2.0
/**
 * An in-memory disk with realistic faults. `kill` ends the process that uses it (written data stays);
 * `crash` cuts the power (unsynced data may be lost or torn). Both return the files for the next process.
 * The old object belongs to the dead process: its calls throw and its syncs never complete.
 */
import { dirname, join, posix } from "node:path";
import { setImmediate } from "node:timers";
import type { Files, FileStat, StoreFile } from "../../src/store/files/files.ts";
import { type Counter, MemoryDirectory, MemoryInode, type MemoryNode, PAGE_BYTES } from "./memory_disk.ts";
import type { SeededRandom } from "./seeded_random.ts";

export type Operation =
  | "open"
  | "create"
  | "read"
  | "write"
  | "truncate"
  | "sync"
  | "rename"
  | "remove"
  | "makeDirectory"
  | "syncDirectory";

/** Calls that will fail. */
export interface FaultRule {
  operation: Operation;
  code: "EIO" | "ENOSPC" | "EMFILE" | "EACCES" | "EROFS" | "EDQUOT";
  /** Only for paths that match. */
  path?: RegExp;
  /** Fails only reads that touch these bytes, like a bad sector. */
  range?: { from: number; end: number };
  /** A write of the whole `range` ends the fault, and one of a part fails, as with a page of a real disk. */
  isReplaceable?: boolean;
  /** How many calls succeed first. Default: 0. */
  skip?: number;
  /** How many calls fail. Default: 1. */
  times?: number;
  /** Bytes that a write stores before it fails. Default: 0. */
  writtenBytes?: number;
}

export interface Fault {
  /** How many calls this fault has failed. */
  readonly hits: number;
  /** Lets calls through again. */
  remove(): void;
}

/** Syncs that are blocked until the test releases them. */
export interface SyncHold {
  /** How many syncs are blocked. */
  readonly waitingCount: number;
  /** Unblocks current and future syncs. */
  release(): void;
}

export interface MemoryFilesOptions {
  /** The atomic write size, a divisor of 4096. Smaller sectors tear records in more places. */
  sectorBytes?: number;
  /** Capacity of the disk. Default: unlimited. */
  capacityBytes?: number;
  nowMs?: () => number;
  /** Event loop turns that a sync takes. Default: 1. */
  syncTurns?: () => number;
  /** Ends a sync, in place of `syncTurns`. */
  syncDelay?: (() => Promise<void>) | undefined;
}

/** State that outlives a process. */
interface Disk {
  root: MemoryDirectory;
  counter: Counter;
  /** What other programs use, besides the capacity. */
  foreignBytes?: number;
}

/** The size that `space` reports for an unlimited disk. */
const UNBOUNDED_BYTES = 2 ** 50;

/** The error of every call after a kill or a crash. */
export const PROCESS_ENDED = "the process has ended";

export class MemoryFileError extends Error {
  override name = "MemoryFileError";

  constructor(readonly code: string, operation: string, path: string) {
    super(`${code}: ${operation} '${path}'`);
  }
}

export class MemoryFiles implements Files {
  readonly isOnDisk = false;
  capacityBytes: number;
  #sectorBytes: number;
  #nowMs: () => number;
  #syncTurns: () => number;
  #syncDelay: (() => Promise<void>) | undefined;
  #disk: Disk;
  #isDead = false;
  #open = new Set<MemoryFile>();
  #faults: { rule: FaultRule; path: RegExp; skip: number; times: number; hits: number }[] = [];
  #hold: { ends: (() => void)[] } | undefined;
  #changeCount = 0;
  #diesAt = Infinity;

  constructor(options: MemoryFilesOptions = {}, disk?: Disk) {
    this.#sectorBytes = options.sectorBytes ?? 512;
    this.capacityBytes = options.capacityBytes ?? UNBOUNDED_BYTES;
    this.#nowMs = options.nowMs ?? (() => Date.now());
    this.#syncTurns = options.syncTurns ?? (() => 1);
    this.#syncDelay = options.syncDelay;
    this.#disk = disk ?? { root: new MemoryDirectory(this.#nowMs()), counter: { value: 0 } };
  }

  // Controls for tests

  /** Files that are open now; a test that ends with any has found a leak. */
  get openPaths(): string[] {
    return [...this.#open].map((file) => file.path);
  }

  /** Calls so far that change the disk or make a change durable. */
  get changeCount(): number {
    return this.#changeCount;
  }

  /** Kills the process just before this change (counted from 0). */
  dieAt(change: number): void {
    this.#diesAt = change;
  }

  get isDead(): boolean {
    return this.#isDead;
  }

  fail(rule: FaultRule): Fault {
    const fault = {
      rule,
      path: rule.path ?? /(?:)/,
      skip: rule.skip ?? 0,
      times: rule.times ?? 1,
      hits: 0,
    };
    this.#faults.push(fault);
    return {
      get hits() {
        return fault.hits;
      },
      remove: () => {
        this.#faults = this.#faults.filter((other) => other !== fault);
      },
    };
  }

  /** From now on syncs wait for the test. */
  holdSyncs(): SyncHold {
    const hold: { ends: (() => void)[] } = this.#hold = { ends: [] };
    return {
      get waitingCount() {
        return hold.ends.length;
      },
      release: () => {
        if (this.#hold === hold) this.#hold = undefined;
        for (const end of hold.ends.splice(0)) end();
      },
    };
  }

  /** Ends the process: what was written stays, durable or not. */
  kill(): MemoryFiles {
    this.#isDead = true;
    const { capacityBytes } = this;
    const options = { sectorBytes: this.#sectorBytes, nowMs: this.#nowMs, syncTurns: this.#syncTurns };
    return new MemoryFiles({ ...options, syncDelay: this.#syncDelay, capacityBytes }, this.#disk);
  }

  /** Cuts the power. `random` decides which unsynced changes survive. */
  crash(random: SeededRandom): MemoryFiles {
    this.#disk.root.crash(random, this.#disk.counter);
    return this.kill();
  }

  /** Corrupts bytes silently and durably, like a failing disk. */
  damage(path: string, position: number, bytes: Uint8Array): void {
    const inode = this.#file("damage", path);
    inode.write(bytes, position, inode.modifiedMs);
    inode.settle(inode.sequence);
  }

  /** Sets the capacity so that this share is in use, with `foreignBytes` of other programs. */
  fill(percent: number, foreignBytes: number): void {
    this.#disk.foreignBytes = foreignBytes;
    this.capacityBytes = Math.ceil((this.#usedBytes() + foreignBytes) * 100 / percent) - foreignBytes;
  }

  /** Makes the disk unlimited. */
  free(): void {
    this.capacityBytes = UNBOUNDED_BYTES;
  }

  setModified(path: string, modifiedMs: number): void {
    this.#file("touch", path).modifiedMs = modifiedMs;
  }

  // Files

  list(directory: string): string[] {
    this.#checkAlive();
    const node = this.#find(directory);
    return node?.kind === "directory" ? [...node.entries.keys()] : [];
  }

  stat(path: string): FileStat | undefined {
    this.#checkAlive();
    const node = this.#find(path);
    return node && { kind: node.kind, sizeBytes: node.sizeBytes, modifiedMs: node.modifiedMs };
  }

  makeDirectory(path: string): void {
    this.#checkAlive();
    let directory = this.#disk.root;
    for (const name of parts(path)) {
      const known = directory.entries.get(name);
      if (known?.kind === "file") throw new MemoryFileError("EEXIST", "mkdir", path);
      if (known === undefined) {
        this.#begin("makeDirectory", path);
        const made = new MemoryDirectory(this.#nowMs());
        MemoryDirectory.change({ directory, name, node: made });
        directory = made;
      } else {
        directory = known;
      }
    }
  }

  async makeDirectoryAsync(path: string): Promise<void> {
    await turnEnds();
    this.makeDirectory(path);
    await turnEnds();
  }

  open(path: string): StoreFile {
    this.#checkAlive();
    this.#fault("open", path);
    return this.#handle(path, this.#file("open", path));
  }

  create(path: string, sizeBytes: number): StoreFile {
    this.#checkAlive();
    if (this.#find(path) !== undefined) throw new MemoryFileError("EEXIST", "create", path);
    this.#begin("create", path);
    const inode = this.#add(path);
    inode.truncate(sizeBytes, this.#nowMs());
    return this.#handle(path, inode);
  }

  /** Creates an empty file first, as a real file system does. */
  async createAsync(path: string, sizeBytes: number): Promise<void> {
    await turnEnds();
    const file = this.create(path, 0);
    try {
      await turnEnds();
      file.truncate(sizeBytes);
    } finally {
      file.close();
    }
    await turnEnds();
  }

  read(path: string): Uint8Array {
    this.#checkAlive();
    const inode = this.#file("read", path);
    this.#fault("read", path);
    const content = new Uint8Array(inode.sizeBytes);
    inode.read(content, 0);
    return content;
  }

  replace(path: string, content: Uint8Array, backup?: string): void {
    this.#checkAlive();
    const neighbour = `${path}.tmp`;
    this.remove(neighbour);
    const file = this.create(neighbour, 0);
    try {
      file.writeAt(content, 0);
      file.syncNow();
    } finally {
      file.close();
    }
    this.replaceBy(path, neighbour, backup);
  }

  replaceBy(path: string, file: string, backup?: string): void {
    if (backup !== undefined && this.#find(path) !== undefined) this.replace(backup, this.read(path));
    this.rename(file, path);
    this.syncDirectory(dirname(path));
  }

  rename(from: string, to: string): void {
    this.#checkAlive();
    const node = this.#find(from);
    const source = this.#parent("rename", from);
    const target = this.#parent("rename", to);
    if (node === undefined) throw new MemoryFileError("ENOENT", "rename", from);
    const old = target.entries.get(posix.basename(to));
    if (old?.kind === "directory" && old.entries.size > 0) {
      throw new MemoryFileError("ENOTEMPTY", "rename", to);
    }
    this.#begin("rename", from);
    MemoryDirectory.change(
      { directory: source, name: posix.basename(from), node: undefined },
      { directory: target, name: posix.basename(to), node },
    );
  }

  remove(path: string): void {
    this.#checkAlive();
    const node = this.#find(path);
    if (node === undefined) return;
    if (node.kind === "directory") throw new MemoryFileError("EISDIR", "remove", path);
    this.#begin("remove", path);
    const directory = this.#parent("remove", path);
    MemoryDirectory.change({ directory, name: posix.basename(path), node: undefined });
  }

  async removeAsync(path: string): Promise<void> {
    await turnEnds();
    this.remove(path);
    await turnEnds();
  }

  removeDirectory(path: string): void {
    this.#checkAlive();
    const node = this.#find(path);
    if (node === undefined) return;
    if (node.kind === "file") throw new MemoryFileError("ENOTDIR", "rmdir", path);
    if (node.entries.size > 0) return;
    this.#begin("remove", path);
    const directory = this.#parent("rmdir", path);
    MemoryDirectory.change({ directory, name: posix.basename(path), node: undefined });
  }

  syncDirectory(path: string): void {
    this.#beginDirectorySync(path)();
  }

  async syncDirectoryAsync(path: string): Promise<void> {
    const end = this.#beginDirectorySync(path);
    if (this.#syncDelay !== undefined) await this.#syncDelay();
    else for (let left = this.#syncTurns(); left > 0; left--) await turnEnds();
    if (this.#isDead) await new Promise<never>(() => {});
    end();
  }

  #beginDirectorySync(path: string): () => void {
    this.#checkAlive();
    const node = this.#find(path);
    if (node?.kind !== "directory") throw new MemoryFileError("ENOENT", "sync", path);
    this.#begin("syncDirectory", path);
    return node.beginSync();
  }

  async syncFileSystem(path: string): Promise<boolean> {
    this.#checkAlive();
    this.#begin("sync", path);
    settleAll(this.#disk.root);
    await turnEnds();
    return true;
  }

  space(path: string): { totalBytes: number; freeBytes: number; usableBytes: number } {
    this.#checkAlive();
    if (this.#find(path) === undefined) throw new MemoryFileError("ENOENT", "statfs", path);
    const freeBytes = this.capacityBytes - this.#usedBytes();
    return {
      totalBytes: this.capacityBytes + (this.#disk.foreignBytes ?? 0),
      freeBytes,
      usableBytes: freeBytes,
    };
  }

  // Used by open files

  /** @internal */
  readFrom(file: MemoryFile, target: Uint8Array, position: number): number {
    this.#checkAlive();
    this.#fault("read", file.path, { from: position, end: position + target.length });
    return file.inode.read(target, position);
  }

  /** @internal */
  writeTo(file: MemoryFile, source: Uint8Array, position: number): void {
    this.#checkAlive();
    const fault = this.#takeFault("write", file.path);
    if (fault !== undefined) {
      file.inode.write(source.subarray(0, fault.writtenBytes ?? 0), position, this.#nowMs());
      throw new MemoryFileError(fault.code, "write", file.path);
    }
    this.#replaceSectors(file.path, position, position + source.length);
    this.#countChange();
    const fits = this.#bytesThatFit(file.inode, position, source.length);
    file.inode.write(source.subarray(0, fits), position, this.#nowMs());
    if (fits < source.length) throw new MemoryFileError("ENOSPC", "write", file.path);
  }

  /** @internal */
  truncate(file: MemoryFile, sizeBytes: number): void {
    this.#checkAlive();
    this.#begin("truncate", file.path);
    file.inode.truncate(sizeBytes, this.#nowMs());
  }

  /** @internal */
  syncNow(file: MemoryFile): void {
    this.#checkAlive();
    this.#endSync(file, file.inode.sequence, this.#beginSync(file));
  }

  /** @internal The sync covers only what has been written so far. */
  async sync(file: MemoryFile): Promise<void> {
    this.#checkAlive();
    const { sequence } = file.inode;
    const fault = this.#beginSync(file);
    if (this.#hold !== undefined) await new Promise<void>((resolve) => this.#hold!.ends.push(resolve));
    else if (this.#syncDelay !== undefined) await this.#syncDelay();
    else for (let left = this.#syncTurns(); left > 0; left--) await turnEnds();
    if (this.#isDead) await new Promise<never>(() => {});
    this.#endSync(file, sequence, fault);
  }

  /** @internal */
  forget(file: MemoryFile): void {
    this.#open.delete(file);
  }

  #beginSync(file: MemoryFile): FaultRule | undefined {
    this.#countChange();
    return this.#takeFault("sync", file.path);
  }

  #endSync(file: MemoryFile, sequence: number, fault: FaultRule | undefined): void {
    if (fault === undefined) {
      file.inode.settle(sequence);
    } else {
      file.inode.doubt(sequence);
      throw new MemoryFileError(fault.code, "sync", file.path);
    }
  }

  /** Precedes each change. May throw an injected fault or kill the process. */
  #begin(operation: Operation, path: string): void {
    this.#fault(operation, path);
    this.#countChange();
  }

  #countChange(): void {
    if (this.#changeCount++ < this.#diesAt) return;
    this.#isDead = true;
    this.#checkAlive();
  }

  #checkAlive(): void {
    if (this.#isDead) throw new MemoryFileError("ESRCH", PROCESS_ENDED, "");
  }

  #fault(operation: Operation, path: string, bytes?: { from: number; end: number }): void {
    const rule = this.#takeFault(operation, path, bytes);
    if (rule !== undefined) throw new MemoryFileError(rule.code, operation, path);
  }

  #takeFault(
    operation: Operation,
    path: string,
    bytes?: { from: number; end: number },
  ): FaultRule | undefined {
    for (const fault of this.#faults) {
      if (fault.rule.operation !== operation || fault.times === 0 || !fault.path.test(path)) continue;
      const { range } = fault.rule;
      if (range && !(bytes && bytes.from < range.end && range.from < bytes.end)) continue;
      if (fault.skip > 0) {
        fault.skip--;
        continue;
      }
      fault.times--;
      fault.hits++;
      return fault.rule;
    }
    return undefined;
  }

  #replaceSectors(path: string, from: number, end: number): void {
    for (const fault of this.#faults) {
      const { range, isReplaceable, code } = fault.rule;
      if (!isReplaceable || range === undefined || fault.times === 0 || !fault.path.test(path)) continue;
      if (from <= range.from && range.end <= end) fault.times = 0;
      else if (from < range.end && range.from < end) throw new MemoryFileError(code, "write", path);
    }
  }

  /** Whole pages of a write, until the disk is full. */
  #bytesThatFit(inode: MemoryInode, position: number, bytes: number): number {
    if (this.capacityBytes === UNBOUNDED_BYTES) return bytes;
    let freePages = Math.floor((this.capacityBytes - this.#usedBytes()) / PAGE_BYTES);
    for (let at = position; at < position + bytes; at += PAGE_BYTES - at % PAGE_BYTES) {
      if (inode.pagesMissing(at, 1) > 0 && freePages-- <= 0) return at - position;
    }
    return bytes;
  }

  #usedBytes(directory = this.#disk.root): number {
    let bytes = 0;
    for (const node of directory.entries.values()) {
      bytes += node.kind === "directory" ? this.#usedBytes(node) : node.pageCount * PAGE_BYTES;
    }
    return bytes;
  }

  #handle(path: string, inode: MemoryInode): StoreFile {
    const file = new MemoryFile(this, path, inode);
    this.#open.add(file);
    return file;
  }

  #add(path: string): MemoryInode {
    const inode = new MemoryInode(this.#sectorBytes, this.#disk.counter, this.#nowMs());
    MemoryDirectory.change({
      directory: this.#parent("create", path),
      name: posix.basename(path),
      node: inode,
    });
    return inode;
  }

  #file(operation: string, path: string): MemoryInode {
    const node = this.#find(path);
    if (node === undefined) throw new MemoryFileError("ENOENT", operation, path);
    if (node.kind === "directory") throw new MemoryFileError("EISDIR", operation, path);
    return node;
  }

  #parent(operation: string, path: string): MemoryDirectory {
    const node = this.#find(join(path, ".."));
    if (node?.kind !== "directory") throw new MemoryFileError("ENOENT", operation, path);
    return node;
  }

  #find(path: string): MemoryNode | undefined {
    let node: MemoryNode | undefined = this.#disk.root;
    for (const name of parts(path)) {
      if (node?.kind !== "directory") return undefined;
      node = node.entries.get(name);
    }
    return node;
  }
}

class MemoryFile implements StoreFile {
  #files: MemoryFiles;
  #isClosed = false;

  constructor(files: MemoryFiles, readonly path: string, readonly inode: MemoryInode) {
    this.#files = files;
  }

  sizeBytes(): number {
    this.#checkOpen();
    return this.inode.sizeBytes;
  }

  readAt(target: Uint8Array, position: number): number {
    this.#checkOpen();
    return this.#files.readFrom(this, target, position);
  }

  async readAtAsync(target: Uint8Array, position: number): Promise<number> {
    this.#checkOpen();
    await new Promise<void>((resolve) => setImmediate(resolve));
    if (this.#files.isDead) await new Promise<never>(() => {});
    return this.#files.readFrom(this, target, position);
  }

  writeAt(source: Uint8Array, position: number): void {
    this.#checkOpen();
    this.#files.writeTo(this, source, position);
  }

  truncate(sizeBytes: number): void {
    this.#checkOpen();
    this.#files.truncate(this, sizeBytes);
  }

  async sync(): Promise<void> {
    this.#checkOpen();
    await this.#files.sync(this);
  }

  syncNow(): void {
    this.#checkOpen();
    this.#files.syncNow(this);
  }

  close(): void {
    this.#isClosed = true;
    this.#files.forget(this);
  }

  #checkOpen(): void {
    if (this.#isClosed) throw new MemoryFileError("EBADF", "use after close", this.path);
  }
}

function settleAll(directory: MemoryDirectory): void {
  directory.sync();
  for (const node of directory.entries.values()) {
    if (node.kind === "directory") settleAll(node);
    else node.settle(node.sequence);
  }
}

function turnEnds(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

function parts(path: string): string[] {
  return posix.normalize(path).split("/").filter((part) => part !== "" && part !== ".");
}
