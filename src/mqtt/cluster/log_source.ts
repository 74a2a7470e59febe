// SPDX-License-Identifier: Apache-2.0
/**
 * Gives other masters the messages that were stored here, and the retained messages that were set here. Each keeps
 * its own position, so nothing is saved for it. Only the visible log is read, which no controlled failover removes.
 */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import { Slices } from "../../base/loop/slices.ts";
import type { RecordFrame } from "../../protocol/message/record.ts";
import { MqttProperty } from "../../protocol/message/reserved_properties.ts";
import { refused } from "../../protocol/response_error.ts";
import { MAX_FRAME_BYTES } from "../../remoting/frame.ts";
import { type Broker, isDeleted, STATE_TOPIC } from "../broker_view.ts";
import { LogWalker, type Visit } from "../delivery/log_walker.ts";
import { storedTopicOf } from "../delivery/router.ts";
import { isPlain } from "../messages/message.ts";
import { TopicMapping } from "../messages/topics.ts";
import { mayRead } from "../permissions.ts";
import { firstAfterMark, hasMark } from "./lost_tail.ts";
import { type Mark, READ_WAIT_MS, type ReadAnswer, type ReadQuestion } from "./questions.ts";

const logger = getLogger(["rmq", "mqtt"]);

/** An answer must fit a frame, also with a few smaller records. */
const MAX_RECORD_BYTES = MAX_FRAME_BYTES - (1 << 20);
const RETAIN = Buffer.from(MqttProperty.RETAIN);
const MAX_READERS = 256;

export interface Run {
  readonly startMs: number;
  /** The end of the log at the start. */
  readonly startOffset: number;
}

type Read = Omit<ReadAnswer, "hasPort"> & { readonly records: Buffer[] };

type Range = Pick<ReadAnswer, "fromOffset" | "endOffset">;

/** One other master. It has one read at a time. */
interface Reader {
  readonly walker: LogWalker;
  question: ReadQuestion | undefined;
  reading: Promise<unknown>;
  wake: (() => void) | undefined;
  /** Its last read for which the retained messages were written. It repeats that while it can't store the answer. */
  announced?: { readonly key: string; readonly range: Range };
  /** Its last search for a lost end of the log, which may take longer than it waits for an answer. */
  searched?: { readonly key: string; readonly offset: number };
}

export class LogSource {
  readonly #broker: Broker;
  readonly #run: Run;
  readonly #announceRetained: () => Promise<unknown>;
  readonly #mapping: TopicMapping;
  readonly #readers = new Map<string, Reader>();

  /** @param announceRetained writes all retained messages to the log again */
  constructor(broker: Broker, run: Run, announceRetained: () => Promise<unknown>) {
    this.#broker = broker;
    this.#run = run;
    this.#announceRetained = announceRetained;
    this.#mapping = new TopicMapping(broker.settings().mqttDefaultTopic, broker.isSystemTopic);
    broker.store.onWatermark(() => this.#readers.forEach(({ wake }) => wake?.()));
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
      if (readers.size === MAX_READERS) readers.delete(readers.keys().next().value!);
      const walker = new LogWalker(this.#broker.store);
      readers.set(name, { walker, question: undefined, reading: Promise.resolve(), wake: undefined });
    }
    return readers.get(name)!;
  }

  async #read(reader: Reader, question: ReadQuestion): Promise<Read> {
    const { clock } = this.#broker;
    const { walker } = reader;
    const { fromOffset, endOffset } = await this.#rangeOf(reader, question);
    const batch = new Batch(this.#broker, this.#mapping, question);
    const slices = new Slices(clock);
    // Also while it walks through a long log with nothing to give.
    const endMs = clock.monotonicMs() + READ_WAIT_MS;
    walker.offset = fromOffset;
    while (reader.question === question && !batch.isComplete && clock.monotonicMs() < endMs) {
      if ((walker.offset >= endOffset || this.#readableEnd === 0) && !question.waits) break;
      if (walker.offset < this.#readableEnd) {
        await walker.step(batch.visit);
        if (slices.isOver) await slices.pause();
      } else if (batch.records.length > 0) break;
      else await this.#waitForLog(reader, endMs);
    }
    const { records, topics, mark = this.#unmovedMark(question) } = batch;
    const unreadable = [...topics].filter((topic) => !mayRead(this.#broker, topic));
    return {
      runMs: this.#run.startMs,
      fromOffset,
      nextOffset: walker.offset,
      mark,
      endOffset: Math.min(endOffset, this.#readableEnd),
      unreadable,
      records,
    };
  }

  /** For a read that has passed no record. */
  #unmovedMark({ position }: ReadQuestion): Mark {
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
    const key = JSON.stringify(position);
    if (reader.searched?.key !== key) {
      const isStopped = () => reader.question === undefined;
      reader.searched = { key, offset: await firstAfterMark(this.#broker, mark, endOffset, isStopped) };
    }
    return reader.searched.offset;
  }

  async #rangeOf(reader: Reader, { position, sinceMs, from }: ReadQuestion): Promise<Range> {
    const { store } = this.#broker;
    const key = JSON.stringify([position, sinceMs]);
    const { announced } = reader;
    if (announced?.key === key && announced.range.fromOffset >= store.minPhysicalOffset) {
      return announced.range;
    }
    delete reader.announced;
    const { startMs, startOffset } = this.#run;
    const visibleEnd = store.dispatchedOffset;
    const wanted = position === undefined
      ? (startMs >= sinceMs ? startOffset : visibleEnd)
      : await this.#offsetOf(reader, position);
    const fromOffset = Math.max(wanted, store.minPhysicalOffset);
    if (position !== undefined) {
      if (wanted === fromOffset) return { fromOffset, endOffset: visibleEnd };
      logger.warn("MQTT subscribers on {from} may miss messages: the log has expired since it last read", {
        from,
      });
    }
    await this.#announceRetained();
    reader.announced = { key, range: { fromOffset, endOffset: store.maxPhysicalOffset } };
    return reader.announced.range;
  }

  async #waitForLog(reader: Reader, endMs: number): Promise<void> {
    const { clock } = this.#broker;
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = clock.after(endMs - clock.monotonicMs(), resolve);
    reader.wake = resolve;
    await promise;
    reader.wake = undefined;
    timer.cancel();
  }
}

/** The records of one answer. */
class Batch {
  readonly records: Buffer[] = [];
  readonly topics: Set<string>;
  readonly #ignored: Set<string>;
  #lastOffset: number | undefined;
  #lastStoredMs = 0;
  #bytes = 0;
  /** The last record is a retained message. Its row follows, and a subscription between the two would miss both. */
  #awaitsRow = false;

  constructor(readonly broker: Broker, readonly mapping: TopicMapping, question: ReadQuestion) {
    this.topics = new Set(question.unreadable);
    this.#ignored = new Set(question.ignored);
  }

  /** Of the last visited record, wanted or not. */
  get mark(): Mark | undefined {
    return this.#lastOffset === undefined ? undefined : [this.#lastOffset, this.#lastStoredMs];
  }

  get isComplete(): boolean {
    return this.records.length > 0 && !(this.#awaitsRow && this.#bytes < MAX_RECORD_BYTES / 3);
  }

  readonly visit: Visit = (bytes, frame, at) => {
    const { physicalOffset, totalBytes, propertiesAt, propertiesBytes } = frame;
    const topic = storedTopicOf(bytes, frame);
    this.#lastOffset = physicalOffset;
    this.#lastStoredMs = frame.storeTimestampMs;
    this.#awaitsRow = false;
    // Of the journal's records, only the announced ones have a property.
    const isWanted = topic === STATE_TOPIC ? propertiesBytes > 0 : this.#isWanted(topic, frame);
    if (!isWanted) return;
    if (this.#bytes + totalBytes > MAX_RECORD_BYTES) {
      return logger.warn(
        "the record at offset {physicalOffset} is too large for MQTT subscribers on other masters",
        {
          physicalOffset,
        },
      );
    }
    this.records.push(Buffer.from(bytes.subarray(at, at + totalBytes)));
    this.#bytes += totalBytes;
    this.topics.add(topic);
    this.#awaitsRow = bytes.subarray(propertiesAt, propertiesAt + propertiesBytes).includes(RETAIN);
  };

  #isWanted(topic: string, { sysFlag, physicalOffset, storeTimestampMs }: RecordFrame): boolean {
    const { mapping, broker } = this;
    return !this.#ignored.has(topic) && (topic === mapping.defaultTopic || mapping.isFirstLevel(topic)) &&
      isPlain(sysFlag) && !isDeleted(broker, topic, physicalOffset) &&
      !broker.store.retention.hides({ topic, storeTimestampMs });
  }
}

function ignore(): void {}
