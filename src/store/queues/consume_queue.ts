// SPDX-License-Identifier: Apache-2.0
/**
 * One queue of a topic: for each message where it lies in the log. Derived from the log, so entries are
 * gathered in memory and written late; recovery builds again what was lost.
 *
 * Entry, 20 bytes: physicalOffset 8 · size 4 · tagsCode 8 (for a delayed message its delivery time). Entry n
 * stands at byte n × 20. A queue whose first entries never were here (their log had expired when the queue
 * was built again) begins with fillers: physicalOffset 0, size 0x7fffffff. [RMQ ConsumeQueue]
 */
import { Buffer } from "node:buffer";
import { topicHashOf } from "../../protocol/message/java_string.ts";
import { readLong } from "../../protocol/message/record.ts";
import type { SegmentFiles } from "../files/segment_files.ts";
import type { QueueExtension } from "../types.ts";
import { type ConsumeQueueExtension, extensionOffset } from "./consume_queue_extension.ts";
import { NEAR_ENTRIES } from "./queue_end.ts";
import { QueueEntries } from "./queue_entries.ts";
import {
  type EntryCheck,
  FILLER_SIZE,
  isFiller,
  isOfMessage,
  type QueueEntry,
  readEntry,
} from "./queue_entry.ts";
import type { QueueState } from "./queue_states.ts";

export const ENTRY_BYTES = 20;

const FILLER = Buffer.alloc(ENTRY_BYTES);
FILLER.writeInt32BE(FILLER_SIZE, 8);

export class ConsumeQueue {
  /** One entry, one message. */
  readonly isBatched = false;
  readonly topic: string;
  /** See `topicHashOf`. */
  readonly topicHash: number;
  readonly queueId: number;
  /** Absent where entries have none. */
  readonly extension: ConsumeQueueExtension | undefined;
  readonly entries: QueueEntries;
  /** Next offset to be given to a message; runs ahead of `maxOffset` by what is not yet visible. */
  nextOffset = 0;
  #minOffset = 0;
  #lastPhysicalEnd = 0;
  #isDestroyed = false;

  constructor(topic: string, queueId: number, segments: SegmentFiles, extension?: ConsumeQueueExtension) {
    this.topic = topic;
    this.topicHash = topicHashOf(topic);
    this.queueId = queueId;
    this.extension = extension;
    this.entries = new QueueEntries({ segments, entryBytes: ENTRY_BYTES, extension });
  }

  /**
   * The code for the entry that is put next: the one given, or the address of a new extension that holds it.
   * @param bitMap which filters the message fulfils, if that is known
   */
  extend(tagsCode: number, storeTimestampMs: number, bitMap?: Uint8Array): number {
    // Its files are those of the queue that has its name now.
    if (this.#isDestroyed || !this.extension?.isWritten) return tagsCode;
    return this.extension.put(tagsCode, storeTimestampMs, bitMap);
  }

  /** What an entry's code stands for, where it is an address; undefined where it is none, or can't be read. */
  extensionAt(tagsCode: number): QueueExtension | undefined {
    const offset = extensionOffset(tagsCode);
    return offset === undefined ? undefined : this.extension?.read(offset);
  }

  /** First entry whose message is still in the log. */
  get minOffset(): number {
    return this.#minOffset;
  }

  /** One past the last entry that consumers may see. */
  get maxOffset(): number {
    return this.entries.end;
  }

  /** The physical end of the last entry's message; 0 where there is none. */
  get lastPhysicalEnd(): number {
    return this.#lastPhysicalEnd;
  }

  /**
   * Adds the entry of `queueOffset`, which must not be there yet; a gap before it is filled with fillers. A
   * destroyed queue takes nothing: messages may still be on their way to it when its topic is deleted.
   */
  put(queueOffset: number, physicalOffset: number, size: number, tagsCode: number): void {
    if (this.#isDestroyed) return;
    if (queueOffset !== this.entries.end) this.#fillUpTo(queueOffset);
    this.entries.add(physicalOffset, size, tagsCode);
    this.#lastPhysicalEnd = physicalOffset + size;
    if (this.nextOffset <= queueOffset) this.nextOffset = queueOffset + 1;
  }

  /**
   * Reads up to `count` entries from `queueOffset` on: within one file, and those in memory that follow.
   * @returns the entries' bytes, a multiple of 20; empty where there are none
   */
  read(queueOffset: number, count: number): Buffer {
    return this.entries.read(queueOffset, count);
  }

  /** The entry at `queueOffset`; undefined outside the queue, for a filler, or where the file doesn't have it. */
  entry(queueOffset: number): QueueEntry | undefined {
    if (queueOffset < this.#minOffset) return undefined;
    const bytes = this.read(queueOffset, 1);
    if (bytes.length < ENTRY_BYTES) return undefined;
    const entry = readEntry(bytes, 0);
    return isFiller(entry) ? undefined : entry;
  }

  /** Start of the file after the one that holds `queueOffset`, as a queue offset. */
  nextFileOffset(queueOffset: number): number {
    const { perFile } = this.entries;
    return queueOffset - queueOffset % perFile + perFile;
  }

  /**
   * Finds the end of the queue on disk: the last entry that points below `physicalEnd`. What stands behind it
   * is cut off; that is durable after the next `sync`. Entries that point below `physicalEnd` must have been
   * made durable, or written by a process that ended cleanly; others may be torn, or left over from a log
   * that was cut.
   * @param isClean true: behind the end there is nothing, or what Apache has left there
   */
  recover(physicalEnd: number, isClean: boolean, isInLog: EntryCheck): void {
    this.entries.recover({ physicalEnd, isInLog });
    const { filesStart: first, end } = this.entries;
    this.#minOffset = first;
    this.nextOffset = end;
    this.#lastPhysicalEnd = end > first ? this.#physicalEndInFiles(end - 1) : 0;
    this.extension?.recover(this.#lastExtension(first, end), end);
    this.entries.cutFiles(isClean);
  }

  /** Place of the last extension that one of the last entries names. */
  #lastExtension(first: number, end: number): number | undefined {
    for (let queueOffset = end - 1; queueOffset >= Math.max(first, end - NEAR_ENTRIES); queueOffset--) {
      const offset = extensionOffset(readEntry(this.entries.inFiles(queueOffset), 0).tagsCode);
      if (offset !== undefined) return offset;
    }
    return undefined;
  }

  /**
   * Takes the queue up where a clean stop has left it, in place of `recover`.
   * @returns false where its files are not as they were left, as far as their end tells; nothing is changed then
   */
  resume({ minOffset, maxOffset, lastPhysicalEnd }: QueueState): boolean {
    const { filesStart: first, filesEnd: end, hasFiles } = this.entries;
    if (!hasFiles || maxOffset < first || maxOffset > end) return false;
    const lastEnd = maxOffset > first ? this.#physicalEndInFiles(maxOffset - 1) : 0;
    if (lastEnd !== lastPhysicalEnd || (maxOffset < end && !this.entries.isUnused(maxOffset))) return false;
    this.entries.goOnAt(maxOffset);
    this.nextOffset = maxOffset;
    // Files that have gone since had expired.
    this.#minOffset = Math.min(maxOffset, Math.max(first, minOffset));
    this.#lastPhysicalEnd = lastPhysicalEnd;
    return true;
  }

  /** Cuts a recovered queue so that `queueOffset` is given next: its topic was deleted and made again. */
  restartAt(queueOffset: number): void {
    if (queueOffset >= this.entries.end) return;
    if (!this.entries.truncate(queueOffset)) {
      this.clear();
      return;
    }
    this.nextOffset = queueOffset;
    this.#minOffset = Math.min(this.#minOffset, queueOffset);
    const last = this.read(queueOffset - 1, 1);
    this.#lastPhysicalEnd = last.length === 0 ? 0 : readLong(last, 0) + last.readInt32BE(8);
  }

  /** Forgets all entries: the first one put may have any offset. */
  clear(): void {
    this.entries.clear();
    this.#minOffset = this.nextOffset = this.#lastPhysicalEnd = 0;
  }

  /**
   * Moves the start to the first entry that points into the log, which now begins at `minPhysicalOffset`. A
   * queue of which nothing is left keeps its numbering: its start becomes its end.
   */
  correctMinOffset(minPhysicalOffset: number): void {
    // Not found by halving: there may be hundreds of thousands of fillers to be passed over.
    if (this.#lastPhysicalEnd > 0 && this.#lastPhysicalEnd <= minPhysicalOffset) {
      this.#minOffset = this.maxOffset;
      return;
    }
    let low = Math.max(this.#minOffset, this.entries.filesStart);
    let high = this.maxOffset;
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      const next = this.#realEntryFrom(middle, high);
      if (next !== undefined && next.physicalOffset < minPhysicalOffset) low = next.queueOffset + 1;
      else high = middle;
    }
    const first = this.#realEntryFrom(low, this.maxOffset);
    this.#minOffset = first === undefined ? this.maxOffset : first.queueOffset;
  }

  /** The first entry of a message from `queueOffset` on: neither filler nor damaged. */
  #realEntryFrom(
    queueOffset: number,
    end: number,
  ): { queueOffset: number; physicalOffset: number } | undefined {
    let wanted = 1;
    while (queueOffset < end) {
      const entries = this.read(queueOffset, Math.min(wanted, end - queueOffset));
      for (let at = 0; at < entries.length; at += ENTRY_BYTES, queueOffset++) {
        const entry = readEntry(entries, at);
        if (isOfMessage(entry)) return { queueOffset, ...entry };
      }
      if (entries.length === 0) queueOffset = Math.min(this.nextFileOffset(queueOffset), end);
      wanted = NEAR_ENTRIES;
    }
    return undefined;
  }

  /**
   * Deletes leading files of which no entry is left, but never the last durable one: it tells how far the queue
   * has got.
   */
  deleteExpiredFiles(): void {
    const first = this.extension && this.entry(this.#minOffset);
    const offset = first && extensionOffset(first.tagsCode);
    if (offset !== undefined) this.extension!.deleteBefore(offset);
    this.entries.deleteFilesBefore(this.#minOffset);
  }

  /** Removes the queue from the disk. */
  destroy(): void {
    this.#isDestroyed = true;
    this.clear();
  }

  /** Whether nothing is known of the queue, so that its first entry may have any offset. */
  get isYoung(): boolean {
    return !this.entries.hasFiles && this.entries.end === 0;
  }

  /** The longest gap that `put` fills: as many entries as one file holds. */
  get maxGap(): number {
    return this.entries.perFile;
  }

  /** Physical end of the message of an entry in the files; 0 for a filler. */
  #physicalEndInFiles(queueOffset: number): number {
    const entry = readEntry(this.entries.inFiles(queueOffset), 0);
    return isFiller(entry) ? 0 : entry.physicalOffset + entry.size;
  }

  #fillUpTo(queueOffset: number): void {
    const { isYoung, maxGap: entriesPerFile } = this;
    const gap = queueOffset - this.maxOffset;
    if (isYoung) this.entries.goOnAt(queueOffset - queueOffset % entriesPerFile);
    else if (gap < 0 || gap > entriesPerFile) {
      throw new Error(`${this.entries.directory}: after ${this.maxOffset} entries comes ${queueOffset}`);
    }
    this.entries.fill(FILLER, queueOffset);
    if (isYoung) this.#minOffset = queueOffset;
  }
}
