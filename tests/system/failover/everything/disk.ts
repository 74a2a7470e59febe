// SPDX-License-Identifier: Apache-2.0
import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync, rmSync, statfsSync, utimesSync } from "node:fs";
import { join } from "node:path";

const SIZE = "768m";
const WEEK_MS = 7 * 24 * 3_600_000;

/** Where a member has its store. */
export class Disk {
  readonly store: string;
  readonly #path: string;

  /**
   * @param isOwn mounts a small file system that can be filled. Only for a process with a mount namespace of its
   * own, as inside `Network`; the mount ends with that.
   */
  constructor(path: string, readonly isOwn: boolean) {
    this.#path = path;
    this.store = join(path, "store");
    mkdirSync(path);
    if (isOwn) execFileSync("mount", ["-t", "tmpfs", "-o", `size=${SIZE}`, "tmpfs", path]);
  }

  /** Takes space as another program would. */
  fill(percent: number): void {
    if (!this.isOwn) throw new Error("only a member's own disk may be filled");
    const { blocks, bavail, bsize } = statfsSync(this.#path);
    const bytes = Math.floor(bavail - blocks * (100 - percent) / 100) * bsize;
    try {
      execFileSync("fallocate", ["-l", String(bytes), join(this.#path, "filler")], { stdio: "pipe" });
    } catch (error) {
      if (!/No space left/.test(String(error))) throw error;
      // The broker has written meanwhile.
      this.fill(percent);
    }
  }

  free(): void {
    rmSync(join(this.#path, "filler"), { force: true });
  }

  /** The names of the log's files, oldest first. */
  logFiles(): string[] {
    return readdirSync(join(this.store, "commitlog")).filter((name) => /^\d+$/.test(name)).sort();
  }

  /** Makes the log files before `name` a week old. */
  ageBefore(name: string): void {
    const time = new Date(Date.now() - WEEK_MS);
    for (const file of this.logFiles().filter((file) => file < name)) {
      try {
        utimesSync(join(this.store, "commitlog", file), time, time);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
      }
    }
  }

  unmount(): void {
    if (this.isOwn) execFileSync("umount", ["--lazy", this.#path]);
  }
}
