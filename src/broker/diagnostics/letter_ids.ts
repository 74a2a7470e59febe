// SPDX-License-Identifier: Apache-2.0
/**
 * Finds dead letters by their ids. The store's index may be off, and lacks the ids that letters had before, so it
 * can't tell that an id is unknown. Each letter is read once, when somebody asks, and then takes 8 bytes of memory.
 */
import type { Clock } from "../../base/loop/clock.ts";
import { serially } from "../../base/loop/serially.ts";
import { Slices } from "../../base/loop/slices.ts";
import { letterIdHashOf, type LetterPlaces } from "../../protocol/bodies/decisions.ts";
import { Property, PropertyText } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { mapRecords, requireRecord } from "../../protocol/message/records.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { messageAt } from "../pop/queue_offset.ts";

const SPAN_LETTERS = 1024;
const IDS = [Property.UNIQ_KEY, Property.ORIGIN_MESSAGE_ID];
const READ_COUNT = 32;
/** A request reads for this long. The next one goes on from there. */
const MAX_READ_MS = 1000;
/** The queues that were asked about last are kept. */
const MAX_QUEUES = 64;

export interface LetterIdsOptions {
  readonly clock: Clock;
  readonly store: MessageStore;
}

/** Consecutive letters. */
interface Span {
  readonly startOffset: number;
  count: number;
  /** For each letter, the hashes of its `IDS`. */
  readonly hashes: Uint32Array;
}

interface KnownQueue {
  readonly topic: string;
  readonly queueId: number;
  spans: Span[];
  nextOffset: number;
  /** The last letter that was read. Another one is there if the topic was deleted and created again. */
  last?: Pick<MessageRecord, "queueOffset" | "physicalOffset">;
}

export class LetterIds {
  readonly #options: LetterIdsOptions;
  /** In the order of their last use. */
  readonly #queues = new Map<string, KnownQueue>();
  readonly #serially = serially();

  constructor(options: LetterIdsOptions) {
    this.#options = options;
  }

  /** The letters that have an id with one of these hashes. Rejects with read errors. */
  find(topic: string, hashes: ReadonlySet<number>): Promise<LetterPlaces> {
    const { clock, store } = this.#options;
    const endMs = clock.monotonicMs() + MAX_READ_MS;
    return this.#serially(async () => {
      const places: LetterPlaces["places"][number][] = [];
      const slices = new Slices(clock);
      for (const queueId of store.queueIdsOf(topic)) {
        const queue = await this.#known(topic, queueId);
        for (const maxOffset = store.maxOffset(topic, queueId); queue.nextOffset < maxOffset;) {
          await this.#read(queue);
          if (clock.monotonicMs() > endMs) return { places: [], isUnfinished: true };
          if (slices.isOver) await slices.pause();
        }
        for (const span of queue.spans) {
          for (const queueOffset of offsetsIn(span, hashes)) places.push({ queueId, queueOffset });
          if (slices.isOver) await slices.pause();
        }
      }
      return { places, isUnfinished: false };
    });
  }

  /** What is known of a queue and still holds. */
  async #known(topic: string, queueId: number): Promise<KnownQueue> {
    const { store } = this.#options;
    const key = `${queueId} ${topic}`;
    let queue = this.#queues.get(key);
    const letter = queue?.last && await messageAt(store, topic, queueId, queue.last.queueOffset);
    if (letter === undefined || letter.physicalOffset !== queue?.last?.physicalOffset) {
      queue = { topic, queueId, spans: [], nextOffset: 0 };
    }
    const minOffset = store.minOffset(topic, queueId);
    queue.spans = queue.spans.filter(({ startOffset, count }) => startOffset + count > minOffset);
    queue.nextOffset = Math.max(queue.nextOffset, minOffset);
    this.#queues.delete(key);
    this.#queues.set(key, queue);
    if (this.#queues.size > MAX_QUEUES) this.#queues.delete(this.#queues.keys().next().value!);
    return queue;
  }

  async #read(queue: KnownQueue): Promise<void> {
    const { topic, queueId, spans, nextOffset } = queue;
    const read = await this.#options.store.getMessages(topic, queueId, nextOffset, { maxCount: READ_COUNT });
    const letters = mapRecords(read.records, (bytes, at) => requireRecord(bytes, at, false));
    for (const { queueOffset, physicalOffset, properties } of letters) {
      let span = spans.at(-1);
      if (
        span === undefined || span.startOffset + span.count !== queueOffset || span.count === SPAN_LETTERS
      ) {
        span = { startOffset: queueOffset, count: 0, hashes: new Uint32Array(SPAN_LETTERS * IDS.length) };
        spans.push(span);
      }
      const text = new PropertyText(properties);
      span.hashes.set(IDS.map((name) => letterIdHashOf(text.get(name) ?? "")), span.count++ * IDS.length);
      queue.last = { queueOffset, physicalOffset };
    }
    queue.nextOffset = Math.max(nextOffset + 1, read.nextBeginOffset);
  }
}

function offsetsIn({ startOffset, count, hashes }: Span, wanted: ReadonlySet<number>): Set<number> {
  const offsets = new Set<number>();
  for (let at = 0; at < count * IDS.length; at++) {
    if (wanted.has(hashes[at])) offsets.add(startOffset + Math.floor(at / IDS.length));
  }
  return offsets;
}
