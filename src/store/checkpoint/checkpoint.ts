// SPDX-License-Identifier: Apache-2.0
/**
 * The `checkpoint` file: the store times up to which log, queues and index are durable. [RMQ StoreCheckpoint]
 */
import { Buffer } from "node:buffer";
import { dirname } from "node:path";
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { writeLong } from "../../protocol/message/record.ts";
import {
  CHECKPOINT_AT,
  CHECKPOINT_FILE_BYTES,
  CHECKPOINT_NAMES,
  CHECKPOINT_VALUE_BYTES,
  type CheckpointValues,
  readCheckpointValues,
} from "../files/checkpoint_format.ts";
import type { Files, StoreFile } from "../files/files.ts";

const logger = getLogger(["rmq", "store"]);

/** How far the clock may have been set back. */
const DAY_MS = 86_400_000;

export class Checkpoint {
  #file: StoreFile;
  #values: CheckpointValues;

  private constructor(file: StoreFile, values: CheckpointValues) {
    this.#file = file;
    this.#values = values;
  }

  /** Opens or creates the file. Invalid values, such as future times, become 0, so recovery scans more. */
  static open(files: Files, path: string, clock: Clock): Checkpoint {
    const isThere = files.stat(path) !== undefined;
    const file = isThere ? files.open(path) : files.create(path, CHECKPOINT_FILE_BYTES);
    try {
      if (file.sizeBytes() < CHECKPOINT_FILE_BYTES) file.truncate(CHECKPOINT_FILE_BYTES);
      if (!isThere) files.syncDirectory(dirname(path));
      const values = readCheckpointValues((bytes) => file.readAt(bytes, 0));
      const invalid = CHECKPOINT_NAMES.filter((name) => {
        const max = name.endsWith("TimestampMs") ? clock.nowMs() + DAY_MS : Number.MAX_SAFE_INTEGER;
        return values[name] < 0 || values[name] > max;
      });
      for (const name of invalid) {
        logger.warn("{path}: invalid {name} {value}; using 0", { path, name, value: values[name] });
        values[name] = 0;
      }
      const checkpoint = new Checkpoint(file, values);
      // Persist now: after a crash, a future time would make new data look durable.
      if (invalid.length > 0) checkpoint.#writeNow();
      return checkpoint;
    } catch (error) {
      file.close();
      throw error;
    }
  }

  get values(): Readonly<CheckpointValues> {
    return this.#values;
  }

  /** Changes values in memory; `flush` makes them durable. */
  update(values: Partial<CheckpointValues>): void {
    this.#values = { ...this.#values, ...values };
  }

  /** Marks all queues as suspect, so that crash recovery rebuilds them. Durable on return. */
  doubtQueues(): void {
    this.update({ logicsMsgTimestampMs: 0, logicsPhysicalOffset: 0 });
    this.#writeNow();
  }

  /** Clears a queue position that the recovered log or the queues' time contradicts. Durable on return. */
  fitLog(endOffset: number): void {
    const { logicsPhysicalOffset, logicsMsgTimestampMs } = this.#values;
    if (logicsPhysicalOffset === 0 || (logicsPhysicalOffset < endOffset && logicsMsgTimestampMs > 0)) return;
    this.update({ logicsPhysicalOffset: 0 });
    this.#writeNow();
  }

  async flush(): Promise<void> {
    this.#write();
    await this.#file.sync();
  }

  #writeNow(): void {
    this.#write();
    this.#file.syncNow();
  }

  #write(): void {
    const bytes = Buffer.alloc(CHECKPOINT_VALUE_BYTES);
    for (const name of CHECKPOINT_NAMES) writeLong(bytes, this.#values[name], CHECKPOINT_AT[name]);
    this.#file.writeAt(bytes, 0);
  }

  close(): void {
    this.#file.close();
  }
}
