// SPDX-License-Identifier: Apache-2.0
/**
 * Keeps a master's state in a private queue of the log, where it is as durable and as replicated as messages.
 *
 * The owner changes its state in memory and writes entries that repeat the change. The entries of one turn are
 * a batch, which is replayed whole or not at all. A batch is one record, or several if it is large. A record is
 *
 *     version | flags (first, last of its batch) | base | entries
 *
 * The base is the queue offset at which the last complete snapshot began, and replay starts there. A snapshot is
 * written in slices between other changes, so replay meets changes to parts that it does not know yet. The owner
 * must ignore those. A snapshot follows each new log file, so that the journal seldom holds an old one, also on a slave.
 */
import { Buffer } from "node:buffer";
import type { Clock } from "../../base/loop/clock.ts";
import { Slices } from "../../base/loop/slices.ts";
import { atEndOfTurn } from "../../base/loop/turn.ts";
import { MalformedError } from "../../protocol/header.ts";
import { asBuffer } from "../../protocol/message/record.ts";
import type { LogHolder } from "../../store/cleaning/holders.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { type StoredHost, StoreRefusedError } from "../../store/types.ts";
import type { Durability, Outcome } from "../durability/durability.ts";
import { EntryReader, EntryWriter } from "./journal_entries.ts";
import { PrivateQueue } from "./private_queue.ts";

const VERSION = 1;
const Flag = { FIRST: 1, LAST: 2 } as const;
const MAX_PART_BYTES = 64 << 10;
/** A snapshot is due when the records since the last one exceed both this and `SNAPSHOTS_OF_CHANGE` times its size. */
const MIN_CHANGE_BYTES = 128 << 10;
/** A byte of a snapshot costs more to write than a byte of changes: it can stand for a whole waiting message. */
const SNAPSHOTS_OF_CHANGE = 4;

/** Where and when a batch was appended. */
export interface BatchPlace {
  readonly physicalOffset: number;
  readonly timeMs: number;
}

export interface JournalOwner {
  /** Writes the whole state to `entries`, and yields wherever other changes may come in between. */
  snapshot(): Iterable<void>;
  /** Called at the end of a turn that has entries or waiters. What it writes joins their batch. */
  beforeBatch?(): void;
  /** All entries so far are in the log before `endOffset`. */
  onAppended(endOffset: number): void;
  /** Entries were lost, so memory is ahead of the log. The journal is closed until `replay` or `startOver`. */
  onLost(): void;
}

export interface StateJournalOptions {
  /** One of `protocol/message/private_topics.ts`. */
  readonly topic: string;
  readonly owner: JournalOwner;
  readonly store: MessageStore;
  readonly durability: Pick<Durability, "when">;
  readonly clock: Clock;
  readonly storeHost: StoredHost;
}

type Apply = (entries: EntryReader, place: BatchPlace) => void;
type Settle = (outcome: Outcome) => void;

export class StateJournal {
  readonly #options: StateJournalOptions;
  readonly #queue: PrivateQueue;
  readonly #entries = new EntryWriter();
  readonly #head = new EntryWriter();
  #waiters: Settle[] = [];
  #isOpen = false;
  /** Changes whenever the journal closes, which ends a snapshot in progress. */
  #epoch = 0;
  #isScheduled = false;
  /** The end of the last record in the log. */
  #endOffset = 0;
  #base = 0;
  /** The base that the next batch completes. */
  #nextBase: number | undefined;
  #snapshotting: Promise<void> | undefined;
  #snapshotBytes = 0;
  #changeBytes = 0;
  /** A snapshot is due once the log has passed this offset. */
  #snapshotDueOffset = Infinity;

  constructor(options: StateJournalOptions) {
    this.#options = options;
    this.#queue = new PrivateQueue(options, options.topic);
    const { store } = options;
    store.onWatermark(() => this.#snapshotIfDue());
    store.onLoss((fromOffset, error) => {
      // Entries that are not appended yet may depend on other records that were lost.
      if (this.#isOpen && (this.#endOffset > fromOffset || this.#entries.length > 0)) this.#lose(error);
    });
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Whether the log never had a record of this journal. */
  get isUnused(): boolean {
    return this.#queue.nextOffset === 0;
  }

  /** False while records wait for a flush or for slaves, and are not in their queue yet. */
  get isReadable(): boolean {
    return this.#queue.isReadable;
  }

  /** The writer for this turn's batch. */
  get entries(): EntryWriter {
    this.schedule();
    return this.#entries;
  }

  /**
   * Passes every whole batch since the base to `apply`, and opens the journal. It must be readable.
   * @throws MalformedError if a record is missing, damaged or of an unknown version; I/O errors
   */
  replay(apply: Apply): void {
    const { base, baseOffset, byteCount } = this.#readBatches(this.#queue.nextOffset, apply);
    this.#snapshotDueOffset = baseOffset === undefined ? Infinity : this.#endOfFile(baseOffset);
    this.#open(base, byteCount);
  }

  /** Like `replay`, but opens nothing, and ends with the last readable record. */
  peek(apply: Apply): void {
    this.#readBatches(this.#queue.maxOffset, apply);
  }

  /** Keeps the log from the last snapshot on. @param open asks the owner to replay a closed journal */
  holder(name: string, open: () => void): LogHolder {
    return {
      name,
      firstNeededOffset: () => this.#baseLogOffset(),
      carryForward: async (endOffset) => {
        open();
        if (!this.#isOpen) throw new Error("their journal is not open");
        const refusal = this.#options.store.refusalOf("state");
        if (refusal !== undefined) throw new StoreRefusedError(refusal.reason, refusal.message);
        this.#snapshotting ??= this.#snapshot(this.#epoch);
        await this.#snapshotting;
        await new Promise((settle) => this.whenStored(settle));
        if (this.#baseLogOffset() < endOffset) throw new Error("a new snapshot is not stored yet");
      },
    };
  }

  /** Where a replay would begin in the log; Infinity if it would find nothing to use. @throws I/O errors */
  #baseLogOffset(): number {
    const { store, topic } = this.#options;
    const { minOffset, maxOffset } = this.#queue;
    if (minOffset >= maxOffset) return Infinity;
    try {
      return store.logOffsetFrom(topic, 0, this.#read(maxOffset - 1).base);
    } catch (error) {
      if (error instanceof MalformedError) return Infinity;
      throw error;
    }
  }

  #readBatches(endOffset: number, apply: Apply) {
    const base = endOffset === 0 ? 0 : this.#read(endOffset - 1).base;
    let parts: Buffer[] = [];
    let byteCount = 0;
    let baseOffset: number | undefined;
    for (let queueOffset = base; queueOffset < endOffset; queueOffset++) {
      const { flags, entries, place, totalBytes } = this.#read(queueOffset);
      baseOffset ??= place.physicalOffset;
      byteCount += totalBytes;
      // A crash has torn the batch before this one.
      if ((flags & Flag.FIRST) !== 0) parts = [];
      parts.push(Buffer.from(entries));
      if ((flags & Flag.LAST) !== 0) apply(new EntryReader(Buffer.concat(parts)), place);
    }
    return { base, baseOffset, byteCount };
  }

  /** Opens the journal with an empty state, whatever the log holds. */
  startOver(): void {
    this.#open(this.#queue.nextOffset, 0);
    this.#snapshotDueOffset = Infinity;
    if (this.isUnused) return;
    this.#nextBase = this.#base;
    this.schedule();
  }

  /** Appends nothing more. Call `append` first to keep this turn's entries. */
  close(): void {
    this.#close(new StoreRefusedError("SHUT_DOWN", "the broker is stopping"));
  }

  /** Calls `settle` once all entries so far are as durable as a sent message, or can't be. */
  whenStored(settle: Settle): void {
    this.#waiters.push(settle);
    this.schedule();
  }

  /** Makes the end of this turn call `append`. */
  schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    atEndOfTurn("write", this.#endTurn);
  }

  readonly #endTurn = (): void => {
    try {
      this.#options.owner.beforeBatch?.();
    } finally {
      this.#isScheduled = false;
      this.append();
    }
  };

  /** Ends the batch now. */
  append(): void {
    if (!this.#isOpen) return this.#close(new StoreRefusedError("WRITE_FAILED", "the journal is closed"));
    try {
      if (this.#entries.length > 0 || this.#nextBase !== undefined) this.#appendBatch(this.#entries.take());
    } catch (error) {
      const isRefusal = error instanceof StoreRefusedError;
      return this.#lose(isRefusal ? error : new StoreRefusedError("WRITE_FAILED", String(error)));
    }
    this.#options.owner.onAppended(this.#endOffset);
    if (this.#waiters.length === 0) return;
    const waiters = this.#waiters;
    this.#waiters = [];
    this.#options.durability.when(this.#endOffset, true, (outcome) => {
      for (const settle of waiters) settle(outcome);
    });
  }

  #appendBatch(batch: Buffer): void {
    const { store } = this.#options;
    const partBytes = Math.min(MAX_PART_BYTES, Math.floor(store.logFileBytes / 4));
    const partCount = Math.max(1, Math.ceil(batch.length / partBytes));
    for (let index = 0; index < partCount; index++) {
      const isLast = index === partCount - 1;
      if (isLast) this.#base = this.#nextBase ?? this.#base;
      const flags = (index === 0 ? Flag.FIRST : 0) | (isLast ? Flag.LAST : 0);
      const head = this.#head.integer(VERSION).integer(flags).integer(this.#base).take();
      const body = Buffer.concat([head, batch.subarray(index * partBytes, (index + 1) * partBytes)]);
      const { physicalOffset, endOffset } = this.#queue.appendState(body);
      this.#endOffset = endOffset;
      this.#changeBytes += endOffset - physicalOffset;
      if (this.#snapshotDueOffset === Infinity) this.#snapshotDueOffset = this.#endOfFile(physicalOffset);
    }
    this.#nextBase = undefined;
  }

  #snapshotIfDue(): void {
    const { store } = this.#options;
    const isDue = store.maxPhysicalOffset > this.#snapshotDueOffset ||
      this.#changeBytes > Math.max(MIN_CHANGE_BYTES, SNAPSHOTS_OF_CHANGE * this.#snapshotBytes);
    if (!isDue || !this.#isOpen || store.refusalOf("state") !== undefined) return;
    this.#snapshotting ??= this.#snapshot(this.#epoch);
  }

  async #snapshot(epoch: number): Promise<void> {
    const { store, clock, owner } = this.#options;
    const slices = new Slices(clock);
    // The store's listeners must not append.
    await slices.pause();
    if (epoch === this.#epoch) this.append();
    if (epoch !== this.#epoch) return;
    const base = this.#queue.nextOffset;
    const startOffset = store.maxPhysicalOffset;
    this.#changeBytes = 0;
    for (const _ of owner.snapshot()) {
      if (slices.isOver) await slices.pause();
      if (epoch !== this.#epoch) return;
    }
    this.#nextBase = base;
    this.append();
    if (epoch !== this.#epoch) return;
    this.#snapshotBytes = this.#changeBytes;
    this.#changeBytes = 0;
    // A snapshot that has crossed into a new file is repeated there, unless it might cross again.
    const isSmall = this.#snapshotBytes < store.logFileBytes / 4;
    this.#snapshotDueOffset = this.#endOfFile(isSmall ? startOffset : this.#endOffset);
    this.#snapshotting = undefined;
  }

  #endOfFile(offset: number): number {
    return this.#options.store.nextLogFileOffset(offset);
  }

  #read(queueOffset: number) {
    const record = this.#queue.recordAt(queueOffset);
    if (record === undefined) {
      throw new MalformedError(`record ${queueOffset} is missing, damaged or foreign`);
    }
    const reader = new EntryReader(asBuffer(record.body));
    if (reader.integer() !== VERSION) {
      throw new MalformedError(`record ${queueOffset} has an unknown format`);
    }
    return {
      flags: reader.integer(),
      base: reader.integer(),
      entries: reader.rest(),
      place: { physicalOffset: record.physicalOffset, timeMs: record.bornTimestampMs },
      totalBytes: record.totalBytes,
    };
  }

  #open(base: number, changeBytes: number): void {
    this.#isOpen = true;
    this.#entries.take();
    this.#base = base;
    this.#changeBytes = changeBytes;
    // After a kill, what was replayed may not be flushed yet.
    this.#endOffset = this.isUnused ? 0 : this.#options.store.writtenOffset;
  }

  #lose(error: StoreRefusedError): void {
    if (this.#isOpen) {
      this.#isOpen = false;
      this.#options.owner.onLost();
    }
    this.#close(error);
  }

  #close(error: StoreRefusedError): void {
    this.#isOpen = false;
    this.#epoch++;
    this.#snapshotting = undefined;
    this.#nextBase = undefined;
    this.#entries.take();
    for (const settle of this.#waiters.splice(0)) settle(error);
  }
}
