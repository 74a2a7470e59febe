// SPDX-License-Identifier: Apache-2.0
/**
 * `rmq/settled` marks the last message that was durable in log, queues and index when the checkpoint was
 * written. Crash recovery starts after that message; the checkpoint itself holds only times, not offsets.
 *
 * Apache ignores this file and may have used the store since. A mark is therefore trusted only if it matches
 * the checkpoint, log, queues and index; otherwise recovery scans more of the log.
 *
 * The file has two slots of 4096 bytes, written alternately: a JSON line `{ place, crc }`, padded with zeros.
 * The line fits in one sector. After a crash between mark and checkpoint, the older mark still matches.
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
  /** Offset of the last message that is durable everywhere. */
  lastRecordOffset: number;
  /** Offset of the last indexed message; 0 if none. */
  indexEnd: number;
  /** The values of the checkpoint written with this mark. */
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

/** The file is created by the first write. */
export class DurableMarkFile {
  #files: Files;
  #path: string;
  #file: StoreFile | undefined;
  #slot = 0;
  #forgetCount = 0;
  /** Whether no mark was written since `forget`. */
  #isForgotten = false;
  /** Whether `forget` failed, so that invalid marks may remain. */
  #isStale = false;

  constructor(files: Files, path: string) {
    this.#files = files;
    this.#path = path;
  }

  /** Number of `forget` calls. Queue totals taken before a call must not be written as a mark. */
  get forgetCount(): number {
    return this.#forgetCount;
  }

  /** Durable when the promise resolves. @throws I/O errors; one of the two marks may then be lost */
  async write(place: DurableMark): Promise<void> {
    // Recovery might pick the stale mark in the other slot.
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
   * Erases the marks. Call before queues change other than by appending, which would look like damage.
   * Durable on return; a failure is logged. Recovery scans more until the next mark is written.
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
        logger.warn("{path} can't be written; crash recovery may take much longer: {error}", {
          path: this.#path,
          error,
        });
      }
      this.#isStale = true;
    }
  }

  /** Retries a failed `forget`. */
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

  /** The older slot is overwritten first: the checkpoint on disk most likely matches the newer one. */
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

/** The readable marks, in no particular order. */
export function readDurableMarks(files: Files, path: string): DurableMark[] {
  if (files.stat(path)?.kind !== "file") return [];
  return slotsOf(files.read(path)).filter((place) => place !== undefined);
}

/** The mark that matches log and checkpoint. The caller must still compare it with queues and index. */
export function matchingMark(
  places: readonly DurableMark[],
  log: SegmentFiles,
  checkpoint: Checkpoint,
): { place: DurableMark; endOffset: number; storeTimestampMs: number } | undefined {
  const place = fitting(places, checkpoint);
  if (place === undefined) return undefined;
  const last = recordAt(log, place.lastRecordOffset);
  if (last === undefined) return undefined;
  const endOffset = last.physicalOffset + last.totalBytes;
  return { place, endOffset, storeTimestampMs: last.storeTimestampMs };
}

/** Offset of the last message that was durable at the checkpoint; -1 if unknown. */
export function durableRecordOf(places: readonly DurableMark[], checkpoint: Checkpoint): number {
  return fitting(places, checkpoint)?.lastRecordOffset ?? -1;
}

/** If both marks match, the later one: after the clock is set back, many messages share one store time. */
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
