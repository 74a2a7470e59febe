// SPDX-License-Identifier: Apache-2.0
/**
 * `rmq/queues.json` holds the queue bounds at a clean shutdown, so the next start need not open every queue.
 * `rmq/clean_stop.json` has its checksum.
 *
 * ```
 * [["TOPIC",[queueId,minOffset,maxOffset,lastPhysicalEnd, …]], …]
 * ```
 * The format is flat because there may be tens of thousands of queues.
 */
import { crc32 } from "node:zlib";
import type { Files } from "../files/files.ts";

/** Where a queue begins and ends. */
export interface QueueState {
  readonly queueId: number;
  readonly minOffset: number;
  readonly maxOffset: number;
  /** The physical end of the last entry's message; 0 if none. */
  readonly lastPhysicalEnd: number;
}

const NUMBERS = 4;

/** Compact states of one topic's queues. */
export class QueueStates {
  /** The states in the layout of the file. */
  readonly flat: number[];

  constructor(flat: number[]) {
    this.flat = flat;
  }

  get count(): number {
    return this.flat.length / NUMBERS;
  }

  get(queueId: number): QueueState | undefined {
    const at = this.#find(queueId);
    return at < 0 ? undefined : this.#at(at);
  }

  all(): QueueState[] {
    return Array.from({ length: this.count }, (_, index) => this.#at(index * NUMBERS));
  }

  delete(queueId: number): void {
    const at = this.#find(queueId);
    if (at >= 0) this.flat.splice(at, NUMBERS);
  }

  #find(queueId: number): number {
    for (let at = 0; at < this.flat.length; at += NUMBERS) if (this.flat[at] === queueId) return at;
    return -1;
  }

  #at(at: number): QueueState {
    const [queueId, minOffset, maxOffset, lastPhysicalEnd] = this.flat.slice(at, at + NUMBERS);
    return { queueId, minOffset, maxOffset, lastPhysicalEnd };
  }
}

/** The number of non-empty queues, and the sum of their end offsets. */
export interface QueueTotals {
  queueCount: number;
  queueEnds: number;
}

export function totalsOf(states: ReadonlyMap<string, QueueStates>): QueueTotals {
  let queueCount = 0;
  let queueEnds = 0;
  for (const { flat } of states.values()) {
    for (let at = 0; at < flat.length; at += NUMBERS) {
      if (flat[at + 2] > 0) queueCount++;
      queueEnds += flat[at + 2];
    }
  }
  return { queueCount, queueEnds };
}

/** Durable on return. @returns the checksum of what was written */
export function writeQueueStates(
  files: Files,
  path: string,
  states: ReadonlyMap<string, QueueStates>,
): number {
  const entries = [...states].map(([topic, { flat }]) => [topic, flat]);
  const bytes = new TextEncoder().encode(JSON.stringify(entries));
  files.replace(path, bytes);
  return crc32(bytes);
}

/** Undefined if the file is missing or does not match the checksum. */
export function readQueueStates(
  files: Files,
  path: string,
  checksum: number,
): Map<string, QueueStates> | undefined {
  if (files.stat(path)?.kind !== "file") return undefined;
  const bytes = files.read(path);
  if (crc32(bytes) !== checksum) return undefined;
  const entries: [string, number[]][] = JSON.parse(new TextDecoder().decode(bytes));
  return new Map(entries.map(([topic, flat]) => [topic, new QueueStates(flat)]));
}

/** Fingerprint of a set of directory names. */
export function namesChecksum(names: readonly string[]): number {
  return crc32([...names].sort().join("\0"));
}
