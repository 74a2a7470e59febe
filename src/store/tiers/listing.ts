// SPDX-License-Identifier: Apache-2.0
/** Finds the segments in object storage. Consumers skip a segment that is not found, so one listing is no proof. */
import { exists, type ObjectStore } from "../../base/objects/object_store.ts";
import { type Anchor, chainBefore } from "./segment_index.ts";
import { contentsKey, namePrefix, parseSegmentName, type SegmentName } from "./format.ts";

export interface ExpectedSegments {
  /** The log file that the history leads up to. */
  readonly anchor: Anchor | undefined;
  readonly fileBytes: number;
  /** Segments that were there before, and have not expired. */
  readonly known: readonly SegmentName[];
}

/** By name. Each gap in the history is confirmed by a second listing and by a request for the missing file. */
export async function findSegments(
  objects: ObjectStore,
  { anchor, fileBytes, known }: ExpectedSegments,
): Promise<Map<string, SegmentName>> {
  const found = new Map<string, SegmentName>();
  const list = async (prefix?: string) => {
    for (const name of await objects.list("segments", prefix)) {
      const segment = parseSegmentName(name);
      if (segment !== undefined) found.set(name, segment);
    }
  };
  const asked = new Set<number>();
  const openGaps = () => anchor ? gapEnds(anchor, [...found.values()]).filter((end) => !asked.has(end)) : [];

  await list();
  for (const segment of known) {
    if (found.has(segment.name)) continue;
    if (await exists(objects, contentsKey(segment.name))) found.set(segment.name, segment);
  }
  if (openGaps().length > 0) await list();
  for (let ends = openGaps(); ends.length > 0; ends = openGaps()) {
    for (const end of ends) {
      asked.add(end);
      await list(namePrefix(end - fileBytes));
    }
  }
  return found;
}

/** The offsets of the files in the history whose predecessor is not among `names`. */
function gapEnds(anchor: Anchor, names: readonly SegmentName[]): number[] {
  const chain = chainBefore(anchor, names);
  return [...chain, anchor].filter(({ start, link }, index) =>
    start > 0 && chain[index - 1]?.nextLink !== link
  )
    .map(({ start }) => start);
}
