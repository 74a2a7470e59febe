// SPDX-License-Identifier: Apache-2.0
/** The fields that entries of both queue kinds share. */
import type { Buffer } from "node:buffer";
import { readLong, writeLong } from "../../protocol/message/record.ts";
import { readTagsCode } from "./consume_queue_extension.ts";

/** Size of an entry that stands for no message. */
export const FILLER_SIZE = 0x7fffffff;

export interface QueueEntry {
  physicalOffset: number;
  size: number;
  /** Hash of the tags, delivery time, or address of an extension (see `extensionOffset`). */
  tagsCode: number;
}

/** Whether the entry matches a message of its queue in the log; undefined if that part has expired. */
export type EntryCheck = (entry: QueueEntry) => boolean | undefined;

/** An entry for `readEntry` to fill. */
export function emptyEntry(): QueueEntry {
  return { physicalOffset: 0, size: 0, tagsCode: 0 };
}

/** @param entry filled and returned; pass one to avoid allocation */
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

export function isFiller(entry: QueueEntry): boolean {
  return entry.size === FILLER_SIZE;
}

/** Whether an entry is plausible and not a filler. */
export function isOfMessage({ physicalOffset, size }: QueueEntry): boolean {
  return physicalOffset >= 0 && size > 0 && size !== FILLER_SIZE;
}

/** LOWER: the first message at or after the time. UPPER: the last one at or before it. */
export type TimeBoundary = "LOWER" | "UPPER";
