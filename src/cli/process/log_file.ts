// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { closeSync, fstatSync, openSync, renameSync, writeSync } from "node:fs";

/**
 * A log file that is rotated by size: `broker.log` becomes `broker.log.1`, and so on. A failed write (a full
 * disk, no free descriptor, a removed directory) loses only its own line.
 */
export class LogFile {
  readonly #path: string;
  readonly #maxBytes: number;
  readonly #rolledCount: number;
  #descriptor: number | undefined;
  #bytes = 0;

  /** @param rolledCount how many rotated files to keep */
  constructor(path: string, maxBytes: number, rolledCount: number) {
    this.#path = path;
    this.#maxBytes = maxBytes;
    this.#rolledCount = rolledCount;
  }

  /**
   * Hands the text to the kernel, so it survives the process. Does not sync: that would block the event loop.
   * @throws errors of `node:fs`
   */
  write(text: string): void {
    const bytes = Buffer.from(text);
    let descriptor = this.#descriptor ?? this.#open();
    if (this.#bytes > 0 && this.#bytes + bytes.length > this.#maxBytes) {
      this.#roll(descriptor);
      descriptor = this.#open();
    }
    this.#bytes += writeSync(descriptor, bytes);
  }

  #open(): number {
    const descriptor = openSync(this.#path, "a");
    this.#descriptor = descriptor;
    this.#bytes = fstatSync(descriptor).size;
    return descriptor;
  }

  #roll(descriptor: number): void {
    // Forget the descriptor first: once closed, its number may be reused for another file.
    this.#descriptor = undefined;
    closeSync(descriptor);
    for (let number = this.#rolledCount; number > 0; number--) {
      const younger = number === 1 ? this.#path : `${this.#path}.${number - 1}`;
      try {
        renameSync(younger, `${this.#path}.${number}`);
      } catch {
        // This generation does not exist yet, or was removed.
      }
    }
  }
}
