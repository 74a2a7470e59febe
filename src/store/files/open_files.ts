// SPDX-License-Identifier: Apache-2.0
import { ChurnMap } from "../../base/collections/churn_map.ts";
import type { Files, StoreFile } from "./files.ts";

/** LRU cache of open files: a broker may have more queue files than descriptors. Pinned files stay open. */
export class OpenFiles {
  #files: Files;
  #limit: number;
  /** The open files in order of last use. */
  #open = new ChurnMap<string, StoreFile>();
  #pins = new ChurnMap<string, number>();
  /** Files being created asynchronously. `isTaken` means that the file is already in use. */
  #ahead = new ChurnMap<string, { isTaken: boolean }>();

  constructor(files: Files, limit: number) {
    this.#files = files;
    this.#limit = limit;
  }

  get count(): number {
    return this.#open.size;
  }

  /** The file at `path`, opened if necessary. Valid until the next call of `get` or `create`. @throws ENOENT */
  get(path: string): StoreFile {
    const open = this.#open.get(path);
    if (open === undefined) return this.#add(path, this.#files.open(path));
    this.#open.delete(path);
    this.#open.set(path, open);
    return open;
  }

  create(path: string, sizeBytes: number): StoreFile {
    let file: StoreFile;
    try {
      file = this.#add(path, this.#files.create(path, sizeBytes));
    } catch (error) {
      if (!this.#ahead.has(path) || !isThereAlready(error)) throw error;
      file = this.get(path);
      file.truncate(sizeBytes);
    }
    this.take(path);
    return file;
  }

  /** Marks an existing file as in use, so that a concurrent `createAhead` does not remove it. */
  take(path: string): void {
    const ahead = this.#ahead.get(path);
    if (ahead !== undefined) ahead.isTaken = true;
  }

  /**
   * Creates a file asynchronously and leaves it closed. A concurrent `create` may win.
   * @param isWanted checked after creation; if false, the file is removed
   * @returns whether this call created and kept the file
   */
  async createAhead(path: string, sizeBytes: number, isWanted: () => boolean): Promise<boolean> {
    if (this.#ahead.has(path)) return false;
    const ahead = { isTaken: false };
    this.#ahead.set(path, ahead);
    try {
      await this.#files.createAsync(path, sizeBytes);
      if (ahead.isTaken) return false;
      if (isWanted()) return true;
      this.#files.remove(path);
      return false;
    } catch (error) {
      if (ahead.isTaken) return false;
      if (!isThereAlready(error)) this.#files.remove(path);
      if (!isWanted()) return false;
      throw error;
    } finally {
      this.#ahead.delete(path);
    }
  }

  /** Keeps the file open until a matching `unpin`, or `close`. */
  pin(path: string): void {
    this.#pins.set(path, (this.#pins.get(path) ?? 0) + 1);
  }

  unpin(path: string): void {
    const pins = (this.#pins.get(path) ?? 0) - 1;
    if (pins > 0) {
      this.#pins.set(path, pins);
    } else {
      this.#pins.delete(path);
      this.#closeOldest();
    }
  }

  /** Makes the file's data durable; it stays open meanwhile. */
  async sync(path: string): Promise<void> {
    await this.#pinned(path, (file) => file.sync());
  }

  /** Reads without blocking; the file stays open meanwhile. */
  async readAsync(path: string, target: Uint8Array, position: number): Promise<number> {
    return await this.#pinned(path, (file) => file.readAtAsync(target, position));
  }

  /** Call before removing a file. */
  close(path: string): void {
    this.#open.get(path)?.close();
    this.#open.delete(path);
    this.#pins.delete(path);
    const ahead = this.#ahead.get(path);
    if (ahead !== undefined) ahead.isTaken = false;
  }

  closeAll(): void {
    for (const file of this.#open.values()) file.close();
    this.#open.clear();
  }

  async #pinned<T>(path: string, use: (file: StoreFile) => Promise<T>): Promise<T> {
    this.pin(path);
    try {
      return await use(this.get(path));
    } finally {
      this.unpin(path);
    }
  }

  #add(path: string, file: StoreFile): StoreFile {
    this.#open.set(path, file);
    this.#closeOldest();
    return file;
  }

  /** Evicts files over the limit, except the most recently used, which a caller may still hold. */
  #closeOldest(): void {
    let excess = this.#open.size - this.#limit;
    let others = this.#open.size - 1;
    if (excess <= 0) return;
    for (const [path, file] of this.#open) {
      if (excess === 0 || others-- === 0) return;
      if (this.#pins.has(path)) continue;
      file.close();
      this.#open.delete(path);
      excess--;
    }
  }
}

function isThereAlready(error: unknown): boolean {
  return (error as { code?: unknown }).code === "EEXIST";
}
