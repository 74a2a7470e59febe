// SPDX-License-Identifier: Apache-2.0
/** The place of a send in caches of headers. */
import type { FastRequest } from "./fast_path.ts";

/** Producers that hash to the same slot evict each other. */
export const SLOTS = 256;
/** The byte range of group and topic in the headers of stock clients. */
const NAMES_START = 28;
const NAMES_END = 76;

/** A hash that is stable for one producer and rarely collides. */
export function slotOf({ view, headerStart, headerEnd }: FastRequest): number {
  let hash = headerEnd - headerStart;
  if (hash < NAMES_END) return 0;
  for (let at = headerStart + NAMES_START; at < headerStart + NAMES_END; at += 4) {
    hash = Math.imul(hash, 31) + view.getInt32(at, true) | 0;
  }
  return (hash ^ hash >>> 16) & SLOTS - 1;
}
