// SPDX-License-Identifier: Apache-2.0
/**
 * Counts the messages that wait at a delay level by their real topic. Their queues don't name it, so each message
 * is read once, when somebody asks. That costs a few bytes of memory for each waiting message.
 */
import type { Clock } from "../../base/loop/clock.ts";
import { Slices } from "../../base/loop/slices.ts";
import { Property, PropertyText } from "../../protocol/message/properties.ts";
import { mapRecords, requireRecord } from "../../protocol/message/records.ts";
import { SCHEDULE_TOPIC } from "../../store/dispatch/queue_tags.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { DelayDelivery } from "../schedule/delay_delivery.ts";

const SPAN_LENGTH = 1024;
const READ_COUNT = 32;
/** A request reads for this long. The next one goes on from there. */
const MAX_READ_MS = 1000;

export interface DelayedCountsOptions {
  readonly clock: Clock;
  readonly store: MessageStore;
  readonly delay: Pick<DelayDelivery, "progress">;
}

/** Consecutive messages of one level. */
interface Span {
  readonly startOffset: number;
  readonly topics: string[];
  /** For each message, the index of its topic. */
  readonly indexes: number[];
  /** The leading messages that are delivered. */
  deliveredCount: number;
}

export class DelayedCounts {
  readonly #options: DelayedCountsOptions;
  /** The spans, by queue id. */
  readonly #spans = new Map<number, Span[]>();
  readonly #counts = new Map<string, number>();
  #updating: Promise<boolean> | undefined;

  constructor(options: DelayedCountsOptions) {
    this.#options = options;
  }

  /** By topic, as of the last `update`. */
  get counts(): ReadonlyMap<string, number> {
    return this.#counts;
  }

  /** Up to `maxCount` waiting messages of a topic from each level, as of the last `update`. */
  firstPlacesOf(topic: string, maxCount: number): { queueId: number; offset: number }[] {
    return [...this.#spans].flatMap(([queueId, spans]) =>
      spans.values().flatMap((span) => offsetsOf(span, topic)).take(maxCount).map((offset) => ({
        queueId,
        offset,
      }))
        .toArray()
    );
  }

  /** Rejects with read errors. @returns whether all messages are read */
  update(): Promise<boolean> {
    this.#updating ??= this.#update().finally(() => {
      this.#updating = undefined;
    });
    return this.#updating;
  }

  async #update(): Promise<boolean> {
    const { clock, store, delay } = this.#options;
    const endMs = clock.monotonicMs() + MAX_READ_MS;
    const slices = new Slices(clock);
    let isWhole = true;
    for (const { level, offset, maxOffset } of delay.progress()) {
      const queueId = level - 1;
      const spans = this.#spans.get(queueId) ?? [];
      this.#spans.set(queueId, spans);
      const firstOffset = Math.max(offset, store.minOffset(SCHEDULE_TOPIC, queueId));
      this.#forgetBefore(spans, firstOffset);
      let next = spans.length === 0 ? firstOffset : endOf(spans.at(-1)!);
      while (next < maxOffset && clock.monotonicMs() < endMs) {
        next = await this.#read(spans, queueId, next);
        if (slices.isOver) await slices.pause();
      }
      isWhole &&= next >= maxOffset;
    }
    return isWhole;
  }

  /** @returns the offset to read next */
  async #read(spans: Span[], queueId: number, offset: number): Promise<number> {
    const read = await this.#options.store.getMessages(SCHEDULE_TOPIC, queueId, offset, {
      maxCount: READ_COUNT,
    });
    for (const record of mapRecords(read.records, (bytes, at) => requireRecord(bytes, at, false))) {
      this.#add(
        spans,
        record.queueOffset,
        new PropertyText(record.properties).get(Property.REAL_TOPIC) ?? "",
      );
    }
    return Math.max(offset + 1, read.nextBeginOffset);
  }

  #add(spans: Span[], offset: number, topic: string): void {
    let span = spans.at(-1);
    if (span === undefined || endOf(span) !== offset || span.indexes.length === SPAN_LENGTH) {
      span = { startOffset: offset, topics: [], indexes: [], deliveredCount: 0 };
      spans.push(span);
    }
    const index = span.topics.indexOf(topic);
    span.indexes.push(index < 0 ? span.topics.push(topic) - 1 : index);
    this.#count(topic, 1);
  }

  #forgetBefore(spans: Span[], offset: number): void {
    for (const span of spans) {
      const deliveredCount = Math.min(span.indexes.length, offset - span.startOffset);
      for (; span.deliveredCount < deliveredCount; span.deliveredCount++) {
        this.#count(span.topics[span.indexes[span.deliveredCount]], -1);
      }
    }
    spans.splice(0, spans.findLastIndex((span) => endOf(span) <= offset) + 1);
  }

  #count(topic: string, step: number): void {
    const count = (this.#counts.get(topic) ?? 0) + step;
    if (count === 0) this.#counts.delete(topic);
    else this.#counts.set(topic, count);
  }
}

function endOf({ startOffset, indexes }: Span): number {
  return startOffset + indexes.length;
}

function* offsetsOf(
  { startOffset, topics, indexes, deliveredCount }: Span,
  topic: string,
): Generator<number> {
  const wanted = topics.indexOf(topic);
  for (let at = deliveredCount; wanted >= 0 && at < indexes.length; at++) {
    if (indexes[at] === wanted) yield startOffset + at;
  }
}
