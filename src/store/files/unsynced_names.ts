// SPDX-License-Identifier: Apache-2.0
import { SmallSet } from "../../base/collections/small_set.ts";
import type { Files } from "./files.ts";

/** Directories whose changed entries are not yet durable. */
export class UnsyncedNames {
  readonly #files: Files;
  readonly #directories: SmallSet<string>;
  /** Directories with a sync in flight, which may still fail. */
  readonly #inSync: string[] = [];

  constructor(files: Files, directories?: readonly string[]) {
    this.#files = files;
    this.#directories = new SmallSet(directories);
  }

  /** Whether all names are durable. */
  get isEmpty(): boolean {
    return this.#directories.size === 0 && this.#inSync.length === 0;
  }

  add(directory: string): void {
    this.#directories.add(directory);
  }

  /** @throws I/O errors */
  async sync(): Promise<void> {
    while (this.#directories.size > 0) {
      const [directory] = this.#directories;
      // Later changes need another sync. A caller that cannot wait for this sync repeats it.
      this.#directories.delete(directory);
      this.#inSync.push(directory);
      try {
        await this.#files.syncDirectoryAsync(directory);
      } catch (error) {
        // The queue may have been deleted meanwhile.
        if (this.#files.stat(directory) === undefined) continue;
        this.#directories.add(directory);
        throw error;
      } finally {
        this.#inSync.splice(this.#inSync.indexOf(directory), 1);
      }
    }
    // Another caller's sync is in flight and may still fail.
    if (this.#inSync.length > 0) this.syncNow();
  }

  syncNow(): void {
    for (const directory of this.#inSync) this.#directories.add(directory);
    for (const directory of this.#directories) {
      // The queue may have been deleted meanwhile.
      if (this.#files.stat(directory) !== undefined) this.#files.syncDirectory(directory);
      this.#directories.delete(directory);
    }
  }
}
