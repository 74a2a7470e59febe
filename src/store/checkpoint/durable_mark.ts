// SPDX-License-Identifier: Apache-2.0
/**
 * Up to which message log, queues and index were durable when the checkpoint was written last, kept in
 * `rmq/settled`: recovery after a crash begins behind that message, however large the store is. The checkpoint
 * itself tells a time only, of which no one knows where it is in the log.
 *
 * Apache knows nothing of this file: it may have had the directory since. So a place is believed only if the
 * checkpoint is the one that was written with it, and log, queues and index have what they had; in doubt more of
 * the log is walked.
 *
 * ```
 * two slots of 4096 bytes, written by turns: a line of JSON { place, crc } and zeros
 * ```
 * A slot lies within one sector, and the older one stays whole while the other is written: after a crash between
 * place and checkpoint, the older place fits the checkpoint.
 */
import { Buffer } from "node:buffer";
import { dirname } from "node:path";
import { crc32 } from "node:zlib";
import { getLogger } from "@logtape/logtape";
import type { Files, StoreFile } from "../files/files.ts";
import { makeDurableDirectory } from "../files/make_directory.ts";
import type { SegmentFiles } from "../files/segment_files.ts";
import { recordAt } from "../log/log_scan.ts";
import type { QueueTotals } from "../queues/queue_states.ts";
import type { Checkpoint } from "./checkpoint.ts";

const logger = getLogger(["rmq", "store"]);

const SLOT_BYTES = 4096;

export interface DurableMark extends QueueTotals {
  /** Where the last message begins that is durable everywhere. */
  lastRecordOffset: number;
  /** Where the last message begins that the index knows; 0 without any. */
  indexEnd: number;
  /** What the checkpoint says that is written with it. */
  physicMsgTimestampMs: number;
  logicsMsgTimestampMs: number;
}

const NAMES: readonly (keyof DurableMark)[] = [
  "lastRecordOffset",
  "queueCount",
  "queueEnds",
  "indexEnd",
  "physicMsgTimestampMs",
  "logicsMsgTimestampMs",
];

/** Writes places; the file is made when the first one is. */
export class DurableMarkFile {
  #files: Files;
  #path: string;
  #file: StoreFile | undefined;
  #slot = 0;
  #forgetCount = 0;
  /** Whether there is no place since `forget`. */
  #isForgotten = false;
  /** Whether there may be places that should have been forgotten. */
  #isStale = false;

  constructor(files: Files, path: string) {
    this.#files = files;
    this.#path = path;
  }

  /** How often places were forgotten. What was counted of queues before that is no place any more. */
  get forgetCount(): number {
    return this.#forgetCount;
  }

  /** Durable when the promise resolves. @throws what the disk says; then one of the two places may be lost */
  async write(place: DurableMark): Promise<void> {
    // Beside a wrong one, recovery might take that.
    if (this.#isStale) return;
    this.#file ??= this.#open();
    this.#isForgotten = false;
    const bytes = Buffer.alloc(SLOT_BYTES);
    bytes.write(`${JSON.stringify({ place, crc: checksum(place) })}\n`);
    this.#file.writeAt(bytes, this.#slot * SLOT_BYTES);
    this.#slot = 1 - this.#slot;
    await this.#file.sync();
  }

  /**
   * To be called before queues become others than the last places say, by other ways than new messages: that would
   * look like damage. Durable on return, or told. Until the next place is written, recovery walks more.
   */
  forget(): void {
    this.#forgetCount++;
    if (this.#isForgotten) return;
    try {
      this.#erase();
      this.#isForgotten = true;
      this.#isStale = false;
    } catch (error) {
      if (!this.#isStale) {
        logger.warn("{path} can't be written; after a crash now, recovery may take much longer: {error}", {
          path: this.#path,
          error,
        });
      }
      this.#isStale = true;
    }
  }

  /** Tries once more to forget what could not be forgotten. */
  forgetStale(): void {
    if (this.#isStale) this.forget();
  }

  #erase(): void {
    if (this.#file === undefined && this.#files.stat(this.#path) === undefined) return;
    this.#file ??= this.#open();
    this.#file.writeAt(new Uint8Array(2 * SLOT_BYTES), 0);
    this.#file.syncNow();
  }

  close(): void {
    this.#file?.close();
    this.#file = undefined;
  }

  /** The slot that is written first is the one that the checkpoint on disk has the least use for. */
  #open(): StoreFile {
    const directory = dirname(this.#path);
    makeDurableDirectory(this.#files, directory);
    const stat = this.#files.stat(this.#path);
    if (stat?.sizeBytes === 2 * SLOT_BYTES) {
      const slots = slotsOf(this.#files.read(this.#path));
      this.#slot = (slots[0]?.lastRecordOffset ?? -1) > (slots[1]?.lastRecordOffset ?? -1) ? 1 : 0;
      return this.#files.open(this.#path);
    }
    if (stat !== undefined) this.#files.remove(this.#path);
    const file = this.#files.create(this.#path, 2 * SLOT_BYTES);
    try {
      this.#files.syncDirectory(directory);
    } catch (error) {
      file.close();
      throw error;
    }
    return file;
  }
}

/** The places that can be read, in no order. */
export function readDurableMarks(files: Files, path: string): DurableMark[] {
  if (files.stat(path)?.kind !== "file") return [];
  return slotsOf(files.read(path)).filter((place) => place !== undefined);
}

/**
 * The message behind which recovery may begin, as far as log and checkpoint tell. What the place says of queues
 * and index is to be compared when these are recovered.
 */
export function placeOf(
  places: readonly DurableMark[],
  log: SegmentFiles,
  checkpoint: Checkpoint,
): { place: DurableMark; endOffset: number; storeTimestampMs: number } | undefined {
  const place = fitting(places, checkpoint);
  if (place === undefined || !log.has(place.lastRecordOffset)) return undefined;
  const last = recordAt(log, place.lastRecordOffset);
  if (last === undefined || last.physicalOffset !== place.lastRecordOffset) return undefined;
  const endOffset = last.physicalOffset + last.totalBytes;
  return { place, endOffset, storeTimestampMs: last.storeTimestampMs };
}

/** Where the last message begins that had been durable when the checkpoint was written; -1 where nobody knows. */
export function settledRecordOf(places: readonly DurableMark[], checkpoint: Checkpoint): number {
  return fitting(places, checkpoint)?.lastRecordOffset ?? -1;
}

/** The further one where both do: after the clock was set back, messages of hours have one store time. */
function fitting(places: readonly DurableMark[], { values }: Checkpoint): DurableMark | undefined {
  const { physicMsgTimestampMs, logicsMsgTimestampMs } = values;
  return places.filter((place) =>
    place.physicMsgTimestampMs === physicMsgTimestampMs && place.logicsMsgTimestampMs === logicsMsgTimestampMs
  ).sort((a, b) => b.lastRecordOffset - a.lastRecordOffset)[0];
}

function slotsOf(bytes: Uint8Array): (DurableMark | undefined)[] {
  return [0, SLOT_BYTES].map((at) => slotOf(bytes.subarray(at, at + SLOT_BYTES)));
}

function slotOf(bytes: Uint8Array): DurableMark | undefined {
  const end = bytes.indexOf(0x0a);
  if (end < 0) return undefined;
  try {
    const { place, crc } = JSON.parse(new TextDecoder().decode(bytes.subarray(0, end)));
    const isWhole = NAMES.every((name) => Number.isSafeInteger(place?.[name]) && place[name] >= 0);
    return isWhole && crc === checksum(place) ? place : undefined;
  } catch {
    return undefined;
  }
}

function checksum(place: DurableMark): number {
  return crc32(JSON.stringify(NAMES.map((name) => place[name])));
}
