// SPDX-License-Identifier: Apache-2.0
/** The properties of a stored record, read as `parseProperties` reads them, but without a string for each. */
import { Buffer, isUtf8 } from "node:buffer";
import { recurringText } from "../../base/text/recurring_text.ts";
import { isWorthATry } from "../../base/loop/backoff.ts";
import { Property } from "../../protocol/message/properties.ts";
import { PropertyPattern } from "../../protocol/message/property_pattern.ts";
import type { Writer } from "../wire/writer.ts";
import { BORN_HOST, reservedProperties, TRACE_CONTEXT } from "../../protocol/message/reserved_properties.ts";

const RESERVED_PROPERTIES = reservedProperties("grpc");
const NAME_END = 1;
const ITEM_END = 2;
const SPACE = 0x20;

/** The properties that can be looked up. */
const NAMES = {
  TAGS: Property.TAGS,
  KEYS: Property.KEYS,
  UNIQ_KEY: Property.UNIQ_KEY,
  BORN_HOST,
  TRACE_CONTEXT,
  SHARDING_KEY: Property.SHARDING_KEY,
  LITE_TOPIC: Property.LITE_TOPIC,
  PRIORITY: Property.PRIORITY,
  DELAY: Property.DELAY,
  TIMER_DELIVER_MS: Property.TIMER_DELIVER_MS,
  TIMER_OUT_MS: Property.TIMER_OUT_MS,
  TRANSACTION_PREPARED: Property.TRANSACTION_PREPARED,
  PRODUCER_GROUP: Property.PRODUCER_GROUP,
  RETRY_TOPIC: Property.RETRY_TOPIC,
};

/** One bit for each of `NAMES`. */
export const Known = Object.fromEntries(
  Object.keys(NAMES).map((key, index) => [key, 2 << index]),
) as Readonly<
  Record<keyof typeof NAMES, number>
>;
const RESERVED = 1;
const BITS = new Map([...RESERVED_PROPERTIES].map((name) => [name, RESERVED]));
for (const [key, name] of Object.entries(NAMES)) {
  BITS.set(name, (BITS.get(name) ?? 0) | Known[key as keyof typeof NAMES]);
}

/** An item is its bits, the starts of its name and its value, and its end. */
const ITEM_LENGTH = 4;

/** Where the items are, counted from the start of the properties. */
interface Layout {
  readonly items: readonly number[];
  /** The bits of all items. */
  readonly seen: number;
  readonly isAscii: boolean;
  /** No item was dropped as malformed. */
  readonly isWhole: boolean;
}

export class StoredProperties {
  readonly #bytes: Buffer;
  readonly #start: number;
  readonly #items: readonly number[];
  readonly #seen: number;

  constructor(bytes: Buffer, start: number, end: number) {
    let layout = layoutOf(bytes, start, end);
    if (!layout.isAscii && !isUtf8(bytes.subarray(start, end))) {
      // Clients reject a whole response for one invalid string.
      bytes = Buffer.from(bytes.toString("utf8", start, end));
      start = 0;
      layout = scan(bytes, 0, bytes.length);
    }
    this.#bytes = bytes;
    this.#start = start;
    this.#items = layout.items;
    this.#seen = layout.seen;
  }

  /** @param known one or more of `Known` */
  has(known: number): boolean {
    return (this.#seen & known) !== 0;
  }

  get(known: number): string | undefined {
    const at = this.#find(known);
    return at < 0 ? undefined : this.#bytes.toString("utf8", this.#place(at, 1), this.#place(at, 2));
  }

  /** Writes a value as a string field, if it is present. @returns whether it is */
  write(writer: Writer, field: number, known: number): boolean {
    const at = this.#find(known);
    if (at >= 0) writer.range(field, this.#bytes, this.#place(at, 1), this.#place(at, 2));
    return at >= 0;
  }

  /** Writes each word of a value. */
  writeWords(writer: Writer, field: number, known: number): void {
    const item = this.#find(known);
    if (item < 0) return;
    const end = this.#place(item, 2);
    for (let start = this.#place(item, 1), at = start; at <= end; at++) {
      if (at < end && this.#bytes[at] !== SPACE) continue;
      if (at > start) writer.range(field, this.#bytes, start, at);
      start = at + 1;
    }
  }

  /** Writes the user's own properties as a map field, in which the last of a name counts. */
  writeOwn(writer: Writer, field: number): void {
    const items = this.#items;
    for (let at = 0; at < items.length; at += ITEM_LENGTH) {
      if (items[at] & RESERVED) continue;
      const start = writer.begin(field);
      writer.range(1, this.#bytes, this.#place(at, 0), this.#place(at, 1) - 1)
        .range(2, this.#bytes, this.#place(at, 1), this.#place(at, 2)).end(start);
    }
  }

  /** The last item of that name; -1 without one. */
  #find(known: number): number {
    if (!this.has(known)) return -1;
    let at = this.#items.length - ITEM_LENGTH;
    while ((this.#items[at] & known) === 0) at -= ITEM_LENGTH;
    return at;
  }

  /** Where the name of the item at `at` starts, or with 1 its value, or with 2 where it ends. */
  #place(at: number, part: 0 | 1 | 2): number {
    return this.#start + this.#items[at + 1 + part];
  }
}

/** Recent layouts by their length. A producer's messages mostly have the same. */
const recent = Array.from({ length: 64 }, () => ({
  known: undefined as { pattern: PropertyPattern; layout: Layout } | undefined,
  missCount: 0,
}));

function layoutOf(bytes: Buffer, start: number, end: number): Layout {
  const slot = recent[(end - start) % recent.length];
  if (slot.known?.pattern.fits(bytes, start, end)) {
    slot.missCount = 0;
    return slot.known.layout;
  }
  const layout = scan(bytes, start, end);
  if (layout.isAscii && layout.isWhole && end - start >= 4 && isWorthATry(slot.missCount++)) {
    slot.known = { pattern: new PropertyPattern(bytes.subarray(start, end), -1), layout };
  }
  return layout;
}

function scan(bytes: Buffer, start: number, end: number): Layout {
  const items: number[] = [];
  let seen = 0;
  let allBits = 0;
  let isWhole = true;
  for (let nameAt = start, at = start; nameAt < end; nameAt = ++at) {
    let nameEnd = -1;
    for (; at < end && bytes[at] !== ITEM_END; at++) {
      allBits |= bytes[at];
      if (bytes[at] === NAME_END && nameEnd < 0) nameEnd = at;
    }
    if (nameEnd > nameAt && nameEnd < at - 1) {
      const bits = BITS.get(recurringText(bytes, "utf8", nameAt, nameEnd)) ?? 0;
      seen |= bits;
      items.push(bits, nameAt - start, nameEnd + 1 - start, at - start);
    } else isWhole = false;
  }
  return { items, seen, isAscii: allBits < 0x80, isWhole };
}
