// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { bisect } from "../queues/bisect.ts";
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

/** What `find` says of an entry whose file was deleted since it was listed. */
export const DELETED = -2;

/** A queue's entries, by index, as its files have them: those that follow each other come from memory. */
export class EntryBlock {
  readonly #options: EntryBlockOptions;
  #block: Buffer = Buffer.alloc(0);
  #start = 0;
  #count = 0;
  /** The files before this entry were deleted since: the oldest go first. */
  #deletedEnd = 0;

  constructor(options: EntryBlockOptions) {
    this.#options = options;
  }

  /** What is in memory now. */
  get bytes(): Buffer {
    return this.#block;
  }

  /**
   * Brings an entry into memory. @param fresh: not from there, for a queue that is being written to
   * @returns where it begins in `bytes`, until the next call; -1 where the files don't have it, or DELETED
   */
  find(index: number, fresh: boolean): number {
    const isInBlock = index >= this.#start && index < this.#start + this.#count;
    if ((!isInBlock || fresh) && !this.#load(index)) return index < this.#deletedEnd ? DELETED : -1;
    return (index - this.#start) * this.#options.entryBytes;
  }

  /** Where an entry stands, for whoever wants to look at it. */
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

/** By halving: a queue may have hundreds of files. */
function fileOf(files: readonly Segment[], fileBytes: number, offset: number): Segment | undefined {
  const low = bisect(0, files.length, (index) => files[index].start + fileBytes <= offset);
  return files[low] !== undefined && files[low].start <= offset ? files[low] : undefined;
}
