// SPDX-License-Identifier: Apache-2.0
/**
 * Keeps a few numbers about each message of a queue, for questions that neither the queue nor the index answers.
 * Each message is read once, when somebody asks, and each number takes 4 bytes of memory.
 */
import type { Clock } from "../../base/loop/clock.ts";
import { Slices } from "../../base/loop/slices.ts";
import { PropertyText } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { mapRecords, requireRecord } from "../../protocol/message/records.ts";
import type { MessageStore } from "../../store/message_store.ts";

const SPAN_MESSAGES = 1024;
const READ_COUNT = 32;
/** The runtime searches a span for one number many times faster than a loop does. */
const MAX_SEARCHED_SINGLY = 16;
/** A request reads for this long. The next one goes on from there. */
export const MAX_READ_MS = 1000;

export interface QueueNotesOptions {
  readonly clock: Clock;
  readonly store: MessageStore;
  readonly topic: string;
  readonly queueId: number;
  /** Each one makes an unsigned 32-bit number from a message's properties. */
  readonly columns: readonly ((properties: PropertyText) => number)[];
  /** Called with each number of a message that is forgotten. */
  readonly onForgotten?: (note: number) => void;
}

/** Consecutive messages. */
interface Span {
  readonly startOffset: number;
  /** The messages before this offset are forgotten. */
  firstOffset: number;
  endOffset: number;
  /** For each message, one number per column. */
  readonly notes: Uint32Array;
}

export class QueueNotes {
  /** The last message that was read. */
  last: Pick<MessageRecord, "queueOffset" | "physicalOffset"> | undefined;
  readonly #options: QueueNotesOptions;
  #spans: Span[] = [];
  #nextOffset = 0;

  constructor(options: QueueNotesOptions) {
    this.#options = options;
  }

  /**
   * Forgets the messages before `firstOffset`, and reads the new ones until the monotonic time `endMs`. Calls must
   * not overlap. Rejects with read errors.
   * @returns whether all messages are read
   */
  async update(firstOffset: number, endMs: number): Promise<boolean> {
    const { clock, store, topic, queueId } = this.#options;
    this.#forgetBefore(Math.max(firstOffset, store.minOffset(topic, queueId)));
    const maxOffset = store.maxOffset(topic, queueId);
    const slices = new Slices(clock);
    while (this.#nextOffset < maxOffset) {
      await this.#read();
      // Checked last, so that a slow disk still makes progress.
      if (clock.monotonicMs() >= endMs) break;
      if (slices.isOver) await slices.pause();
    }
    return this.#nextOffset >= maxOffset;
  }

  /** Yields, a span at a time and in order, the offsets of the messages that have one of these numbers. */
  *offsetsWith(wanted: ReadonlySet<number>): Generator<number[]> {
    const width = this.#options.columns.length;
    const few = wanted.size <= MAX_SEARCHED_SINGLY ? [...wanted] : undefined;
    for (const { startOffset, firstOffset, endOffset, notes } of this.#spans) {
      if (few?.every((note) => !notes.includes(note))) {
        yield [];
        continue;
      }
      const offsets = new Set<number>();
      for (let at = (firstOffset - startOffset) * width; at < (endOffset - startOffset) * width; at++) {
        if (wanted.has(notes[at])) offsets.add(startOffset + Math.floor(at / width));
      }
      yield [...offsets];
    }
  }

  #forgetBefore(offset: number): void {
    const { columns: { length: width }, onForgotten } = this.#options;
    for (const span of this.#spans) {
      const { startOffset, firstOffset, endOffset, notes } = span;
      if (firstOffset >= offset) break;
      span.firstOffset = Math.min(offset, endOffset);
      const forgotten = notes.subarray(
        (firstOffset - startOffset) * width,
        (span.firstOffset - startOffset) * width,
      );
      if (onForgotten !== undefined) forgotten.forEach((note) => onForgotten(note));
    }
    this.#spans = this.#spans.filter(({ endOffset }) => endOffset > offset);
    this.#nextOffset = Math.max(this.#nextOffset, offset);
  }

  async #read(): Promise<void> {
    const { store, topic, queueId, columns } = this.#options;
    const read = await store.getMessages(topic, queueId, this.#nextOffset, { maxCount: READ_COUNT });
    const records = mapRecords(read.records, (bytes, at) => requireRecord(bytes, at, false));
    for (const { queueOffset, physicalOffset, properties } of records) {
      const span = this.#spanFor(queueOffset);
      const text = new PropertyText(properties);
      span.notes.set(
        columns.map((column) => column(text)),
        (queueOffset - span.startOffset) * columns.length,
      );
      span.endOffset++;
      this.last = { queueOffset, physicalOffset };
    }
    this.#nextOffset = Math.max(this.#nextOffset + 1, read.nextBeginOffset);
  }

  #spanFor(offset: number): Span {
    const last = this.#spans.at(-1);
    if (last?.endOffset === offset && offset - last.startOffset < SPAN_MESSAGES) return last;
    const notes = new Uint32Array(SPAN_MESSAGES * this.#options.columns.length);
    const span = { startOffset: offset, firstOffset: offset, endOffset: offset, notes };
    this.#spans.push(span);
    return span;
  }
}
