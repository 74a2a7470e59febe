// SPDX-License-Identifier: Apache-2.0
/** All that clients, administrators and faults did and saw. The checker reads nothing else. */
import { openSync, readFileSync, writeSync } from "node:fs";
import type { Verdict } from "../load.ts";
import type { Stream } from "./streams.ts";

export type Build = "current" | "released";

/** A member's topics, groups, users, rules and settings, such as `group billing retries` to `3`. */
export type Rows = Readonly<Record<string, string>>;

export type Fact =
  | { type: "plan"; streams: readonly Stream[]; leaseMs: number }
  /** Before the first attempt. */
  | { type: "send"; topic: string; id: number; dueMs?: number }
  /** Acknowledged, and in a transaction decided for the commit. */
  | { type: "stored"; topic: string; id: number }
  /** Rolled back, or recalled in time. */
  | { type: "cancelled"; topic: string; id: number }
  | { type: "got"; group: string; id: number }
  /** The broker has confirmed the acknowledgement. */
  | { type: "acked"; group: string; id: number }
  | { type: "failed"; client: string; error: string }
  /** From now on, repeated sends to the topic are recognized. */
  | { type: "window"; topic: string; windowMs: number }
  /** A command that sets a row, or deletes it with null. One that is not done may still have had its effect. */
  | { type: "order"; row: string; value: string | null; startMs: number; isDone: boolean }
  | { type: "revoked"; user: string }
  | { type: "probe"; user: string; member: string; way: string; startMs: number; isServed: boolean }
  | { type: "started"; member: string; build: Build }
  | { type: "elected"; member: string; epoch: number; sinceMs: number }
  | { type: "fault"; name: string }
  /** All members are in sync. */
  | { type: "settled" }
  | { type: "stalled"; what: string }
  /** Read while no order is under way. `isSteady`: the members have had time to copy what clients created. */
  | { type: "tables"; members: Readonly<Record<string, Rows>>; isSteady: boolean }
  /** `isOfMaster`: the member was master throughout. */
  | { type: "backup"; member: string; startMs: number; isDone: boolean; isOfMaster: boolean }
  /** What a restore of the latest backup has. */
  | { type: "restored"; topic: string; ids: readonly number[] }
  /** The retained MQTT messages in the end. */
  | { type: "retained"; topic: string; ids: readonly number[] }
  /** A member's whole topic in the end, queue by queue. */
  | {
    type: "log";
    member: string;
    topic: string;
    copies: readonly (readonly [id: number, storedMs: number])[];
  }
  | { type: "verdict"; verdict: Verdict };

export type Event = Fact & { atMs: number };
export type EventOf<T extends Fact["type"]> = Extract<Event, { type: T }>;

/** Events in memory, and as JSON Lines in a file. */
export class History {
  readonly events: Event[] = [];
  readonly #listeners: ((event: Event) => void)[] = [];
  readonly #file: number;

  constructor(path: string) {
    this.#file = openSync(path, "w");
  }

  static read(path: string): Event[] {
    return readFileSync(path, "utf8").trimEnd().split("\n").map((line) => JSON.parse(line));
  }

  add(fact: Fact & { atMs?: number }): void {
    const event = { atMs: Date.now(), ...fact };
    this.events.push(event);
    writeSync(this.#file, `${JSON.stringify(event)}\n`);
    for (const listener of this.#listeners) listener(event);
  }

  onEvent(listener: (event: Event) => void): void {
    this.#listeners.push(listener);
  }
}
