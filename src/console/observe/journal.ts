// SPDX-License-Identifier: Apache-2.0
import { excerpt } from "../text/body.ts";
import type { Text } from "../text/locale.ts";

/** Per kind, so that a flapping consumer cannot push out the changes that people made. */
const MAX_ENTRIES = 1000;
const MAX_TEXT_LENGTH = 4096;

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
    readonly details: string;
    readonly answers: readonly Answer[];
    readonly warnings?: readonly Answer[];
  };
}

/** Shortens the texts of a change, which may quote megabytes of a form. */
export function bounded([english, chinese]: Text, details: readonly string[], answers: readonly Answer[]) {
  const cut = (text: string) => excerpt(text, MAX_TEXT_LENGTH);
  return {
    what: [cut(english), cut(chinese)] as const,
    details: details.map(cut),
    answers: answers.map(({ peer, error, remark }) => ({
      peer: cut(peer),
      error: error && cut(error),
      remark: remark && cut(remark),
    })),
  };
}

/** Recent events: those observed in the cluster, and the changes made in this console. */
export class Journal {
  readonly #observed: Entry[] = [];
  /** All journals of a console share the changes that were made, and the sequence of ids. */
  readonly #shared: { readonly made: Entry[]; nextId: number };

  constructor(other?: Journal) {
    this.#shared = other === undefined ? { made: [], nextId: 1 } : other.#shared;
  }

  add(event: Omit<Entry, "id" | "atMs">): Entry {
    const entry = { ...event, id: this.#shared.nextId++, atMs: Date.now() };
    const entries = entry.change ? this.#shared.made : this.#observed;
    if (entries.push(entry) > MAX_ENTRIES) entries.shift();
    return entry;
  }

  /** Newest first. */
  get entries(): Entry[] {
    return [...this.#observed, ...this.#shared.made].sort((a, b) => b.id - a.id);
  }
}
