// SPDX-License-Identifier: Apache-2.0
/** Maps a log record to its queues and their entries. */
import type { Buffer } from "node:buffer";
import type { RecordFrame } from "../../protocol/message/record.ts";
import { SysFlag, TRANSACTION_MASK } from "../../protocol/message/sys_flag.ts";
import type { QueuedRecord } from "./enqueue.ts";
import { furtherQueues, type QueueTarget } from "./light_queues.ts";

/** False for half messages and rollbacks written by old brokers. */
export function isInQueues({ sysFlag }: RecordFrame): boolean {
  const transaction = sysFlag & TRANSACTION_MASK;
  return transaction !== SysFlag.TRANSACTION_PREPARED && transaction !== SysFlag.TRANSACTION_ROLLBACK;
}

export function isIndexed({ sysFlag }: RecordFrame): boolean {
  return (sysFlag & TRANSACTION_MASK) !== SysFlag.TRANSACTION_ROLLBACK;
}

/**
 * The queues that a record belongs to: its own one first.
 * @param multiDispatch whether messages are in the light queues that they name
 */
export function targetsOf(
  topic: string,
  { queueId, queueOffset }: RecordFrame,
  properties: ReadonlyMap<string, string>,
  multiDispatch: boolean,
): QueueTarget[] {
  const own = { topic, queueId, queueOffset };
  return multiDispatch ? [own, ...furtherQueues(topic, properties, queueId)] : [own];
}

export function queuedRecord(
  frame: RecordFrame,
  { queueOffset }: QueueTarget,
  tagsCode: number,
  messageCount: number,
): QueuedRecord {
  const { physicalOffset, totalBytes: bytes, storeTimestampMs } = frame;
  return { queueOffset, physicalOffset, bytes, tagsCode, storeTimestampMs, messageCount };
}

/** @param bytes those that the frame's positions refer to */
export function topicOf({ topicAt, topicBytes }: RecordFrame, bytes: Buffer): string {
  return bytes.toString("utf8", topicAt, topicAt + topicBytes);
}

export function propertyTextOf({ propertiesAt, propertiesBytes }: RecordFrame, bytes: Buffer): string {
  return bytes.toString("utf8", propertiesAt, propertiesAt + propertiesBytes);
}
