// SPDX-License-Identifier: Apache-2.0
/** A binary min-heap whose nodes know their place, so that any can be removed. */

export interface HeapNode {
  /** Must not change while the node is in a heap. */
  rank: number;
  heapIndex: number;
}

export const NOT_IN_HEAP = -1;

export class Heap<T extends HeapNode> {
  readonly #nodes: T[] = [];

  get size(): number {
    return this.#nodes.length;
  }

  get first(): T | undefined {
    return this.#nodes[0];
  }

  add(node: T): void {
    this.#settle(node, this.#nodes.length);
  }

  /** Does nothing for a node that is in no heap. */
  remove(node: T): void {
    const index = node.heapIndex;
    if (index === NOT_IN_HEAP) return;
    node.heapIndex = NOT_IN_HEAP;
    const last = this.#nodes.pop()!;
    if (last !== node) this.#settle(last, index);
  }

  /** For the first few nodes: each step compares all that could be next. The heap must not change meanwhile. */
  *ascending(): Generator<T> {
    const candidates = this.#nodes.slice(0, 1);
    while (candidates.length > 0) {
      const node = candidates.reduce((lowest, one) => one.rank < lowest.rank ? one : lowest);
      yield node;
      const firstChild = 2 * node.heapIndex + 1;
      candidates.splice(candidates.indexOf(node), 1, ...this.#nodes.slice(firstChild, firstChild + 2));
    }
  }

  /** Fills the gap at `index` with the node, and moves it up or down to its place. */
  #settle(node: T, index: number): void {
    const nodes = this.#nodes;
    while (index > 0 && nodes[(index - 1) >> 1].rank > node.rank) {
      const parent = (index - 1) >> 1;
      this.#place(nodes[parent], index);
      index = parent;
    }
    for (let child = 2 * index + 1; child < nodes.length; child = 2 * index + 1) {
      if (child + 1 < nodes.length && nodes[child + 1].rank < nodes[child].rank) child++;
      if (nodes[child].rank >= node.rank) break;
      this.#place(nodes[child], index);
      index = child;
    }
    this.#place(node, index);
  }

  #place(node: T, index: number): void {
    this.#nodes[index] = node;
    node.heapIndex = index;
  }
}
