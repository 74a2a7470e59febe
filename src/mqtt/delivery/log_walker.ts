// SPDX-License-Identifier: Apache-2.0
/** Visits the visible records of the log in order, a block at a time. It logs and skips what can't be repaired. */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import {
  BLANK_BYTES,
  emptyFrame,
  FIXED_BYTES,
  frameRecord,
  readLong,
  type RecordFrame,
} from "../../protocol/message/record.ts";
import type { Broker } from "../broker_view.ts";

const logger = getLogger(["rmq", "mqtt"]);

const BLOCK_BYTES = 1 << 20;
/** Where a record states its own log offset. */
const OWN_OFFSET_AT = 28;

/** Both arguments are valid during the call only. @param at where the record begins in `bytes` */
export type RecordVisitor = (bytes: Buffer, frame: RecordFrame, at: number) => void;

export class LogWalker {
  /** Every record before this log offset is visited. */
  offset = 0;
  /** If set, a block that is being read is not visited. */
  isStopped = false;
  readonly #store: Broker["store"];
  readonly #frame = emptyFrame();
  #block: Buffer | undefined;
  /** Set from an error or damage until the next good record, so that it is logged once. */
  #isInTrouble = false;
  #isSkipping = false;

  constructor(store: Broker["store"]) {
    this.#store = store;
  }

  /** Visits the next block; `offset` must be before the visible end. @throws I/O errors */
  step(visit: RecordVisitor): Promise<void> | void {
    const store = this.#store;
    this.offset = Math.max(this.offset, store.minPhysicalOffset);
    this.#block ??= Buffer.allocUnsafeSlow(BLOCK_BYTES);
    const block = this.#block;
    const count = store.readLog(
      block,
      0,
      this.offset,
      Math.min(block.length, store.dispatchedOffset - this.offset),
    );
    if (typeof count === "number") return this.#visitBlock(block.subarray(0, count), false, visit);
    return count.then((count) => {
      if (!this.isStopped) this.#visitBlock(block.subarray(0, count), true, visit);
    });
  }

  #visitBlock(bytes: Buffer, isFromDisk: boolean, visit: RecordVisitor): void {
    const start = this.offset;
    const fileEnd = this.#store.nextLogFileOffset(start);
    if (bytes.length === 0 && fileEnd - start >= BLANK_BYTES) {
      throw new Error("the log file has no data there");
    }
    if (this.#block!.length > BLOCK_BYTES) this.#block = undefined;
    do {
      const at = this.offset - start;
      const restOfFile = fileEnd - this.offset;
      const frame = restOfFile < BLANK_BYTES ? "BLANK" : frameRecord(bytes, at, isFromDisk, this.#frame);
      if (frame === "BLANK" && (restOfFile < BLANK_BYTES || bytes.readInt32BE(at) === restOfFile)) {
        this.offset = fileEnd;
      } else if (typeof frame !== "string" && frame.physicalOffset === this.offset) {
        this.#isInTrouble = false;
        this.#isSkipping = false;
        try {
          visit(bytes, frame, at);
        } finally {
          this.offset += frame.totalBytes;
        }
      } else if (frame === "TRUNCATED" && (at > 0 || this.#makeRoom(bytes, restOfFile))) {
        return;
      } else {
        if (!this.#isSkipping) this.#store.repairs.holdWalkAt(this.offset);
        this.#isSkipping = true;
        this.complain(`it is damaged (${typeof frame === "string" ? frame : "MISPLACED"}) and is skipped`);
        this.offset++;
      }
    } while (this.offset < start + bytes.length);
  }

  /** Enlarges the block for the record that begins in it; false if its length can't be right. */
  #makeRoom(head: Buffer, restOfFile: number): boolean {
    if (head.length < FIXED_BYTES || readLong(head, OWN_OFFSET_AT) !== this.offset) return false;
    const totalBytes = head.readInt32BE(0);
    const isPossible = head.length === BLOCK_BYTES &&
      totalBytes <= Math.min(restOfFile, this.#store.dispatchedOffset - this.offset);
    if (isPossible) this.#block = Buffer.allocUnsafeSlow(totalBytes);
    return isPossible;
  }

  complain(problem: unknown): void {
    if (!this.#isInTrouble) {
      logger.error("MQTT can't route the log at offset {offset}: {problem}", {
        offset: this.offset,
        problem,
      });
    }
    this.#isInTrouble = true;
  }
}
