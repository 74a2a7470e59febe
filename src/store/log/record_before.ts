// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import type { RecordFrame } from "../../protocol/message/record.ts";
import type { SegmentFiles } from "../files/segment_files.ts";
import { MAGIC_PREFIX, recordAt } from "./log_scan.ts";

const BLOCK_BYTES = 64 << 10;
const MAGIC_AT = 4;

/** The last whole record that ends at or before `offset`; undefined if there is none. @throws I/O errors */
export function recordBefore(segments: SegmentFiles, offset: number): RecordFrame | undefined {
  const block = Buffer.allocUnsafe(BLOCK_BYTES);
  for (let end = offset; end > segments.minOffset;) {
    const fileStart = segments.startOf(end - 1);
    const start = Math.max(fileStart, end - BLOCK_BYTES);
    const bytes = block.subarray(0, segments.read(block.subarray(0, end - start), start));
    for (let at = bytes.lastIndexOf(MAGIC_PREFIX); at >= 0;) {
      const frame = recordAt(segments, start + at - MAGIC_AT);
      if (frame !== undefined && frame.physicalOffset + frame.totalBytes <= offset) return frame;
      at = at === 0 ? -1 : bytes.lastIndexOf(MAGIC_PREFIX, at - 1);
    }
    // Blocks overlap, in case their boundary splits a magic number.
    end = start === fileStart ? start : start + MAGIC_PREFIX.length - 1;
  }
  return undefined;
}
