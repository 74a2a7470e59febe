// SPDX-License-Identifier: Apache-2.0
/** Copies to the local tier what must outlast a log file. */
import { saveContents } from "./segment_index.ts";
import type { SegmentName } from "./format.ts";
import { removeUnused } from "./pruning.ts";
import { uploadData, type UploadOptions } from "./upload.ts";

/**
 * Replaces an earlier copy, which may have been made under other retentions.
 * @returns whether the segment was written
 * @throws if the log file must not be deleted
 */
export async function copyLogFile(options: UploadOptions, segment: SegmentName): Promise<boolean> {
  const { objects } = options;
  const contents = await uploadData(options, segment);
  try {
    await saveContents(objects, segment.name, contents);
  } catch (error) {
    // An empty segment only spares listings a gap. A full disk must not keep its log file for that.
    if (contents.queues.length === 0) return false;
    throw error;
  }
  await removeUnused(objects, segment.name, contents);
  return true;
}
