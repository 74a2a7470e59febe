// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { bisect } from "../../base/collections/bisect.ts";
import type { FindingPlace } from "./findings.ts";
import type { Segment, SegmentSequence } from "./layout.ts";
import { isGone, type StoreReader } from "./reader.ts";

export interface EntryBlockOptions {
  reader: Pick<StoreReader, "readAt">;
  segments: SegmentSequence;
  entryBytes: number;
  /** Entries kept in memory: many for one queue, few for thousands. */
  blockEntries: number;
}

/** Result of `find` if the entry's file was deleted after it was listed. */
export const DELETED = -2;

/** Reads a queue's entries by index, caching one block. */
export class EntryBlock {
  readonly #options: EntryBlockOptions;
  #block: Buffer = Buffer.alloc(0);
  #start = 0;
  #count = 0;
  /** Files before this entry have been deleted; brokers delete the oldest first. */
  #deletedEnd = 0;

  constructor(options: EntryBlockOptions) {
    this.#options = options;
  }

  get bytes(): Buffer {
    return this.#block;
  }

  /**
   * Loads an entry. @param fresh bypasses the cache, for a queue that is being written
   * @returns its position in `bytes`, valid until the next call; -1 if it is missing, or DELETED
   */
  find(index: number, fresh: boolean): number {
    const isInBlock = index >= this.#start && index < this.#start + this.#count;
    if ((!isInBlock || fresh) && !this.#load(index)) return index < this.#deletedEnd ? DELETED : -1;
    return (index - this.#start) * this.#options.entryBytes;
  }

  /** File and byte position of an entry. */
  placeOf(index: number): FindingPlace {
    const { segments: { directory, files, fileBytes }, entryBytes } = this.#options;
    const offset = index * entryBytes;
    const file = fileOf(files, fileBytes, offset);
    if (file === undefined) return { file: directory };
    return { file: file.path, position: offset - file.start, within: directory };
  }

  #load(index: number): boolean {
    const { reader, segments: { files, fileBytes }, entryBytes, blockEntries } = this.#options;
    if (index < this.#deletedEnd) return false;
    const offset = index * entryBytes;
    const file = fileOf(files, fileBytes, offset);
    if (file === undefined) return false;
    if (this.#block.length === 0) this.#block = Buffer.alloc(blockEntries * entryBytes);
    const wanted = Math.min(this.#block.length, file.start + fileBytes - offset);
    try {
      const got = reader.readAt(file.path, this.#block.subarray(0, wanted), offset - file.start);
      this.#start = index;
      this.#count = Math.floor(got / entryBytes);
      return this.#count > 0;
    } catch (error) {
      if (!isGone(error)) throw error;
      this.#deletedEnd = Math.ceil((file.start + fileBytes) / entryBytes);
      return false;
    }
  }
}

function fileOf(files: readonly Segment[], fileBytes: number, offset: number): Segment | undefined {
  const low = bisect(0, files.length, (index) => files[index].start + fileBytes <= offset);
  return files[low] !== undefined && files[low].start <= offset ? files[low] : undefined;
}
