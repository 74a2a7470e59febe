// SPDX-License-Identifier: Apache-2.0
/**
 * Copies segments between the local tiers of two replicas, for one whose log begins later than the other's did, or
 * which learned of a retention too late.
 */
import { Buffer } from "node:buffer";
import { crc32 } from "node:zlib";
import type { ByteRange, ObjectStore } from "../../base/objects/object_store.ts";
import { parseContents } from "./segment_index.ts";
import { contentsKey, dataFolder, dataObjectsOf, MAX_TRANSFER_BYTES, type Segment } from "./format.ts";
import { removeUnused } from "./pruning.ts";

/** Reads an object of the other replica. */
export type ObjectSource = (key: string, range?: ByteRange) => Promise<Uint8Array>;

/** A segment that a replica has. */
export interface OfferedSegment {
  readonly name: string;
  readonly topics: readonly string[];
}

/** In the local tier, each topic has parts of its own. */
export function offered({ name, parts }: Segment): OfferedSegment {
  return {
    name,
    topics: [...new Set(parts.flatMap(({ topic, bytes }) => topic && bytes > 0 ? [topic] : []))],
  };
}

/** Whether `other` has all the wanted topics that `own` has, and more. */
export function hasMore(
  other: OfferedSegment,
  own: OfferedSegment,
  isWanted: (topic: string) => boolean,
): boolean {
  const [others, ours] = [new Set(other.topics.filter(isWanted)), own.topics.filter(isWanted)];
  return others.size > ours.length && ours.every((topic) => others.has(topic));
}

/** The contents go last, and a later call skips what is already there. @returns false if the time ran out */
export async function copySegment(
  source: ObjectSource,
  objects: ObjectStore,
  name: string,
  hasTime: () => boolean,
): Promise<boolean> {
  const stored = await source(contentsKey(name));
  const contents = await parseContents(stored);
  const present = new Set(
    (await objects.list(dataFolder(name))).map((object) => `${dataFolder(name)}/${object}`),
  );
  for (const { key, bytes, crc } of dataObjectsOf(name, contents)) {
    if (present.has(key)) continue;
    if (!hasTime()) return false;
    const pieces: Uint8Array[] = [];
    let foundCrc = 0;
    for (let position = 0; position < bytes; position += MAX_TRANSFER_BYTES) {
      pieces.push(await source(key, { position, bytes: Math.min(MAX_TRANSFER_BYTES, bytes - position) }));
      foundCrc = crc32(pieces.at(-1)!, foundCrc);
    }
    if (foundCrc !== crc) throw new Error(`${key} is damaged there`);
    await objects.put(key, Buffer.concat(pieces));
  }
  await objects.put(contentsKey(name), stored);
  await removeUnused(objects, name, contents);
  return true;
}
