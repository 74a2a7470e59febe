// SPDX-License-Identifier: Apache-2.0
/**
 * Maps the hashes of recent messages to their log offsets, in a fixed amount of memory. Entries form a ring in
 * log order, and each links to the previous entry of its bucket. An entry is only a hint: the record decides.
 *
 * The table is far larger than the processor's caches, and nearly every hash is new. So a bucket also holds a
 * Bloom filter of its entries' hashes: most sends touch one cache line besides the end of the ring.
 */
import { Buffer } from "node:buffer";

/** A saved entry is a hash, an expiry time and an offset. */
export const SAVED_ENTRY_BYTES = 16;
/** An entry takes a hash, a link, an expiry time, an offset and a bucket. */
const ENTRY_BYTES = 28;
const FIELD_COUNT = 3;
const HASH = 0;
const PREVIOUS = 1;
const EXPIRY = 2;

const BUCKET_FIELD_COUNT = 2;
/** The number of the bucket's newest entry. Numbers count entries, and wrap around. */
const NEWEST = 0;
/** May keep the bits of entries that are gone. */
const FILTER = 1;

/** Limits on the work of one send, whatever producers have sent before. */
const MAX_CHAIN_STEPS = 64;
const MAX_CANDIDATES = 8;

const NONE: readonly number[] = [];

export class RecentTable {
  readonly capacity: number;
  /** How many entries made room for newer ones before they had expired. */
  evictedCount = 0;
  /** How many entries were ever added, and when the last of them expires. */
  addedCount = 0;
  latestExpirySeconds = 0;
  readonly #buckets: Int32Array;
  readonly #bucketsPerHash: number;
  readonly #fields: Uint32Array;
  readonly #offsets: Float64Array;
  #nextNumber = 1;
  #nextSlot = 0;
  #count = 0;

  constructor(maxBytes: number) {
    this.capacity = Math.floor(maxBytes / ENTRY_BYTES);
    this.#buckets = new Int32Array(this.capacity * BUCKET_FIELD_COUNT);
    this.#bucketsPerHash = this.capacity / 2 ** 31;
    this.#fields = new Uint32Array(this.capacity * FIELD_COUNT);
    this.#offsets = new Float64Array(this.capacity);
  }

  /** Includes entries that have expired since the last `dropExpired`. */
  get count(): number {
    return this.#count;
  }

  /** Call in log order. @param hash a signed 32-bit integer; times are whole seconds since 1970 */
  add(hash: number, physicalOffset: number, expirySeconds: number, nowSeconds: number): void {
    const slot = this.#nextSlot;
    const at = slot * FIELD_COUNT;
    const fields = this.#fields;
    if (this.#count < this.capacity) this.#count++;
    else if (fields[at + EXPIRY] >= nowSeconds) this.evictedCount++;
    const buckets = this.#buckets;
    const bucket = this.#bucketOf(hash);
    const previous = buckets[bucket + NEWEST];
    const isInUse = this.#nextNumber - previous >>> 0 <= this.#count;
    fields[at + HASH] = hash;
    fields[at + PREVIOUS] = previous;
    fields[at + EXPIRY] = expirySeconds;
    this.#offsets[slot] = physicalOffset;
    buckets[bucket + NEWEST] = this.#nextNumber;
    buckets[bucket + FILTER] = (isInUse ? buckets[bucket + FILTER] : 0) | filterBitsOf(hash);
    this.#nextNumber = this.#nextNumber + 1 | 0;
    this.#nextSlot = slot + 1 === this.capacity ? 0 : slot + 1;
    this.addedCount++;
    if (expirySeconds > this.latestExpirySeconds) this.latestExpirySeconds = expirySeconds;
  }

  /** Up to `maxCount` of the newest entries in their saved form, oldest first. */
  newest(maxCount: number): Buffer {
    const count = Math.min(maxCount, this.#count);
    const bytes = Buffer.allocUnsafeSlow(count * SAVED_ENTRY_BYTES);
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    for (let age = count, at = 0; age > 0; age--, at += SAVED_ENTRY_BYTES) {
      const slot = this.#slotAt(age);
      view.setUint32(at, this.#fields[slot * FIELD_COUNT + HASH]);
      view.setUint32(at + 4, this.#fields[slot * FIELD_COUNT + EXPIRY]);
      view.setFloat64(at + 8, this.#offsets[slot]);
    }
    return bytes;
  }

  /** Adds the entries from `newest` that have not expired. */
  addSaved(bytes: Buffer, nowSeconds: number): void {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    for (let at = 0; at + SAVED_ENTRY_BYTES <= bytes.length; at += SAVED_ENTRY_BYTES) {
      const expirySeconds = view.getUint32(at + 4);
      if (expirySeconds < nowSeconds) continue;
      this.add(view.getInt32(at), view.getFloat64(at + 8), expirySeconds, nowSeconds);
    }
  }

  /** The offsets of the newest unexpired entries with this hash, newest first. */
  offsetsOf(hash: number, nowSeconds: number): readonly number[] {
    const bucket = this.#bucketOf(hash);
    const bits = filterBitsOf(hash);
    if ((this.#buckets[bucket + FILTER] & bits) !== bits) return NONE;
    return this.#search(this.#buckets[bucket + NEWEST], hash, nowSeconds);
  }

  #search(newest: number, hash: number, nowSeconds: number): readonly number[] {
    const fields = this.#fields;
    let found: number[] | undefined;
    let number = newest;
    for (let steps = 0, lastAge = 0; steps < MAX_CHAIN_STEPS; steps++) {
      const age = this.#nextNumber - number | 0;
      if (age <= lastAge || age > this.#count) break;
      const slot = this.#slotAt(age);
      const at = slot * FIELD_COUNT;
      if ((fields[at + HASH] | 0) === hash && fields[at + EXPIRY] >= nowSeconds) {
        found ??= [];
        if (found.push(this.#offsets[slot]) === MAX_CANDIDATES) break;
      }
      number = fields[at + PREVIOUS] | 0;
      lastAge = age;
    }
    return found ?? NONE;
  }

  /** Drops the oldest entries, up to the first that has not expired. */
  dropExpired(nowSeconds: number): void {
    while (this.#count > 0 && this.#fields[this.#slotAt(this.#count) * FIELD_COUNT + EXPIRY] < nowSeconds) {
      this.#count--;
    }
  }

  clear(): void {
    this.#count = 0;
  }

  /** @param age 1 for the newest entry */
  #slotAt(age: number): number {
    const slot = this.#nextSlot - age;
    return slot < 0 ? slot + this.capacity : slot;
  }

  /** The index of the bucket's first field. The high bits of the hash choose it. */
  #bucketOf(hash: number): number {
    return ((hash >>> 1) * this.#bucketsPerHash | 0) * BUCKET_FIELD_COUNT;
  }
}

/** Two of 32 bits, chosen by the low bits of the hash. */
function filterBitsOf(hash: number): number {
  return 1 << (hash & 31) | 1 << (hash >>> 5 & 31);
}
