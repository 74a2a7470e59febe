// SPDX-License-Identifier: Apache-2.0
/**
 * How far the timers, or one delay level, have been carried out of old log files. The originals may still exist
 * after a crash or a failover, and must not be delivered too. A mark follows its copies in the log, so a mark that is
 * lost or unreadable causes duplicates and no loss. Its body is the log offset in decimal, a stored format.
 */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import { CARRY_MARKS_TOPIC } from "../../protocol/message/private_topics.ts";
import { asBuffer } from "../../protocol/message/record.ts";
import { PrivateQueue, type PrivateQueueOptions } from "../state/private_queue.ts";

const logger = getLogger(["rmq", "broker"]);

export class CarryMark {
  readonly #queue: PrivateQueue;
  #readQueueOffset = 0;
  #offset = 0;

  /** @param level a delay level, or 0 for the timers */
  constructor(options: PrivateQueueOptions, level: number) {
    this.#queue = new PrivateQueue(options, CARRY_MARKS_TOPIC, level);
  }

  /** The messages before this log offset are delivered or have a later copy. */
  get offset(): number {
    try {
      const { maxOffset } = this.#queue;
      if (maxOffset === this.#readQueueOffset) return this.#offset;
      this.#readQueueOffset = maxOffset;
      const record = this.#queue.recordAt(maxOffset - 1);
      if (record !== undefined) this.raise(Number(asBuffer(record.body).toString()));
    } catch (error) {
      logger.debug("the mark of carried messages can't be read: {error}", { error });
    }
    return this.#offset;
  }

  /** Moves the mark in memory. The copies must be stored. */
  raise(offset: number): void {
    if (offset > this.#offset) this.#offset = offset;
  }

  /** Call in the turn of the last copy: a failed write then takes both. */
  append(offset: number): void {
    try {
      this.#queue.appendState(Buffer.from(String(offset)));
    } catch (error) {
      logger.warn("a crash would duplicate messages that were copied out of an old log file: {error}", {
        error,
      });
    }
  }
}
