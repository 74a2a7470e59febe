// SPDX-License-Identifier: Apache-2.0
/**
 * A message of another master is copied into this log for the subscribers here. The copy is a record of the broker's
 * own, whose body is the whole original record, so no RocketMQ consumer, light queue or index sees it.
 */
import { Buffer } from "node:buffer";
import { PropertyText } from "../../protocol/message/properties.ts";
import {
  measureRecord,
  type MessageRecord,
  type RecordPlace,
  writeRecord,
} from "../../protocol/message/record.ts";
import { requireRecord } from "../../protocol/message/records.ts";
import { appendOwn, type Broker, COPIES_TOPIC } from "../broker_view.ts";
import type { PeerRow } from "../sessions/changes.ts";

const ORIGIN = "origin";
/** Its copies are only for the sessions that have brought them along, so they are not routed. */
export const INHERITED_QUEUE_ID = 1;

/** @returns the end of the copy @throws StoreRefusedError, MessageIllegalError */
export function appendCopy(broker: Broker, from: PeerRow, body: Uint8Array): number {
  const propertyMap = new Map([[ORIGIN, originOf(from)]]);
  return appendOwn(broker, { topic: COPIES_TOPIC, queueId: 0, body, propertyMap }).endOffset;
}

/** @throws StoreRefusedError, MessageIllegalError */
export function appendInherited(broker: Broker, originMaster: string, body: Uint8Array) {
  const propertyMap = new Map([[ORIGIN, originOf({ name: originMaster, runMs: 0 })]]);
  return appendOwn(broker, { topic: COPIES_TOPIC, queueId: INHERITED_QUEUE_ID, body, propertyMap });
}

/** The master that has stored a message first; undefined unless the record is a copy. */
export function originMasterOf({ topic, properties }: MessageRecord): string | undefined {
  const origin = topic === COPIES_TOPIC ? new PropertyText(properties).get(ORIGIN) : undefined;
  return origin?.slice(0, origin.lastIndexOf(" "));
}

/** Where a message is in the log of the master that has stored it first. */
export function originalPlaceOf(record: MessageRecord): RecordPlace {
  const original = record.topic === COPIES_TOPIC ? requireRecord(record.body, 0, false) : record;
  const { physicalOffset, queueOffset, storeTimestampMs } = original;
  return { physicalOffset, queueOffset, storeTimestampMs };
}

/** The body for a further copy. */
export function originalBytesOf(record: MessageRecord): Uint8Array {
  if (record.topic === COPIES_TOPIC) return record.body;
  const lengths = measureRecord(record);
  const bytes = Buffer.alloc(lengths.totalBytes);
  writeRecord(bytes, 0, record, lengths, record);
  return bytes;
}

/** The message that a record stands for, at the record's place in this log. */
export function originalOf(record: MessageRecord): MessageRecord {
  if (record.topic !== COPIES_TOPIC) return record;
  const { physicalOffset, totalBytes, body } = record;
  return { ...requireRecord(body, 0, false), physicalOffset, totalBytes };
}

/** A position is saved after its copies, so a crash may have left some without it. @throws I/O errors */
export function afterLastCopy({ store }: Pick<Broker, "store">, row: PeerRow): PeerRow {
  const count = store.maxOffset(COPIES_TOPIC, 0);
  if (count <= (row.copiesBeforeRewind ?? 0)) return row;
  const entry = store.queueEntry(COPIES_TOPIC, 0, count - 1);
  const copy = entry && store.readMessage(entry.physicalOffset);
  if (copy === undefined || new PropertyText(copy.properties).get(ORIGIN) !== originOf(row)) return row;
  const { physicalOffset, totalBytes, storeTimestampMs } = requireRecord(copy.body, 0, false);
  if (physicalOffset < row.offset) return row;
  return { ...row, offset: physicalOffset + totalBytes, mark: [physicalOffset, storeTimestampMs] };
}

function originOf({ name, runMs }: Pick<PeerRow, "name" | "runMs">): string {
  return `${name} ${runMs}`;
}
