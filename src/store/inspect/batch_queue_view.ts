// SPDX-License-Identifier: Apache-2.0
import { type BatchUnit, isUnit, readUnit, UNIT_BYTES } from "../queues/batch_unit.ts";
import { bisect } from "../../base/collections/bisect.ts";
import { EntryBlock } from "./entry_block.ts";
import type { FindingPlace } from "./findings.ts";
import type { QueuePlace } from "./layout.ts";
import { type EntryView, QueueView } from "./queue_view.ts";
import type { StoreReader } from "./reader.ts";

/** @param blockEntries entries kept in memory: many for one queue, few for thousands */
export function openView(reader: StoreReader, place: QueuePlace, blockEntries: number): EntryView {
  return place.isBatched
    ? new BatchQueueView(reader, place, blockEntries)
    : new QueueView(reader, place, blockEntries);
}

/** Reads a batch queue by binary search. If units are out of order, some are reported as missing. */
export class BatchQueueView implements EntryView {
  readonly isBatched = true;
  readonly isFiller = false;
  readonly place: QueuePlace;
  readonly first: number;
  readonly #block: EntryBlock;
  #found: BatchUnit | undefined;
  #index = 0;
  #span = 1;

  constructor(reader: StoreReader, place: QueuePlace, blockUnits: number) {
    this.place = place;
    const { segments } = place;
    this.#block = new EntryBlock({ reader, segments, entryBytes: UNIT_BYTES, blockEntries: blockUnits });
    this.first = this.#unit(this.#startIndex)?.baseOffset ?? 0;
  }

  get hasFiles(): boolean {
    return this.#endIndex > this.#startIndex;
  }

  get physicalOffset(): number {
    return this.#found?.physicalOffset ?? 0;
  }

  get size(): number {
    return this.#found?.size ?? 0;
  }

  get tagsCode(): number {
    return this.#found?.tagsCode ?? 0;
  }

  get span(): number {
    return this.#span;
  }

  get batch(): BatchUnit | undefined {
    return this.#found;
  }

  seek(queueOffset: number, fresh = false): boolean {
    // Most seeks are sequential.
    for (const index of [this.#index, this.#index + 1, undefined]) {
      const at = index ?? this.#search(queueOffset, fresh);
      const unit = at === undefined ? undefined : this.#unit(at, fresh);
      if (unit === undefined || !holds(unit, queueOffset)) continue;
      this.#index = at!;
      this.#found = unit;
      this.#span = unit.baseOffset + unit.messageCount - queueOffset;
      return true;
    }
    this.#found = undefined;
    this.#span = 1;
    return false;
  }

  nextUsed(queueOffset: number): number | undefined {
    const index = this.#search(queueOffset, true);
    const at = index === undefined ? this.#startIndex : index;
    for (let next = at; next < this.#endIndex; next++) {
      const unit = this.#unit(next);
      if (unit === undefined) return undefined;
      if (unit.baseOffset + unit.messageCount > queueOffset) return Math.max(queueOffset, unit.baseOffset);
    }
    return undefined;
  }

  end(): number {
    const last = this.#unit(this.#usedEnd() - 1, true);
    return last === undefined ? 0 : last.baseOffset + last.messageCount;
  }

  firstFrom(minPhysicalOffset: number, end: number): number {
    const isExpired = (index: number) => (this.#unit(index, true)?.physicalOffset ?? 0) < minPhysicalOffset;
    return this.#unit(bisect(this.#startIndex, this.#usedEnd(), isExpired), true)?.baseOffset ?? end;
  }

  placeOf(queueOffset: number): FindingPlace {
    return this.#block.placeOf(this.#search(queueOffset, true) ?? this.#startIndex);
  }

  get #startIndex(): number {
    return Math.ceil((this.place.segments.files[0]?.start ?? 0) / UNIT_BYTES);
  }

  get #endIndex(): number {
    const { files, fileBytes } = this.place.segments;
    return files.length === 0 ? 0 : Math.floor((files[files.length - 1].start + fileBytes) / UNIT_BYTES);
  }

  /** One past the last unit. */
  #usedEnd(): number {
    return bisect(this.#startIndex, this.#endIndex, (index) => this.#unit(index, true) !== undefined);
  }

  /** Index of the last unit that begins at or before a message; undefined if none does. */
  #search(queueOffset: number, fresh: boolean): number | undefined {
    const isBefore = (index: number) => {
      const unit = this.#unit(index, fresh);
      return unit !== undefined && unit.baseOffset <= queueOffset;
    };
    const low = bisect(this.#startIndex, this.#endIndex, isBefore);
    return low > this.#startIndex ? low - 1 : undefined;
  }

  /** Undefined if the unit is missing or invalid. */
  #unit(index: number, fresh = false): BatchUnit | undefined {
    if (index < this.#startIndex || index >= this.#endIndex) return undefined;
    const at = this.#block.find(index, fresh);
    if (at < 0) return undefined;
    const unit = readUnit(this.#block.bytes, at);
    return isUnit(unit) ? unit : undefined;
  }
}

function holds({ baseOffset, messageCount }: BatchUnit, queueOffset: number): boolean {
  return queueOffset >= baseOffset && queueOffset < baseOffset + messageCount;
}
