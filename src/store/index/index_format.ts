// SPDX-License-Identifier: Apache-2.0
/**
 * Layout of an index file: a hash table whose slots point to the newest entry of a chain.
 * [RMQ IndexFile, IndexHeader]
 *
 * ```
 * header 40: beginTimestamp 8 · endTimestamp 8 · beginPhyOffset 8 · endPhyOffset 8 · hashSlotCount 4 · indexCount 4
 * slots    : index of the newest entry 4 each, 0 = none
 * entries  : keyHash 4 · phyOffset 8 · seconds since beginTimestamp 4 · index of the previous entry 4
 * ```
 */
import type { Buffer } from "node:buffer";
import { readLong } from "../../protocol/message/record.ts";

export const HEADER_BYTES = 40;
export const SLOT_BYTES = 4;
export const INDEX_ENTRY_BYTES = 20;
export const INDEX_NAME = /^[0-9]+$/;

export type IndexHeader = Readonly<ReturnType<typeof decodeHeader>>;

export function decodeHeader(bytes: Buffer) {
  return {
    beginTimestampMs: readLong(bytes, 0),
    endTimestampMs: readLong(bytes, 8),
    beginPhysicalOffset: readLong(bytes, 16),
    endPhysicalOffset: readLong(bytes, 24),
    usedSlots: bytes.readInt32BE(32),
    /** One past the last entry; entry 0 is never used. */
    count: Math.max(1, bytes.readInt32BE(36)),
  };
}

export function slotPosition(slot: number): number {
  return HEADER_BYTES + slot * SLOT_BYTES;
}

export function entryPosition({ slotCount }: { slotCount: number }, index: number): number {
  return slotPosition(slotCount) + index * INDEX_ENTRY_BYTES;
}

/** Java's `Math.abs`, with its one negative result mapped to 0. */
export function positiveHash(hash: number): number {
  return hash === -0x80000000 ? 0 : Math.abs(hash);
}
