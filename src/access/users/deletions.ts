// SPDX-License-Identifier: Apache-2.0
/**
 * Names that were deleted and not created again, so that a configuration does not bring them back. A fleet deletes
 * users without end, so the oldest names are forgotten: first those that no configuration is likely to have, and
 * never those that this server's has.
 */
import { addDigest } from "../../base/collections/sum_tree.ts";

export const MAX_DELETIONS = 1000;

/** A name is lasting if it was a super user's, or in the configuration of the server that deleted it. */
export type Deletion = readonly [name: string, isLasting: boolean];

export class Deletions {
  /** Changes with the set of names. */
  sum = 0;
  /** Oldest first. */
  readonly #names = new Map<string, boolean>();

  /** @param configured the names that this server's configuration would create */
  constructor(readonly configured: ReadonlySet<string>) {}

  get list(): Deletion[] {
    return [...this.#names];
  }

  has(name: string): boolean {
    return this.#names.has(name);
  }

  add([name, isLasting]: Deletion): void {
    this.remove(name);
    this.#names.set(name, isLasting || this.configured.has(name));
    this.sum = addDigest(this.sum, name);
    if (this.#names.size <= MAX_DELETIONS) return;
    const forgotten = this.#oldest((_, isLasting) => !isLasting) ??
      this.#oldest((name) => !this.configured.has(name));
    if (forgotten !== undefined) this.remove(forgotten);
  }

  remove(name: string): void {
    if (this.#names.delete(name)) this.sum = addDigest(this.sum, name, -1);
  }

  #oldest(matches: (name: string, isLasting: boolean) => boolean): string | undefined {
    for (const [name, isLasting] of this.#names) if (matches(name, isLasting)) return name;
    return undefined;
  }
}
