// SPDX-License-Identifier: Apache-2.0

/** Queue offset, physical offset and size. */
const VALUES_PER_MESSAGE = 3;

/** The messages that are going to be read, in the order of their queue. Adding one allocates no object. */
export class PickedMessages {
  count = 0;
  byteCount = 0;
  /** May be longer than `count` needs. */
  readonly #values: number[] = [];

  add(queueOffset: number, physicalOffset: number, size: number): void {
    const at = this.count++ * VALUES_PER_MESSAGE;
    this.#values[at] = queueOffset;
    this.#values[at + 1] = physicalOffset;
    this.#values[at + 2] = size;
    this.byteCount += size;
  }

  queueOffsetAt(index: number): number {
    return this.#values[index * VALUES_PER_MESSAGE];
  }

  physicalOffsetAt(index: number): number {
    return this.#values[index * VALUES_PER_MESSAGE + 1];
  }

  sizeAt(index: number): number {
    // An integer, unlike the array's doubles, is a cheap index into a buffer.
    return this.#values[index * VALUES_PER_MESSAGE + 2] | 0;
  }

  clear(): void {
    this.count = 0;
    this.byteCount = 0;
  }

  /** Replaces the messages with a range of another list's. */
  assign(source: PickedMessages, from = 0, to = source.count): this {
    this.clear();
    for (let index = from; index < to; index++) {
      this.add(source.queueOffsetAt(index), source.physicalOffsetAt(index), source.sizeAt(index));
    }
    return this;
  }

  hasSameRecords(other: PickedMessages): boolean {
    if (other.count !== this.count) return false;
    for (let index = 0; index < this.count; index++) {
      if (other.physicalOffsetAt(index) !== this.physicalOffsetAt(index)) return false;
    }
    return true;
  }
}
