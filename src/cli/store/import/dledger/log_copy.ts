// SPDX-License-Identifier: Apache-2.0
/**
 * Writes a member's records as an ordinary log, file by file. The new log begins after the old one ends, so an
 * offset that a client still holds reads as expired, and never names another message.
 */
import { Buffer } from "node:buffer";
import { utimesSync } from "node:fs";
import { join } from "node:path";
import {
  BLANK_BYTES,
  MAGIC_BLANK,
  readLong,
  type RecordFrame,
  writeLong,
} from "../../../../protocol/message/record.ts";
import { CRC_ITEM_BYTES, isRecordCrcValid, writeRecordCrc } from "../../../../protocol/message/record_crc.ts";
import { SysFlag, TRANSACTION_MASK } from "../../../../protocol/message/sys_flag.ts";
import type { Files, StoreFile } from "../../../../store/files/files.ts";
import { segmentPath } from "../../../../store/files/segment_files.ts";
import type { Segment } from "../../../../store/inspect/layout.ts";
import type { StoreReader } from "../../../../store/inspect/reader.ts";
import { EntryFile, HEADER_BYTES, readHeader } from "./entries.ts";
import { type EntryRun, type Pause, scanOrdinary } from "./scan.ts";
import { orderedTimeMs, type Survey } from "./survey.ts";

const BUFFER_BYTES = 4 << 20;
const PHYSICAL_OFFSET_AT = 28;
/** The position of the store time depends on the kind of the born host. */
const STORE_TIME_AT = { v4: 56, v6: 68 };
/** How far before the body a record has the offset of its half message. */
const HALF_OFFSET_BEFORE_BODY = 12;

export class LogCopy {
  readonly #files: Files;
  readonly #reader: StoreReader;
  readonly #survey: Survey;
  readonly #store: string;
  readonly #sources: readonly Segment[];
  /** How far each file moves. */
  readonly #shift: number;

  constructor(files: Files, reader: StoreReader, survey: Survey, store: string) {
    this.#files = files;
    this.#reader = reader;
    this.#survey = survey;
    this.#store = store;
    const { ordinaryFiles, entryFiles, fileBytes } = survey.member;
    this.#sources = [...ordinaryFiles, ...survey.runs.map(({ file }) => file)];
    this.#shift = (ordinaryFiles.length + entryFiles.length) * fileBytes;
  }

  /** Keeps the files that an interrupted run has completed. Durable on return. */
  async write(pause: Pause): Promise<void> {
    const files = this.#files;
    const directory = join(this.#store, "commitlog");
    const draft = join(this.#store, "commitlog.part");
    for (const source of this.#sources) {
      const start = source.start + this.#shift;
      if (files.stat(segmentPath(directory, start)) !== undefined) continue;
      files.remove(draft);
      const file = files.create(draft, source.sizeBytes);
      try {
        const previousMs = this.#survey.lastTimesMs.get(source.start - source.sizeBytes) ?? 0;
        const writer = new RecordWriter(file, start, previousMs, (offset) => this.#translate(offset));
        await this.#copy(source, writer, pause);
        writer.end(source === this.#sources.at(-1) ? 0 : source.sizeBytes);
        // A file expires by the time of its last change.
        const modified = new Date(files.stat(source.path)!.modifiedMs);
        utimesSync(draft, modified, modified);
        await file.sync();
      } finally {
        file.close();
      }
      files.rename(draft, segmentPath(directory, start));
    }
    files.syncDirectory(directory);
  }

  async #copy(source: Segment, writer: RecordWriter, pause: Pause): Promise<void> {
    const run = this.#runOf(source.start);
    if (run === undefined) {
      return await scanOrdinary(this.#reader, source, (...record) => writer.add(...record), pause);
    }
    const entries = new EntryFile(this.#reader, source);
    for (let offset = run.first.offset, pausedAt = -Infinity; offset <= run.last.offset;) {
      const entry = entries.entryAt(offset);
      if (entry === undefined) throw new Error(`${source.path} has changed during the import.`);
      writer.add(entry.frame, entry.record, 0);
      offset += entry.size;
      if (offset - pausedAt < BUFFER_BYTES) continue;
      pausedAt = offset;
      await pause(offset);
    }
  }

  #runOf(offset: number): EntryRun | undefined {
    const { runs, member: { fileBytes } } = this.#survey;
    return runs[Math.floor((offset - runs[0]?.file.start) / fileBytes)];
  }

  /** The new offset of a record. One that has expired keeps its old offset. */
  #translate(offset: number): number {
    const { ordinaryFiles, fileBytes } = this.#survey.member;
    const run = this.#runOf(offset);
    if (run === undefined) {
      const isOrdinary = ordinaryFiles.some(({ start }) => offset >= start && offset < start + fileBytes);
      return isOrdinary ? offset + this.#shift : offset;
    }
    const { file, first } = run;
    const header = offset > first.offset && readHeader(this.#reader, file, offset - HEADER_BYTES);
    if (!header) return offset;
    return file.start + this.#shift + header.offset - first.offset -
      (header.index - first.index) * HEADER_BYTES;
  }
}

/** Fills one log file, and gives each record its new place. */
class RecordWriter {
  readonly #file: StoreFile;
  readonly #start: number;
  readonly #translate: (offset: number) => number;
  /** The store time of the last record. */
  #timeMs: number;
  #buffer = Buffer.allocUnsafe(BUFFER_BYTES);
  #bufferedBytes = 0;
  #writtenBytes = 0;

  constructor(file: StoreFile, start: number, previousMs: number, translate: (offset: number) => number) {
    this.#file = file;
    this.#start = start;
    this.#timeMs = previousMs;
    this.#translate = translate;
  }

  add({ totalBytes, bodyAt, sysFlag, storeTimestampMs }: RecordFrame, bytes: Buffer, from: number): void {
    if (this.#bufferedBytes + totalBytes > this.#buffer.length) this.#write();
    if (totalBytes > this.#buffer.length) this.#buffer = Buffer.allocUnsafe(totalBytes);
    const buffer = this.#buffer;
    const at = this.#bufferedBytes;
    bytes.copy(buffer, at, from, from + totalBytes);
    writeLong(buffer, this.#start + this.#writtenBytes + at, at + PHYSICAL_OFFSET_AT);
    this.#timeMs = orderedTimeMs(storeTimestampMs, this.#timeMs);
    writeLong(
      buffer,
      this.#timeMs,
      at + (sysFlag & SysFlag.BORN_HOST_V6 ? STORE_TIME_AT.v6 : STORE_TIME_AT.v4),
    );
    if ((sysFlag & TRANSACTION_MASK) === SysFlag.TRANSACTION_COMMIT) {
      const halfAt = at + bodyAt - from - HALF_OFFSET_BEFORE_BODY;
      writeLong(buffer, this.#translate(readLong(buffer, halfAt)), halfAt);
    }
    if (isRecordCrcValid(buffer, at, totalBytes) !== undefined) {
      writeRecordCrc(buffer, at, totalBytes, CRC_ITEM_BYTES);
    }
    this.#bufferedBytes += totalBytes;
  }

  /** @param paddedBytes the size up to which a blank fills the file; 0 for the last file */
  end(paddedBytes: number): void {
    this.#write();
    const restBytes = paddedBytes - this.#writtenBytes;
    if (restBytes < BLANK_BYTES) return;
    const blank = Buffer.alloc(BLANK_BYTES);
    blank.writeInt32BE(restBytes);
    blank.writeInt32BE(MAGIC_BLANK, 4);
    this.#file.writeAt(blank, this.#writtenBytes);
  }

  #write(): void {
    this.#file.writeAt(this.#buffer.subarray(0, this.#bufferedBytes), this.#writtenBytes);
    this.#writtenBytes += this.#bufferedBytes;
    this.#bufferedBytes = 0;
  }
}
