// SPDX-License-Identifier: Apache-2.0
/** Lists of 32-bit hashes stand for client ids and filters, in the journal and between masters. */
import { Buffer } from "node:buffer";
import { crc32 } from "node:zlib";

const HASH_BYTES = 4;

/** The hash function is part of the stored format, and of the protocol between masters. */
export function hashOf(text: string): number {
  return crc32(text) | 0;
}

export function encodeHashes(hashes: readonly number[]): string {
  const bytes = Buffer.allocUnsafe(hashes.length * HASH_BYTES);
  hashes.forEach((hash, index) => bytes.writeInt32BE(hash, index * HASH_BYTES));
  return bytes.toString("base64");
}

export function* decodeHashes(base64: string): Generator<number> {
  const bytes = Buffer.from(base64, "base64");
  for (let at = 0; at + HASH_BYTES <= bytes.length; at += HASH_BYTES) yield bytes.readInt32BE(at);
}
