// SPDX-License-Identifier: Apache-2.0
/**
 * The set of settled half messages: committed, rolled back, renewed or given up. It uses one bit per offset
 * from the first open one, so a million transactions take a few hundred kilobytes at most.
 */
export class FinishedHalves {
  /** Offset of bit 0; a multiple of 8. */
  #base: number;
  #first: number;
  #bits = new Uint8Array(1024);
  /** The number of settled offsets after the first open one. */
  #aheadCount = 0;

  /** @param first everything before is settled */
  constructor(first: number) {
    this.#first = first;
    this.#base = first - first % 8;
    for (let offset = this.#base; offset < first; offset++) this.#set(offset);
  }

  /** How many halves before `end` are open. */
  openCount(end: number): number {
    return Math.max(0, end - this.#first - this.#aheadCount);
  }

  /** Offset of the first half that is not settled. */
  get first(): number {
    return this.#first;
  }

  has(offset: number): boolean {
    if (offset < this.#first) return true;
    const at = offset - this.#base;
    return at < this.#bits.length * 8 && (this.#bits[at >> 3] & (1 << (at & 7))) !== 0;
  }

  /** The offset must exist in the queue, because the bit set grows to reach it. */
  add(offset: number): void {
    if (this.has(offset)) return;
    this.#set(offset);
    this.#aheadCount++;
    if (offset === this.#first) this.#advance();
  }

  /** Marks all offsets before `end` as settled. `end` must not exceed the queue's max offset. */
  addAllBefore(end: number): void {
    for (let offset = this.#first; offset < end;) {
      // `#first` may have jumped ahead, discarding the bits before it.
      offset = Math.max(offset, this.#first);
      const at = offset - this.#base;
      if ((at & 7) !== 0 || offset + 8 > end) {
        if (offset < end) this.add(offset);
        offset++;
        continue;
      }
      if (at >= this.#bits.length * 8) this.#grow(end - this.#base);
      this.#aheadCount += OPEN_IN_BYTE[this.#bits[at >> 3]];
      this.#bits[at >> 3] = 0xff;
      offset += 8;
    }
    if (this.#aheadCount > 0 && this.has(this.#first)) this.#advance();
  }

  /** The first open offset in [from, end), or `end` if there is none. */
  nextOpen(from: number, end: number): number {
    let offset = Math.max(from, this.#first);
    while (offset < end && this.has(offset)) {
      const at = offset - this.#base;
      offset += (at & 7) === 0 && this.#bits[at >> 3] === 0xff ? 8 : 1;
    }
    return Math.min(offset, end);
  }

  #set(offset: number): void {
    const at = offset - this.#base;
    if (at >= this.#bits.length * 8) this.#grow(at);
    this.#bits[at >> 3] |= 1 << (at & 7);
  }

  #grow(at: number): void {
    const bits = new Uint8Array(Math.max(this.#bits.length * 2, (at >> 3) + 1));
    bits.set(this.#bits);
    this.#bits = bits;
  }

  #advance(): void {
    const end = this.#base + this.#bits.length * 8;
    const before = this.#first;
    this.#first = this.nextOpen(before, end);
    this.#aheadCount -= this.#first - before;
    const passedBytes = Math.floor((this.#first - this.#base) / 8);
    if (passedBytes * 2 <= this.#bits.length) return;
    const rest = this.#bits.subarray(passedBytes);
    let used = rest.length;
    while (used > 0 && rest[used - 1] === 0) used--;
    const bits = new Uint8Array(Math.max(1024, used * 2));
    bits.set(rest.subarray(0, used));
    this.#bits = bits;
    this.#base += passedBytes * 8;
  }
}

/** How many bits of a byte are not set. */
const OPEN_IN_BYTE = Uint8Array.from({ length: 256 }, (_, byte) => {
  let count = 8;
  for (let bits = byte; bits > 0; bits >>= 1) count -= bits & 1;
  return count;
});
