// SPDX-License-Identifier: Apache-2.0
/** A bad sector makes its whole page unreadable and unwritable, until the whole page is written. */
import { getLogger } from "@logtape/logtape";
import { isMediumError, type StoreFile } from "./files.ts";

const logger = getLogger(["rmq", "store"]);

export const PAGE_BYTES = 4096;
/** A longer unreadable range is taken for an outage of the disk, which may pass. */
const MAX_ERASED_BYTES = 64 << 10;

/** The end of the page that holds `offset`, or of its file. */
export function pageEnd(offset: number, fileBytes: number): number {
  const position = offset % fileBytes;
  return offset + Math.min(PAGE_BYTES - position % PAGE_BYTES, fileBytes - position);
}

/**
 * Overwrites the unreadable pages that a range touches with zeros. Only for content that can be had elsewhere.
 * @param entryBytes an entry that reaches into such a page is erased whole, so that it does not look valid
 * @returns whether there were any @throws I/O errors
 */
export function eraseBadPages(file: StoreFile, position: number, bytes: number, entryBytes = 1): boolean {
  const sizeBytes = file.sizeBytes();
  const isBad = (at: number) => at >= 0 && at < sizeBytes && !isReadable(file, at);
  let hasErased = false;
  for (let end = position - position % PAGE_BYTES; end < position + bytes; end += PAGE_BYTES) {
    if (!isBad(end)) continue;
    let start = end;
    while (end - start <= MAX_ERASED_BYTES && isBad(start - PAGE_BYTES)) start -= PAGE_BYTES;
    do end += PAGE_BYTES; while (end - start <= MAX_ERASED_BYTES && isBad(end));
    const [from, to] = [
      start - start % entryBytes,
      Math.min(Math.ceil(end / entryBytes) * entryBytes, sizeBytes),
    ];
    const isWholeFile = to - from === sizeBytes && sizeBytes > PAGE_BYTES;
    if (isWholeFile || to - from > MAX_ERASED_BYTES) return hasErased;
    file.writeAt(new Uint8Array(to - from), from);
    logger.error("{path} can't be read from byte {from} to {to}; erased, to be repaired", {
      path: file.path,
      from,
      to,
    });
    hasErased = true;
  }
  return hasErased;
}

/** Tries the page that starts at `position`. @throws I/O errors that say nothing about the page */
export function isReadable(file: StoreFile, position: number): boolean {
  try {
    file.readAt(new Uint8Array(PAGE_BYTES), position);
    return true;
  } catch (error) {
    if (!isMediumError(error)) throw error;
    return false;
  }
}
