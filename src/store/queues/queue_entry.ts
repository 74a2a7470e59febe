// SPDX-License-Identifier: Apache-2.0
/** What an entry of a queue says of its message, and how its beginning is read. */
import type { Buffer } from "node:buffer";
import { readLong, writeLong } from "../../protocol/message/record.ts";
import { readTagsCode } from "./consume_queue_extension.ts";

/** Size of an entry that stands for no message. */
export const FILLER_SIZE = 0x7fffffff;

/** An entry read back. */
export interface QueueEntry {
  physicalOffset: number;
  size: number;
  /** Hash of the tags, delivery time, or address of an extension (see `extensionOffset`). */
  tagsCode: number;
}

/** Whether the log has a message of this queue where the entry says; undefined where the log can't tell. */
export type EntryCheck = (entry: QueueEntry) => boolean | undefined;

/** An entry for `readEntry` to fill. */
export function emptyEntry(): QueueEntry {
  return { physicalOffset: 0, size: 0, tagsCode: 0 };
}

/** @param entry is filled and returned: who reads many may give the same one each time */
export function readEntry(bytes: Buffer, at: number, entry = emptyEntry()): QueueEntry {
  entry.physicalOffset = readLong(bytes, at);
  entry.size = bytes.readInt32BE(at + 8);
  entry.tagsCode = readTagsCode(bytes, at + 12);
  return entry;
}

/** Writes `tagsCode` as it is; see `writeTagsCode` for extension addresses. */
export function writeEntry(target: Buffer, at: number, entry: QueueEntry): void {
  writeLong(target, entry.physicalOffset, at);
  target.writeInt32BE(entry.size, at + 8);
  writeLong(target, entry.tagsCode, at + 12);
}

/** Whether an entry stands for a message that never was in this queue's files. */
export function isFiller(entry: QueueEntry): boolean {
  return entry.size === FILLER_SIZE;
}

/** Whether an entry can be one of a message. */
export function isOfMessage({ physicalOffset, size }: QueueEntry): boolean {
  return physicalOffset >= 0 && size > 0 && size !== FILLER_SIZE;
}

/** LOWER: the first message at or after the time. UPPER: the last one at or before it. */
export type TimeBoundary = "LOWER" | "UPPER";
