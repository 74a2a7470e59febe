// SPDX-License-Identifier: Apache-2.0
import type { Clock } from "../../base/loop/clock.ts";
import { asBuffer, frameRecord } from "../../protocol/message/record.ts";
import type { AnyQueue } from "../queues/any_queue.ts";
import type { GetResult, PropertyFilter } from "../types.ts";
import { GatheringRead, nothing, type ReadingParts } from "./gathering_read.ts";
import { PickedMessages } from "./picked_messages.ts";

export interface FilteredReadingOptions {
  parts: ReadingParts;
  queue: AnyQueue;
  /** In the order of the queue; at least one. */
  candidates: PickedMessages;
  /** Where the next read begins when all candidates were examined. */
  nextBeginOffset: number;
  filter: PropertyFilter;
  /** Whether adding the next message would exceed the limits. */
  isFull: (count: number, bytes: number, size: number, physicalOffset: number) => boolean;
  clock: Pick<Clock, "monotonicMs">;
}

/** Messages read per step. */
const CHUNK_COUNT = 64;
const CHUNK_BYTES = 256 << 10;
/** After this time a read returns a partial result; the consumer continues from there. */
const MAX_MS = 10;

/** Reads messages and filters them by their properties. Limited by time, since few may match. */
export class FilteredReading {
  readonly #options: FilteredReadingOptions;
  readonly #records: Uint8Array[] = [];
  #nextBeginOffset: number;
  #count = 0;
  #bytes = 0;
  /** Candidates examined. */
  #done = 0;
  #sawRecord = false;

  constructor(options: FilteredReadingOptions) {
    this.#options = options;
    this.#nextBeginOffset = options.nextBeginOffset;
  }

  /** @throws I/O errors, only for the first message */
  run(): GetResult {
    const startMs = this.#options.clock.monotonicMs();
    for (let goesOn = true; goesOn;) {
      const chunk = this.#nextChunk();
      try {
        goesOn = this.#keep(chunk, this.#reading(chunk).run(), startMs);
      } catch (error) {
        goesOn = this.#stoppedBy(error, chunk);
      }
    }
    return this.#result();
  }

  async runAsync(): Promise<GetResult> {
    const startMs = this.#options.clock.monotonicMs();
    for (let goesOn = true; goesOn;) {
      const chunk = this.#nextChunk();
      try {
        goesOn = this.#keep(chunk, await this.#reading(chunk).runAsync(), startMs);
      } catch (error) {
        goesOn = this.#stoppedBy(error, chunk);
      }
    }
    return this.#result();
  }

  #nextChunk(): PickedMessages {
    const { candidates } = this.#options;
    let end = this.#done;
    for (let bytes = 0; end < candidates.count && end - this.#done < CHUNK_COUNT; end++) {
      bytes += candidates.sizeAt(end);
      if (bytes > CHUNK_BYTES && end > this.#done) break;
    }
    return new PickedMessages().assign(candidates, this.#done, end);
  }

  #reading(chunk: PickedMessages): GatheringRead {
    const { parts, queue } = this.#options;
    return new GatheringRead(parts, queue, chunk, this.#offsetAfter(chunk));
  }

  #offsetAfter(chunk: PickedMessages): number {
    const next = this.#done + chunk.count;
    const { candidates, nextBeginOffset } = this.#options;
    return next < candidates.count ? candidates.queueOffsetAt(next) : nextBeginOffset;
  }

  /** @returns whether candidates and time remain */
  #keep(chunk: PickedMessages, read: GetResult, startMs: number): boolean {
    const { filter, isFull, clock, candidates } = this.#options;
    let index = 0;
    for (const bytes of read.records) {
      const records = asBuffer(bytes);
      for (let at = 0; at < records.length;) {
        const frame = frameRecord(records, at, false);
        if (typeof frame === "string") break;
        this.#sawRecord = true;
        const { physicalOffset, propertiesAt, propertiesBytes, totalBytes } = frame;
        while (index < chunk.count && chunk.physicalOffsetAt(index) !== physicalOffset) index++;
        if (filter.matchesBytes(records, propertiesAt, propertiesAt + propertiesBytes)) {
          if (isFull(this.#count, this.#bytes, totalBytes, physicalOffset)) {
            this.#nextBeginOffset = chunk.queueOffsetAt(index);
            return false;
          }
          this.#records.push(records.subarray(at, at + totalBytes));
          this.#count++;
          this.#bytes += totalBytes;
        }
        at += totalBytes;
      }
    }
    const isCut = read.nextBeginOffset !== this.#offsetAfter(chunk);
    this.#done += chunk.count;
    this.#nextBeginOffset = read.nextBeginOffset;
    return !isCut && this.#done < candidates.count && clock.monotonicMs() - startMs < MAX_MS;
  }

  /** Keeps the messages found so far; the next read starts at this chunk. */
  #stoppedBy(error: unknown, chunk: PickedMessages): false {
    if (this.#done === 0) throw error;
    this.#nextBeginOffset = chunk.queueOffsetAt(0);
    return false;
  }

  #result(): GetResult {
    const { queue } = this.#options;
    if (this.#count === 0) {
      return nothing(
        this.#sawRecord ? "NO_MATCHED_MESSAGE" : "MESSAGE_WAS_REMOVING",
        this.#nextBeginOffset,
        queue,
      );
    }
    return {
      status: "FOUND",
      nextBeginOffset: this.#nextBeginOffset,
      minOffset: queue.minOffset,
      maxOffset: queue.maxOffset,
      records: this.#records,
      messageCount: this.#count,
      byteCount: this.#bytes,
    };
  }
}
