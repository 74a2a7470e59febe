// SPDX-License-Identifier: Apache-2.0
/**
 * The kernel reads a page before it appends to it, so a bad sector at the end of a quiet log fails every write.
 * That page is written again, whole, from memory.
 */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import { isReadable, PAGE_BYTES, pageEnd } from "../files/bad_pages.ts";
import type { SegmentFiles } from "../files/segment_files.ts";

const logger = getLogger(["rmq", "store"]);

/** A range of the log in memory, within one file. */
export interface LogMemory {
  readonly buffer: Buffer;
  readonly startOffset: number;
  readonly endOffset: number;
}

/** What the last page holds before `endOffset`; nothing if it can't be read. */
export function readLastPage(segments: SegmentFiles, endOffset: number): LogMemory {
  const buffer = Buffer.alloc(endOffset % segments.fileBytes % PAGE_BYTES);
  const startOffset = endOffset - buffer.length;
  try {
    return {
      buffer,
      startOffset,
      endOffset: startOffset + (buffer.length > 0 ? segments.read(buffer, startOffset) : 0),
    };
  } catch {
    return { buffer, startOffset, endOffset: startOffset };
  }
}

/** @returns false if the page is sound, or `memory` lacks a part of it @throws I/O errors */
export function restoreLastPage(
  segments: SegmentFiles,
  endOffset: number,
  memory: readonly LogMemory[],
): boolean {
  const { fileBytes } = segments;
  const start = endOffset - endOffset % fileBytes % PAGE_BYTES;
  if (isReadable(segments.file(start), start % fileBytes)) return false;
  const page = Buffer.alloc(pageEnd(start, fileBytes) - start);
  let offset = start;
  for (const part of memory) {
    const to = Math.min(part.endOffset, endOffset);
    if (part.startOffset > offset || offset >= to) continue;
    offset += part.buffer.copy(page, offset - start, offset - part.startOffset, to - part.startOffset);
  }
  if (offset < endOffset) return false;
  segments.write(page, start);
  logger.warn("{file} was unreadable at offset {start}; repaired from memory", {
    file: segments.path(segments.startOf(start)),
    start,
  });
  return true;
}
