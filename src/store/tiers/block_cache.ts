// SPDX-License-Identifier: Apache-2.0
/** Fetches and verifies pieces of segments, and keeps the most recently used in memory. */
import type { Buffer } from "node:buffer";
import { crc32 } from "node:zlib";
import type { ByteRange } from "../../base/objects/object_store.ts";
import { UnreachableError } from "../../base/unreachable_error.ts";
import { readLong } from "../../protocol/message/record.ts";
import type { Span } from "./segment_index.ts";
import { dataKey, type Row, ROW_BYTES, type Segment } from "./format.ts";

/** Requests in flight; further ones wait. */
const MAX_FETCHES = 32;
/** Counted for each entry, so that small ones are bounded too. */
const ENTRY_OVERHEAD_BYTES = 512;
const PHYSICAL_OFFSET_AT = 28;

interface Entry {
  readonly content: Promise<Buffer>;
  bytes: number;
  /** Set for fetched records: they lie within this range of the log. */
  records?: { bytes: Buffer; start: number; end: number };
}

export class BlockCache {
  readonly #get: (key: string, range: ByteRange) => Promise<Buffer>;
  readonly #maxBytes: number;
  /** The blocks in order of last use. */
  readonly #entries = new Map<string, Entry>();
  #bytes = 0;
  #fetchCount = 0;
  readonly #waiting: (() => void)[] = [];

  /** @param get rejects with UnreachableError */
  constructor(get: (key: string, range: ByteRange) => Promise<Buffer>, maxBytes: number) {
    this.#get = get;
    this.#maxBytes = maxBytes;
  }

  /** Whether reading ahead would delay or displace what consumers wait for. */
  get isBusy(): boolean {
    return this.#fetchCount >= MAX_FETCHES / 2;
  }

  rows({ segment, firstRow, rowCount, rowsCrc }: Span): Promise<Buffer> {
    const range = { position: firstRow * ROW_BYTES, bytes: rowCount * ROW_BYTES };
    return this.#cached(dataKey(segment.name, "index", segment.indexCrc), range, rowsCrc);
  }

  /** Neither verified nor kept. */
  fromIndex({ name, indexCrc }: Segment, range: ByteRange): Promise<Buffer> {
    return this.#fetch(dataKey(name, "index", indexCrc), range);
  }

  /** The records of a block, or of a whole part. */
  block(
    { name, start, parts }: Segment,
    row: Pick<Row, "part" | "position" | "bytes" | "crc">,
  ): Promise<Buffer> {
    const { end } = parts[row.part];
    const inLog = { start: parts.findLast((part) => part.end < end)?.end ?? start, end };
    return this.#cached(dataKey(name, row.part, parts[row.part].crc), row, row.crc, inLog);
  }

  /** The record at a log offset, if it is in memory. */
  recordAt(physicalOffset: number): Buffer | undefined {
    for (const { records } of this.#entries.values()) {
      if (records === undefined || physicalOffset < records.start || physicalOffset >= records.end) continue;
      const found = findRecord(records.bytes, physicalOffset);
      if (found !== undefined) return found;
    }
    return undefined;
  }

  #cached(
    key: string,
    range: ByteRange,
    crc: number,
    inLog?: { start: number; end: number },
  ): Promise<Buffer> {
    const id = `${key} ${range.position} ${range.bytes}`;
    const entry: Entry = this.#entries.get(id) ?? {
      bytes: 0,
      content: this.#fetch(key, range).then((bytes) => {
        if (crc32(bytes) !== crc) {
          throw new UnreachableError(`${key} is damaged after byte ${range.position}`);
        }
        if (inLog !== undefined) entry.records = { bytes, ...inLog };
        entry.bytes = bytes.length + ENTRY_OVERHEAD_BYTES;
        this.#bytes += entry.bytes;
        this.#evictExcept(entry);
        return bytes;
      }).catch((error) => {
        this.#entries.delete(id);
        throw error;
      }),
    };
    this.#entries.delete(id);
    this.#entries.set(id, entry);
    return entry.content;
  }

  #evictExcept(kept: Entry): void {
    for (const [id, entry] of this.#entries) {
      if (this.#bytes <= this.#maxBytes) return;
      if (entry === kept || entry.bytes === 0) continue;
      this.#entries.delete(id);
      this.#bytes -= entry.bytes;
    }
  }

  async #fetch(key: string, { position, bytes }: ByteRange): Promise<Buffer> {
    if (this.#fetchCount++ >= MAX_FETCHES) await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      return await this.#get(key, { position, bytes });
    } finally {
      this.#fetchCount--;
      this.#waiting.shift()?.();
    }
  }
}

export function findRecord(records: Buffer, physicalOffset: number): Buffer | undefined {
  for (let at = 0; at < records.length; at += records.readInt32BE(at)) {
    if (readLong(records, at + PHYSICAL_OFFSET_AT) !== physicalOffset) continue;
    return records.subarray(at, at + records.readInt32BE(at));
  }
  return undefined;
}
