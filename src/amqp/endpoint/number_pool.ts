// SPDX-License-Identifier: Apache-2.0
/** Hands out small numbers, for channels and handles. A freed number is used again. */
export class NumberPool {
  readonly #freed: number[] = [];
  #next = 0;

  get count(): number {
    return this.#next - this.#freed.length;
  }

  take(): number {
    return this.#freed.pop() ?? this.#next++;
  }

  free(number: number): void {
    this.#freed.push(number);
  }
}
