// SPDX-License-Identifier: Apache-2.0
/** Completes the local tier's copy of what must outlast a log file. */
import type { ObjectStore } from "../../base/objects/object_store.ts";
import { saveContents } from "./segment_index.ts";
import type { Contents, SegmentName } from "./format.ts";
import { removeUnused } from "./pruning.ts";

/**
 * Replaces an earlier copy, which may have been made under other retentions.
 * @returns whether the segment was written
 * @throws if the log file must not be deleted
 */
export async function completeCopy(
  objects: ObjectStore,
  segment: SegmentName,
  contents: Contents,
): Promise<boolean> {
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
