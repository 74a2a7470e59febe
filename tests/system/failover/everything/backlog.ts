// SPDX-License-Identifier: Apache-2.0
import type { Event } from "./history.ts";
import type { Stage } from "./stage.ts";
import { STREAMS } from "./streams.ts";

interface Progress {
  readonly topic: string;
  readonly got: Set<number>;
  /** Acknowledged messages that the group has yet to get, with the time of that acknowledgement. */
  readonly owed: Map<number, number>;
}

/** Follows a history, so that the campaign can wait for its consumers. */
export class Backlog {
  readonly #stage: Stage;
  readonly #groups = new Map<string, Progress>();

  constructor(stage: Stage) {
    this.#stage = stage;
    for (const { topic, source, groups } of STREAMS) {
      for (const { name } of groups.filter(({ failsAlways }) => !failsAlways)) {
        this.#groups.set(name, { topic: source ?? topic, got: new Set(), owed: new Map() });
      }
    }
    stage.history.onEvent((event) => this.#note(event));
  }

  /** Waits until every group has got a new message. */
  async flows(): Promise<void> {
    const counts = new Map(this.#groups.values().map((group) => [group, group.got.size]));
    await this.#waitFor("new messages", (group) => group.got.size === counts.get(group));
  }

  /** Waits for the messages that were acknowledged before `ms`. No later call waits for one that never came. */
  async caughtUp(ms: number): Promise<void> {
    await this.#waitFor("the backlog", ({ owed }) => (owed.values().next().value ?? Infinity) < ms);
    for (const { owed } of this.#groups.values()) {
      for (const [id, storedMs] of owed) if (storedMs < ms) owed.delete(id);
    }
  }

  async #waitFor(what: string, isBehind: (group: Progress) => boolean): Promise<void> {
    const startMs = Date.now();
    let slowest = "";
    await this.#stage.expect(`every group to get ${what}:`, () => {
      const names = [...this.#groups].filter(([, group]) => isBehind(group)).map(([name]) => name);
      if (names.length === 0) return true;
      slowest = names.join(", ");
      throw new Error(slowest);
    });
    const seconds = Math.round((Date.now() - startMs) / 1000);
    if (seconds >= 10) this.#stage.say(`  waited ${seconds} s for ${slowest} to get ${what}`);
  }

  #note(event: Event): void {
    if (event.type === "got") {
      const { got, owed } = this.#groups.get(event.group)!;
      got.add(event.id);
      owed.delete(event.id);
    } else if (event.type === "stored") {
      for (const { topic, got, owed } of this.#groups.values()) {
        if (topic === event.topic && !got.has(event.id)) owed.set(event.id, event.atMs);
      }
    }
  }
}
