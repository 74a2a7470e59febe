// SPDX-License-Identifier: Apache-2.0
/** Stores the messages of a move, lists them for inherited subscriptions, and translates the giver's log offsets. */
import { Buffer } from "node:buffer";
import { Slices } from "../../base/loop/slices.ts";
import type { RecordPlace } from "../../protocol/message/record.ts";
import { requireRecord } from "../../protocol/message/records.ts";
import { appendInherited, originalPlaceOf, originMasterOf } from "../cluster/copies.ts";
import type { MovedMessage } from "../cluster/questions.ts";
import type { Feed } from "../delivery/feed.ts";
import { Filter } from "../delivery/filters.ts";
import { inheritedText } from "../delivery/inherited.ts";
import { fetchListed } from "../delivery/old_messages.ts";
import { mergedBacklogs } from "../delivery/unread.ts";
import type { MoveContext } from "./steps.ts";

/** A master without a message among this many of a feed's first ones has its messages delivered twice. */
const MAX_COMPARED = 100_000;

/** The messages of one of the giver's filters, for the feeds here that have begun at the same log offset. */
export interface InheritedList {
  readonly id: string;
  readonly filter: Filter;
  /** One of those feeds. */
  readonly feed: Feed;
  /** The giver's log offset of the last listed message. */
  lastOffset: number;
  /** By master: the first of its messages that the feeds have got. They get all later ones too. */
  ownStarts?: Map<string, RecordPlace>;
}

export interface Copy {
  readonly giverOffset: number;
  readonly offset: number;
  readonly bytes: number;
}

export class ArrivingBacklog {
  readonly #context: MoveContext;
  readonly #moveId: string;
  /** By the key of the giver's filter. */
  readonly #lists = new Map<string, InheritedList[]>();
  /** The offsets that await their translation, the lowest last. */
  readonly #marks: number[] = [];
  readonly #copies = new Map<number, Copy>();
  #pieces: Buffer[] = [];

  constructor(context: MoveContext, moveId: string) {
    this.#context = context;
    this.#moveId = moveId;
  }

  /** @param marks the giver's log offsets that `copyFrom` will be asked for */
  listFor(key: string, feed: Feed, marks: readonly number[]): InheritedList {
    this.#marks.push(...marks);
    const lists = this.#lists.get(key) ?? [];
    const known = lists.find((one) =>
      one.feed.startOffset === feed.startOffset && one.feed.isKept === feed.isKept
    );
    if (known !== undefined) return known;
    const id = `${this.#moveId}${lists.length}`;
    const list = { id, filter: new Filter(inheritedText(key, id), undefined, 0), feed, lastOffset: -1 };
    this.#lists.set(key, [...lists, list]);
    return list;
  }

  /** The copy of the first message at or after a mark. */
  copyFrom(mark: number): Copy | undefined {
    return this.#copies.get(mark);
  }

  /** The feeds must have caught up with these messages. @throws Error if the store does not take them */
  async add(messages: readonly MovedMessage[]): Promise<void> {
    const slices = new Slices(this.#context.clock);
    this.#marks.sort((a, b) => b - a);
    for (const message of messages) {
      this.#pieces.push(Buffer.from(message.base64, "base64"));
      if (message.isLast) await this.#store(message, Buffer.concat(this.#pieces.splice(0)), slices);
      if (slices.isOver) await slices.pause();
    }
  }

  async #store({ offset: giverOffset, origin, filters }: MovedMessage, record: Buffer, slices: Slices) {
    const place = requireRecord(record);
    const lacking: InheritedList[] = [];
    for (const list of filters.flatMap((key) => this.#lists.get(key) ?? [])) {
      list.ownStarts ??= await this.#startsOf(list.feed, slices);
      if (isBefore(place, list.ownStarts.get(origin))) lacking.push(list);
    }
    if (lacking.length === 0) return;
    const { physicalOffset: offset, endOffset } = appendInherited(this.#context, origin, record);
    const copy = { giverOffset, offset, bytes: endOffset - offset };
    while ((this.#marks.at(-1) ?? Infinity) <= giverOffset) this.#copies.set(this.#marks.pop()!, copy);
    for (const list of lacking) {
      this.#context.backlog.add(list.filter, offset, copy.bytes);
      list.lastOffset = giverOffset;
    }
  }

  async #startsOf({ filter, startOffset, isKept }: Feed, slices: Slices): Promise<Map<string, RecordPlace>> {
    const { backlog, store, settings, peers } = this.#context;
    const starts = new Map<string, RecordPlace>();
    if (!isKept || startOffset >= filter.matchedEnd) return starts;
    const masterCount = peers.all.length + 1;
    let count = 0;
    for await (const { offset, bytes } of mergedBacklogs(backlog, new Map([[filter, startOffset]]), slices)) {
      if (starts.size === masterCount || count++ === MAX_COMPARED) break;
      const record = await fetchListed(store, offset, bytes);
      if (record === undefined) continue;
      const origin = originMasterOf(record) ?? settings().brokerName;
      if (!starts.has(origin)) starts.set(origin, originalPlaceOf(record));
    }
    return starts;
  }
}

/** A log that has lost its end assigns offsets again, so the time counts too. */
function isBefore(place: RecordPlace, other: RecordPlace | undefined): boolean {
  return other === undefined || place.physicalOffset < other.physicalOffset ||
    place.storeTimestampMs < other.storeTimestampMs;
}
