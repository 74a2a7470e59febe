// SPDX-License-Identifier: Apache-2.0
/**
 * The hash under which a message is remembered: of its topic and `DEDUP_KEY` with its scope, or else of its topic,
 * unique key and body checksum. It works on bytes, so sends on the fast path and records of the log get it without a string.
 */
import { Buffer } from "node:buffer";
import { DEDUP_KEY } from "../../protocol/dedup.ts";
import { type DescribedProperties, itemStart, Property } from "../../protocol/message/properties.ts";
import { KEY_SCOPE } from "./repeat_rule.ts";

const ITEM_END = 2;

/** Finds one property in encoded properties. Horspool's search looks at about one byte in ten. */
class PropertySearch {
  /** The value's range, after a successful `find`. */
  start = 0;
  end = 0;
  readonly #prefix: Uint8Array;
  /** How far the search moves on, by the byte under the end of the prefix. */
  readonly #shifts = new Uint8Array(256);

  constructor(name: string) {
    const prefix = Buffer.from(itemStart(name));
    this.#prefix = prefix;
    this.#shifts.fill(prefix.length);
    for (let at = 0; at < prefix.length - 1; at++) this.#shifts[prefix[at]] = prefix.length - 1 - at;
  }

  find(bytes: Uint8Array, start: number, end: number): boolean {
    const prefix = this.#prefix;
    const last = prefix.length - 1;
    for (let at = start; at + last < end; at += this.#shifts[bytes[at + last]]) {
      let index = last;
      while (index >= 0 && bytes[at + index] === prefix[index]) index--;
      if (index >= 0 || (at > start && bytes[at - 1] !== ITEM_END)) continue;
      this.start = at + prefix.length;
      this.end = this.start;
      while (this.end < end && bytes[this.end] !== ITEM_END) this.end++;
      if (this.end > this.start) return true;
    }
    return false;
  }
}

const dedupKey = new PropertySearch(DEDUP_KEY);
const uniqueKey = new PropertySearch(Property.UNIQ_KEY);
const scopes = KEY_SCOPE.map((name) => new PropertySearch(name));

/** @param seed see `RecentMessages.seed` */
export function topicHashOf(seed: number, topic: string): number {
  return hashOfText(seed, topic);
}

/** @param properties holds the encoded properties from `start` to `end` @returns undefined without a key */
export function messageHashOf(
  topicHash: number,
  bodyCrc: number,
  properties: Uint8Array,
  start: number,
  end: number,
): number | undefined {
  if (dedupKey.find(properties, start, end)) return keyedHashOf(topicHash, properties, start, end);
  if (!uniqueKey.find(properties, start, end)) return undefined;
  return hashOfBytes(mix(topicHash, bodyCrc), properties, uniqueKey.start, uniqueKey.end);
}

/** Like `messageHashOf`, where the place of the unique key is known. */
export function describedHashOf(
  topicHash: number,
  bodyCrc: number,
  message: DescribedProperties,
): number | undefined {
  const { properties, uniqueKeyStart, uniqueKeyEnd } = message;
  if (hasDedupKey(message)) {
    return keyedHashOf(topicHash, properties, message.propertiesStart, message.propertiesEnd);
  }
  if (uniqueKeyEnd === 0) return undefined;
  return hashOfBytes(mix(topicHash, bodyCrc), properties, uniqueKeyStart, uniqueKeyEnd);
}

export function hasDedupKey({ properties, propertiesStart, propertiesEnd }: DescribedProperties): boolean {
  return dedupKey.find(properties, propertiesStart, propertiesEnd);
}

/** The hash of the tombstone that recalls a timed message. @param key its TIMER_DEL_UNIQKEY */
export function recallHashOf(topicHash: number, key: string): number {
  return hashOfText(~topicHash, key);
}

/** Call when `dedupKey` has just been found in these properties. */
function keyedHashOf(topicHash: number, properties: Uint8Array, start: number, end: number): number {
  let hash = hashOfBytes(topicHash, properties, dedupKey.start, dedupKey.end);
  for (const scope of scopes) {
    if (scope.find(properties, start, end)) hash = hashOfBytes(hash, properties, scope.start, scope.end);
  }
  return hash;
}

function hashOfText(seed: number, text: string): number {
  const bytes = Buffer.from(text);
  return hashOfBytes(seed, bytes, 0, bytes.length);
}

/** The steps of MurmurHash3, on a range of bytes. */
function hashOfBytes(seed: number, bytes: Uint8Array, start: number, end: number): number {
  let hash = seed;
  let at = start;
  for (; at + 4 <= end; at += 4) {
    hash = mix(hash, bytes[at] | bytes[at + 1] << 8 | bytes[at + 2] << 16 | bytes[at + 3] << 24);
  }
  for (; at < end; at++) hash = mix(hash, bytes[at]);
  hash ^= end - start;
  hash = Math.imul(hash ^ hash >>> 16, 0x85ebca6b);
  hash = Math.imul(hash ^ hash >>> 13, 0xc2b2ae35);
  return hash ^ hash >>> 16;
}

function mix(hash: number, word: number): number {
  const spread = Math.imul(word, 0xcc9e2d51 | 0);
  const mixed = hash ^ Math.imul(spread << 15 | spread >>> 17, 0x1b873593);
  return Math.imul(mixed << 13 | mixed >>> 19, 5) + (0xe6546b64 | 0) | 0;
}
