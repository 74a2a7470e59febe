// SPDX-License-Identifier: Apache-2.0
/**
 * Gives other masters the messages that were stored here, and the retained messages that were set here. Each keeps
 * its own position; see also `UncopiedLog`. Only the visible log is read, which no controlled failover removes.
 */
import type { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import { Slices } from "../../base/loop/slices.ts";
import { refused } from "../../protocol/response_error.ts";
import type { Broker } from "../broker_view.ts";
import { LogWalker } from "../delivery/log_walker.ts";
import { TopicMapping } from "../messages/topics.ts";
import { mayRead } from "../permissions.ts";
import type { LogMark } from "../sessions/changes.ts";
import { ClosedTopics } from "./closed_topics.ts";
import { PeerFilters } from "./filter_list.ts";
import { LogTail, type TailWaiter } from "./log_tail.ts";
import { firstAfterMark, hasMark } from "./lost_tail.ts";
import { MAX_ASKING_MASTERS, READ_WAIT_MS, type ReadAnswer, type ReadQuestion } from "./questions.ts";
import { ReadBatch } from "./read_batch.ts";

const logger = getLogger(["rmq", "mqtt"]);

export interface BrokerRun {
  readonly startMs: number;
  /** The end of the log at the start. */
  readonly startOffset: number;
}

type Read = Omit<ReadAnswer, "hasPort"> & { readonly records: Buffer[] };

type Range = Pick<ReadAnswer, "fromOffset" | "endOffset" | "hasMoreRetained">;

/** One other master. It has one read at a time. */
interface Reader {
  readonly walker: LogWalker;
  readonly filters: PeerFilters;
  question: ReadQuestion | undefined;
  reading: Promise<unknown>;
  wake: (() => void) | undefined;
  /** The last read for which the retained messages were written. A master repeats it while it can't store. */
  announced?: { readonly key: string; readonly range: Range };
  /** The last search by time, which may outlast the master's wait for an answer. */
  searched?: { readonly key: string; readonly offset: number };
}

export class LogSource {
  readonly #broker: Broker;
  readonly #run: BrokerRun;
  readonly #announceRetained: () => Promise<unknown>;
  readonly #mapping: TopicMapping;
  readonly #tail: LogTail;
  readonly #closedTopics: ClosedTopics;
  readonly #readers = new Map<string, Reader>();

  /** @param announceRetained writes all retained messages to the log again, for a master of 0.2.0 */
  constructor(broker: Broker, run: BrokerRun, announceRetained: () => Promise<unknown>) {
    this.#broker = broker;
    this.#run = run;
    this.#announceRetained = announceRetained;
    this.#mapping = new TopicMapping(broker.settings().mqttDefaultTopic, broker.isSystemTopic);
    this.#tail = new LogTail(broker.store, this.#mapping);
    this.#closedTopics = new ClosedTopics(broker);
  }

  /** @throws ResponseError, I/O errors */
  read(question: ReadQuestion): Promise<Read> {
    const { position } = question;
    if (position !== undefined && !Number.isSafeInteger(position.offset)) throw refused("invalid position");
    const { refusal } = this.#broker.store;
    // A stale name server may send it back here from the successor, and this whole run would be copied again.
    if (refusal?.reason === "REPLACED" && position?.runMs !== this.#run.startMs) {
      throw refused(refusal.message);
    }
    const reader = this.#readerOf(question.from);
    reader.question = question;
    reader.wake?.();
    const read = reader.reading.then(() => this.#read(reader, question));
    reader.reading = read.then(ignore, ignore);
    return read;
  }

  async close(): Promise<void> {
    for (const reader of this.#readers.values()) {
      reader.question = undefined;
      reader.wake?.();
      await reader.reading;
    }
  }

  /** 0 while the broker is not readable: its messages then wait, and its sessions are still found. */
  get #readableEnd(): number {
    return mayRead(this.#broker, undefined) ? this.#broker.store.dispatchedOffset : 0;
  }

  #readerOf(name: string): Reader {
    const readers = this.#readers;
    if (!readers.has(name)) {
      if (readers.size === MAX_ASKING_MASTERS) readers.delete(readers.keys().next().value!);
      const walker = new LogWalker(this.#broker.store);
      readers.set(name, {
        walker,
        filters: new PeerFilters(),
        question: undefined,
        reading: Promise.resolve(),
        wake: undefined,
      });
    }
    return readers.get(name)!;
  }

  async #read(reader: Reader, question: ReadQuestion): Promise<Read> {
    const { clock } = this.#broker;
    const { walker, filters } = reader;
    const { fromOffset, endOffset, hasMoreRetained } = await this.#rangeOf(reader, question);
    const isFiltered = question.filters !== undefined && filters.apply(question.filters);
    const batch = new ReadBatch(this.#broker, this.#mapping, question, isFiltered ? filters : undefined);
    const slices = new Slices(clock);
    // The deadline also ends a walk through a long log with nothing to give.
    const endMs = clock.monotonicMs() + READ_WAIT_MS;
    walker.offset = fromOffset;
    while (reader.question === question && !batch.isComplete && clock.monotonicMs() < endMs) {
      if ((walker.offset >= endOffset || this.#readableEnd === 0) && !question.waits) break;
      if (walker.offset < this.#readableEnd) {
        await walker.step(batch.visit);
        if (slices.isOver) await slices.pause();
      } else if (batch.records.length > 0) break;
      else await this.#waitForLog(reader, batch, endMs);
    }
    const { records, topics, mark = this.#unmovedMark(question) } = batch;
    const unreadable = [...topics.union(this.#closedTopics.names)].filter((topic) =>
      !mayRead(this.#broker, topic)
    );
    return {
      runMs: this.#run.startMs,
      fromOffset,
      nextOffset: walker.offset,
      mark,
      endOffset: Math.min(endOffset, this.#readableEnd),
      unreadable,
      hasMoreRetained,
      knownFilters: filters.position,
      records,
    };
  }

  /** The mark for a read that has passed no record. */
  #unmovedMark({ position }: ReadQuestion): LogMark {
    const mark = position?.mark;
    const holds = mark !== undefined &&
      (position!.runMs === this.#run.startMs || hasMark(this.#broker, mark));
    return holds ? mark : [null, this.#broker.clock.nowMs()];
  }

  /** Where a position continues in the log as it is now. */
  async #offsetOf(reader: Reader, position: NonNullable<ReadQuestion["position"]>): Promise<number> {
    const { runMs, offset, mark } = position;
    if (runMs === this.#run.startMs) return Math.min(offset, this.#broker.store.maxPhysicalOffset);
    const endOffset = Math.min(offset, this.#run.startOffset);
    if (mark === undefined || hasMark(this.#broker, mark)) return endOffset;
    return await this.#search(reader, JSON.stringify(position), mark, endOffset);
  }

  /** Where a master begins that has never read this log. */
  async #firstOffsetOf(reader: Reader, { sinceMs, hasSubscribers }: ReadQuestion): Promise<number> {
    const { store } = this.#broker;
    const { startMs, startOffset } = this.#run;
    // Earlier runs count only for a set that has joined since. An older log may be Apache's, and long stale.
    if (startMs >= sinceMs) return (store.readMessage(0)?.storeTimestampMs ?? 0) >= sinceMs ? 0 : startOffset;
    if (!hasSubscribers) return store.dispatchedOffset;
    return await this.#search(reader, String(sinceMs), [null, sinceMs], store.dispatchedOffset);
  }

  async #search(reader: Reader, key: string, mark: LogMark, endOffset: number): Promise<number> {
    if (reader.searched?.key !== key) {
      const isStopped = () => reader.question === undefined;
      reader.searched = { key, offset: await firstAfterMark(this.#broker, mark, endOffset, isStopped) };
    }
    return reader.searched.offset;
  }

  async #rangeOf(reader: Reader, question: ReadQuestion): Promise<Range> {
    const { position, sinceMs, from, fetchesRetained } = question;
    const { store } = this.#broker;
    const key = JSON.stringify([position, sinceMs]);
    const { announced } = reader;
    if (announced?.key === key && announced.range.fromOffset >= store.minPhysicalOffset) {
      return announced.range;
    }
    delete reader.announced;
    const visibleEnd = store.dispatchedOffset;
    const wanted = position === undefined
      ? await this.#firstOffsetOf(reader, question)
      : await this.#offsetOf(reader, position);
    const fromOffset = Math.max(wanted, store.minPhysicalOffset);
    if (position !== undefined) {
      if (wanted === fromOffset) return { fromOffset, endOffset: visibleEnd };
      logger.warn("MQTT subscribers on {from} may miss messages: the log has expired since it last read", {
        from,
      });
    }
    if (fetchesRetained) return { fromOffset, endOffset: visibleEnd, hasMoreRetained: true };
    await this.#announceRetained();
    reader.announced = { key, range: { fromOffset, endOffset: store.maxPhysicalOffset } };
    return reader.announced.range;
  }

  /** Moves the reader past the new records that it does not want. */
  async #waitForLog(reader: Reader, batch: ReadBatch, endMs: number): Promise<void> {
    const { clock, store } = this.#broker;
    const { walker } = reader;
    // A reader is behind while the broker is not readable.
    const isAtEnd = walker.offset >= store.dispatchedOffset;
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = clock.after(endMs - clock.monotonicMs(), resolve);
    const waiter: TailWaiter = {
      wants: (record) => !isAtEnd || batch.wants(record),
      pass(mark, endOffset) {
        if (endOffset <= walker.offset) return;
        walker.offset = endOffset;
        batch.mark = mark;
      },
      wake: resolve,
    };
    reader.wake = resolve;
    this.#tail.add(waiter);
    await promise;
    this.#tail.remove(waiter);
    reader.wake = undefined;
    timer.cancel();
  }
}

function ignore(): void {}
