// SPDX-License-Identifier: Apache-2.0
/**
 * Finds messages by unique key and by keys. Derived from the log: after a crash it holds what the last flush
 * made durable, and recovery adds what it walks through. [RMQ IndexService]
 *
 * A disk that can't be written never touches the messages themselves. Entries wait in memory for it; if they
 * become too many, or if a sync fails, no more messages are indexed, and every flush fails, so that the store
 * is not marked as cleanly stopped and the next start indexes what is missing.
 */
import { basename, join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/clock.ts";
import { eachSliced, pauseMsAfter } from "../../base/each_sliced.ts";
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
  /** After a crash: a file with later messages may hold anything. */
  durableTimestampMs: number;
  /** Awaited before each slice of slots: writes keep the loop from others, so they had better not wait for the disk. */
  mayWrite?: () => Promise<void>;
  /**
   * Everything indexed up to this time is durable, but for a file's header, which is written when the promise
   * resolves. By then the messages in the log have to be durable too.
   */
  onDurable: (endTimestampMs: number) => Promise<void>;
}

export class MessageIndex implements KeyIndex {
  #options: MessageIndexOptions;
  /** Oldest first; the last one is written to. */
  #files: IndexFile[] = [];
  /** Of the last message indexed. */
  #endPhysicalOffset = 0;
  /** See `topicHashOf`. */
  #topicHashes = new Map<string, number>();
  #failure: Error | undefined;
  /** The last flush that was asked for; one runs after the other. */
  #flushed: Promise<void> = Promise.resolve();
  #hurry = new AbortController();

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

  /** Store time of the last message indexed; 0 without any. */
  get lastUpdateTimestampMs(): number {
    return this.#files.at(-1)?.endTimestampMs ?? 0;
  }

  get lastUpdatePhysicalOffset(): number {
    return this.#endPhysicalOffset;
  }

  /** Indexes a message; one before the last indexed is there already. `keys` are separated by one space each. */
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

  /** What stands for a key in `bytes[start..end)`, which is ASCII, when it is put. @param topicHash see `topicHashOf` */
  hashOf(topicHash: number, bytes: Uint8Array, start: number, end: number): number {
    return positiveHash(javaHashOfAscii(bytes, start, end, topicHash));
  }

  /**
   * Physical offsets of messages that may have this key, in log order, of at most `maxCount` newest ones. Other
   * keys may have the same hash. Of a key with millions of messages, old ones may be left out.
   */
  query(topic: string, key: string, maxCount: number, beginMs: number, endMs: number): number[] {
    const keyHash = positiveHash(javaHashCode(`${topic}#${key}`));
    const found: number[] = [];
    for (const file of this.#files.toReversed()) {
      if (found.length >= maxCount) break;
      if (file.beginTimestampMs <= endMs && file.endTimestampMs >= beginMs) {
        file.collect(keyHash, beginMs, endMs, maxCount, found);
      }
      if (file.beginTimestampMs < beginMs) break;
    }
    return found.sort((a, b) => a - b);
  }

  /** Makes durable what is indexed now. @throws what the disk says; after a failed sync, always */
  flush(): Promise<void> {
    const flushed = this.#flushed.then(() => this.#flushAll());
    this.#flushed = flushed.catch(() => {});
    return flushed;
  }

  /** The store is to be closed: flushes make no pauses any more. */
  hurry(): void {
    this.#hurry.abort();
  }

  /** Forgets messages from `physicalOffset` on: the log ends there, and others will take their places. */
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

  /** Deletes files that know no message from `minPhysicalOffset` on, but never the last one. */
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

  /** Closes without flushing, where the store does not open after all. */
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
    // What waits in memory for the disk must not become more and more files.
    this.#files.at(-2)?.linkNow();
    let name = fileName(clock.nowMs());
    const last = full && basename(full.path);
    // The clock may have been set back, or summer time has ended: names tell the order.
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

  /** A file is durable before the next one says so of itself. */
  async #flushAll(): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure;
    for (const file of [...this.#files]) {
      if (file.isUnflushed) await this.#flushFile(file);
    }
  }

  /** Entries and slots, then who asks is told that they are durable, then the header that counts them. */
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

  /** Each step writes some. */
  async #link(file: IndexFile): Promise<void> {
    const { clock, mayWrite } = this.#options;
    await mayWrite?.();
    const { signal } = this.#hurry;
    const pause = async (sliceMs: number) => {
      // Not by the clock, whose timers let a process end that has nothing left to do but this.
      await setTimeout(pauseMsAfter(sliceMs), undefined, { signal }).catch(() => {});
      await mayWrite?.();
    };
    await eachSliced(clock, file.link(), () => {}, pause);
  }

  /** So that fewer entries wait in memory. If that fails, a flush will tell. */
  #linkSoon(file: IndexFile): void {
    this.#flushed = this.#flushed.then(() => this.#link(file)).catch(() => {});
  }

  /** What a failed sync has lost, no later one brings back; one without a descriptor has lost nothing. */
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
    logger.error("messages are not found by key any more until a restart, which adds them: {error}", {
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
    // Of a new file in which nothing was durable yet, the one before may not have been complete. One that stands before
    // a durable one is durable, also if its time is later: the clock may have been set back.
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
    let defect = "its header can't be right";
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

  /** Renames a file that is none of ours, or can't be read, so that nobody reads it; Apache passes over such a name, too. */
  #putAside(path: string, why: string): void {
    logger.warn("{path} put aside under the name {name}: {why}", { path, name: `${path}.damaged`, why });
    this.#options.files.rename(path, `${path}.damaged`);
  }

  #removeUnfinished(file: IndexFile): void {
    this.#remove(file);
    if (file.isEmpty) return;
    logger.warn(
      "{path} removed: the process that wrote it did not stop properly before all of it was durable. Its " +
        "messages are found by key only as far as recovery meets them",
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

/** A key of a message, or what the index has given for it. */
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
