// SPDX-License-Identifier: Apache-2.0
/** Copies one queue: it reads the next batch while the target stores the last one. */
import { Buffer } from "node:buffer";
import { describeError } from "../admin/checks/sentences.ts";
import type { LastRead, Stream } from "../protocol/bodies/mirror.ts";
import { isMirrored } from "../protocol/message/mirror_mark.ts";
import { asBuffer, type MessageRecord } from "../protocol/message/record.ts";
import { mapRecords, requireRecord } from "../protocol/message/records.ts";
import { ResponseError } from "../protocol/response_error.ts";
import { isDelayTopic } from "../protocol/topic_rules.ts";
import type { AdminPeer } from "../requests/ask.ts";
import type { pullRecords } from "../requests/messages.ts";
import type { Append, LinkApi } from "../requests/mirrors.ts";
import { type Budget, pause } from "./budget.ts";

const LONG_POLL_MS = 15_000;
const RETRY_MS = 1000;
/** After a read that has not advanced: the source is congested, or does not hold pulls. */
const EMPTY_PAUSE_MS = 20;
/** At the end of a queue, messages gather for this long, because each batch costs the target a record. */
const GATHER_MS = 50;
const POLL_COUNT = 32;
const MAX_PULL_COUNT = 1024;
/** A pull that its bytes have cut short is repeated with this share of its messages, because sizes vary. */
const FITTING_SHARE = 0.8;
/** Apache's brokers give 8 to 32 messages to a pull, so a backlog is read with many pulls at once. */
const MAX_PULLS = 128;
/** Bounds a batch, in memory and in a frame, when messages grow suddenly. */
const MAX_BATCH_BYTES = 2 << 20;
/** Also bounds what a producer whose clock is ahead makes the mirror copy twice. */
const MAX_SKEW_MS = 60_000;

export interface QueueCopyOptions {
  readonly source: AdminPeer;
  readonly read: typeof pullRecords;
  readonly link: LinkApi;
  readonly stream: Stream;
  readonly budget: Budget;
  /** Without it, every record is copied. */
  readonly isWanted: ((record: MessageRecord) => boolean) | undefined;
  /** See `appendMirroredRequest`. */
  readonly delayMs: number;
  readonly report: (line: string) => void;
}

interface Batch {
  readonly blocks: readonly Uint8Array[];
  readonly next: number;
  readonly missedCount: number;
}

export class QueueCopy {
  /** The offset up to which the target has stored the queue. */
  next: number;
  /** The end of the queue, as last seen. */
  end = 0;
  /** Why the source refuses reads. */
  problem: string | undefined;
  readonly #options: QueueCopyOptions;
  readonly #stopping = new AbortController();
  #last: LastRead | undefined;
  /** See `Stream`. It stands in for `#last` until a message is read. */
  #start: { offset: number; timeMs: number };
  #hasAnswered = false;
  /** The source may have lost messages that were read. */
  #isInDoubt = true;
  /** While in doubt: the end of a shorter queue that has no new message. */
  #shortEnd = -1;
  /** How many messages the source is expected to give to one pull. */
  #pullCount = 1;
  #bytesPerMessage = Infinity;

  constructor(options: QueueCopyOptions) {
    this.#options = options;
    this.next = options.stream.next;
    this.#last = options.stream.last;
    this.#start = { offset: options.stream.sourceStart, timeMs: options.stream.startMs };
  }

  /** Whether the target has the source's messages before `end`. */
  has(end: number): boolean {
    return this.next >= end && (!this.#isInDoubt || end <= this.#shortEnd);
  }

  /** Whether the source has answered the last pull. */
  get isReadable(): boolean {
    return this.#hasAnswered && this.problem === undefined;
  }

  /** Call if the queue was seen to be shorter than what was copied. */
  doubt(): void {
    this.#isInDoubt = true;
  }

  stop(): void {
    this.#stopping.abort();
  }

  /** Rejects when a connection fails or the target refuses. The position is then unknown. */
  async run(): Promise<void> {
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      try {
        if (this.#isInDoubt) await this.#verify();
        else await this.#copy();
      } catch (error) {
        if (!(error instanceof SourceRefusal)) throw error;
        this.problem = `${this.#name}: ${error.message}`;
        this.#isInDoubt = true;
        await pause(RETRY_MS, signal);
      }
    }
  }

  get #name(): string {
    return `${this.#options.stream.topic}, queue ${this.#options.stream.queueId}`;
  }

  async #copy(): Promise<void> {
    const { budget } = this.#options;
    const { signal } = this.#stopping;
    let storing: Promise<void> | undefined;
    try {
      for (let offset = this.next; !signal.aborted && !this.#isInDoubt;) {
        const isBehind = offset < this.end;
        if (isBehind) await budget.enter();
        const leave = () => isBehind ? budget.leave() : undefined;
        let batch: Batch;
        try {
          batch = await this.#read(offset, isBehind);
          await budget.pay(batch.blocks.reduce((sum, { length }) => sum + length, 0), signal);
          await storing;
        } catch (error) {
          leave();
          throw error;
        }
        if (batch.next <= offset || signal.aborted || this.#isInDoubt) {
          leave();
          await pause(EMPTY_PAUSE_MS, signal);
          continue;
        }
        storing = this.#store(batch).finally(leave);
        // A long poll must not hide the failure.
        storing.catch(() => this.doubt());
        offset = batch.next;
        if (offset >= this.end) await Promise.all([storing, pause(GATHER_MS, signal)]);
      }
    } finally {
      await storing;
    }
  }

  async #read(offset: number, isBehind: boolean): Promise<Batch> {
    const step = this.#pullCount;
    const fittingCount = Math.max(1, Math.floor(this.#options.budget.batchBytes / this.#bytesPerMessage));
    const wantedCount = Math.min(this.end - offset, fittingCount);
    const pullCount = isBehind ? Math.min(MAX_PULLS, Math.max(1, Math.floor(wantedCount / step))) : 1;
    // The last pull finds out whether the source gives more.
    const lastCount = isBehind ? Math.min(MAX_PULL_COUNT, fittingCount) : POLL_COUNT;
    const countOf = (at: number) => at === pullCount - 1 ? lastCount : step;
    let keptBytes = 0;
    const pulls = await Promise.all(Array.from({ length: pullCount }, async (_, at) => {
      const from = offset + at * step;
      const pulled = await this.#pull(from, countOf(at), isBehind ? 0 : LONG_POLL_MS);
      if (at > 0 && keptBytes > MAX_BATCH_BYTES) return { ...pulled, records: null, nextOffset: from };
      keptBytes += pulled.records?.length ?? 0;
      return pulled;
    }));
    const [{ minOffset, maxOffset }] = pulls;
    this.end = pulls.at(-1)!.maxOffset;
    if (offset > maxOffset) this.doubt();
    if (offset < minOffset && pulls[0].records === null) {
      return { blocks: [], next: minOffset, missedCount: minOffset - offset };
    }
    const blocks: Uint8Array[] = [];
    let [next, byteCount] = [offset, 0];
    for (const [at, { records, nextOffset, minOffset }] of pulls.entries()) {
      const from = offset + at * step;
      if (from !== next || nextOffset <= from || byteCount > MAX_BATCH_BYTES) break;
      if (records === null && from < minOffset) break;
      next = nextOffset;
      if (records === null) continue;
      blocks.push(records);
      byteCount += records.length;
      this.#bytesPerMessage = records.length / (next - from);
      const count = next - from;
      const isCut = count < countOf(at) && next < this.end;
      if (isCut) this.#pullCount = count > POLL_COUNT ? Math.ceil(count * FITTING_SHARE) : count;
      else this.#pullCount = Math.max(this.#pullCount, Math.min(count, countOf(at)));
    }
    return { blocks, next, missedCount: 0 };
  }

  async #store({ blocks, next, missedCount }: Batch): Promise<void> {
    const { stream, isWanted, report } = this.#options;
    const lastBlock = blocks.at(-1);
    const last = lastBlock &&
      lastReadOf(requireRecord(lastBlock, mapRecords([lastBlock], (_, at) => at).at(-1)));
    const wanted = isWanted === undefined ? blocks : blocks.flatMap((block) => selected(block, isWanted));
    // A waiting message that is gone has been delivered.
    const lostCount = stream.targetQueueId < 0 ? 0 : missedCount;
    await this.#append({ next, missedCount: lostCount, isRewind: false }, last, Buffer.concat(wanted));
    this.#last = last ?? this.#last;
    if (lostCount > 0) {
      report(`${this.#name}: the source deleted ${lostCount} messages before they were copied`);
    }
  }

  async #append(
    change: Pick<Append, "next" | "missedCount" | "isRewind">,
    last?: LastRead,
    records?: Uint8Array,
  ): Promise<void> {
    const { link, delayMs, stream: { topic, queueId } } = this.#options;
    await link.append({
      ...change,
      topic,
      queueId,
      delayMs,
      from: this.next,
      lastOffset: last?.offset,
      lastBornMs: last?.bornMs ?? 0,
      lastBodyCrc: last?.bodyCrc ?? 0,
      lastStoreMs: last?.storeMs ?? 0,
    }, records);
    this.next = change.next;
  }

  /**
   * A source that replicates asynchronously can lose its newest messages, and a topic can be created anew. Either
   * way, new messages take offsets that were read already. They are stored later than the last one that was read.
   */
  async #verify(): Promise<void> {
    const last = this.#last;
    this.#shortEnd = -1;
    const knownOffset = last?.offset ?? this.#start.offset - 1;
    const knownMs = last?.storeMs ?? this.#start.timeMs;
    const { record, minOffset, maxOffset } = await this.#recordFrom(Math.max(0, knownOffset));
    // A waiting message or a copy may be so recent that the difference of two clocks makes it look new.
    const isReplaced = record?.queueOffset === knownOffset &&
      (last === undefined
        ? record.storeTimestampMs > knownMs && !isDelayTopic(record.topic) && !isMirrored(record)
        : record.bornTimestampMs !== last.bornMs || record.bodyCrc !== last.bodyCrc);
    if (!isReplaced && maxOffset >= this.next) {
      this.end = maxOffset;
      this.#isInDoubt = false;
      return;
    }
    const isNew = async (offset: number) => isLater((await this.#recordFrom(offset)).record, knownMs);
    // A new master may not show the end of its log yet, so a shorter queue alone proves nothing.
    if (!isReplaced && (maxOffset <= minOffset || !await isNew(maxOffset - 1))) {
      this.#shortEnd = maxOffset;
      return await pause(RETRY_MS, this.#stopping.signal);
    }
    let [low, high] = [minOffset, isReplaced ? knownOffset : maxOffset - 1];
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      if (await isNew(middle)) high = middle;
      else low = middle + 1;
    }
    this.#options.report(
      `${this.#name}: the source has lost its messages from offset ${low} on; the target keeps them`,
    );
    await this.#append({ next: low, missedCount: 0, isRewind: true });
    this.#last = undefined;
    this.#start = { offset: low, timeMs: knownMs };
  }

  async #recordFrom(offset: number) {
    for (const { signal } = this.#stopping;; await pause(EMPTY_PAUSE_MS, signal)) {
      const { records, nextOffset, minOffset, maxOffset } = await this.#pull(offset, 1, 0);
      // A congested source answers without the record.
      if (records === null && nextOffset === offset && offset >= minOffset && offset < maxOffset) continue;
      return { record: records === null ? undefined : requireRecord(records), minOffset, maxOffset };
    }
  }

  async #pull(offset: number, maxCount: number, suspendMs: number) {
    const { source, read, stream: { topic, queueId } } = this.#options;
    try {
      const pulled = await read(source, { topic, queueId, offset, maxCount, suspendMs, isBulk: true });
      this.problem = undefined;
      this.#hasAnswered = true;
      return pulled;
    } catch (error) {
      throw error instanceof ResponseError ? new SourceRefusal(describeError(error)) : error;
    }
  }
}

/** The source has refused a read of one queue. Other queues go on. */
class SourceRefusal extends Error {}

/** The clock of a new or restored master may be behind that of the former one. The producer's clock then decides. */
function isLater(record: MessageRecord | undefined, timeMs: number): boolean {
  if (record === undefined) return false;
  const { storeTimestampMs, bornTimestampMs } = record;
  return storeTimestampMs > timeMs || (bornTimestampMs > timeMs && storeTimestampMs > timeMs - MAX_SKEW_MS);
}

function lastReadOf({ queueOffset, bornTimestampMs, bodyCrc, storeTimestampMs }: MessageRecord): LastRead {
  return { offset: queueOffset, bornMs: bornTimestampMs, bodyCrc, storeMs: storeTimestampMs };
}

function selected(block: Uint8Array, isWanted: (record: MessageRecord) => boolean): Uint8Array[] {
  return mapRecords([asBuffer(block)], (bytes, at) => {
    const record = requireRecord(bytes, at, false);
    return isWanted(record) ? [bytes.subarray(at, at + record.totalBytes)] : [];
  }).flat();
}
