// SPDX-License-Identifier: Apache-2.0
/**
 * Checks the index against the log. Entries are in log order, so both are scanned together. The hash table is
 * rebuilt in memory, one file at a time, and compared.
 *
 * Gaps are allowed before, between and after files (Apache loses the newest file in a crash). Within the
 * range of one file, every key must be present.
 */
import { javaHashCode } from "../../protocol/message/java_string.ts";
import { indexFileBytes, type IndexShape } from "../index/index_file.ts";
import { entryPosition, positiveHash, SLOT_BYTES, slotPosition } from "../index/index_format.ts";
import type { Findings } from "./findings.ts";
import { DEFAULT_INDEX_SHAPE, type IndexEntry, IndexView } from "./index_view.ts";
import type { IndexPlace } from "./layout.ts";
import type { StoreState } from "./queue_check.ts";
import { isGone, type StoreReader } from "./reader.ts";

export interface IndexedMessage {
  readonly topic: string;
  readonly uniqueKey: string | undefined;
  /** Separated by spaces. */
  readonly keys: string | undefined;
  readonly tags: string | undefined;
  readonly physicalOffset: number;
  readonly storeTimestampMs: number;
}

/** Scan state of one index file. */
interface OpenFile {
  readonly view: IndexView;
  readonly shape: IndexShape;
  readonly entries: Iterator<IndexEntry>;
  /** The expected newest entry of each slot so far. */
  readonly slots: Int32Array;
  /** Number of the current entry. */
  index: number;
  /** Log offsets of the first and the current entry. */
  firstPhysicalOffset: number;
  lastPhysicalOffset: number;
}

export class IndexCheck {
  /** Whether the index has to be rebuilt. */
  isWrong = false;
  /** Whether it has entries for tags, as Apache writes them since 5.4. */
  hasTags = false;
  /** Messages with keys that fall into an allowed gap. */
  incompleteCount = 0;
  #reader: StoreReader;
  #findings: Findings;
  #logStart: number;
  #state: StoreState;
  #durableTimestampMs: number;
  #isDamaged: (physicalOffset: number) => boolean;
  #places: IndexPlace[];
  #shapes: IndexShape[] = [DEFAULT_INDEX_SHAPE];
  #file: OpenFile | undefined;
  /** The current entry; undefined when all files were scanned. */
  #entry: IndexEntry | undefined;
  #lastPhysicalOffset = 0;
  #firstIncomplete: number | undefined;

  /**
   * `durableTimestampMs`: crash recovery removes files that end after this time.
   * `isDamaged`: whether an already scanned log offset is unreadable.
   */
  constructor(options: {
    reader: StoreReader;
    places: readonly IndexPlace[];
    findings: Findings;
    logStart: number;
    state: StoreState;
    durableTimestampMs: number;
    isDamaged: (physicalOffset: number) => boolean;
  }) {
    this.#reader = options.reader;
    this.#findings = options.findings;
    this.#logStart = options.logStart;
    this.#state = options.state;
    this.#durableTimestampMs = options.durableTimestampMs;
    this.#isDamaged = options.isDamaged;
    this.#places = [...options.places];
    this.#learnShape();
    this.#advance();
  }

  /** Undefined if the shape cannot be inferred from any file. */
  get shape(): IndexShape | undefined {
    return this.#shapes.length > 1 ? this.#shapes[0] : undefined;
  }

  /** Call in log order, including for messages with a damaged body. */
  onMessage(message: IndexedMessage): void {
    const { physicalOffset } = message;
    while (this.#entry !== undefined && this.#entry.physicalOffset < physicalOffset) {
      const { physicalOffset: found } = this.#entry;
      if (found >= this.#logStart && !this.#isDamaged(found)) {
        this.#wrongEntry(`points to ${found} of the log, where no message begins`);
      }
      this.#advance();
    }
    const wanted = hashesOf(message);
    // A file's first message may have other keys in the previous file, which may be deleted.
    let isCovered = this.#file !== undefined && this.#file.index > 1;
    while (this.#entry?.physicalOffset === physicalOffset) {
      this.#checkEntry(this.#entry, message, wanted);
      this.#advance();
    }
    if (wanted.size === 0) return;
    // If the current entry is for a later message in the same file, this message was skipped.
    isCovered &&= this.#entry !== undefined && this.#file!.index > 1;
    if (isCovered) this.#missing(message, wanted);
    else if (this.#entry !== undefined || this.#state !== "in use") {
      this.incompleteCount++;
      this.#firstIncomplete ??= physicalOffset;
    }
  }

  /** Checks the entries that remain after the scan. */
  finish(logEnd: number): void {
    while (this.#entry !== undefined) {
      if (this.#state === "clean" || this.#entry.physicalOffset < logEnd) {
        this.#wrongEntry(`points to ${this.#entry.physicalOffset}; the log ends at ${logEnd}`);
      }
      this.#advance();
    }
    if (this.incompleteCount === 0) return;
    const what =
      `${this.incompleteCount} messages with keys, the first at ${this.#firstIncomplete} of the log, are in ` +
      "none of its files";
    this.#findings.add("INDEX_INCOMPLETE", { file: "index" }, what);
  }

  #checkEntry(entry: IndexEntry, message: IndexedMessage, wanted: Map<number, string>): void {
    const { physicalOffset, tags, topic } = message;
    // An entry may appear twice: recovery indexes the last message again.
    if (!wanted.delete(entry.keyHash) && !hashesOf(message).has(entry.keyHash)) {
      // Apache 5.4 indexes tags, too.
      if (tags !== undefined && entry.keyHash === hashOf(`${topic}#${tagKey(tags)}`)) this.hasTags = true;
      else {
        this.#wrongEntry(
          `has the hash ${entry.keyHash}, which matches no key of the message at ${physicalOffset}`,
        );
      }
      return;
    }
    const { beginTimestampMs } = this.#file!.view.header;
    const seconds = Math.floor((message.storeTimestampMs - beginTimestampMs) / 1000);
    // The first entry counts from the end of the file before.
    const isRightTime = this.#file!.index === 1 ||
      entry.seconds === Math.min(Math.max(seconds, 0), 0x7fffffff);
    if (!isRightTime) {
      this.#wrongEntry(
        `records ${entry.seconds} seconds; the message at ${physicalOffset} was stored after ${seconds}`,
      );
    }
  }

  #missing(message: IndexedMessage, wanted: ReadonlyMap<number, string>): void {
    const { path } = this.#file!.view.place;
    for (const key of wanted.values()) {
      const what =
        `the key ${JSON.stringify(key)} of the message at ${message.physicalOffset} of the log (topic ` +
        `${message.topic}) is not there`;
      this.#wrong("INDEX_KEY_MISSING", { file: path }, what);
    }
  }

  /** Moves to the next entry across files, reporting entries that are out of order. */
  #advance(): void {
    for (;;) {
      if (this.#file === undefined && !this.#openNext()) {
        this.#entry = undefined;
        return;
      }
      const file = this.#file!;
      const next = this.#nextOf(file);
      if (next === undefined) {
        this.#file = undefined;
        continue;
      }
      this.#entry = next;
      file.index++;
      file.lastPhysicalOffset = next.physicalOffset;
      if (file.index === 1) file.firstPhysicalOffset = file.lastPhysicalOffset;
      this.#enterSlot(file, next);
      if (next.physicalOffset >= this.#lastPhysicalOffset) {
        this.#lastPhysicalOffset = next.physicalOffset;
        return;
      }
      this.#wrongEntry(
        `points to ${next.physicalOffset} of the log; the one before it to ` +
          `${this.#lastPhysicalOffset}`,
      );
    }
  }

  /** At the end, checks header and slots and returns undefined. Also undefined if the file was deleted. */
  #nextOf(file: OpenFile): IndexEntry | undefined {
    try {
      const next = file.entries.next();
      if (!next.done) return next.value;
      this.#checkHeader(file);
      this.#checkSlots(file);
    } catch (error) {
      if (!isGone(error)) throw error;
    }
    return undefined;
  }

  /** All files share one shape; infers it from the first usable file. */
  #learnShape(): void {
    for (const place of this.#places) {
      if (this.#isDeleted(place)) continue;
      const view = IndexView.open(this.#reader, place);
      if (view === undefined || view.headerDefect() !== undefined) continue;
      const shape = view.shape(this.#shapes);
      if (shape === undefined) continue;
      this.#shapes.unshift(shape);
      return;
    }
  }

  /** A running broker may have deleted the file since it was listed. */
  #isDeleted({ path }: IndexPlace): boolean {
    return this.#reader.stat(path) === undefined;
  }

  #openNext(): boolean {
    for (;;) {
      const place = this.#places.shift();
      if (place === undefined) return false;
      if (this.#isDeleted(place)) continue;
      const view = this.#open(place);
      if (view === undefined) continue;
      const shape = view.shape(this.#shapes) ?? this.#likelyShape(view);
      if (this.#state === "unclean" && !this.#isDurable(view) && !this.#isFollowedByDurable()) {
        this.#findings.add("INDEX_UNFINISHED", { file: place.path }, "the file was not fully flushed");
        continue;
      }
      if (shape === undefined) {
        if (!view.isEmpty) this.#wrongFile(place, "its slots do not match its entries");
        continue;
      }
      const slots = new Int32Array(shape.slotCount);
      this.#file = {
        view,
        shape,
        entries: view.entries(shape),
        slots,
        index: 0,
        firstPhysicalOffset: 0,
        lastPhysicalOffset: 0,
      };
      return true;
    }
  }

  #isDurable({ header }: IndexView): boolean {
    return header.endTimestampMs <= this.#durableTimestampMs;
  }

  /** If so, the current file is durable too, and its later time means that the clock was set back. */
  #isFollowedByDurable(): boolean {
    return this.#places.some((place) => {
      const view = IndexView.open(this.#reader, place);
      return view !== undefined && !view.isEmpty && this.#isDurable(view);
    });
  }

  /** Guesses by size, for a file whose first or last entry is damaged. */
  #likelyShape({ place, isEmpty }: IndexView): IndexShape | undefined {
    return isEmpty ? undefined : this.#shapes.find((shape) => indexFileBytes(shape) === place.sizeBytes);
  }

  #open(place: IndexPlace): IndexView | undefined {
    if (place.sizeBytes === 0) {
      this.#findings.add("EMPTY_FILE", { file: place.path }, "the file is empty");
      return undefined;
    }
    const view = IndexView.open(this.#reader, place);
    const defect = view === undefined ? "the file is too short for a header" : view.headerDefect();
    if (defect === undefined) {
      const known = this.shape;
      if (known === undefined || indexFileBytes(known) === place.sizeBytes) return view;
      this.#wrongFile(place, `it has ${place.sizeBytes} bytes, the others have ${indexFileBytes(known)}`);
    } else this.#wrongFile(place, defect);
    return undefined;
  }

  #enterSlot({ slots, shape, index, view }: OpenFile, entry: IndexEntry): void {
    if (entry.keyHash < 0) {
      return this.#wrong(
        "INDEX_CHAIN",
        { file: view.place.path },
        `entry ${index} has the hash ${entry.keyHash}`,
      );
    }
    const slot = entry.keyHash % shape.slotCount;
    if (entry.previous !== slots[slot]) {
      const what = `entry ${index} links to entry ${entry.previous} in slot ${slot}; expected ${slots[slot]}`;
      this.#wrong("INDEX_CHAIN", { file: view.place.path }, what);
    }
    slots[slot] = index;
  }

  #checkHeader({ view, firstPhysicalOffset, lastPhysicalOffset }: OpenFile): void {
    const { beginPhysicalOffset: begin, endPhysicalOffset: end } = view.header;
    // A running broker does not write the header atomically.
    if (this.#state === "in use" || (begin === firstPhysicalOffset && end === lastPhysicalOffset)) return;
    const entries = `its entries from ${firstPhysicalOffset} to ${lastPhysicalOffset}`;
    this.#wrongFile(view.place, `its header covers messages from ${begin} to ${end} of the log, ${entries}`);
  }

  #checkSlots({ slots, shape, view }: OpenFile): void {
    for (const { first, bytes } of view.slots(shape)) {
      for (let at = 0; at < bytes.length; at += SLOT_BYTES) {
        const found = bytes.readInt32BE(at);
        const slot = first + at / SLOT_BYTES;
        if (found === slots[slot]) continue;
        // Slots are written before the header counts what they point to.
        if (this.#state !== "clean" && found >= view.header.count) continue;
        const place = { file: view.place.path, position: slotPosition(slot) };
        this.#wrong("INDEX_CHAIN", place, `slot ${slot} points to entry ${found}; expected ${slots[slot]}`);
      }
    }
  }

  #wrongEntry(what: string): void {
    const { view, index, shape } = this.#file!;
    const position = entryPosition(shape, index);
    this.#wrong("INDEX_ENTRY_WRONG", { file: view.place.path, position }, `entry ${index} ${what}`);
  }

  #wrongFile(place: IndexPlace, what: string): void {
    this.#wrong("INDEX_FILE", { file: place.path }, what);
  }

  #wrong(...finding: Parameters<Findings["add"]>): void {
    this.isWrong = true;
    this.#findings.add(...finding);
  }
}

/** The key under which Apache 5.4 and later index tags. [RMQ IndexService.buildKey, INDEX_TAG_TYPE] */
export function tagKey(tags: string): string {
  return `T#${tags}`;
}

/** The message's keys by hash. */
function hashesOf({ topic, uniqueKey, keys }: IndexedMessage): Map<number, string> {
  const hashes = new Map<number, string>();
  if (uniqueKey !== undefined) hashes.set(hashOf(`${topic}#${uniqueKey}`), uniqueKey);
  if (keys === undefined) return hashes;
  for (const key of keys.split(" ")) if (key !== "") hashes.set(hashOf(`${topic}#${key}`), key);
  return hashes;
}

function hashOf(text: string): number {
  return positiveHash(javaHashCode(text));
}
