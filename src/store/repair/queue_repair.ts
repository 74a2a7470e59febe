// SPDX-License-Identifier: Apache-2.0
/**
 * Rebuilds the damaged entries of a queue in place, while it serves. Only the log between the nearest sound
 * entries is read. A crash leaves each entry as it was or correct.
 */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { Slices } from "../../base/loop/slices.ts";
import { parseProperties } from "../../protocol/message/properties.ts";
import type { RecordFrame } from "../../protocol/message/record.ts";
import { isLightQueue } from "../dispatch/light_queues.ts";
import { queueTagsCode } from "../dispatch/queue_tags.ts";
import { isInQueues, propertyTextOf, targetsOf, topicOf } from "../dispatch/record_targets.ts";
import type { AnyQueue } from "../queues/any_queue.ts";
import { type BatchUnit, innerMessageCount, readUnit, UNIT_BYTES, writeUnit } from "../queues/batch_unit.ts";
import { ENTRY_BYTES } from "../queues/consume_queue.ts";
import { FILLER_SIZE, isOfMessage, readEntry, writeEntry } from "../queues/queue_entry.ts";
import type { LogRange } from "../read/damage_guard.ts";
import type { LogRepair } from "./log_repair.ts";

const logger = getLogger(["rmq", "store"]);

/** Bounds the memory of one repair: more than a whole file of the default size. */
const MAX_ENTRIES = 1_000_000;

export interface QueueRepairOptions {
  readonly log: { readonly minOffset: number };
  readonly logRepair: LogRepair;
  readonly clock: Clock;
  readonly delayLevelsMs: readonly number[];
  readonly stopping: AbortSignal;
}

/** One attempt. Entries are addressed by index, which in a queue without batches is the queue offset. */
export class QueueRepair {
  /** The damaged parts of the log, in which messages of the damaged entries may be. */
  readonly gaps: LogRange[] = [];
  /** The queue offsets of the entries that were rebuilt, as far as the log has their messages. */
  covered = { from: 0, end: 0 };
  hasWritten = false;
  readonly #options: QueueRepairOptions;
  readonly #queue: AnyQueue;
  readonly #entryBytes: number;
  readonly #slices: Slices;

  constructor(options: QueueRepairOptions, queue: AnyQueue) {
    this.#options = options;
    this.#queue = queue;
    this.#entryBytes = queue.isBatched ? UNIT_BYTES : ENTRY_BYTES;
    this.#slices = new Slices(options.clock);
  }

  /** @returns whether the entry of that message is sound afterwards @throws I/O errors */
  async run(queueOffset: number): Promise<boolean> {
    let isSound = true;
    for await (const index of this.#queue.isBatched ? this.#suspectUnits(queueOffset) : [queueOffset]) {
      if (await this.#confirmed(index)) continue;
      await this.#rebuildAround(index);
      if (!await this.#confirmed(index)) isSound = false;
    }
    return isSound;
  }

  /** A batch queue is searched by bisection, which damage anywhere can stop. */
  async *#suspectUnits(queueOffset: number): AsyncGenerator<number> {
    const { entries } = this.#queue;
    let expected: number | undefined;
    for (let index = entries.filesStart; index < entries.end; index++) {
      const unit = readUnit(await this.#read(index), 0);
      const end = unit.baseOffset + unit.messageCount;
      const isOdd = unit.messageCount <= 0 || unit.baseOffset !== (expected ?? unit.baseOffset);
      const beginsDamage = isOdd && (expected !== undefined || index === entries.filesStart);
      if (beginsDamage && expected !== undefined) yield index - 1;
      if (beginsDamage || (unit.baseOffset <= queueOffset && queueOffset < end)) yield index;
      expected = isOdd ? undefined : end;
    }
  }

  async #rebuildAround(index: number): Promise<void> {
    const { entries, topic, queueId, lastPhysicalEnd, maxOffset, isBatched } = this.#queue;
    const { cutCount, end: queueEnd, filesStart } = entries;
    const [first, before] = await this.#nearestSound(index, -1, filesStart);
    const [last, after] = await this.#nearestSound(index, 1, queueEnd - 1);
    const searched = {
      startOffset: before?.physicalOffset ?? 0,
      endOffset: after === undefined ? lastPhysicalEnd : after.physicalOffset + after.size,
    };
    const units = await this.#unitsIn(searched);
    const hasAll = this.gaps.length === 0;
    this.covered = { from: before ? before.baseOffset + 1 : 0, end: after?.baseOffset ?? maxOffset };
    // A unit's index follows only from counting.
    if (isBatched && !hasAll) return;
    const byIndex = new Map(
      units.map((unit, number) => [isBatched ? last + 1 - units.length + number : unit.baseOffset, unit]),
    );
    const old: Buffer[] = [];
    for (let at = first; at <= last; at++) old.push(await this.#read(at));
    const rebuilt = Buffer.concat(old);
    old.forEach((bytes, number) => {
      const [unit, at] = [byIndex.get(first + number), number * this.#entryBytes];
      if (unit !== undefined) (isBatched ? writeUnit : writeEntry)(rebuilt, at, unit);
      else if (hasAll && !isBatched && !isOfMessage(readEntry(bytes, 0))) {
        writeEntry(rebuilt, at, { physicalOffset: 0, size: FILLER_SIZE, tagsCode: 0 });
      }
    });
    if (entries.cutCount !== cutCount) throw new Error("the queue was cut or deleted during its repair");
    if (rebuilt.equals(Buffer.concat(old))) return;
    entries.overwrite(first, rebuilt);
    this.hasWritten = true;
    logger.warn("{topic}, queue {queueId}, was damaged; entries {first} to {last} are rebuilt from the log", {
      topic,
      queueId,
      first,
      last,
    });
  }

  /** The nearest entry that the log confirms, or else the one at `limit`. */
  async #nearestSound(from: number, step: 1 | -1, limit: number): Promise<[number, BatchUnit?]> {
    for (let index = from + step; (limit - index) * step >= 0; index += step) {
      if (Math.abs(index - from) > MAX_ENTRIES) throw new Error(`over ${MAX_ENTRIES} entries are damaged`);
      const unit = await this.#confirmed(index);
      if (unit !== undefined) return [index, unit];
    }
    return [limit];
  }

  /** Undefined unless the entry leads to an intact record that names this place in the queue. */
  async #confirmed(index: number): Promise<BatchUnit | undefined> {
    const { log, logRepair } = this.#options;
    const bytes = await this.#read(index);
    const entry = this.#queue.isBatched
      ? readUnit(bytes, 0)
      : { ...readEntry(bytes, 0), baseOffset: index, messageCount: 1 };
    const { physicalOffset } = entry;
    if (
      !isOfMessage(entry) || physicalOffset < log.minOffset || physicalOffset >= this.#queue.lastPhysicalEnd
    ) {
      return undefined;
    }
    const run = await logRepair.local.recordAt(physicalOffset);
    const unit = run && this.#unitOf(run.frames[0], run.bytes);
    const isSame = unit?.size === entry.size && unit.baseOffset === entry.baseOffset &&
      unit.messageCount === entry.messageCount;
    return isSame ? unit : undefined;
  }

  async #unitsIn(range: LogRange): Promise<BatchUnit[]> {
    let units: BatchUnit[] = [];
    let walkedEnd = range.startOffset;
    const noteGapBefore = (endOffset: number) => {
      const startOffset = Math.max(walkedEnd, this.#options.log.minOffset);
      if (startOffset < endOffset) this.gaps.push({ startOffset, endOffset });
    };
    for await (const { frames, bytes, startOffset, endOffset } of this.#options.logRepair.walk(range)) {
      noteGapBefore(startOffset);
      walkedEnd = endOffset;
      for (const frame of frames) {
        const unit = frame.physicalOffset < range.endOffset ? this.#unitOf(frame, bytes) : undefined;
        // Earlier messages belong to a deleted topic of the same name.
        if (unit?.baseOffset === 0 || units.length > 2 * MAX_ENTRIES) units = [];
        if (unit !== undefined) units.push(unit);
      }
    }
    noteGapBefore(range.endOffset);
    return units;
  }

  /** Undefined for a record of another queue. */
  #unitOf(frame: RecordFrame, bytes: Buffer): BatchUnit | undefined {
    const queue = this.#queue;
    const isLight = isLightQueue(queue.topic);
    const topic = topicOf(frame, bytes);
    if (!isInQueues(frame) || (!isLight && topic !== queue.topic)) return undefined;
    const properties = parseProperties(propertyTextOf(frame, bytes));
    const target = targetsOf(topic, frame, properties, isLight)
      .find(({ topic, queueId }) => topic === queue.topic && queueId === queue.queueId);
    const { physicalOffset, totalBytes: size, storeTimestampMs } = frame;
    return target && {
      physicalOffset,
      size,
      tagsCode: queueTagsCode(topic, properties, storeTimestampMs, this.#options.delayLevelsMs),
      storeTimestampMs,
      baseOffset: target.queueOffset,
      messageCount: queue.isBatched ? innerMessageCount(properties) : 1,
    };
  }

  /** An entry's bytes; zeros if its file is too short. */
  async #read(index: number): Promise<Buffer> {
    if (this.#slices.isOver) await this.#slices.pause();
    this.#options.stopping.throwIfAborted();
    const bytes = Buffer.alloc(this.#entryBytes);
    this.#queue.entries.read(index, 1).copy(bytes);
    return bytes;
  }
}
