// SPDX-License-Identifier: Apache-2.0
/**
 * One queue of a topic: maps queue offsets to log offsets. Entries are buffered and written lazily, since
 * recovery can rebuild them from the log.
 *
 * Entry n is at byte n × 20: physicalOffset 8 · size 4 · tagsCode 8 (the delivery time for a delayed
 * message). A queue rebuilt after its first messages expired starts with fillers: physicalOffset 0, size
 * 0x7fffffff. [RMQ ConsumeQueue]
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

interface EntryCache {
  read(queue: ConsumeQueue, queueOffset: number, count: number): Buffer;
}

export class ConsumeQueue {
  /** One entry, one message. */
  readonly isBatched = false;
  readonly topic: string;
  /** See `topicHashOf`. */
  readonly topicHash: number;
  readonly queueId: number;
  readonly extension: ConsumeQueueExtension | undefined;
  readonly entries: QueueEntries;
  /** The next offset to assign; ahead of `maxOffset` by the undispatched messages. */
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

  /** The code for the next entry: `tagsCode`, or the address of a new extension that holds it. */
  extend(tagsCode: number, storeTimestampMs: number, bitMap?: Uint8Array): number {
    // A destroyed queue's directory may belong to a recreated topic by now.
    if (this.#isDestroyed || !this.extension?.isWritten) return tagsCode;
    return this.extension.put(tagsCode, storeTimestampMs, bitMap);
  }

  /** Resolves an extension address; undefined for a plain code or an unreadable extension. */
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

  /** The physical end of the last entry's message; 0 if there is none. */
  get lastPhysicalEnd(): number {
    return this.#lastPhysicalEnd;
  }

  /** Adds a new entry, padding any gap with fillers. A destroyed queue ignores records still in flight. */
  put(queueOffset: number, physicalOffset: number, size: number, tagsCode: number): void {
    if (this.#isDestroyed) return;
    if (queueOffset !== this.entries.end) this.#fillUpTo(queueOffset);
    this.entries.add(physicalOffset, size, tagsCode);
    this.#lastPhysicalEnd = physicalOffset + size;
    if (this.nextOffset <= queueOffset) this.nextOffset = queueOffset + 1;
  }

  /** See `QueueEntries.read`. */
  read(queueOffset: number, count: number, reused?: Buffer): Buffer {
    return this.entries.read(queueOffset, count, reused);
  }

  /** The entry at `queueOffset`; undefined outside the queue, for a filler, or where the file doesn't have it. */
  entry(queueOffset: number, cache?: EntryCache): QueueEntry | undefined {
    if (queueOffset < this.#minOffset) return undefined;
    const bytes = cache?.read(this, queueOffset, 1) ?? this.read(queueOffset, 1);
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
   * Truncates after the last entry below `physicalEnd` (see `queueEnd`); durable after the next sync.
   * @param isClean whether the last shutdown was clean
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

  /** Offset of the last extension that the final entries refer to. */
  #lastExtension(first: number, end: number): number | undefined {
    for (let queueOffset = end - 1; queueOffset >= Math.max(first, end - NEAR_ENTRIES); queueOffset--) {
      const offset = extensionOffset(readEntry(this.entries.inFiles(queueOffset), 0).tagsCode);
      if (offset !== undefined) return offset;
    }
    return undefined;
  }

  /**
   * Replaces `recover` after a clean shutdown. @returns false, changing nothing, if the files end elsewhere
   */
  resume({ minOffset, maxOffset, lastPhysicalEnd }: QueueState): boolean {
    const { filesStart: first, filesEnd: end, hasFiles } = this.entries;
    if (!hasFiles || maxOffset < first || maxOffset > end) return false;
    const lastEnd = maxOffset > first ? this.#physicalEndInFiles(maxOffset - 1) : 0;
    if (lastEnd !== lastPhysicalEnd || (maxOffset < end && !this.entries.isUnused(maxOffset))) return false;
    this.entries.resumeAt(maxOffset);
    this.nextOffset = maxOffset;
    // Files deleted since then had expired.
    this.#minOffset = Math.min(maxOffset, Math.max(first, minOffset));
    this.#lastPhysicalEnd = lastPhysicalEnd;
    return true;
  }

  /** Truncates to `queueOffset` because the topic was recreated. */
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

  /** Discards all entries: the first one put may have any offset. */
  clear(): void {
    this.entries.clear();
    this.#minOffset = 0;
    this.nextOffset = 0;
    this.#lastPhysicalEnd = 0;
  }

  /** Advances `minOffset` to the new start of the log. A fully expired queue keeps its end offset. */
  correctMinOffset(minPhysicalOffset: number): void {
    // Avoids the search, which might have to skip hundreds of thousands of fillers.
    if (this.#lastPhysicalEnd > 0 && this.#lastPhysicalEnd <= minPhysicalOffset) {
      this.#minOffset = this.maxOffset;
      return;
    }
    const start = Math.max(this.#minOffset, this.entries.filesStart);
    let end = this.#expiredEnd(start, this.maxOffset, minPhysicalOffset);
    // A damaged entry can look expired, and would take all earlier ones with it.
    const before = end - 2 >= start ? this.entry(end - 2) : undefined;
    if (before !== undefined && !(isOfMessage(before) && before.physicalOffset < minPhysicalOffset)) {
      end = this.#expiredEnd(start, end - 1, minPhysicalOffset);
    }
    // Damaged entries stay in the queue, so that a read has them rebuilt.
    this.#minOffset = this.#firstEntry(end, this.maxOffset, (entry) => !isFiller(entry))?.queueOffset ??
      this.maxOffset;
  }

  /** One past the last entry in a range whose message has expired. */
  #expiredEnd(low: number, high: number, minPhysicalOffset: number): number {
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      const next = this.#firstEntry(middle, high, isOfMessage);
      if (next !== undefined && next.physicalOffset < minPhysicalOffset) low = next.queueOffset + 1;
      else high = middle;
    }
    return low;
  }

  #firstEntry(
    queueOffset: number,
    end: number,
    isWanted: (entry: QueueEntry) => boolean,
  ): { queueOffset: number; physicalOffset: number } | undefined {
    let wanted = 1;
    while (queueOffset < end) {
      const entries = this.read(queueOffset, Math.min(wanted, end - queueOffset));
      for (let at = 0; at < entries.length; at += ENTRY_BYTES, queueOffset++) {
        const entry = readEntry(entries, at);
        if (isWanted(entry)) return { queueOffset, ...entry };
      }
      if (entries.length === 0) queueOffset = Math.min(this.nextFileOffset(queueOffset), end);
      wanted = NEAR_ENTRIES;
    }
    return undefined;
  }

  /** Keeps the last durable file, which preserves the queue's offset. */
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

  /** Whether the queue has neither files nor entries, so that it may start at any offset. */
  get isBlank(): boolean {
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
    const { isBlank, maxGap: entriesPerFile } = this;
    const gap = queueOffset - this.maxOffset;
    if (isBlank) this.entries.resumeAt(queueOffset - queueOffset % entriesPerFile);
    else if (gap < 0 || gap > entriesPerFile) {
      throw new Error(`${this.entries.directory}: expected offset ${this.maxOffset}, got ${queueOffset}`);
    }
    this.entries.fill(FILLER, queueOffset);
    if (isBlank) this.#minOffset = queueOffset;
  }
}
