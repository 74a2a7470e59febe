// SPDX-License-Identifier: Apache-2.0
/**
 * Block cache for the log. Queues are interleaved in the log, so consumers of a backlog read the same blocks
 * in turn. Only a repair changes written bytes; a block that ended at the end of the log is reloaded when needed.
 */
import { Buffer } from "node:buffer";
import { ChurnMap } from "../../base/collections/churn_map.ts";
import type { CommitLog } from "../log/commit_log.ts";
import type { CachedReads } from "./cached_reads.ts";

export const BLOCK_BYTES = 128 << 10;
/** 16 MiB: a large pull from one of eight interleaved queues spans 2 MiB, and consumers drift apart. */
const MAX_BLOCKS = 128;
/** Maximum concurrent reads, in addition to the cached blocks. */
const MAX_LOADING = 16;

interface Block {
  startOffset: number;
  /** End of the bytes that were there when it was read. */
  endOffset: number;
  buffer: Buffer;
}

export class LogBlocks {
  #log: CommitLog;
  #cached: CachedReads | undefined;
  /** By start offset, least recently used first. */
  #blocks = new ChurnMap<number, Block>();
  #latest: Block | undefined;
  /** Blocks that are being read, by start. */
  #loading = new ChurnMap<number, Promise<void>>();

  constructor(log: CommitLog, cached?: CachedReads) {
    this.#log = log;
    this.#cached = cached;
  }

  /**
   * Copies written bytes of one file into `target`.
   * @returns false if the log does not have them @throws I/O errors
   */
  copy(target: Buffer, at: number, offset: number, bytes: number): boolean {
    for (const end = offset + bytes; offset < end;) {
      const block = this.#find(offset, end) ?? this.#load(offset);
      const count = copyFrom(block, target, at, offset, end);
      if (count === 0) return false;
      at += count;
      offset += count;
    }
    return true;
  }

  /** Non-blocking `copy`; returns synchronously if this cache or the page cache has the bytes. */
  copyAsync(target: Buffer, at: number, offset: number, bytes: number): boolean | Promise<boolean> {
    for (const end = offset + bytes; offset < end;) {
      const block = this.#find(offset, end) ?? this.#loadCached(offset);
      if (block === undefined) return this.#copyRead(target, at, offset, end - offset);
      const count = copyFrom(block, target, at, offset, end);
      at += count;
      offset += count;
    }
    return true;
  }

  async #copyRead(target: Buffer, at: number, offset: number, bytes: number): Promise<boolean> {
    for (const end = offset + bytes; offset < end;) {
      let block = this.#find(offset, end);
      if (block === undefined) {
        await this.#loadAsync(offset);
        block = this.#blocks.get(this.#startOf(offset));
        // The block may already have been evicted.
        if (block === undefined) continue;
      }
      const count = copyFrom(block, target, at, offset, end);
      if (count === 0) return false;
      at += count;
      offset += count;
    }
    return true;
  }

  clear(): void {
    this.#blocks = new ChurnMap();
    this.#latest = undefined;
  }

  /** A cached block that holds `offset` and either reaches `end` or is complete. */
  #find(offset: number, end: number): Block | undefined {
    let block = this.#latest;
    if (block === undefined || offset < block.startOffset || offset >= block.endOffset) {
      block = this.#blocks.get(this.#startOf(offset));
      if (block === undefined || offset >= block.endOffset) return undefined;
      this.#use(block);
    }
    return end <= block.endOffset || block.endOffset === this.#endOf(block.startOffset) ? block : undefined;
  }

  #load(offset: number): Block {
    const startOffset = this.#startOf(offset);
    const buffer = this.#room(startOffset);
    const bytes = this.#endOf(startOffset) - startOffset;
    const count = this.#log.readRaw(buffer, 0, startOffset, bytes);
    const block = { startOffset, endOffset: startOffset + count, buffer };
    this.#use(block);
    return block;
  }

  /** Loads a complete block from the page cache, if it is there. */
  #loadCached(offset: number): Block | undefined {
    const startOffset = this.#startOf(offset);
    const endOffset = this.#endOf(startOffset);
    if (!this.#cached?.isReady || endOffset > this.#log.writtenOffset) return undefined;
    const buffer = this.#room(startOffset);
    if (!this.#cached.copy(buffer, 0, startOffset, endOffset - startOffset)) return undefined;
    const block = { startOffset, endOffset, buffer };
    this.#use(block);
    return block;
  }

  /** Concurrent callers share one read. Waits while `MAX_LOADING` reads are in flight. */
  async #loadAsync(offset: number): Promise<void> {
    const startOffset = this.#startOf(offset);
    for (;;) {
      const loading = this.#loading.get(startOffset);
      if (loading !== undefined) return await loading;
      if (this.#loading.size < MAX_LOADING) break;
      await Promise.race(this.#loading.values()).catch(() => {});
    }
    const load = this.#readAsync(startOffset);
    this.#loading.set(startOffset, load);
    try {
      await load;
    } finally {
      this.#loading.delete(startOffset);
    }
  }

  async #readAsync(startOffset: number): Promise<void> {
    const buffer = this.#room(startOffset);
    const bytes = this.#endOf(startOffset) - startOffset;
    const count = await this.#log.readRawAsync(buffer, 0, startOffset, bytes);
    this.#use({ startOffset, endOffset: startOffset + count, buffer });
  }

  #use(block: Block): void {
    this.#blocks.delete(block.startOffset);
    this.#blocks.set(block.startOffset, block);
    this.#latest = block;
  }

  /** A buffer for a block, evicting one if the cache is full. */
  #room(startOffset: number): Buffer {
    let unused = this.#blocks.get(startOffset);
    if (unused === undefined && this.#blocks.size >= MAX_BLOCKS) unused = this.#blocks.values().next().value;
    if (unused === undefined) return Buffer.allocUnsafeSlow(BLOCK_BYTES);
    this.#blocks.delete(unused.startOffset);
    if (this.#latest === unused) this.#latest = undefined;
    return unused.buffer;
  }

  #startOf(offset: number): number {
    const fileStart = this.#log.fileStart(offset);
    return offset - (offset - fileStart) % BLOCK_BYTES;
  }

  #endOf(startOffset: number): number {
    return Math.min(startOffset + BLOCK_BYTES, this.#log.nextFileOffset(startOffset));
  }
}

function copyFrom(block: Block, target: Buffer, at: number, offset: number, end: number): number {
  const { startOffset, endOffset, buffer } = block;
  if (offset >= endOffset) return 0;
  return buffer.copy(target, at, offset - startOffset, Math.min(end, endOffset) - startOffset);
}
