// SPDX-License-Identifier: Apache-2.0
/**
 * Deletes segments, and takes topics out of those that must stay for others. The contents change first: a retention
 * may be raised after an interruption, and consumers would wait forever for objects that the contents still name.
 */
import { eachAtOnce, type ObjectStore } from "../../base/objects/object_store.ts";
import { isSpaceError } from "../files/files.ts";
import { saveContents } from "./segment_index.ts";
import { type Contents, contentsKey, dataFolder, dataObjectsOf, NO_CONTENTS } from "./format.ts";

/** The contents go last, so that an interrupted deletion is resumed. */
export async function deleteSegment(objects: ObjectStore, name: string): Promise<void> {
  await shrink(objects, name, NO_CONTENTS);
  await objects.remove(contentsKey(name));
}

/**
 * Deletes the objects that only expired topics need.
 * @returns the new contents
 */
export async function pruneSegment(
  objects: ObjectStore,
  name: string,
  contents: Contents,
  hasExpired: (topic: string) => boolean,
): Promise<Contents> {
  const queues = contents.queues.filter(([topic]) => !hasExpired(topic));
  const separate = new Set(contents.parts.map(({ topic }) => topic));
  const needed = new Set(queues.map(([topic]) => separate.has(topic) ? topic : undefined));
  const parts = contents.parts.map((part) => needed.has(part.topic) ? part : { ...part, bytes: 0 });
  const pruned = { ...contents, parts, queues };
  await shrink(objects, name, pruned);
  return pruned;
}

async function shrink(objects: ObjectStore, name: string, contents: Contents): Promise<void> {
  try {
    await saveContents(objects, name, contents);
  } catch (error) {
    if (!isSpaceError(error)) throw error;
    // A full disk has room for them only afterwards.
    await removeUnused(objects, name, contents);
    return await saveContents(objects, name, contents);
  }
  await removeUnused(objects, name, contents);
}

/** Deletes the data objects of a segment that its contents don't name. */
export async function removeUnused(objects: ObjectStore, name: string, contents: Contents): Promise<void> {
  const used = new Set(dataObjectsOf(name, contents).map(({ key }) => key));
  const folder = dataFolder(name);
  const keys = (await objects.list(folder)).map((object) => `${folder}/${object}`);
  await eachAtOnce(keys.filter((key) => !used.has(key)), 8, (key) => objects.remove(key));
}
