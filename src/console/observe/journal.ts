// SPDX-License-Identifier: Apache-2.0
import type { Text } from "../text/locale.ts";

/** Per kind, so that a flapping consumer cannot push out the changes that people made. */
const MAX_ENTRIES = 1000;

/** A server's response to a change. */
export interface Answer {
  readonly peer: string;
  readonly error?: string | undefined;
  readonly remark?: string | undefined;
}

export interface Entry {
  readonly id: number;
  readonly atMs: number;
  readonly what: Text;
  /** The page of the topic, group or broker concerned. */
  readonly href: string;
  /** Present if the change was made in this console. */
  readonly change?: {
    readonly user: string | undefined;
    readonly address: string;
    /** Lines of the form `name: before → after`. */
    readonly details: readonly string[];
    readonly answers: readonly Answer[];
  };
}

/** Recent events: those observed in the cluster, and the changes made in this console. */
export class Journal {
  readonly #observed: Entry[] = [];
  readonly #made: Entry[] = [];
  #nextId = 1;

  add(event: Omit<Entry, "id" | "atMs">): Entry {
    const entry = { ...event, id: this.#nextId++, atMs: Date.now() };
    const entries = entry.change ? this.#made : this.#observed;
    if (entries.push(entry) > MAX_ENTRIES) entries.shift();
    return entry;
  }

  /** Newest first. */
  get entries(): Entry[] {
    return [...this.#observed, ...this.#made].sort((a, b) => b.id - a.id);
  }
}
