// SPDX-License-Identifier: Apache-2.0
/**
 * Items by name, and in a hash tree of 256 branches with 256 leaves each. Two servers find the items in which they
 * differ by comparing sums, whatever happened to either of them.
 */
import { hash } from "node:crypto";
import { crc32 } from "node:zlib";

export const FAN_OUT = 256;
const SUM_BYTES = 6;
const SUM_RANGE = 2 ** (8 * SUM_BYTES);

export function leafOf(name: string): number {
  return crc32(name) % (FAN_OUT * FAN_OUT);
}

/** Adds the digest of a text to a sum that does not depend on the order or, with a `sign` of -1, takes it out. */
export function addDigest(sum: number, text: string, sign = 1): number {
  return (sum + sign * hash("sha256", text, "buffer").readUIntBE(0, SUM_BYTES) + SUM_RANGE) % SUM_RANGE;
}

export class SumTree<Item> {
  readonly branchSums = new Float64Array(FAN_OUT);
  readonly leafSums = new Float64Array(FAN_OUT * FAN_OUT);
  readonly #byName = new Map<string, Item>();
  readonly #leaves = new Map<number, Item[]>();
  readonly #nameOf: (item: Item) => string;
  readonly #textOf: (item: Item) => string;

  /** @param textOf differs for items that differ */
  constructor(nameOf: (item: Item) => string, textOf: (item: Item) => string) {
    this.#nameOf = nameOf;
    this.#textOf = textOf;
  }

  get size(): number {
    return this.#byName.size;
  }

  get(name: string): Item | undefined {
    return this.#byName.get(name);
  }

  /** A live view, without an order. */
  values(): MapIterator<Item> {
    return this.#byName.values();
  }

  leaf(id: number): readonly Item[] {
    return this.#leaves.get(id) ?? [];
  }

  branch(id: number): Item[] {
    return Array.from({ length: FAN_OUT }, (_, at) => this.leaf(id * FAN_OUT + at)).flat();
  }

  set(item: Item): void {
    const name = this.#nameOf(item);
    const id = leafOf(name);
    const leaf = this.#leaves.get(id);
    const old = this.#byName.get(name);
    if (old !== undefined) {
      this.count(id, old, -1);
      leaf![leaf!.indexOf(old)] = item;
    } else if (leaf === undefined) this.#leaves.set(id, [item]);
    else leaf.push(item);
    this.#byName.set(name, item);
    this.count(id, item, 1);
  }

  delete(name: string): void {
    const old = this.#byName.get(name);
    if (old === undefined) return;
    const id = leafOf(name);
    this.#byName.delete(name);
    this.#leaves.set(id, this.leaf(id).filter((item) => item !== old));
    this.count(id, old, -1);
  }

  protected count(leafId: number, item: Item, sign: number): void {
    const change = addDigest(0, this.#textOf(item), sign);
    const branchId = Math.floor(leafId / FAN_OUT);
    this.leafSums[leafId] = (this.leafSums[leafId] + change) % SUM_RANGE;
    this.branchSums[branchId] = (this.branchSums[branchId] + change) % SUM_RANGE;
  }
}
