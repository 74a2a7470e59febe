// SPDX-License-Identifier: Apache-2.0
/** Decodes HPACK's Huffman code (RFC 7541, appendix B). */
import { Buffer } from "node:buffer";
import { hpackError } from "./errors.ts";

/** The code is canonical, so the length of each symbol's code defines it. The last symbol is EOS. */
// deno-fmt-ignore
const CODE_BITS = [
  13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28,
  28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 28,
  6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6,
  5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10,
  13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7,
  7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6,
  15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5,
  6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28,
  20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23,
  24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24,
  22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23,
  21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23,
  26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25,
  19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27,
  20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23,
  26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26,
  30,
];
const EOS = 256;
const MIN_CODE_BITS = 5;
const MAX_PADDING_BITS = 7;
/** Inner nodes of the code's tree: the states of the decoder. State 0 is the root. */
const STATE_COUNT = 256;
const EMITS = 1 << 8;
const FAILS = 1 << 9;
const SYMBOL_SHIFT = 16;

/** The two children of each state: another state, or `~symbol`. */
function buildTree(): Int16Array {
  const tree = new Int16Array(STATE_COUNT * 2);
  let stateCount = 1, code = 0, bits = 0;
  for (const symbol of [...CODE_BITS.keys()].sort((a, b) => CODE_BITS[a] - CODE_BITS[b])) {
    code <<= CODE_BITS[symbol] - bits;
    bits = CODE_BITS[symbol];
    let state = 0;
    for (let bit = bits - 1; bit > 0; bit--) {
      const branch = state * 2 + (code >> bit & 1);
      tree[branch] ||= stateCount++;
      state = tree[branch];
    }
    tree[state * 2 + (code++ & 1)] = ~symbol;
  }
  return tree;
}

const TREE = buildTree();

/** By state and four bits of input: the next state, flags and a symbol. Four bits end at most one code. */
const STEPS = new Int32Array(STATE_COUNT * 16).map((_, index) => {
  let state = index >> 4, result = 0;
  for (let bit = 3; bit >= 0; bit--) {
    state = TREE[state * 2 + (index >> bit & 1)];
    if (state >= 0) continue;
    result = ~state === EOS ? FAILS : EMITS | ~state << SYMBOL_SHIFT;
    state = 0;
  }
  return result | state;
});

/** 1 for the states in which a string may end: padding consists of ones. */
const MAY_END = new Uint8Array(STATE_COUNT);
for (let bits = 0, state = 0; bits <= MAX_PADDING_BITS; bits++, state = TREE[state * 2 + 1]) {
  MAY_END[state] = 1;
}

let scratch = Buffer.allocUnsafeSlow(1024);

export type Convert<T> = (bytes: Buffer, start: number, end: number) => T;

/** @throws ConnectionError */
export function decodeHuffman<T>(bytes: Uint8Array, start: number, end: number, convert: Convert<T>): T {
  const maxLength = Math.ceil((end - start) * 8 / MIN_CODE_BITS);
  if (maxLength > scratch.length) scratch = Buffer.allocUnsafeSlow(maxLength * 2);
  const text = scratch;
  let length = 0, state = 0, flags = 0;
  for (let at = start; at < end; at++) {
    const high = STEPS[state << 4 | bytes[at] >> 4];
    if (high & EMITS) text[length++] = high >> SYMBOL_SHIFT;
    const low = STEPS[(high & 0xff) << 4 | bytes[at] & 0xf];
    if (low & EMITS) text[length++] = low >> SYMBOL_SHIFT;
    state = low & 0xff;
    flags |= high | low;
  }
  if (flags & FAILS || !MAY_END[state]) throw hpackError("invalid Huffman code in a header");
  return convert(text, 0, length);
}
