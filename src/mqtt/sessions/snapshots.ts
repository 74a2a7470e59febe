// SPDX-License-Identifier: Apache-2.0
/**
 * Decides what a snapshot writes. A full one writes every session. A partial one lists the earlier packs again
 * and writes only the sessions that those don't describe. It is cheap enough to keep the changes that a start
 * must replay few, however many sessions there are.
 */
import type { Change, PackedChange } from "./changes.ts";
import { isPackable } from "./packs.ts";
import { type RecordSink, writeSnapshot } from "./records.ts";

/**
 * Yields the retained messages, the created topics, the other masters and these sessions, or all. A client id
 * without a session gives an "end". Each change must be current when it is yielded.
 */
export type StateSource = (clientIds?: Iterable<string>) => Iterable<Change>;

export class Snapshots {
  #packs: PackedChange[];
  /** The clients that have changed since they were packed, have ended, or can't be packed. */
  #unpacked: Set<string>;

  constructor(packs: PackedChange[], unpacked: Iterable<string>) {
    this.#packs = packs;
    this.#unpacked = new Set(unpacked);
  }

  get packBytes(): number {
    return this.#packs.reduce((sum, [, [, bytes]]) => sum + bytes, 0);
  }

  /** Call it for each change outside a snapshot. */
  onChange(change: Change): void {
    if (change[0] === "session") this.#unpacked.add(change[1].clientId);
    else if (
      change[0] !== "retain" && change[0] !== "packed" && change[0] !== "created" && change[0] !== "peer"
    ) {
      this.#unpacked.add(change[1]);
    }
  }

  /** The next snapshot must then be a full one. */
  forget(): void {
    this.#unpacked.clear();
  }

  /** See `writeSnapshot`. If it fails, the next one must be a full one. */
  write(source: StateSource, sink: RecordSink, isFull: boolean): Generator<void> {
    const clientIds = this.#unpacked;
    this.#unpacked = new Set();
    if (isFull) this.#packs = [];
    return writeSnapshot(this.#noted(source(isFull ? undefined : clientIds)), sink, this.#packs);
  }

  *#noted(changes: Iterable<Change>): Generator<Change> {
    for (const change of changes) {
      if (change[0] !== "session" || !isPackable(change[1])) this.onChange(change);
      yield change;
    }
  }
}
