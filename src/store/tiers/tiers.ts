// SPDX-License-Identifier: Apache-2.0
/**
 * Tiered storage as the store sees it: queues that begin before the local log.
 *
 * A read is told to move on only if the messages are known to be gone. While that is unknown, the queue
 * starts at 0 and the read fails with UnreachableError, so a consumer waits.
 */
import type { Buffer } from "node:buffer";
import { eachAtOnce } from "../../base/objects/object_store.ts";
import { UnreachableError } from "../../base/unreachable_error.ts";
import { asBuffer, readLong, type RecordFrame } from "../../protocol/message/record.ts";
import type { AnyQueue } from "../queues/any_queue.ts";
import { bisect } from "../../base/collections/bisect.ts";
import type { TimeBoundary } from "../queues/queue_entry.ts";
import type { KeyQueryResult, MessageLookup } from "../read/message_lookup.ts";
import type { QueueReader } from "../read/queue_reader.ts";
import type { GetLimits, GetResult, GetStatus } from "../types.ts";
import { Archive, type ArchiveOptions } from "./archive.ts";
import { BlockCache, findRecord } from "./block_cache.ts";
import type { Span } from "./segment_index.ts";
import { isTiered } from "./format.ts";
import { findByKey, offsetAtTime, readSpan } from "./segment_reader.ts";

/** Segments that one query by key searches at a time. */
const SEARCH_WIDTH = 16;
/** Clients give up on slow queries and ask again, so their number is limited. */
const MAX_SEARCHES = 4;

export interface TiersOptions extends ArchiveOptions {
  readonly reader: Pick<QueueReader, "get" | "guard">;
  readonly lookup: Pick<MessageLookup, "offsetByTime" | "queryByKey">;
  /** Whether queues may still point into deleted log files. */
  readonly isExpiring: () => boolean;
  readonly cacheBytes: number;
  readonly pullMaxBytesInMemory: number;
  readonly pullMaxCountInMemory: number;
}

export interface TiersStatus {
  /** Whether reads and uploads work. */
  readonly isUp: boolean;
  /** "up", or why not. */
  readonly state: string;
  /** The size of the messages in object storage. */
  readonly storedBytes: number;
  /** The size of the complete log files that are not uploaded yet. */
  readonly backlogBytes: number;
}

export class Tiers {
  readonly archive: Archive;
  readonly #options: TiersOptions;
  readonly #cache: BlockCache;
  #searchCount = 0;
  #isFetchingPart = false;

  constructor(options: TiersOptions) {
    this.#options = options;
    this.archive = new Archive(options);
    this.#cache = new BlockCache((key, range) => this.archive.get(key, range), options.cacheBytes);
  }

  /** Log files that end after this offset exist only here. */
  get uploadedOffset(): number {
    return this.archive.uploadedOffset;
  }

  /** Whether this is a directory in the store, for the topics that outlast the log. */
  get isLocal(): boolean {
    return this.archive.lifetimes.isLocal;
  }

  status(): TiersStatus {
    const { log } = this.#options;
    const { problem, segmentIndex, uploadedOffset } = this.archive;
    let storedBytes = 0;
    for (const { parts } of segmentIndex.segments) for (const { bytes } of parts) storedBytes += bytes;
    const backlogBytes = this.isLocal ? 0 : Math.max(
      0,
      log.fileStart(log.flushedOffset) - Math.max(uploadedOffset, log.minOffset),
    );
    return { isUp: problem === undefined, state: problem ?? "up", storedBytes, backlogBytes };
  }

  /** Whether `queueEnds` is complete. */
  get isListed(): boolean {
    return this.archive.isCurrent;
  }

  /** The next offset of each queue, as far as object storage knows. May be incomplete during an outage. */
  async queueEnds(): Promise<Iterable<{ topic: string; queueId: number; offset: number }>> {
    if (!this.archive.isCurrent) await this.archive.confirm().catch(() => {});
    return this.archive.segmentIndex.queueEnds();
  }

  close(): Promise<void> {
    return this.archive.stop();
  }

  // By queue offset

  minOffset(topic: string, queueId: number): number {
    const localMin = this.#options.queues.minOffset(topic, queueId, this.#options.log.minOffset);
    if (localMin === 0 || !isTiered(topic)) return localMin;
    const first = this.archive.segmentIndex.spansOf(topic, queueId)[0]?.first;
    return Math.min(localMin, first ?? (this.archive.isCurrent ? localMin : 0));
  }

  get(queue: AnyQueue, offset: number, limits: GetLimits): GetResult | Promise<GetResult> {
    const { log, reader, isExpiring } = this.#options;
    const logStart = log.minOffset;
    // The disk's reader skips entries whose file has just been deleted.
    if (isExpiring() && isTiered(queue.topic)) queue.correctMinOffset(logStart);
    if (offset < queue.minOffset && isTiered(queue.topic)) return this.#getTiered(queue, offset, limits);
    const local = reader.get(queue, offset, limits);
    if (!(local instanceof Promise)) return local;
    return local.then(
      (result) => log.minOffset === logStart ? result : this.get(queue, offset, limits),
      (error) => log.minOffset === logStart ? Promise.reject(error) : this.get(queue, offset, limits),
    );
  }

  async #getTiered(queue: AnyQueue, offset: number, { maxCount, filter }: GetLimits): Promise<GetResult> {
    const { topic, queueId, isBatched } = queue;
    const result = (status: GetStatus, nextBeginOffset: number): GetResult => {
      const [minOffset, maxOffset] = [this.minOffset(topic, queueId), queue.maxOffset];
      return { status, nextBeginOffset, minOffset, maxOffset, records: [], messageCount: 0, byteCount: 0 };
    };
    if (this.#spanFrom(topic, queueId, offset) === undefined) await this.archive.confirm();
    const span = this.#spanFrom(topic, queueId, offset);
    if (span === undefined || span.first > offset) {
      return result("OFFSET_TOO_SMALL", Math.min(span?.first ?? Infinity, queue.minOffset));
    }
    const { pullMaxBytesInMemory: maxBytes, pullMaxCountInMemory } = this.#options;
    maxCount = Math.min(maxCount, pullMaxCountInMemory);
    const read = await readSpan(this.#cache, span, offset, { maxCount, maxBytes, filter, isBatched });
    // The topic may have been deleted and recreated during the read.
    if (this.#options.queues.get(topic, queueId) !== queue || offset >= queue.minOffset) {
      return result("NO_MATCHED_MESSAGE", offset);
    }
    return { ...result(read.messageCount > 0 ? "FOUND" : "NO_MATCHED_MESSAGE", offset), ...read };
  }

  /** The span that holds `offset`, or else the next one. */
  #spanFrom(topic: string, queueId: number, offset: number): Span | undefined {
    const spans = this.archive.segmentIndex.spansOf(topic, queueId);
    const index = bisect(0, spans.length, (at) => spans[at].first <= offset);
    return index > 0 && offset < spans[index - 1].end ? spans[index - 1] : spans[index];
  }

  /** Exact for a queue's first and last message in a segment, and otherwise too early; undefined if not here. */
  storeTimestampOf(topic: string, queueId: number, offset: number): number | undefined {
    const span = offset < this.firstInLog(topic, queueId)
      ? this.#spanFrom(topic, queueId, offset)
      : undefined;
    if (span === undefined || span.first > offset) return undefined;
    return offset >= span.last ? span.lastMs : span.firstMs;
  }

  /** The queue offset from which messages are read from the log. */
  firstInLog(topic: string, queueId: number): number {
    const { queues, log, isExpiring } = this.#options;
    if (!isTiered(topic)) return 0;
    if (isExpiring()) queues.get(topic, queueId)?.correctMinOffset(log.minOffset);
    return queues.minOffset(topic, queueId, log.minOffset);
  }

  // By time

  /** Like `MessageLookup.offsetByTime`, over both tiers. @throws UnreachableError */
  async offsetByTime(
    topic: string,
    queueId: number,
    timestampMs: number,
    boundary: TimeBoundary,
  ): Promise<number> {
    const { lookup } = this.#options;
    const fromMs = boundary === "LOWER" ? timestampMs : timestampMs + 1;
    const localMin = this.firstInLog(topic, queueId);
    if (localMin === 0 || lookup.offsetByTime(topic, queueId, fromMs, "LOWER") > localMin) {
      return lookup.offsetByTime(topic, queueId, timestampMs, boundary);
    }
    await this.archive.confirm();
    const span = this.archive.segmentIndex.spansOf(topic, queueId).find(({ lastMs }) => lastMs >= fromMs);
    const lower = Math.min(
      localMin,
      span === undefined ? localMin : await offsetAtTime(this.#cache, span, fromMs),
    );
    return boundary === "LOWER" ? lower : Math.max(lower - 1, this.minOffset(topic, queueId));
  }

  /** Like `offsetByTime` for "LOWER", but reads no object, and so may be too early by a segment. */
  earlyOffsetByTime(topic: string, queueId: number, timestampMs: number): number {
    const localMin = this.firstInLog(topic, queueId);
    const local = this.#options.lookup.offsetByTime(topic, queueId, timestampMs, "LOWER");
    if (localMin === 0 || local > localMin) return local;
    if (!this.archive.isCurrent) return this.minOffset(topic, queueId);
    const span = this.archive.segmentIndex.spansOf(topic, queueId).find(({ lastMs }) =>
      lastMs >= timestampMs
    );
    return Math.min(localMin, span?.first ?? localMin);
  }

  /** `offsetByTime` for "LOWER"; undefined if `earlyOffsetByTime` is exact. */
  refinedOffsetByTime(topic: string, queueId: number, timestampMs: number): Promise<number> | undefined {
    const isLocal = this.earlyOffsetByTime(topic, queueId, timestampMs) >= this.firstInLog(topic, queueId);
    return isLocal ? undefined : this.offsetByTime(topic, queueId, timestampMs, "LOWER");
  }

  // By log offset

  /**
   * The record at an offset before the local log, if it is in memory, as after a consumer has read it. If not,
   * it is fetched for a later call.
   */
  readRecord(physicalOffset: number): Buffer | undefined {
    if (physicalOffset >= this.#options.log.minOffset) return undefined;
    const record = this.#cache.recordAt(physicalOffset);
    if (record !== undefined || this.#isFetchingPart) return record;
    this.#isFetchingPart = true;
    this.fetchRecord(physicalOffset).catch(() => {}).finally(() => {
      this.#isFetchingPart = false;
    });
    return undefined;
  }

  /** Fetches the whole parts that may hold the record. @throws UnreachableError */
  async fetchRecord(physicalOffset: number): Promise<Buffer | undefined> {
    if (physicalOffset < 0 || physicalOffset >= this.#options.log.minOffset) return undefined;
    await this.archive.confirm();
    const segment = this.archive.segmentIndex.segments.findLast(({ start }) => start <= physicalOffset);
    if (segment === undefined) return undefined;
    const partsEnd = segment.parts.find(({ end }) => end > physicalOffset)?.end;
    for (const [part, { end, bytes, crc }] of segment.parts.entries()) {
      if (end !== partsEnd || bytes === 0) continue;
      const record = findRecord(
        await this.#cache.block(segment, { part, position: 0, bytes, crc }),
        physicalOffset,
      );
      if (record !== undefined) return record;
    }
    return undefined;
  }

  /** Whether a message before the local log still belongs to its queue, whose topic may have been deleted. */
  holds(
    topic: string,
    { queueId, queueOffset, physicalOffset }: Pick<RecordFrame, "queueId" | "queueOffset" | "physicalOffset">,
  ): boolean {
    const span = this.#spanFrom(topic, queueId, queueOffset);
    return span?.segment.start === this.#options.log.fileStart(physicalOffset) &&
      queueOffset < this.firstInLog(topic, queueId);
  }

  // By key

  /** Adds older messages to those on the disk. @throws UnreachableError only if the disk has none */
  async queryByKey(
    topic: string,
    key: string,
    maxCount: number,
    beginMs: number,
    endMs: number,
  ): Promise<KeyQueryResult> {
    const { lookup, log } = this.#options;
    const local = await lookup.queryByKey(topic, key, maxCount, beginMs, endMs);
    const wanted = maxCount - local.records.length;
    if (wanted <= 0 || log.minOffset === 0 || !isTiered(topic)) return local;
    const before = local.records.length === 0 ? Infinity : readLong(asBuffer(local.records[0]), 28);
    // The objects of purged messages may be deleted during the search.
    const fromMs = Math.max(beginMs, this.#options.retention.keep.purgedBeforeMs(topic) ?? beginMs);
    try {
      const older = await this.#search(topic, key, wanted, fromMs, endMs, Math.min(before, log.minOffset));
      return { ...local, records: [...older, ...local.records] };
    } catch (error) {
      if (local.records.length === 0) throw error;
      return local;
    }
  }

  async #search(
    topic: string,
    key: string,
    maxCount: number,
    beginMs: number,
    endMs: number,
    before: number,
  ) {
    await this.archive.confirm();
    const isInRange = ({ segment, firstMs, lastMs }: Span) =>
      segment.start < before && firstMs <= endMs && lastMs >= beginMs;
    const spans = [...this.archive.segmentIndex.queuesOf(topic)].flatMap((spans) => spans.filter(isInRange));
    const bySegment = Map.groupBy(spans, ({ segment }) => segment);
    const segments = [...bySegment.keys()].sort((a, b) => b.start - a.start);
    if (segments.length === 0) return [];
    if (this.#searchCount === MAX_SEARCHES) throw new UnreachableError("too many queries by key are running");
    const isWanted = (frame: RecordFrame) =>
      frame.physicalOffset < before && frame.storeTimestampMs >= beginMs && frame.storeTimestampMs <= endMs &&
      this.holds(topic, frame);
    const found: [number, Buffer][] = [];
    this.#searchCount++;
    await eachAtOnce(segments, SEARCH_WIDTH, async (segment) => {
      if (found.length >= maxCount) return;
      const query = { topic, key, maxCount, isWanted, spans: bySegment.get(segment)! };
      for (const one of await findByKey(this.#cache, segment, query)) found.push(one);
    }).finally(() => this.#searchCount--);
    return found.sort(([a], [b]) => a - b).slice(-maxCount).map(([, record]) => record);
  }
}
