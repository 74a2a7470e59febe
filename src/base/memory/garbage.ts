// SPDX-License-Identifier: Apache-2.0
/**
 * Collects garbage early when the process nears its memory budget. The runtimes know nothing of that budget, and
 * leave hundreds of megabytes of dead buffers uncollected while large messages pass through.
 */
import process from "node:process";
import { type MemoryBudget, memoryBudget } from "./memory_budget.ts";
import { brokersInProcess } from "./process_share.ts";
import { collectAll } from "../runtime/collection.ts";

/** Below this share of the budget, the runtime decides alone. */
const QUIET_SHARE = 1 / 2;
/** The growth from one collection to the next, as a share of the room that the first has left. */
const STEP_SHARE = 1 / 5;
/** The least growth, as a share of the budget: a process that is beyond it must not collect without pause. */
const MIN_STEP_SHARE = 1 / 32;
/** Traffic makes at most about this many times its size in garbage. */
const GARBAGE_PER_BYTE = 16;
const MIN_TRAFFIC_BYTES = 1 << 20;

export class EarlyCollector {
  readonly #residentBytes: () => number;
  readonly #collect: () => void;
  #budgetBytes = 0;
  /** The least resident memory since the last collection. */
  #lowBytes = 0;
  /** Reading the resident memory costs as much as ten sends. */
  #bytesUntilCheck = 0;

  constructor(budget: MemoryBudget, residentBytes = () => process.memoryUsage.rss(), collect = collectAll) {
    this.#residentBytes = residentBytes;
    this.#collect = collect;
    this.resize(budget);
  }

  resize({ totalBytes }: MemoryBudget): void {
    this.#budgetBytes = totalBytes * brokersInProcess();
    this.#bytesUntilCheck = 0;
  }

  /** Call it with the size of each read from a socket, and of each write. */
  onTraffic(bytes: number): void {
    this.#bytesUntilCheck -= bytes;
    if (this.#bytesUntilCheck < 0) this.#check();
  }

  #check(): void {
    const residentBytes = this.#residentBytes();
    this.#lowBytes = Math.min(this.#lowBytes, residentBytes);
    const budgetBytes = this.#budgetBytes;
    const stepBytes = Math.max((budgetBytes - this.#lowBytes) * STEP_SHARE, budgetBytes * MIN_STEP_SHARE);
    const maxBytes = Math.max(budgetBytes * QUIET_SHARE, this.#lowBytes + stepBytes);
    // A small integer keeps the subtraction in `onTraffic` cheap.
    const roomBytes = Math.min((maxBytes - residentBytes) / GARBAGE_PER_BYTE, 1 << 29) | 0;
    this.#bytesUntilCheck = Math.max(MIN_TRAFFIC_BYTES, roomBytes);
    if (residentBytes <= maxBytes) return;
    this.#collect();
    this.#lowBytes = this.#residentBytes();
  }
}

/** The collector of this thread. */
export const garbage = new EarlyCollector(memoryBudget());
