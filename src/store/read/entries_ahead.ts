// SPDX-License-Identifier: Apache-2.0
/** Read-ahead cache for queue entries: one file read costs as much as copying thousands of entries. */
import type { Buffer } from "node:buffer";
import { ChurnMap } from "../../base/collections/churn_map.ts";
import { type ConsumeQueue, ENTRY_BYTES } from "../queues/consume_queue.ts";

export const AHEAD_ENTRIES = 800;
/** A consumer that takes many entries at once still gets this many reads from one file read. */
const AHEAD_READS = 4;
/** Queues whose entries are kept: 1 MB, or 4 MB with the largest reads. */
const MAX_QUEUES = 64;

interface Stretch {
  queueOffset: number;
  bytes: Buffer;
  /** The queue's `cutCount` at the time of the read. */
  cutCount: number;
}

export class EntriesAhead {
  /** Oldest first. */
  readonly #kept = new ChurnMap<ConsumeQueue, Stretch>();

  /** Like `ConsumeQueue.read`. The result must not be modified, and is valid until the next call. */
  read(queue: ConsumeQueue, queueOffset: number, count: number): Buffer {
    const kept = this.#kept.get(queue);
    // An entry never changes, unless its queue was cut before it.
    if (kept !== undefined && kept.cutCount === queue.entries.cutCount) {
      const from = (queueOffset - kept.queueOffset) * ENTRY_BYTES;
      const to = from + count * ENTRY_BYTES;
      if (from >= 0 && to <= kept.bytes.length) return kept.bytes.subarray(from, to);
    }
    if (queueOffset + count >= queue.maxOffset) return queue.read(queueOffset, count);
    this.#kept.delete(queue);
    let bytes: Buffer;
    try {
      bytes = queue.read(queueOffset, Math.max(AHEAD_ENTRIES, count * AHEAD_READS), kept?.bytes);
    } catch {
      // The unreadable part may lie beyond the requested entries.
      return queue.read(queueOffset, count);
    }
    this.#kept.set(queue, { queueOffset, bytes, cutCount: queue.entries.cutCount });
    if (this.#kept.size > MAX_QUEUES) this.#kept.delete(this.#kept.keys().next().value!);
    return bytes.subarray(0, count * ENTRY_BYTES);
  }
}
