// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { isText } from "../base/text/ascii.ts";
import { javaHashOfAscii } from "./message/java_string.ts";

/** An interned name, such as a topic's. */
export interface KnownName {
  readonly text: string;
  /** ASCII. */
  readonly bytes: Uint8Array;
}

/** Longer names are not cached: no topic is that long. */
const MAX_BYTES = 255;

/** Interns names by their bytes, to avoid creating a string for every message. */
export class KnownNames {
  readonly #maxCount: number;
  readonly #names = new Map<number, KnownName[]>();
  #count = 0;
  #last: KnownName | undefined;

  /** @param maxCount the cache is cleared at this size, since peers choose the names */
  constructor(maxCount: number) {
    this.#maxCount = maxCount;
  }

  /** The name in `bytes[start..end)`, which must be ASCII. */
  of(bytes: Buffer, start: number, end: number): KnownName {
    const last = this.#last;
    if (last !== undefined && isText(bytes, start, end, last.bytes)) return last;
    if (end - start > MAX_BYTES) return newName(bytes, start, end);
    this.#last = this.#find(bytes, start, end);
    return this.#last;
  }

  #find(bytes: Buffer, start: number, end: number): KnownName {
    const hash = javaHashOfAscii(bytes, start, end);
    const names = this.#names.get(hash);
    const known = names?.find((name) => isText(bytes, start, end, name.bytes));
    if (known !== undefined) return known;
    const name = newName(bytes, start, end);
    if (this.#count >= this.#maxCount) {
      this.#names.clear();
      this.#count = 0;
    }
    this.#count++;
    const others = this.#names.get(hash);
    if (others === undefined) this.#names.set(hash, [name]);
    else others.push(name);
    return name;
  }
}

function newName(bytes: Buffer, start: number, end: number): KnownName {
  return {
    text: bytes.toString("latin1", start, end),
    bytes: Uint8Array.from(bytes.subarray(start, end)),
  };
}
