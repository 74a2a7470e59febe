// SPDX-License-Identifier: Apache-2.0
/**
 * Measures event loop delay in the unmodified executable. Bun preloads the recorder through `BUN_OPTIONS`.
 * It records only between two signals and costs nothing otherwise.
 */
import { readFileSync } from "node:fs";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";

/** Timer delay. Long stalls show in `maxMicros`. */
export interface LoopDelay {
  readonly p50Micros: number;
  readonly p99Micros: number;
  readonly maxMicros: number;
}

/** What the recorder writes, once per signal. */
interface Note {
  readonly signals: number;
  readonly delay?: LoopDelay;
}

const recorder = fileURLToPath(new URL("loop_delay_recorder.mjs", import.meta.url));
const SIGNAL_TIMEOUT_MS = 10_000;
const POLL_MS = 5;

export class LoopDelayMeter {
  #file: string;
  #signals = 0;
  /** The server's process id, once it runs. */
  pid = 0;

  /** @param file the recorder's output file, which must not exist yet */
  constructor(file: string) {
    this.#file = file;
  }

  /** Environment variables for the server. */
  get environment(): Record<string, string> {
    return { BUN_OPTIONS: `--preload=${recorder}`, RMQ_BENCH_LOOP_DELAY: this.#file };
  }

  async begin(): Promise<void> {
    await this.#signal();
  }

  /** @returns the delay since `begin`, or undefined if the executable did not load the recorder */
  async end(): Promise<LoopDelay | undefined> {
    return (await this.#signal())?.delay;
  }

  async #signal(): Promise<Note | undefined> {
    if (this.#read() === undefined) return undefined; // without a recorder, the signal would kill the server
    this.#signals++;
    process.kill(this.pid, "SIGUSR2");
    for (let waitedMs = 0; waitedMs < SIGNAL_TIMEOUT_MS; waitedMs += POLL_MS) {
      const note = this.#read();
      if (note?.signals === this.#signals) return note;
      await delay(POLL_MS);
    }
    throw new Error("the server's recorder of loop delays does not answer");
  }

  #read(): Note | undefined {
    try {
      return JSON.parse(readFileSync(this.#file, "utf8"));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
      throw error;
    }
  }
}
