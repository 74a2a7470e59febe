// SPDX-License-Identifier: Apache-2.0
/**
 * A move is a reset, a deletion or a pull's commit, which changes a cursor from the offset table. It must also work
 * on a full disk. If the journal can't take it, its scope becomes an exception in the table's mark.
 */
import type { GroupQueue } from "./cursor.ts";

/** An absent part stands for all. A scope without a queue includes the time at which its groups started. */
export type Scope = { readonly [Part in keyof GroupQueue]?: GroupQueue[Part] | undefined };

/** This is a stored format. */
export function exceptionFor({ topic, group, queueId }: Scope): string {
  return `${queueId ?? ""}@${topic ?? ""}@${group ?? ""}`;
}

export function isRowExcepted(exceptions: ReadonlySet<string>, { topic, group }: Scope): boolean {
  return [{ topic, group }, { topic }, { group }].some((scope) => exceptions.has(exceptionFor(scope)));
}

/** The moves that a failed write can still take from the journal. */
export class UnflushedResets {
  readonly #store: { readonly flushedOffset: number };
  /** In log order. An end is Infinity until the entries are appended. */
  readonly #steps: { endOffset: number; readonly exceptions: string[] }[] = [];

  constructor(store: { readonly flushedOffset: number }) {
    this.#store = store;
  }

  get isEmpty(): boolean {
    this.#dropFlushed();
    return this.#steps.length === 0;
  }

  add(scope: Scope): void {
    if (this.#steps.at(-1)?.endOffset !== Infinity) this.#steps.push({ endOffset: Infinity, exceptions: [] });
    this.#steps.at(-1)!.exceptions.push(exceptionFor(scope));
  }

  /** The entries of all moves so far end at `endOffset`. */
  onAppended(endOffset: number): void {
    const last = this.#steps.at(-1);
    if (last?.endOffset === Infinity) last.endOffset = endOffset;
    this.#dropFlushed();
  }

  /** Forgets all moves. @returns their exceptions */
  take(): string[] {
    this.#dropFlushed();
    return this.#steps.splice(0).flatMap(({ exceptions }) => exceptions);
  }

  #dropFlushed(): void {
    while (this.#steps.length > 0 && this.#steps[0].endOffset <= this.#store.flushedOffset) {
      this.#steps.shift();
    }
  }
}
