// SPDX-License-Identifier: Apache-2.0
/**
 * Commits the floors of cursors as consumer offsets. A floor waits until the log is flushed, and in a controlled
 * set confirmed, up to its journal entries: it may pass a message only because a copy was stored for a retry.
 */
import { brokenInvariant } from "../../../base/invariant.ts";
import type { ConsumerOffsets } from "../../offsets/consumer_offsets.ts";
import type { Cursor } from "./cursor.ts";

interface Step {
  readonly endOffset: number;
  readonly floors: Map<Cursor, number>;
}

export class PendingOffsetCommits {
  readonly #store: { readonly flushedOffset: number };
  readonly #offsets: Pick<ConsumerOffsets, "query" | "commitFloor">;
  readonly #changed = new Set<Cursor>();
  /** The steps in log order. */
  #steps: Step[] = [];

  constructor(
    store: { readonly flushedOffset: number; onWatermark(listener: () => void): void },
    offsets: Pick<ConsumerOffsets, "query" | "commitFloor">,
  ) {
    this.#store = store;
    this.#offsets = offsets;
    store.onWatermark(() => this.commitFlushed());
  }

  /** The floors that wait for a flush. */
  get count(): number {
    return this.#steps.reduce((sum, { floors }) => sum + floors.size, 0);
  }

  note(cursor: Cursor): void {
    this.#changed.add(cursor);
  }

  /** The entries of all noted changes end at `endOffset`. */
  onAppended(endOffset: number): void {
    if (this.#changed.size === 0) return;
    // One step waits for the flush in progress, and the others may share the next.
    const isMerged = this.#steps.length > 1;
    const floors = isMerged ? this.#steps.pop()!.floors : new Map<Cursor, number>();
    for (const cursor of this.#changed) floors.set(cursor, cursor.floor);
    this.#changed.clear();
    this.#steps.push({ endOffset, floors });
    this.commitFlushed();
  }

  commitFlushed(): void {
    while (this.#steps.length > 0 && this.#steps[0].endOffset <= this.#store.flushedOffset) {
      for (const [cursor, floor] of this.#steps.shift()!.floors) {
        if (floor > cursor.floor) brokenInvariant(`the offset of ${cursor.group} passes a pending message`);
        this.commit(cursor, floor);
      }
    }
  }

  commit({ group, topic, queueId, isDropped }: Cursor, floor: number): void {
    if (isDropped || floor <= this.#offsets.query(group, topic, queueId)) return;
    this.#offsets.commitFloor(group, topic, queueId, floor);
  }

  clear(): void {
    this.#changed.clear();
    this.#steps = [];
  }
}
