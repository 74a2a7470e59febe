// SPDX-License-Identifier: Apache-2.0
/**
 * Lists where the messages of a filter are in the log, for subscribers that are offline or behind.
 *
 * All filters share a fixed number of queues. A record holds the places of some of one filter's messages
 * and has the filter as its tag, so a reader skips other filters by their queue entries. A place may be listed
 * again after a crash, but the first listings of a filter are in log order.
 */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import { messageOf } from "../../base/message_of.ts";
import { Property, PropertyText } from "../../protocol/message/properties.ts";
import { asBuffer, readLong, writeLong } from "../../protocol/message/record.ts";
import { decodeRecords } from "../../protocol/message/records.ts";
import { appendOwn, BACKLOG_TOPIC, type Broker } from "../broker_view.ts";
import type { Filter } from "./filters.ts";

const logger = getLogger(["rmq", "mqtt"]);

/** The number of queues is part of the stored format. */
const QUEUE_COUNT = 256;
const PLACE_BYTES = 12;
const PLACES_PER_RECORD = 256;
/**
 * Fewer messages wait for the next `flush`. A record after each turn would double the writes to the log, and
 * multiply them for messages that many filters match.
 */
const MESSAGES_PER_FLUSH = 256;
const RECORDS_PER_READ = 16;

/** Pairs of a record's log offset and length. */
export type RecordPlaces = number[];

export interface BacklogRead {
  readonly places: RecordPlaces;
  /** The queue offset of the next read. */
  readonly nextAt: number;
}

interface Batch {
  readonly filter: Filter;
  readonly places: RecordPlaces;
  /** The end of its record. */
  endOffset: number;
}

export class Backlog {
  readonly #broker: Broker;
  readonly #open = new Map<Filter, RecordPlaces>();
  /** The batches in log order. Those before `#appendedCount` are in the log, but not yet visible in their queues. */
  readonly #batches: Batch[] = [];
  #appendedCount = 0;
  /** The messages added since the last `flush`. */
  #messageCount = 0;
  #lastOffset = -1;
  #isFailing = false;

  constructor(broker: Broker) {
    this.#broker = broker;
    broker.store.onLoss((fromOffset) => {
      while (this.#appendedCount > 0 && this.#batches[this.#appendedCount - 1].endOffset > fromOffset) {
        this.#appendedCount--;
      }
    });
  }

  /** Records that wait for `flush`, or that the store has rejected so far. */
  get unwrittenCount(): number {
    return this.#batches.length - this.#appendedCount;
  }

  add(filter: Filter, offset: number, bytes: number): void {
    let places = this.#open.get(filter);
    if (places === undefined || places.length === PLACES_PER_RECORD * 2) {
      places = [];
      this.#open.set(filter, places);
      this.#batches.push({ filter, places, endOffset: Infinity });
    }
    places.push(offset, bytes);
    if (offset !== this.#lastOffset) this.#messageCount++;
    this.#lastOffset = offset;
  }

  flushIfMany(): void {
    if (this.#messageCount >= MESSAGES_PER_FLUSH) this.flush();
  }

  /**
   * Appends what was added; call it periodically. What the store rejects stays in memory for the next call. What
   * a crash takes is routed again.
   */
  flush(): void {
    const batches = this.#batches;
    if (batches.length === 0) return;
    this.#open.clear();
    this.#messageCount = 0;
    const { dispatchedOffset } = this.#broker.store;
    let visibleCount = 0;
    while (visibleCount < this.#appendedCount && batches[visibleCount].endOffset <= dispatchedOffset) {
      visibleCount++;
    }
    batches.splice(0, visibleCount);
    this.#appendedCount -= visibleCount;
    try {
      while (this.#appendedCount < batches.length) {
        this.#append(batches[this.#appendedCount]);
        this.#appendedCount++;
        this.#isFailing = false;
      }
    } catch (error) {
      if (!this.#isFailing) {
        logger.warn("can't write the MQTT backlog, will retry: {problem}", { problem: messageOf(error) });
      }
      this.#isFailing = true;
    }
  }

  #append(batch: Batch): void {
    const { filter, places } = batch;
    const body = Buffer.allocUnsafe(places.length / 2 * PLACE_BYTES);
    for (let index = 0, at = 0; index < places.length; index += 2, at += PLACE_BYTES) {
      writeLong(body, places[index], at);
      body.writeInt32BE(places[index + 1], at + 8);
    }
    const propertyMap = new Map([[Property.TAGS, filter.key]]);
    const record = { topic: BACKLOG_TOPIC, queueId: queueOf(filter), body, propertyMap };
    batch.endOffset = appendOwn(this.#broker, record).endOffset;
  }

  /** The queue offset of the first record that may list a message at or after `logOffset`. @throws I/O errors */
  seek(filter: Filter, logOffset: number): number {
    // A record follows the messages that it lists.
    return this.#broker.store.queueOffsetFrom(BACKLOG_TOPIC, queueOf(filter), logOffset);
  }

  /** Undefined at the end of the queue, where `recent` continues. @throws I/O errors */
  read(filter: Filter, at: number): BacklogRead | Promise<BacklogRead> | undefined {
    const { store } = this.#broker;
    const { hash, key } = filter;
    const queueId = queueOf(filter);
    if (at >= store.maxOffset(BACKLOG_TOPIC, queueId)) return undefined;
    const limits = { maxCount: RECORDS_PER_READ, filter: { matchesEntry: (code: number) => code === hash } };
    const result = store.getMessages(BACKLOG_TOPIC, queueId, at, limits);
    const decode = ({ records, nextBeginOffset, giveBack }: Awaited<typeof result>) => {
      const places: RecordPlaces = [];
      for (const record of decodeRecords(records)) {
        if (new PropertyText(record.properties).get(Property.TAGS) !== key) continue;
        const body = asBuffer(record.body);
        for (let from = 0; from + PLACE_BYTES <= body.length; from += PLACE_BYTES) {
          places.push(readLong(body, from), body.readInt32BE(from + 8));
        }
      }
      giveBack?.();
      return { places, nextAt: Math.max(nextBeginOffset, at + 1) };
    };
    return result instanceof Promise ? result.then(decode) : decode(result);
  }

  /** The places that may not be in the queue yet. */
  recent(filter: Filter): RecordPlaces {
    return this.#batches.flatMap((batch) => batch.filter === filter ? batch.places : []);
  }
}

function queueOf({ hash }: Filter): number {
  // Filters that differ only in a trailing number would cluster in the low bits.
  return (Math.imul(hash, 0x9e37_79b1) >>> 16) % QUEUE_COUNT;
}
