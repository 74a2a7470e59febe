// SPDX-License-Identifier: Apache-2.0
/**
 * Finds messages by key. After a crash, recovery adds the messages since the last flush.
 *
 * Index failures never affect messages. If too many entries pile up or a sync fails, indexing stops and every
 * flush fails. The shutdown is then unclean, so the next start indexes the missing messages. [RMQ
 * IndexService]
 */
import { basename, join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { serially } from "../../base/loop/serially.ts";
import { eachSliced, nextTurn, pauseMsAfter } from "../../base/loop/slices.ts";
import { javaHashCode, javaHashOfAscii, topicHashOf } from "../../protocol/message/java_string.ts";
import { type Files, isMediumError, lacksDescriptors } from "../files/files.ts";
import { IndexFile, indexFileBytes, type IndexShape } from "./index_file.ts";
import { INDEX_NAME, positiveHash } from "./index_format.ts";

const logger = getLogger(["rmq", "store"]);

const MAX_CACHED_TOPICS = 10_000;

export interface MessageIndexOptions extends IndexShape {
  directory: string;
  files: Files;
  clock: Clock;
  /** Whether the last process stopped properly. */
  isClean: boolean;
  /** After a crash, files with later messages cannot be trusted. */
  durableTimestampMs: number;
  /** Awaited before each slice of blocking writes, so that they do not wait for a busy disk. */
  mayWrite?: () => Promise<void>;
  /** Called when entries up to this time are durable, before the header is written. Must flush the log. */
  onDurable: (endTimestampMs: number) => Promise<void>;
}

export class MessageIndex implements KeyIndex {
  #options: MessageIndexOptions;
  /** Oldest first; the last one is written to. */
  #files: IndexFile[] = [];
  /** Offset of the last indexed message. */
  #endPhysicalOffset = 0;
  /** See `topicHashOf`. */
  #topicHashes = new Map<string, number>();
  #failure: Error | undefined;
  /** Serializes flushes. */
  readonly #flushing = serially();
  #closing = new AbortController();

  static open(options: MessageIndexOptions): MessageIndex {
    const index = new MessageIndex(options);
    try {
      index.#load();
    } catch (error) {
      index.closeFiles();
      throw error;
    }
    return index;
  }

  private constructor(options: MessageIndexOptions) {
    this.#options = options;
  }

  /** Store time of the last message indexed; 0 if none. */
  get lastUpdateTimestampMs(): number {
    return this.#files.at(-1)?.endTimestampMs ?? 0;
  }

  get lastUpdatePhysicalOffset(): number {
    return this.#endPhysicalOffset;
  }

  /** Ignores messages before the last indexed one. `keys` is separated by spaces. */
  put(
    topic: string,
    uniqueKey: IndexKey | undefined,
    keys: IndexKey | undefined,
    physicalOffset: number,
    storeTimestampMs: number,
  ): void {
    if (uniqueKey === undefined && keys === undefined) return;
    if (physicalOffset < this.#endPhysicalOffset || this.#failure !== undefined) return;
    try {
      if (uniqueKey !== undefined) this.#putKey(topic, uniqueKey, physicalOffset, storeTimestampMs);
      if (keys === undefined) return;
      for (const key of typeof keys === "string" && keys.includes(" ") ? keys.split(" ") : [keys]) {
        if (key !== "") this.#putKey(topic, key, physicalOffset, storeTimestampMs);
      }
    } catch (error) {
      this.#fail(error);
    }
  }

  /** Hashes the ASCII key in `bytes[start..end)` for `put`. @param topicHash see `topicHashOf` */
  hashOf(topicHash: number, bytes: Uint8Array, start: number, end: number): number {
    return positiveHash(javaHashOfAscii(bytes, start, end, topicHash));
  }

  /**
   * Offsets of the newest `maxCount` messages with this key's hash, in log order. Hashes may collide. A long
   * search continues in later turns.
   */
  query(
    topic: string,
    key: string,
    maxCount: number,
    beginMs: number,
    endMs: number,
  ): number[] | Promise<number[]> {
    const search = this.#search(topic, key, maxCount, beginMs, endMs);
    const step = (): number[] | Promise<number[]> => {
      const next = search.next();
      return next.done ? next.value : nextTurn().then(step);
    };
    return step();
  }

  *#search(
    topic: string,
    key: string,
    maxCount: number,
    beginMs: number,
    endMs: number,
  ): Generator<void, number[]> {
    const keyHash = positiveHash(javaHashCode(`${topic}#${key}`));
    const found: number[] = [];
    for (const file of this.#files.toReversed()) {
      // Files may expire during a pause.
      if (found.length >= maxCount || !this.#files.includes(file)) break;
      if (file.beginTimestampMs <= endMs && file.endTimestampMs >= beginMs) {
        for (const _ of file.collect(keyHash, beginMs, endMs, maxCount, found)) {
          yield;
          if (!this.#files.includes(file)) break;
        }
      }
      if (file.beginTimestampMs < beginMs) break;
    }
    return found.sort((a, b) => a - b);
  }

  /** Makes the current entries durable. @throws I/O errors; always after a failed sync */
  flush(): Promise<void> {
    return this.#flushing(() => this.#flushAll());
  }

  /** Called on close: flushes stop pausing. */
  onClosing(): void {
    this.#closing.abort();
  }

  /** Drops the entries from `physicalOffset` on, after the log was truncated there. */
  cutAt(physicalOffset: number): void {
    if (this.#endPhysicalOffset < physicalOffset) return;
    while (this.#files.length > 0) {
      const file = this.#files.at(-1)!;
      file.cutAt(physicalOffset);
      if (!file.isEmpty) break;
      this.#remove(this.#files.pop()!);
    }
    this.#endPhysicalOffset = this.#files.at(-1)?.endPhysicalOffset ?? 0;
  }

  /** Deletes files that end before `minPhysicalOffset`, except the last one. */
  async deleteBefore(minPhysicalOffset: number): Promise<void> {
    while (this.#files.length > 1) {
      const [file] = this.#files;
      if (file.endPhysicalOffset >= minPhysicalOffset || file.isUnflushed) return;
      this.#files.shift();
      file.close();
      await this.#options.files.removeAsync(file.path);
    }
  }

  async close(): Promise<void> {
    try {
      await this.flush();
    } finally {
      this.closeFiles();
    }
  }

  /** Closes without flushing, when opening the store fails. */
  closeFiles(): void {
    for (const file of this.#files) file.close();
  }

  #putKey(topic: string, key: IndexKey, physicalOffset: number, storeTimestampMs: number): void {
    const keyHash = typeof key === "number" ? key : positiveHash(javaHashCode(key, this.#topicHash(topic)));
    let file = this.#files[this.#files.length - 1];
    if (file === undefined || file.isFull) file = this.#addFile(file);
    file.put(keyHash, physicalOffset, storeTimestampMs);
    this.#endPhysicalOffset = physicalOffset;
    if (file.isLinkDue) this.#linkSoon(file);
  }

  #addFile(full: IndexFile | undefined): IndexFile {
    const { files, directory, clock } = this.#options;
    // Limits buffered entries to two files.
    this.#files.at(-2)?.linkNow();
    let name = fileName(clock.nowMs());
    const last = full && basename(full.path);
    // Names must sort in order even if the clock was set back or daylight saving time ended.
    if (last !== undefined && name <= last) name = String(BigInt(last) + 1n);
    const file = IndexFile.create(files, join(directory, name), this.#options, full);
    this.#files.push(file);
    if (full !== undefined) {
      this.flush().catch((error) =>
        logger.error("{path} can't be flushed: {error}", { path: full.path, error })
      );
    }
    return file;
  }

  /** Flushes in order: a durable file implies that all earlier files are durable. */
  async #flushAll(): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure;
    for (const file of [...this.#files]) {
      if (file.isUnflushed) await this.#flushFile(file);
    }
  }

  /** Order matters: entries and slots, then `onDurable`, then the header. */
  async #flushFile(file: IndexFile): Promise<void> {
    await this.#link(file);
    const { linkedTimestampMs } = file;
    const header = file.header();
    await this.#sync(file);
    await this.#options.onDurable(linkedTimestampMs);
    file.writeHeader(header);
    await this.#sync(file);
    file.endFlush(header);
  }

  async #link(file: IndexFile): Promise<void> {
    const { clock, mayWrite } = this.#options;
    await mayWrite?.();
    const { signal } = this.#closing;
    const pause = async (sliceMs: number) => {
      // Not the clock's timers, which do not keep the process alive.
      await setTimeout(pauseMsAfter(sliceMs), undefined, { signal }).catch(() => {});
      await mayWrite?.();
    };
    await eachSliced(clock, file.link(), () => {}, pause);
  }

  /** Drains the buffer in the background. The next flush reports any failure. */
  #linkSoon(file: IndexFile): void {
    this.#flushing(() => this.#link(file)).catch(() => {});
  }

  /** A failed sync is fatal, unless it only lacked a descriptor. */
  async #sync(file: IndexFile): Promise<void> {
    const { files, directory } = this.#options;
    try {
      await file.sync();
      if (file.isNew) await files.syncDirectoryAsync(directory);
    } catch (error) {
      if (!lacksDescriptors(error)) this.#fail(error);
      throw error;
    }
  }

  #fail(error: unknown): void {
    if (this.#failure !== undefined) return;
    this.#failure = error instanceof Error ? error : new Error(String(error));
    logger.error("indexing has stopped; new messages can't be found by key until a restart: {error}", {
      error,
    });
  }

  #topicHash(topic: string): number {
    let hash = this.#topicHashes.get(topic);
    if (hash === undefined) {
      hash = topicHashOf(topic);
      if (this.#topicHashes.size >= MAX_CACHED_TOPICS) this.#topicHashes.clear();
      this.#topicHashes.set(topic, hash);
    }
    return hash;
  }

  #load(): void {
    const { files, directory, isClean, durableTimestampMs } = this.#options;
    const names = files.list(directory).filter((name) => INDEX_NAME.test(name)).sort();
    for (const name of names) {
      const file = this.#loadFile(join(directory, name));
      if (file !== undefined) this.#files.push(file);
    }
    // Find the last durable file. All earlier files are durable too, even with later times: the clock may
    // have been set back.
    const isWhole = ({ isEmpty, endTimestampMs }: IndexFile) =>
      !isEmpty && (isClean || endTimestampMs <= durableTimestampMs);
    const last = this.#files.findLast(isWhole);
    while (this.#files.at(-1) !== last) this.#removeUnfinished(this.#files.pop()!);
    if (!isClean && last !== undefined) this.#repair(last);
    this.#endPhysicalOffset = this.#files.at(-1)?.endPhysicalOffset ?? 0;
  }

  #repair(last: IndexFile): void {
    try {
      last.repair();
    } catch (error) {
      if (!isMediumError(error)) return this.#fail(error);
      this.#files.pop();
      last.close();
      this.#putAside(last.path, String(error));
    }
  }

  #loadFile(path: string): IndexFile | undefined {
    const { files } = this.#options;
    const stat = files.stat(path)!;
    if (stat.sizeBytes === 0 && stat.kind === "file") {
      files.remove(path);
      return undefined;
    }
    const expectedBytes = indexFileBytes(this.#options);
    if (stat.kind !== "file" || stat.sizeBytes !== expectedBytes) {
      const configured = `${expectedBytes} as configured (maxHashSlotNum, maxIndexNum)`;
      this.#putAside(path, `it has ${stat.sizeBytes} bytes, not ${configured}`);
      return undefined;
    }
    let defect = "its header is invalid";
    try {
      const file = IndexFile.open(files, path, this.#options);
      if (file !== undefined) return file;
    } catch (error) {
      if (!isMediumError(error)) throw error;
      defect = String(error);
    }
    this.#putAside(path, defect);
    return undefined;
  }

  /** Renames an invalid or unreadable file to a name that rmq and Apache both ignore. */
  #putAside(path: string, why: string): void {
    logger.warn("{path} was renamed to {name}: {why}", { path, name: `${path}.damaged`, why });
    this.#options.files.rename(path, `${path}.damaged`);
  }

  #removeUnfinished(file: IndexFile): void {
    this.#remove(file);
    if (file.isEmpty) return;
    logger.warn(
      "{path} removed: it was not fully flushed before an unclean shutdown. Its " +
        "messages are indexed again only if recovery replays them",
      { path: file.path },
    );
  }

  #remove(file: IndexFile): void {
    file.close();
    this.#options.files.remove(file.path);
  }
}

/** Local time to the millisecond, 17 digits. */
function fileName(nowMs: number): string {
  const time = new Date(nowMs);
  const two = (value: number) => String(value).padStart(2, "0");
  return `${time.getFullYear()}${two(time.getMonth() + 1)}${two(time.getDate())}${two(time.getHours())}` +
    `${two(time.getMinutes())}${two(time.getSeconds())}${String(time.getMilliseconds()).padStart(3, "0")}`;
}

/** A message key, or its hash from `MessageIndex.hashOf`. */
export type IndexKey = string | number;

/** Finds messages by key. */
export interface KeyIndex {
  put(
    topic: string,
    uniqueKey: IndexKey | undefined,
    keys: IndexKey | undefined,
    physicalOffset: number,
    storeTimestampMs: number,
  ): void;
}
