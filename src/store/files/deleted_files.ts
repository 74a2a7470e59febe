// SPDX-License-Identifier: Apache-2.0
/**
 * Holds the files of deleted topics, across restarts, for background removal: unlinking large files is slow.
 */
import { join } from "node:path";
import { getLogger } from "@logtape/logtape";
import type { Files } from "./files.ts";
import { makeDurableDirectory } from "./make_directory.ts";

const logger = getLogger(["rmq", "store"]);

export class DeletedFiles {
  readonly #files: Files;
  readonly #directory: string;
  /** Name for the next directory moved here. */
  #next: number | undefined;

  /** @param directory a dedicated directory on the same file system as the files */
  constructor(files: Files, directory: string) {
    this.#files = files;
    this.#directory = directory;
  }

  /** Moves a directory here; durable once its old parent is synced. A failure is logged. */
  take(path: string): void {
    const files = this.#files;
    if (files.stat(path) === undefined) return;
    try {
      makeDurableDirectory(files, this.#directory);
      // Read once: there may be tens of thousands.
      this.#next ??= files.list(this.#directory).reduce(
        (next, name) => Math.max(next, Number(name) + 1 || 0),
        0,
      );
      files.rename(path, join(this.#directory, String(this.#next)));
      this.#next++;
    } catch (error) {
      logger.warn("{path} can't be moved aside, so deleting it takes longer: {error}", { path, error });
    }
  }

  /** Removes files while `shouldContinue` returns true. @throws the first I/O error */
  async remove(shouldContinue: () => boolean, directory = this.#directory): Promise<void> {
    const failures: unknown[] = [];
    for (const name of this.#files.list(directory)) {
      if (!shouldContinue()) return;
      const path = join(directory, name);
      try {
        if (this.#files.stat(path)?.kind === "file") await this.#files.removeAsync(path);
        else await this.remove(shouldContinue, path);
      } catch (error) {
        failures.push(error);
      }
    }
    if (failures.length > 0) throw failures[0];
    if (directory !== this.#directory) this.#files.removeDirectory(directory);
  }
}
