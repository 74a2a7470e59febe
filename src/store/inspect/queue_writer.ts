// SPDX-License-Identifier: Apache-2.0
/** Writers for both queue kinds. `put` takes records in log order and returns false for one out of sequence. */
import { type BatchUnit, UNIT_BYTES, writeUnit } from "../queues/batch_unit.ts";
import { ENTRY_BYTES } from "../queues/consume_queue.ts";
import { FILLER_SIZE, writeEntry } from "../queues/queue_entry.ts";
import { EntryWriter } from "./entry_writer.ts";

const FILLER = { physicalOffset: 0, size: FILLER_SIZE, tagsCode: 0 };

export class QueueWriter extends EntryWriter {
  protected readonly entryBytes = ENTRY_BYTES;

  /** Gaps are padded with fillers, which readers skip. */
  put(queueOffset: number, physicalOffset: number, size: number, tagsCode: number): boolean {
    if (queueOffset * ENTRY_BYTES > Number.MAX_SAFE_INTEGER) return false;
    if (!this.admit(queueOffset, physicalOffset)) return false;
    const start = this.next ?? queueOffset - queueOffset % this.entriesPerFile;
    for (let at = start; at < queueOffset; at++) this.add(at, FILLER, writeEntry);
    this.add(queueOffset, { physicalOffset, size, tagsCode }, writeEntry);
    this.next = queueOffset + 1;
    return true;
  }
}

export class BatchQueueWriter extends EntryWriter {
  protected readonly entryBytes = UNIT_BYTES;
  #count = 0;

  put(unit: BatchUnit): boolean {
    if (!this.admit(unit.baseOffset, unit.physicalOffset)) return false;
    if (this.isEmpty) this.#count = 0;
    this.add(this.#count++, unit, writeUnit);
    this.next = unit.baseOffset + unit.messageCount;
    return true;
  }
}
