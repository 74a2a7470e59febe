// SPDX-License-Identifier: Apache-2.0
/**
 * `rmq/dedup/N`: a cache of the table's entries, so that a start reads only the last moments of the log. Blocks are
 * appended and never synced. A start takes them up to the last one that is whole and still matches the log.
 *
 * ```
 * block: length of the rest 4 · its CRC 4 · length of the head 4 · head (JSON) · entries (see `RecentTable.newest`)
 * ```
 *
 * Two files hold all entries that count: a new one begins when the older of them has none left.
 */
import { Buffer } from "node:buffer";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { getLogger } from "@logtape/logtape";
import { asBuffer } from "../../protocol/message/record.ts";
import type { Files } from "../../store/files/files.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { type RecentTable, SAVED_ENTRY_BYTES } from "./recent_table.ts";

const logger = getLogger(["rmq", "broker"]);

const PREFIX_BYTES = 12;
/** A smaller file is not worth replacing. */
const MIN_FILE_BYTES = 1 << 20;

export type SavedWindow = readonly [topic: string, lengthMs: number, sinceOffset: number];

/** What the entries stand for. */
export interface Coverage {
  /** The seed of the hashes. */
  readonly seed: number;
  /** The entries cover the log before this offset. */
  readonly endOffset: number;
  readonly windows: readonly SavedWindow[];
}

interface Head extends Omit<Coverage, "windows"> {
  /** The `mark` of the block before; null if this block holds the whole table. */
  readonly after: string | null;
  /** Identifies the log up to `endOffset`: it may be cut, or used by another broker, before the next start. */
  readonly mark: string;
  /** Only in a file's first block, and after a change. */
  readonly windows?: readonly SavedWindow[] | undefined;
  /** No entry so far expires later. */
  readonly expirySeconds: number;
}

interface Block {
  readonly head: Head;
  readonly entries: Buffer;
  readonly fileNumber: number;
  readonly endPosition: number;
}

export interface SavedTableOptions {
  readonly files: Files;
  readonly directory: string;
  readonly log: Pick<MessageStore, "recordBefore" | "writtenOffset">;
}

/** Where the next block goes. */
interface FileEnd {
  readonly fileNumber: number;
  readonly position: number;
  readonly entryCount: number;
  readonly last: Pick<Head, "mark" | "endOffset" | "expirySeconds">;
  readonly windowsText: string;
  /** No entry of the file before expires later. */
  readonly olderExpirySeconds: number;
  /** The table's `addedCount` at the last block. */
  readonly addedCount: number;
}

export class SavedTable {
  /** Undefined if the next block must hold the whole table. */
  #end: FileEnd | undefined;
  #hasFailed = false;

  /** Call when the table is cleared. */
  forget(): void {
    this.#end = undefined;
  }

  /** Whether a start would have to read more than `bytes` of the log, or would lack a window. */
  isBehind({ endOffset, windows }: Coverage, bytes: number): boolean {
    const end = this.#end;
    return end === undefined || endOffset - end.last.endOffset > bytes ||
      JSON.stringify(windows) !== end.windowsText;
  }

  /**
   * Fills an empty table. Never throws.
   * @param isUsable asked before anything is added
   * @returns undefined if nothing was added
   */
  load(
    options: SavedTableOptions,
    table: RecentTable,
    nowSeconds: number,
    isUsable: (coverage: Coverage) => boolean,
  ): Coverage | undefined {
    try {
      const blocks = matchingBlocks(options);
      if (blocks.length === 0) return undefined;
      const { head, fileNumber, endPosition: position } = blocks.at(-1)!;
      const windows = blocks.findLast((block) => block.head.windows !== undefined)!.head.windows!;
      const coverage = { seed: head.seed, endOffset: head.endOffset, windows };
      if (!isUsable(coverage)) return undefined;
      let surplusBytes = (entryCountOf(blocks) - table.capacity) * SAVED_ENTRY_BYTES;
      for (const { entries } of blocks) {
        table.addSaved(entries.subarray(Math.max(0, surplusBytes)), nowSeconds);
        surplusBytes -= entries.length;
      }
      this.#end = {
        fileNumber,
        position,
        entryCount: entryCountOf(blocks.filter((block) => block.fileNumber === fileNumber)),
        last: head,
        windowsText: JSON.stringify(windows),
        olderExpirySeconds: blocks.findLast((block) => block.fileNumber < fileNumber)?.head.expirySeconds ??
          0,
        addedCount: table.addedCount,
      };
      return coverage;
    } catch (error) {
      logger.warn("{directory} can't be read; reading the dedup windows from the log: {error}", {
        directory: options.directory,
        error,
      });
      return undefined;
    }
  }

  /** Appends the entries since the last call. Never throws: the next start reads what is missing from the log. */
  save(options: SavedTableOptions, table: RecentTable, coverage: Coverage, nowSeconds: number): void {
    try {
      this.#append(options, table, coverage, nowSeconds);
      this.#hasFailed = false;
    } catch (error) {
      const { directory } = options;
      if (!this.#hasFailed) logger.warn("can't write {directory}, will retry: {error}", { directory, error });
      this.#hasFailed = true;
    }
  }

  #append(options: SavedTableOptions, table: RecentTable, coverage: Coverage, nowSeconds: number): void {
    const { files, directory, log } = options;
    const end = this.#end;
    const mark = markAt(log, coverage.endOffset);
    if (mark === undefined) return;
    const isNewFile = end === undefined || end.entryCount >= table.capacity ||
      (end.position >= MIN_FILE_BYTES && end.olderExpirySeconds < nowSeconds);
    const windowsText = JSON.stringify(coverage.windows);
    const head: Head = {
      ...coverage,
      after: end?.last.mark ?? null,
      mark,
      windows: isNewFile || windowsText !== end.windowsText ? coverage.windows : undefined,
      expirySeconds: Math.max(table.latestExpirySeconds, end?.last.expirySeconds ?? 0),
    };
    const entries = table.newest(table.addedCount - (end?.addedCount ?? 0));
    const block = encodeBlock(head, entries);
    const fileNumber = end === undefined ? 0 : end.fileNumber + (isNewFile ? 1 : 0);
    const position = isNewFile ? 0 : end.position;
    const path = join(directory, String(fileNumber));
    if (isNewFile) {
      files.makeDirectory(directory);
      const kept = String(end?.fileNumber);
      for (const name of files.list(directory)) if (name !== kept) files.remove(join(directory, name));
    }
    const file = isNewFile ? files.create(path, 0) : files.open(path);
    try {
      file.writeAt(block, position);
    } finally {
      file.close();
    }
    this.#end = {
      fileNumber,
      position: position + block.length,
      entryCount: (isNewFile ? 0 : end.entryCount) + entries.length / SAVED_ENTRY_BYTES,
      last: head,
      windowsText,
      olderExpirySeconds: (isNewFile ? end?.last.expirySeconds : end.olderExpirySeconds) ?? 0,
      addedCount: table.addedCount,
    };
  }
}

/** Undefined if the log has no record before the offset. @throws I/O errors */
function markAt(log: SavedTableOptions["log"], offset: number): string | undefined {
  const record = offset <= log.writtenOffset ? log.recordBefore(offset) : undefined;
  return record && `${offset} ${record.physicalOffset} ${record.totalBytes} ${record.storeTimestampMs}`;
}

/** The blocks that hold all entries up to some offset of this log; empty if there are none. @throws I/O errors */
function matchingBlocks({ files, directory, log }: SavedTableOptions): Block[] {
  const numbers = files.list(directory).filter((name) => /^\d+$/.test(name)).map(Number).sort((a, b) =>
    a - b
  );
  const chain: Block[] = [];
  for (
    const block of numbers.flatMap((number) => blocksIn(files.read(join(directory, String(number))), number))
  ) {
    if (chain.length > 0 && block.head.after !== chain.at(-1)!.head.mark) break;
    chain.push(block);
  }
  const blocks = chain.slice(
    0,
    chain.findLastIndex(({ head }) => head.mark === markAt(log, head.endOffset)) + 1,
  );
  const isWhole = blocks[0]?.head.after === null || blocks[0]?.fileNumber < (blocks.at(-1)?.fileNumber ?? 0);
  return isWhole ? blocks : [];
}

function entryCountOf(blocks: readonly Block[]): number {
  return blocks.reduce((sum, { entries }) => sum + entries.length / SAVED_ENTRY_BYTES, 0);
}

function encodeBlock(head: Head, entries: Buffer): Buffer {
  const text = Buffer.from(JSON.stringify(head));
  const block = Buffer.concat([Buffer.alloc(PREFIX_BYTES), text, entries]);
  block.writeUInt32BE(block.length - 8, 0);
  block.writeUInt32BE(text.length, 8);
  block.writeUInt32BE(crc32(block.subarray(8)), 4);
  return block;
}

/** Up to the first block that is torn or damaged. */
function blocksIn(content: Uint8Array, fileNumber: number): Block[] {
  const bytes = asBuffer(content);
  const blocks: Block[] = [];
  for (let at = 0; at + PREFIX_BYTES <= bytes.length;) {
    const endPosition = at + 8 + bytes.readUInt32BE(at);
    if (endPosition <= at + PREFIX_BYTES || endPosition > bytes.length) break;
    if (crc32(bytes.subarray(at + 8, endPosition)) !== bytes.readUInt32BE(at + 4)) break;
    const entriesAt = at + PREFIX_BYTES + bytes.readUInt32BE(at + 8);
    const head = JSON.parse(bytes.toString("utf8", at + PREFIX_BYTES, entriesAt));
    blocks.push({ head, entries: bytes.subarray(entriesAt, endPosition), fileNumber, endPosition });
    at = endPosition;
  }
  return blocks;
}
