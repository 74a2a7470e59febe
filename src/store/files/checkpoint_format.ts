// SPDX-License-Identifier: Apache-2.0
/** Layout of the `checkpoint` file. The values fit in one sector, so writes are atomic. [RMQ StoreCheckpoint] */
import { Buffer } from "node:buffer";
import { readLong } from "../../protocol/message/record.ts";

export const CHECKPOINT_FILE_BYTES = 4096;
export const CHECKPOINT_VALUE_BYTES = 48;
/** Like Apache, recovery subtracts this margin from the checkpoint's times before trusting them. */
export const CHECKPOINT_MARGIN_MS = 3000;

/** Byte positions. The times are for log, queues and index; Apache 4.9 does not write the offsets. */
export const CHECKPOINT_AT = {
  physicMsgTimestampMs: 0,
  logicsMsgTimestampMs: 8,
  indexMsgTimestampMs: 16,
  masterFlushedOffset: 24,
  confirmPhysicalOffset: 32,
  /** The last record whose queue entry is durable. Unless it is 0, Apache 5.5 trusts it over the times. */
  logicsPhysicalOffset: 40,
};
export type CheckpointValues = typeof CHECKPOINT_AT;
export const CHECKPOINT_NAMES = Object.keys(CHECKPOINT_AT) as (keyof CheckpointValues)[];

/** Returns the values unvalidated. @param read fills its argument from the start of the file */
export function readCheckpointValues(read: (target: Buffer) => void): CheckpointValues {
  const bytes = Buffer.alloc(CHECKPOINT_VALUE_BYTES);
  read(bytes);
  const values = {} as CheckpointValues;
  for (const name of CHECKPOINT_NAMES) values[name] = readLong(bytes, CHECKPOINT_AT[name]);
  return values;
}
