// SPDX-License-Identifier: Apache-2.0
import { nextTurn } from "./slices.ts";

/** Bounds the bytes of work in flight. Work that finds the gate closed waits, and resumes in a later turn. */
export class ByteGate {
  #bytes = 0;
  readonly #waiting: (() => void)[] = [];
  #isResuming = false;

  constructor(readonly maxBytes: number) {}

  get isClosed(): boolean {
    return this.#bytes >= this.maxBytes;
  }

  get isEmpty(): boolean {
    return this.#bytes === 0;
  }

  enter(bytes: number): void {
    this.#bytes += bytes;
  }

  leave(bytes: number): void {
    this.#bytes -= bytes;
    if (this.#waiting.length > 0 && !this.#isResuming) void this.#resume();
  }

  /** @param work must not throw */
  whenOpen(work: () => void): void {
    this.#waiting.push(work);
  }

  async #resume(): Promise<void> {
    this.#isResuming = true;
    await nextTurn();
    let count = 0;
    while (count < this.#waiting.length && !this.isClosed) this.#waiting[count++]();
    this.#waiting.splice(0, count);
    this.#isResuming = false;
  }
}
