// SPDX-License-Identifier: Apache-2.0
/** Packs bytes into little-endian 32-bit words for masked comparison. The last two words may overlap. */
export function wordsOf(bytes: Uint8Array): Int32Array {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const words = new Int32Array(Math.ceil(bytes.length / 4));
  for (let index = 0; index < words.length; index++) {
    words[index] = view.getInt32(Math.min(index * 4, bytes.length - 4), true);
  }
  return words;
}
