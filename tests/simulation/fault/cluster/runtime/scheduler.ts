// SPDX-License-Identifier: Apache-2.0
/**
 * Simulated time. One process runs at a time, until it has no promise callbacks and no immediates left. So the
 * running process is always known, and processes can share modules that keep state within a turn.
 */
import type { Timer } from "../../../../../src/base/loop/clock.ts";
import type { Process } from "./process.ts";

const realImmediate = globalThis.setImmediate;
const START_MS = 1_700_000_000_000;
/** A process that needs more turns at one instant is waiting in a busy loop. */
const MAX_TURNS = 100_000;

interface Event {
  readonly atMs: number;
  readonly sequence: number;
  /** Undefined for an event of the network or of the schedule. */
  readonly process: Process | undefined;
  callback: (() => void) | undefined;
}

export class Scheduler {
  /** The process whose code is running. */
  static running: Process | undefined;
  /** The true time since the start. */
  elapsedMs = 0;
  /** How far all wall clocks have been put forward. */
  jumpedMs = 0;
  eventCount = 0;
  readonly #heap: Event[] = [];
  #immediates: (() => void)[] = [];
  #sequence = 0;

  constructor(readonly onError: (process: Process, error: unknown) => void) {}

  get wallMs(): number {
    return START_MS + this.jumpedMs + this.elapsedMs;
  }

  after(delayMs: number, callback: () => void, process?: Process): Timer {
    const event: Event = { atMs: this.elapsedMs + delayMs, sequence: this.#sequence++, process, callback };
    this.#push(event);
    return { cancel: () => void (event.callback = undefined) };
  }

  immediate(callback: () => void): void {
    this.#immediates.push(callback);
  }

  /** Runs the events of the next `ms`, or until `isOver`. */
  async run(ms: number, isOver: () => boolean): Promise<void> {
    const endMs = this.elapsedMs + ms;
    while (!isOver()) {
      if (!(this.#heap[0]?.atMs <= endMs)) {
        this.elapsedMs = endMs;
        return;
      }
      const { atMs, process, callback } = this.#heap[0];
      this.elapsedMs = atMs;
      if (process !== undefined && callback !== undefined) await this.#runTurns(process);
      else this.#pop().callback?.();
    }
  }

  /** Events that reach a process together share its first turn, as ready sockets do. */
  async #runTurns(process: Process): Promise<void> {
    Scheduler.running = process;
    do {
      const event = this.#pop();
      const run = () => event.callback?.();
      if (event.callback === undefined || process.defers(run)) continue;
      this.#call(process, run);
      await promiseCallbacks();
    } while (this.#heap[0]?.process === process && this.#heap[0].atMs === this.elapsedMs);
    for (let turns = 0; this.#immediates.length > 0; turns++) {
      if (turns === MAX_TURNS) throw new Error(`${process.name} spins: ${this.#immediates[0]}`);
      const due = this.#immediates;
      this.#immediates = [];
      for (const callback of due) {
        this.#call(process, callback);
        await promiseCallbacks();
      }
    }
    Scheduler.running = undefined;
    if (process.isDead) process.kill();
  }

  #call(process: Process, callback: () => void): void {
    this.eventCount++;
    try {
      callback();
    } catch (error) {
      this.onError(process, error);
    }
  }

  #push(event: Event): void {
    const heap = this.#heap;
    let at = heap.length;
    while (at > 0 && isEarlier(event, heap[(at - 1) >> 1])) {
      heap[at] = heap[(at - 1) >> 1];
      at = (at - 1) >> 1;
    }
    heap[at] = event;
  }

  #pop(): Event {
    const heap = this.#heap;
    const first = heap[0];
    const last = heap.pop()!;
    if (heap.length === 0) return first;
    let at = 0;
    for (let child = 1; child < heap.length; child = 2 * at + 1) {
      if (child + 1 < heap.length && isEarlier(heap[child + 1], heap[child])) child++;
      if (!isEarlier(heap[child], last)) break;
      heap[at] = heap[child];
      at = child;
    }
    heap[at] = last;
    return first;
  }
}

function isEarlier(one: Event, other: Event): boolean {
  return one.atMs < other.atMs || one.atMs === other.atMs && one.sequence < other.sequence;
}

/** Also lets the runtime report unhandled rejections while their process is the running one. */
function promiseCallbacks(): Promise<void> {
  return new Promise((resolve) => realImmediate(resolve));
}
