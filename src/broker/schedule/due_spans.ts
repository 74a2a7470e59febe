// SPDX-License-Identifier: Apache-2.0
/**
 * Ranges of the timer topic, each with the latest due time of its messages. They are exact while there are few;
 * beyond that, neighbours are merged, which includes delivered messages but never leaves a pending one out.
 */
import { bisect } from "../../base/collections/bisect.ts";

const MAX_SPANS = 1 << 15;
/** A span is three numbers: its first queue offset, the offset after its last, and its due time. */
const [FROM, TO, DUE, NUMBERS_PER_SPAN] = [0, 1, 2, 3];

export class DueSpans {
  /** Every message between the spans was due before this time. */
  droppedBeforeMs = 0;
  readonly #maxCount: number;
  #numbers = new Float64Array();
  #count = 0;

  constructor(maxCount = MAX_SPANS) {
    this.#maxCount = maxCount;
  }

  /** Call in the order of the offsets. */
  add(from: number, to: number, dueMs: number): void {
    if (this.#numbers.length === 0) this.#numbers = new Float64Array(this.#maxCount * NUMBERS_PER_SPAN);
    const last = this.#count - 1;
    if (last >= 0 && this.#get(last, TO) === from && this.#get(last, DUE) === dueMs) {
      return this.#set(last, this.#get(last, FROM), to, dueMs);
    }
    if (this.#count === this.#maxCount) this.#mergeNearest();
    this.#set(this.#count++, from, to, dueMs);
  }

  /** Drops the spans that are due before `timeMs`. */
  dropDue(timeMs: number): void {
    let kept = 0;
    for (let span = 0; span < this.#count; span++) {
      const dueMs = this.#get(span, DUE);
      if (dueMs < timeMs) this.droppedBeforeMs = Math.max(this.droppedBeforeMs, dueMs + 1);
      else this.#set(kept++, this.#get(span, FROM), this.#get(span, TO), dueMs);
    }
    this.#count = kept;
  }

  /** The first offset from `offset` on in a span that is due at `timeMs` or later; Infinity if there is none. */
  next(offset: number, timeMs: number): number {
    const first = bisect(0, this.#count, (span) => this.#get(span, TO) <= offset);
    for (let span = first; span < this.#count; span++) {
      if (this.#get(span, DUE) >= timeMs) return Math.max(offset, this.#get(span, FROM));
    }
    return Infinity;
  }

  toNumbers(): number[] {
    return [this.droppedBeforeMs, ...this.#numbers.subarray(0, this.#count * NUMBERS_PER_SPAN)];
  }

  static fromNumbers([droppedBeforeMs, ...numbers]: readonly number[]): DueSpans {
    const spans = new DueSpans();
    spans.droppedBeforeMs = droppedBeforeMs;
    for (let at = 0; at < numbers.length; at += NUMBERS_PER_SPAN) {
      spans.add(numbers[at + FROM], numbers[at + TO], numbers[at + DUE]);
    }
    return spans;
  }

  /** Merges the pairs of neighbours that cover no more than the median pair. */
  #mergeNearest(): void {
    const widthAt = (span: number) => this.#get(span + 1, TO) - this.#get(span, FROM);
    const widths = Float64Array.from({ length: this.#count - 1 }, (_, span) => widthAt(span)).sort();
    const maxWidth = widths[widths.length >> 1];
    let kept = 0;
    for (let span = 0; span < this.#count; span++) {
      const first = span;
      if (span + 1 < this.#count && widthAt(span) <= maxWidth) span++;
      const dueMs = Math.max(this.#get(first, DUE), this.#get(span, DUE));
      this.#set(kept++, this.#get(first, FROM), this.#get(span, TO), dueMs);
    }
    this.#count = kept;
  }

  #get(span: number, field: number): number {
    return this.#numbers[span * NUMBERS_PER_SPAN + field];
  }

  #set(span: number, from: number, to: number, dueMs: number): void {
    const at = span * NUMBERS_PER_SPAN;
    this.#numbers[at + FROM] = from;
    this.#numbers[at + TO] = to;
    this.#numbers[at + DUE] = dueMs;
  }
}
