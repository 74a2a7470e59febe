// SPDX-License-Identifier: Apache-2.0
import type { Buffer } from "node:buffer";
import type { Clock, Timer } from "../../../../../src/base/loop/clock.ts";
import type { MemoryFiles } from "../../../../harness/memory_files.ts";
import type { SeededRandom } from "../../../../harness/seeded_random.ts";
import type { Network } from "./network.ts";
import { Scheduler } from "./scheduler.ts";

/** A machine. It outlives its processes. */
export interface Host {
  readonly ip: string;
  /** Added to the wall clock. */
  skewMs: number;
  bootCount: number;
}

export interface ProcessOptions {
  readonly name: string;
  readonly host: Host;
  readonly scheduler: Scheduler;
  readonly network: Network;
  readonly random: SeededRandom;
  readonly files?: MemoryFiles | undefined;
}

/** One run of a program. Its events wait while it is frozen, and are dropped once it is dead. */
export class Process implements Clock {
  readonly name: string;
  readonly host: Host;
  readonly scheduler: Scheduler;
  readonly network: Network;
  /** The source of `Math.random` and `node:crypto`. */
  readonly random: SeededRandom;
  readonly files: MemoryFiles | undefined;
  onDeath: () => void = () => {};
  /** Sees each packet that the process reads, with the true time at which its peer wrote it. */
  onPacket: ((packet: Buffer, sentMs: number) => void) | undefined;
  readonly #threads: Process[] = [];
  #isKilled = false;
  #waiting: (() => void)[] | undefined;

  constructor({ name, host, scheduler, network, random, files }: ProcessOptions) {
    this.name = name;
    this.host = host;
    this.scheduler = scheduler;
    this.network = network;
    this.random = random;
    this.files = files;
  }

  /** A process that dies at a disk write finishes its turn, but nothing that it does has an effect. */
  get isDead(): boolean {
    return this.#isKilled || this.files?.isDead === true;
  }

  get isFrozen(): boolean {
    return this.#waiting !== undefined;
  }

  /** For the scheduler. @returns whether the event must not run now */
  defers(event: () => void): boolean {
    this.#waiting?.push(event);
    return this.isFrozen;
  }

  /** Runs `callback` in this process, without delay. */
  post(callback: () => void): void {
    this.scheduler.after(0, () => this.isDead || callback(), this);
  }

  /** A thread has turns of its own, but freezes and dies with its process. */
  startThread(): Process {
    const thread = new Process(this);
    this.#threads.push(thread);
    if (this.isDead) thread.kill();
    return thread;
  }

  freeze(): void {
    for (const thread of this.#threads) thread.freeze();
    if (!this.isDead) this.#waiting ??= [];
  }

  resume(): void {
    for (const thread of this.#threads) thread.resume();
    const events = this.#waiting ?? [];
    this.#waiting = undefined;
    for (const event of events) this.post(event);
  }

  /** @param isSilent the machine is gone, so no peer sees a connection end */
  kill(isSilent = false): void {
    if (this.#isKilled) return;
    this.#isKilled = true;
    this.#waiting = undefined;
    for (const thread of this.#threads) thread.kill(isSilent);
    this.network.onDeath(this, isSilent);
    this.onDeath();
  }

  nowMs(): number {
    return this.scheduler.wallMs + this.host.skewMs;
  }

  monotonicMs(): number {
    return this.scheduler.elapsedMs;
  }

  after(delayMs: number, callback: () => void): Timer {
    const wholeMs = Math.max(1, Math.ceil(delayMs || 0));
    return this.scheduler.after(wholeMs, () => this.isDead || callback(), this);
  }

  /** Runs that are missed while the process is frozen collapse into one. */
  every(periodMs: number, callback: () => void): Timer {
    const repeat = () => {
      timer = this.after(periodMs, repeat);
      callback();
    };
    let timer = this.after(periodMs, repeat);
    return { cancel: () => timer.cancel() };
  }
}

/** @throws if no simulated process is running */
export function running(): Process {
  if (Scheduler.running === undefined) throw new Error("this call needs a simulated process");
  return Scheduler.running;
}

/** Waits in the running process. */
export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => running().after(ms, resolve));
}
