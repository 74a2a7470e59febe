// SPDX-License-Identifier: Apache-2.0
/**
 * What a queue of inner batches holds of each record. Unit, 46 bytes: physicalOffset 8 · size 4 · tagsCode 8 ·
 * storeTimestamp 8 · baseOffset 8 · messageCount 2 · compactedOffset 4 (-1) · reserved 4 (0). [RMQ BatchConsumeQueue]
 */
import type { Buffer } from "node:buffer";
import { Property } from "../../protocol/message/properties.ts";
import { readLong, writeLong } from "../../protocol/message/record.ts";
import { type QueueEntry, readEntry, writeEntry } from "./queue_entry.ts";

export const UNIT_BYTES = 46;
/** A count is a Java short. */
export const MAX_INNER_MESSAGES = 0x7fff;

/** One record: a batch of messages, or a single one. */
export interface BatchUnit extends QueueEntry {
  storeTimestampMs: number;
  /** Queue offset of its first message. */
  baseOffset: number;
  messageCount: number;
}

export function writeUnit(target: Buffer, at: number, unit: BatchUnit): void {
  writeEntry(target, at, unit);
  writeUnitTail(target, at, unit.storeTimestampMs, unit.baseOffset, unit.messageCount);
}

/** Writes the fields that follow the common entry head. `at` is the start of the unit. */
export function writeUnitTail(
  target: Buffer,
  at: number,
  storeTimestampMs: number,
  baseOffset: number,
  messageCount: number,
): void {
  writeLong(target, storeTimestampMs, at + 20);
  writeLong(target, baseOffset, at + 28);
  target.writeInt16BE(messageCount, at + 36);
  target.writeInt32BE(-1, at + 38);
  target.writeInt32BE(0, at + 42);
}

export function readUnit(bytes: Buffer, at: number): BatchUnit {
  return {
    ...readEntry(bytes, at),
    storeTimestampMs: readLong(bytes, at + 20),
    baseOffset: readLong(bytes, at + 28),
    messageCount: bytes.readInt16BE(at + 36),
  };
}

export function isUnit({ physicalOffset, size, baseOffset, messageCount }: BatchUnit): boolean {
  return physicalOffset >= 0 && size > 0 && baseOffset >= 0 && messageCount > 0;
}

/**
 * The number of messages in a record: 1, unless it is an inner batch. [RMQ CommitLog.setBatchSizeIfNeeded]
 */
export function innerMessageCount(properties: Pick<ReadonlyMap<string, string>, "get">): number {
  const text = properties.get(Property.INNER_NUM);
  if (text === undefined || properties.get(Property.INNER_BASE) === undefined) return 1;
  const count = /^[0-9]{1,5}$/.test(text) ? Number(text) : 1;
  return count >= 1 && count <= MAX_INNER_MESSAGES ? count : 1;
}
