// SPDX-License-Identifier: Apache-2.0
/** Moves a local tier into tiered storage. An interrupted move is repeated, and skips what has arrived. */
import { exists, type ObjectStore } from "../../base/objects/object_store.ts";
import { contentsKey, HELD_KEY, parseSegmentName, RETENTIONS_KEY } from "./format.ts";
import { NoteObject } from "./note_object.ts";
import { loadContents } from "./segment_index.ts";
import { copySegment } from "./transfer.ts";

export interface Migrated {
  readonly newestName: string | undefined;
  /** The segments of which another member has uploaded a version with other topics. That version stays. */
  readonly conflictCount: number;
}

/** @throws errors of both stores */
export async function migrate(local: ObjectStore, shared: ObjectStore): Promise<Migrated> {
  // The notes go first: they keep the segments from expiring.
  for (const key of [RETENTIONS_KEY, HELD_KEY]) {
    const note = new NoteObject(shared, key);
    await note.save(new Map([...await new NoteObject(local, key).load(), ...await note.load()]));
  }
  const names = (await local.list("segments")).filter(parseSegmentName).sort();
  let conflictCount = 0;
  for (const name of names) {
    if (await exists(shared, contentsKey(name))) {
      const [own, uploaded] = [await topicsOf(local, name), await topicsOf(shared, name)];
      if (own.isSubsetOf(uploaded)) continue;
      if (!uploaded.isSubsetOf(own)) {
        conflictCount++;
        continue;
      }
    }
    await copySegment((key, range) => local.get(key, range), shared, name, () => true);
  }
  return { newestName: names.at(-1), conflictCount };
}

async function topicsOf(objects: ObjectStore, name: string): Promise<Set<string>> {
  return new Set((await loadContents(objects, name)).queues.map(([topic]) => topic));
}
