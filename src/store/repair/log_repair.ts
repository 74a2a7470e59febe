// SPDX-License-Identifier: Apache-2.0
/**
 * Walks the log, and overwrites its damaged ranges with the records of another member.
 *
 * A member's log may have diverged from this one. Two logs that share a record are equal before it, so a member
 * counts only while it has a *witness*: a record of this log that ends no earlier than the damage. Only intact
 * records are written, so a crash leaves the range no worse than it was.
 */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { serially } from "../../base/loop/serially.ts";
import { messageOf } from "../../base/message_of.ts";
import { FIXED_BYTES } from "../../protocol/message/record.ts";
import { PAGE_BYTES, pageEnd } from "../files/bad_pages.ts";
import type { SegmentFiles } from "../files/segment_files.ts";
import type { LogRange } from "../read/damage_guard.ts";
import { type IntactRun, LogBytes, type LogFormat, readablePrefix, type ReadLog } from "./log_bytes.ts";

const logger = getLogger(["rmq", "store"]);

/** A member may still be catching up, or be unknown to name servers that have just started. */
const SEARCH_MS = 60_000;
const MAX_RANGES = 1000;

export interface Replica {
  readonly address: string;
  /** Rejects if the member does not answer. */
  readonly read: ReadLog;
}

/** The other members of the broker set. */
export interface Replicas {
  /** Whether this broker has any, so that it is worth waiting for them. */
  readonly areExpected: boolean;
  /** Includes those that are down. Rejects if they can't be listed. */
  list(): Promise<readonly Replica[]>;
}

export interface DamagedRange extends LogRange {
  /** Why it is not repaired. */
  readonly reason: string;
  /** No member has it, so readers have stopped waiting. */
  readonly isLost: boolean;
  /** Since when every member has answered without it. */
  readonly missingSinceMs: number | undefined;
}

/** What an open store knows about the end of its log. */
export interface LogEnd {
  readonly dispatchedOffset: number;
  readonly lastRecordOffset: number;
  readonly dispatchedTimestampMs: number;
}

export interface LogRepairOptions extends LogFormat {
  readonly segments: SegmentFiles;
  readonly clock: Clock;
  readonly replicas?: Replicas | undefined;
  readonly end: LogEnd;
  /** The files hold zeros from here on. */
  readonly writtenOffset: () => number;
  /** Has the file that holds this offset synced. A repair that a power cut undoes is made again. */
  readonly sync: (offset: number) => void;
  /** Once it is aborted, the files are left alone. */
  readonly stopping?: AbortSignal;
}

type Witness = (other: LogBytes) => Promise<boolean>;

export class LogRepair {
  readonly local: LogBytes;
  repairCount = 0;
  /** Reads that the disk has failed. What was not found meanwhile may still be there. */
  failedReadCount = 0;
  readonly #options: LogRepairOptions;
  readonly #inOrder = serially();
  #damaged: DamagedRange[] = [];

  constructor(options: LogRepairOptions) {
    this.#options = options;
    this.local = new LogBytes((offset, bytes) => {
      options.stopping?.throwIfAborted();
      return readablePrefix(options.segments, offset, bytes, () => this.failedReadCount++);
    }, options);
  }

  /** The ranges that are known to be damaged. */
  get damaged(): readonly DamagedRange[] {
    return this.#damaged.filter(({ endOffset }) => endOffset > this.#options.segments.minOffset);
  }

  damageIn(range: LogRange): DamagedRange[] {
    return this.damaged.filter((damaged) => overlap(damaged, range));
  }

  /** Repairs the records that overlap any range of bytes. @throws I/O errors */
  async check({ startOffset, endOffset }: LogRange): Promise<void> {
    if (!this.#options.segments.has(startOffset)) return;
    const runs = this.walk({ startOffset: await this.local.boundaryBefore(startOffset), endOffset });
    while (!(await runs.next()).done);
  }

  /** Yields the records from a record boundary on. Repairs damage on the way, or passes it. @throws I/O errors */
  async *walk({ startOffset, endOffset }: LogRange): AsyncGenerator<IntactRun> {
    const { segments, end } = this.#options;
    let previousOffset: number | undefined;
    for (let offset = startOffset;;) {
      offset = Math.max(offset, segments.minOffset);
      if (offset >= Math.min(endOffset, end.dispatchedOffset)) return;
      const run = await this.local.runAt(offset, end.dispatchedOffset);
      if (run.endOffset > offset) {
        this.#forget(run);
        yield run;
        offset = run.endOffset;
        previousOffset = offset % segments.fileBytes === 0 ? undefined : run.frames.at(-1)?.physicalOffset;
      } else {
        offset = await this.#inOrder(() => this.#repair(offset, previousOffset));
        previousOffset = undefined;
      }
    }
  }

  /** @returns where a walk continues: at the repaired record, or after the damage */
  async #repair(startOffset: number, previousOffset: number | undefined): Promise<number> {
    const { segments, replicas, end } = this.#options;
    if (startOffset < segments.minOffset || await this.#isIntact(startOffset)) return startOffset;
    const logEnd = end.dispatchedOffset;
    const next = await this.local.firstRecordIn({ startOffset: startOffset + 1, endOffset: logEnd });
    const range = { startOffset, endOffset: Math.min(next ?? logEnd, this.local.fileEnd(startOffset)) };
    const witnesses = [...await this.#witnessAt(next), ...await this.#lastWitness()];
    const failures: string[] = [];
    const members = await replicas?.list().catch((error) => void failures.push(messageOf(error)));
    for (const { address, read } of members ?? []) {
      try {
        const other = new LogBytes(read, this.#options);
        // The damage may begin in the previous record's properties, which have no checksum.
        const hasPrevious = previousOffset !== undefined &&
          await other.recordAt(previousOffset) !== undefined;
        const from = hasPrevious ? previousOffset : startOffset;
        const endOffset = await this.#copy(other, { ...range, startOffset: from }, witnesses);
        if (endOffset <= startOffset) continue;
        if (!await this.#isIntact(startOffset)) throw new Error("this disk does not keep the fetched copy");
        this.repairCount++;
        logger.warn("{file} was damaged from offset {startOffset} to {endOffset}; repaired from {address}", {
          file: segments.path(segments.startOf(startOffset)),
          startOffset,
          endOffset,
          address,
        });
        return startOffset;
      } catch (error) {
        this.#options.stopping?.throwIfAborted();
        failures.push(`${address}: ${messageOf(error)}`);
      }
    }
    if (startOffset >= segments.minOffset) this.#note(range, failures);
    return range.endOffset;
  }

  async #isIntact(offset: number): Promise<boolean> {
    return (await this.local.runAt(offset, this.#options.end.dispatchedOffset, PAGE_BYTES)).endOffset >
      offset;
  }

  /** A record's head has its body's checksum, its offsets, and the time and host of both producer and master. */
  async #witnessAt(offset: number | undefined): Promise<Witness[]> {
    const own = offset === undefined ? undefined : await this.local.recordAt(offset);
    if (own === undefined) return [];
    const head = own.bytes.subarray(0, FIXED_BYTES);
    return [async (other) => head.equals(await other.read(own.startOffset, FIXED_BYTES))];
  }

  /** If the last record is damaged itself, the store still knows where and when it was stored. */
  async #lastWitness(): Promise<Witness[]> {
    const { lastRecordOffset, dispatchedTimestampMs } = this.#options.end;
    if (lastRecordOffset < 0) return [];
    const intact = await this.#witnessAt(lastRecordOffset);
    if (intact.length > 0) return intact;
    return [
      async (other) =>
        (await other.recordAt(lastRecordOffset))?.frames[0].storeTimestampMs === dispatchedTimestampMs,
    ];
  }

  /** @returns how far the range has been overwritten */
  async #copy(other: LogBytes, range: LogRange, witnesses: readonly Witness[]): Promise<number> {
    const { segments, writtenOffset, sync } = this.#options;
    const hasSameLog = async () => (await Promise.all(witnesses.map((has) => has(other)))).includes(true);
    if (!await hasSameLog()) return range.startOffset;
    let { startOffset: fetchedEnd, startOffset: writtenEnd } = range;
    let unwritten = Buffer.alloc(0);
    const write = (count: number) => {
      this.#options.stopping?.throwIfAborted();
      if (count <= 0) return;
      segments.overwrite(unwritten.subarray(0, count), writtenEnd);
      unwritten = unwritten.subarray(count);
      writtenEnd += count;
    };
    while (fetchedEnd < range.endOffset) {
      const run = await other.runAt(fetchedEnd, range.endOffset);
      // A member that has cut its log meanwhile may have sent other records.
      if (run.endOffset === fetchedEnd || !await hasSameLog()) break;
      fetchedEnd = run.endOffset;
      unwritten = Buffer.concat([unwritten, run.bytes]);
      // The kernel reads a page before it writes a part of it, which fails on a bad sector.
      write(unwritten.length - (writtenEnd % segments.fileBytes + unwritten.length) % PAGE_BYTES);
    }
    if (fetchedEnd === range.startOffset) return fetchedEnd;
    if (fetchedEnd === writtenOffset() && unwritten.length > 0) {
      unwritten = Buffer.concat([
        unwritten,
        Buffer.alloc(pageEnd(fetchedEnd - 1, segments.fileBytes) - fetchedEnd),
      ]);
    }
    write(unwritten.length);
    sync(range.startOffset);
    return fetchedEnd;
  }

  #note(range: LogRange, failures: readonly string[]): void {
    const { clock, replicas, segments } = this.#options;
    const [known] = this.damageIn(range);
    const nowMs = clock.monotonicMs();
    const missingSinceMs = failures.length > 0 ? undefined : known?.missingSinceMs ?? nowMs;
    const wasLost = known?.isLost && known.startOffset <= range.startOffset &&
      range.endOffset <= known.endOffset;
    const isLost = !replicas?.areExpected || wasLost || nowMs - (missingSinceMs ?? nowMs) >= SEARCH_MS;
    const reason = failures.length > 0 && !isLost
      ? failures.join("; ")
      : "no other member has an intact copy";
    this.#forget(range);
    this.#damaged = [...this.#damaged, { ...range, reason, isLost, missingSinceMs }].slice(-MAX_RANGES);
    if (known?.isLost === isLost) return;
    logger.error("{file} is damaged from offset {startOffset} to {endOffset}, and {outcome}: {reason}", {
      ...range,
      file: segments.path(segments.startOf(range.startOffset)),
      outcome: isLost ? "can't be repaired" : "its readers wait for a repair",
      reason,
    });
  }

  #forget(range: LogRange): void {
    this.#damaged = this.damaged.filter((damaged) => !overlap(damaged, range));
  }
}

function overlap(one: LogRange, other: LogRange): boolean {
  return one.startOffset < other.endOffset && other.startOffset < one.endOffset;
}
