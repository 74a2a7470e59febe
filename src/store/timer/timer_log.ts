// SPDX-License-Identifier: Apache-2.0
/**
 * The files `timerlog/<20 digits>`: units in the order in which their messages came, each pointing back to the
 * one before it in its slot. [RMQ TimerLog]
 *
 * Appended units are in memory until `write` hands them to the kernel; `sync` makes them durable.
 */
import { Buffer } from "node:buffer";
import type { Files } from "../files/files.ts";
import { OpenFiles } from "../files/open_files.ts";
import { SegmentFiles } from "../files/segment_files.ts";
import { StoreCorruptError } from "../types.ts";
import { BLANK_BYTES, BLANK_MAGIC, readUnit, type TimerUnit, UNIT_BYTES, writeUnit } from "./timer_unit.ts";

const MAX_OPEN_FILES = 16;
export const BLOCK_UNITS = 1024;
const WRITE_BYTES = UNIT_BYTES * BLOCK_UNITS;
/** Read size: a compromise between clustered and scattered units. */
const PAGE_BYTES = 4096;

export interface TimerLogOptions {
  directory: string;
  fileBytes: number;
  files: Files;
}

export interface PlacedUnit {
  readonly position: number;
  readonly unit: TimerUnit;
}

export class TimerLog {
  /** Whether `readBlock` has left out an invalid unit. */
  isDamaged = false;
  #segments: SegmentFiles;
  #open: OpenFiles;
  #endPosition: number;
  #writtenPosition: number;
  #syncedPosition: number;
  /** Unwritten units, within one file and starting at `#writtenPosition`. */
  #pending = Buffer.allocUnsafeSlow(WRITE_BYTES);
  #pendingBytes = 0;
  #page = Buffer.allocUnsafeSlow(PAGE_BYTES);
  #pagePosition = -1;
  #pageBytes = 0;

  private constructor(segments: SegmentFiles, open: OpenFiles) {
    this.#segments = segments;
    this.#open = open;
    this.#endPosition = segments.minOffset;
    this.#writtenPosition = segments.minOffset;
    this.#syncedPosition = segments.minOffset;
  }

  /** Opens the files; `recover` finds their end. @throws StoreCorruptError if they are inconsistent */
  static open({ directory, fileBytes, files }: TimerLogOptions): TimerLog {
    if (fileBytes < UNIT_BYTES + BLANK_BYTES) {
      throw new StoreCorruptError(directory, `a file of ${fileBytes} bytes holds no unit`);
    }
    const open = new OpenFiles(files, MAX_OPEN_FILES);
    try {
      const options = { directory, fileBytes, files, open, unsyncedDirectories: [directory] };
      return new TimerLog(SegmentFiles.load({ ...options, keepsUnsyncedOpen: true }), open);
    } catch (error) {
      open.closeAll();
      throw error;
    }
  }

  get minPosition(): number {
    return this.#segments.minOffset;
  }

  /** One past the last unit. */
  get endPosition(): number {
    return this.#endPosition;
  }

  /** One past the last byte for which there is a file. */
  get fileEnd(): number {
    return this.#segments.endOffset;
  }

  /**
   * Visits units from `fromPosition`, which need not be aligned, and truncates at the first invalid one.
   * @param durablePosition later data is rewritten, since an earlier sync may have failed
   * @param visit returns false to end the log before this unit
   */
  recover(
    fromPosition: number,
    durablePosition: number,
    visit: (position: number, unit: TimerUnit) => boolean,
  ): void {
    const segments = this.#segments;
    let end = this.#boundaryAt(fromPosition);
    while (segments.has(end)) {
      const next = this.#visitFile(end, visit);
      end = next.position;
      if (next.isEnd) break;
    }
    const durable = Math.min(this.#boundaryAt(durablePosition), end);
    this.#endPosition = end;
    this.#writtenPosition = end;
    this.#syncedPosition = durable;
    this.#pagePosition = -1;
    if (segments.isEmpty) return;
    segments.rewrite(durable, end);
    segments.cut(end);
  }

  /** @returns the unit's position @throws I/O errors; nothing is appended then */
  append(unit: TimerUnit): number {
    const position = this.#nextPosition();
    if (this.#pendingBytes + UNIT_BYTES > WRITE_BYTES) this.write();
    if (position !== this.#endPosition || !this.#segments.has(position)) {
      this.write();
      if (!this.#segments.has(position)) this.#segments.add(position);
      this.#fillFileBefore(position);
      this.#endPosition = position;
      this.#writtenPosition = position;
    }
    writeUnit(this.#pending, this.#pendingBytes, unit);
    this.#pendingBytes += UNIT_BYTES;
    this.#endPosition = position + UNIT_BYTES;
    return position;
  }

  /** Writes what was appended. @throws I/O errors; the next call retries */
  write(): void {
    if (this.#pendingBytes === 0) return;
    this.#segments.write(this.#pending.subarray(0, this.#pendingBytes), this.#writtenPosition);
    this.#writtenPosition = this.#endPosition;
    this.#pendingBytes = 0;
    this.#pagePosition = -1;
  }

  /** Syncs the written units. After a failure their state is unknown. */
  async sync(): Promise<void> {
    const end = this.#writtenPosition;
    const segments = this.#segments;
    for (let at = this.#syncedPosition; at < end; at = segments.startOf(at) + segments.fileBytes) {
      if (segments.has(at)) await segments.sync(at);
    }
    if (end > this.#syncedPosition) this.#syncedPosition = end;
  }

  /** The unit at a position; undefined if there is none (any more). @throws I/O errors */
  read(position: number): TimerUnit | undefined {
    this.write();
    if (position < this.minPosition || position + UNIT_BYTES > this.#writtenPosition) return undefined;
    let at = position - this.#pagePosition;
    if (this.#pagePosition < 0 || at < 0 || at + UNIT_BYTES > this.#pageBytes) {
      this.#readPage(position);
      at = position - this.#pagePosition;
      if (at + UNIT_BYTES > this.#pageBytes) return undefined;
    }
    return readUnit(this.#page, at, position);
  }

  /** The valid ones among up to `BLOCK_UNITS` units of one file. @throws I/O errors */
  readBlock(start: number, end: number): { units: PlacedUnit[]; nextPosition: number } {
    this.write();
    if (start < this.minPosition) return { units: [], nextPosition: this.minPosition };
    const block = Buffer.allocUnsafe(
      Math.min(WRITE_BYTES, end - start, this.#segments.bytesToFileEnd(start)),
    );
    const bytes = this.#segments.read(block, start);
    const units: PlacedUnit[] = [];
    for (let at = 0; at + UNIT_BYTES <= bytes; at += UNIT_BYTES) {
      const unit = readUnit(block, at, start + at);
      if (unit !== undefined) units.push({ position: start + at, unit });
      else if (this.#segments.bytesToFileEnd(start + at) >= UNIT_BYTES + BLANK_BYTES) this.isDamaged = true;
    }
    return { units, nextPosition: start + block.length };
  }

  nextFileStart(position: number): number {
    return this.#segments.startOf(position) + this.#segments.fileBytes;
  }

  /** Deletes files whose messages have expired, except the last. One call at a time. @throws I/O errors */
  async deleteBefore(minPhysicalOffset: number): Promise<void> {
    const segments = this.#segments;
    while (segments.fileCount > 1) {
      const last = this.read(this.#lastUnitOf(segments.minOffset));
      if (last === undefined || last.physicalOffset >= minPhysicalOffset) return;
      this.#pagePosition = -1;
      await segments.removeFirstAsync();
    }
  }

  closeFiles(): void {
    this.#open.closeAll();
  }

  /** Where the next unit goes: a blank must fit after it, or it goes into the next file. */
  #nextPosition(): number {
    const rest = this.#segments.bytesToFileEnd(this.#endPosition);
    return rest < UNIT_BYTES + BLANK_BYTES ? this.#endPosition + rest : this.#endPosition;
  }

  #lastUnitOf(fileStart: number): number {
    const { fileBytes } = this.#segments;
    const count = Math.floor((fileBytes - BLANK_BYTES) / UNIT_BYTES);
    return fileStart + (count - 1) * UNIT_BYTES;
  }

  /** Writes the blank at the end of the file before `position`. */
  #fillFileBefore(position: number): void {
    const rest = position - this.#endPosition;
    if (rest < BLANK_BYTES) return;
    const blank = Buffer.alloc(BLANK_BYTES);
    blank.writeInt32BE(rest, 0);
    blank.writeInt32BE(BLANK_MAGIC, 12);
    this.#segments.write(blank, this.#endPosition);
  }

  /** The unit boundary at or before `position`. */
  #boundaryAt(position: number): number {
    const segments = this.#segments;
    if (segments.isEmpty || position <= segments.minOffset) return segments.minOffset;
    if (position >= segments.endOffset) return segments.endOffset;
    return position - position % segments.fileBytes % UNIT_BYTES;
  }

  /** Visits units of one file from `position` on. @returns where it stopped, and whether the log ends there */
  #visitFile(
    position: number,
    visit: (position: number, unit: TimerUnit) => boolean,
  ): { position: number; isEnd: boolean } {
    const segments = this.#segments;
    const nextFile = this.nextFileStart(position);
    const block = Buffer.allocUnsafe(WRITE_BYTES);
    for (let at = position; at < nextFile;) {
      const bytes = segments.read(block.subarray(0, Math.min(block.length, nextFile - at)), at);
      let offset = 0;
      for (; offset + BLANK_BYTES <= bytes; offset += UNIT_BYTES) {
        if (block.readInt32BE(offset + 12) === BLANK_MAGIC) return { position: nextFile, isEnd: false };
        if (offset + UNIT_BYTES > bytes) break;
        const unit = readUnit(block, offset, at + offset);
        if (unit === undefined || !visit(at + offset, unit)) return { position: at + offset, isEnd: true };
      }
      if (offset === 0) return { position: at, isEnd: true };
      at += offset;
    }
    return { position: nextFile, isEnd: false };
  }

  #readPage(position: number): void {
    const segments = this.#segments;
    // Chains are followed backwards, so the page ends with the unit.
    const start = Math.max(segments.startOf(position), position + UNIT_BYTES - PAGE_BYTES);
    const bytes = Math.min(PAGE_BYTES, this.#writtenPosition - start, segments.bytesToFileEnd(start));
    this.#pagePosition = -1;
    this.#pageBytes = segments.read(this.#page.subarray(0, bytes), start);
    this.#pagePosition = start;
  }
}
